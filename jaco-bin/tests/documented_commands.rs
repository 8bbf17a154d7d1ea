//! Checks that every `jaco …` command in the docs, hints and help texts is valid.

use std::fs;
use std::path::{Path, PathBuf};

use clap::error::ErrorKind;
use clap::{Command, CommandFactory, FromArgMatches};
use jaco_bin::cli::Cli;
use jaco_core::error::ErrorCode;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn pages(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            pages(&path, found);
        } else if path.extension().is_some_and(|ending| ending == "md") {
            found.push(path);
        }
    }
}

/// Extracts the commands from inline code and code blocks, joining continued lines.
fn commands(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for (number, part) in text.split("```").enumerate() {
        let is_block = number % 2 == 1;
        let snippets: Vec<String> = if is_block {
            part.replace("\\\n", " ")
                .lines()
                .map(str::to_owned)
                .collect()
        } else {
            part.split('`')
                .skip(1)
                .step_by(2)
                .map(str::to_owned)
                .collect()
        };
        let lines = snippets
            .iter()
            .map(|snippet| snippet.trim().trim_start_matches("$ "));
        let lines = lines.map(|snippet| snippet.trim_start_matches("sudo "));
        found.extend(
            lines
                .filter(|snippet| snippet.starts_with("jaco "))
                .map(str::to_owned),
        );
    }
    found
}

/// Splits a command into words, with sample values for placeholders. Pipes and comments are cut
/// off.
fn words(command: &str) -> Vec<String> {
    let command = command.split([';', '|', '#', '>']).next().unwrap();
    let command = command.split(" < ").next().unwrap();
    let filled = command
        .replace("=N", "=3")
        .replace("--role …", "--role admin");
    let filled = filled.replace(['[', ']'], " ");
    let words = filled
        .split_whitespace()
        .filter(|word| !matches!(*word, "…" | "..."));
    words
        .map(|word| word.trim_matches('"').to_owned())
        .collect()
}

/// Returns the parse error of a command. A mention such as `jaco token issue` may omit required
/// arguments, and clap reports `--help` as an error; neither counts.
fn refusal(parser: &mut Command, command: &str) -> Option<String> {
    let error = parser
        .try_get_matches_from_mut(words(command))
        .and_then(|matches| Cli::from_arg_matches(&matches))
        .err()?;
    let is_mention = matches!(
        error.kind(),
        ErrorKind::MissingRequiredArgument
            | ErrorKind::MissingSubcommand
            | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
            | ErrorKind::DisplayHelp
    );
    (!is_mention).then(|| format!("`{command}`: {error}"))
}

fn helps(command: &Command, found: &mut Vec<String>) {
    let texts = [command.get_about(), command.get_long_about()];
    found.extend(texts.into_iter().flatten().map(ToString::to_string));
    let arguments = command.get_arguments();
    found.extend(
        arguments
            .flat_map(|it| it.get_help())
            .map(ToString::to_string),
    );
    command
        .get_subcommands()
        .for_each(|below| helps(below, found));
}

#[test]
fn regression_documented_commands_exist() {
    let mut files = vec![root().join("README.md"), root().join("ARCHITECTURE.md")];
    pages(&root().join("docs"), &mut files);
    // The reference is generated from the parser itself.
    files.retain(|file| !file.starts_with(root().join("docs/reference/cli")));
    let mut texts: Vec<(String, String)> = files
        .iter()
        .map(|file| {
            (
                file.display().to_string(),
                fs::read_to_string(file).unwrap(),
            )
        })
        .collect();
    let hints = ErrorCode::ALL.iter();
    texts.extend(hints.map(|code| (format!("hint of {code}"), code.hint().to_owned())));
    let mut help = Vec::new();
    let mut parser = Cli::command();
    helps(&parser, &mut help);
    texts.push(("help".to_owned(), help.join("\n")));
    let mut wrong = Vec::new();
    let mut count = 0;
    for (place, text) in texts {
        for command in commands(&text) {
            count += 1;
            let refused = refusal(&mut parser, &command);
            wrong.extend(refused.map(|refusal| format!("{place}: {refusal}")));
        }
    }
    assert!(count > 100, "only {count} commands were found");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn every_command_has_complete_examples() {
    let mut parser = Cli::command();
    let jaco = Cli::command();
    let mut pending = Vec::from_iter(jaco.get_subcommands());

    while let Some(command) = pending.pop() {
        if command.is_hide_set() {
            continue;
        }
        pending.extend(command.get_subcommands());

        let examples = command.get_after_help();
        let examples = examples.unwrap_or_else(|| panic!("{command} has no example"));
        for line in examples.to_string().lines().skip(1) {
            let parsed = parser.try_get_matches_from_mut(words(line));
            parsed.unwrap_or_else(|error| panic!("{line}: {error}"));
        }
    }
}
