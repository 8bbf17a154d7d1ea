//! Generates the command-line reference from the help texts.

use std::fmt::Write;

use clap::{Arg, Command, CommandFactory};
use jaco_bin::cli::Cli;
use jaco_bin::daemon::lifecycle::Args as Daemon;
use jaco_testkit::docs::assert_page_ends_with;

/// The pages of the reference, in the order of the groups of `jaco --help`.
const FILES: [&str; 8] = [
    "deploying",
    "inspecting",
    "containers",
    "data",
    "networks",
    "access",
    "cluster",
    "help",
];

/// Returns the file name, the title and the commands of each page.
fn groups() -> Vec<(&'static str, String, Vec<String>)> {
    let help = Cli::command().render_help().to_string();
    let sections = help.split("\n\n").filter_map(|text| text.split_once(":\n"));

    FILES
        .into_iter()
        .zip(sections)
        .map(|(file, (title, rows))| {
            let names = rows.lines().filter_map(|row| row.split_whitespace().next());
            (file, title.to_owned(), names.map(str::to_owned).collect())
        })
        .collect()
}

/// Converts help text to Markdown, escaping angle brackets.
fn prose(text: &str) -> String {
    let parts = text.split('`').enumerate().map(|(number, part)| {
        let is_code = number % 2 == 1;
        let part = part.replace('\n', " ").replace('|', "\\|");
        if is_code {
            part
        } else {
            part.replace('<', "\\<")
        }
    });
    parts.collect::<Vec<_>>().join("`")
}

fn about(command: &Command) -> String {
    prose(&command.get_about().unwrap().to_string())
}

/// Appends a table row for each argument, with its default and environment variable.
fn arguments<'a>(page: &mut String, arguments: impl Iterator<Item = &'a Arg>) {
    let shown = arguments
        .filter(|it| !it.is_hide_set() && !matches!(it.get_id().as_str(), "help" | "version"));
    let mut shown = shown.peekable();
    if shown.peek().is_some() {
        page.push_str("\n| argument | meaning |\n|---|---|\n");
    }
    for argument in shown {
        let short = argument
            .get_short()
            .filter(|_| argument.get_long().is_some());
        let short = short.map_or(String::new(), |letter| format!("`-{letter}`, "));
        let mut meaning = prose(&argument.get_help().unwrap().to_string());
        let takes_value = argument.get_action().takes_values();
        let values = argument.get_possible_values();
        let values: Vec<_> = values
            .iter()
            .map(|it| format!("`{}`", it.get_name()))
            .collect();
        if takes_value && !values.is_empty() {
            let _ = write!(meaning, ": {}", values.join(", "));
        }
        let defaults = argument.get_default_values().iter();
        for default in defaults.filter(|_| takes_value) {
            let _ = write!(meaning, " (default: `{}`)", default.display());
        }
        if let Some(variable) = argument.get_env() {
            let _ = write!(meaning, " [env: {}]", variable.display());
        }
        let _ = writeln!(page, "| {short}`{argument}` | {meaning} |");
    }
}

/// Appends a section for the command and for each of its subcommands.
fn section(page: &mut String, command: &mut Command, level: usize) {
    let name = command.get_bin_name().unwrap().to_owned();
    let _ = write!(
        page,
        "\n{} `{name}`\n\n{}.\n",
        "#".repeat(level),
        about(command)
    );
    // `jaco backup` has both its own arguments and subcommands.
    let has_own = command.get_arguments().any(is_own);
    if has_own || !command.has_subcommands() {
        let usage = command.render_usage().to_string();
        let usage = usage.trim_start_matches("Usage: ");
        let _ = write!(
            page,
            "\n```text\n{}{}\n```\n",
            usage.replace("\n       ", "\n"),
            command
                .get_after_help()
                .map_or(String::new(), |examples| format!("\n\n{examples}"))
        );
        arguments(
            page,
            command.get_arguments().filter(|it| !it.is_global_set()),
        );
    }
    for below in command.get_subcommands_mut().filter(is_shown) {
        section(page, below, level + 1);
    }
}

fn is_own(argument: &Arg) -> bool {
    !argument.is_global_set()
        && !argument.is_hide_set()
        && !matches!(argument.get_id().as_str(), "help" | "version")
}

fn is_shown(command: &&mut Command) -> bool {
    !command.is_hide_set() && command.get_name() != "help"
}

fn index(jaco: &mut Command) -> String {
    let mut page = "## Commands\n".to_owned();
    for (file, title, names) in groups() {
        let _ = write!(
            page,
            "\n### {title}\n\n| command | what it does |\n|---|---|\n"
        );
        for name in &names {
            let about = about(jaco.find_subcommand(name).unwrap());
            let _ = writeln!(page, "| [`{name}`]({file}.md#jaco-{name}) | {about} |");
        }
    }
    page.push_str("\n## General options\n");
    arguments(
        &mut page,
        jaco.get_arguments().filter(|it| it.is_global_set()),
    );
    let mut jacod = Daemon::command().bin_name("jacod");
    jacod.build();
    section(&mut page, &mut jacod, 2);
    page
}

#[test]
fn reference_matches_help() {
    let mut jaco = Cli::command();
    jaco.build();
    assert_page_ends_with("reference/cli/index.md", &index(&mut jaco));
    for (file, title, names) in groups() {
        let mut page = format!("# {title}\n\nAll commands accept the ");
        page.push_str("[general options](index.md#general-options).\n");
        for name in &names {
            section(&mut page, jaco.find_subcommand_mut(name).unwrap(), 2);
        }
        assert_page_ends_with(&format!("reference/cli/{file}.md"), &page);
    }
}

#[test]
fn every_command_is_on_one_page() {
    let mut jaco = Cli::command();
    let commands = jaco.get_subcommands_mut().filter(is_shown);
    let mut commands: Vec<&str> = commands.map(|command| command.get_name()).collect();
    let mut listed: Vec<String> = groups().into_iter().flat_map(|group| group.2).collect();
    commands.sort_unstable();
    listed.sort_unstable();
    assert_eq!(listed, commands);
}
