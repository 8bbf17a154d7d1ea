//! The layout of the help: an overview for bare `jaco`, groups for `jaco --help`, and examples.

use std::fmt::Write;

use clap::Command;

/// One example on each line. A command's help shows the first lines that start with its name.
const EXAMPLES: &str = include_str!("examples.txt");
const MAX_EXAMPLES: usize = 3;

const EVERYDAY: [&str; 12] = [
    "deploy", "status", "logs", "exec", "restart", "scale", "stop", "start", "rollback", "backup",
    "doctor", "console",
];

/// All commands that the help shows. The reference has a page for each group.
const GROUPS: [(&str, &str); 8] = [
    (
        "Deploying",
        "deploy init validate plan scale restart stop start maintenance lock unlock rollout \
         rollback delete undelete preview source move-out",
    ),
    (
        "Inspecting",
        "status ls ps doctor why top history get audit console notify mcp",
    ),
    ("Containers", "logs exec run cp forward"),
    (
        "Data and images",
        "backup volume env secret config image registry",
    ),
    ("Networks and certificates", "network cert dns"),
    ("Access", "token context login api"),
    ("Cluster and hosts", "cluster node"),
    ("Help", "explain schema completion version"),
];

/// The step that `#[command(with_help())]` adds to a derived parser.
pub(super) trait WithHelp {
    fn with_help(self) -> Self;
}

impl WithHelp for Command {
    fn with_help(self) -> Self {
        let mut template = "{about}\n\n{usage-heading} {usage}\n".to_owned();
        for (title, names) in GROUPS {
            template += &section(&self, title, names.split(' '));
        }
        template += &section(&self, "General options", []);
        template += "{options}\n\n`jaco <command> --help` shows examples and options.";

        self.help_template(template)
            .mut_subcommands(|command| with_examples(command, "jaco"))
    }
}

/// Returns the text that `jaco` prints without arguments.
pub(crate) fn overview(jaco: &Command) -> String {
    format!(
        "JACO runs compose files on a cluster of Docker hosts.

First, create a cluster. Then deploy from the folder of your compose file:
  jaco cluster up root@host-1 root@host-2 root@host-3
  jaco deploy
{}
`jaco --help` lists all commands, and `jaco <command> --help` shows examples.",
        section(jaco, "Everyday commands", EVERYDAY)
    )
}

fn section<'a>(jaco: &Command, title: &str, names: impl IntoIterator<Item = &'a str>) -> String {
    let style = jaco.get_styles().get_header();
    let mut text = format!("\n{style}{title}:{style:#}\n");

    for name in names {
        if let Some(about) = jaco.find_subcommand(name).and_then(Command::get_about) {
            let _ = writeln!(text, "  {name:<12} {about}");
        }
    }
    text
}

/// Adds examples, and the short names that Docker has, to a command and its subcommands.
fn with_examples(command: Command, parent: &str) -> Command {
    let path = format!("{parent} {}", command.get_name());
    let alias = match command.get_name() {
        "list" => Some("ls"),
        "remove" => Some("rm"),
        _ => None,
    };
    let command = command
        .visible_aliases(alias)
        .mut_subcommands(|below| with_examples(below, &path));

    let is_own = |line: &&str| {
        line.strip_prefix(&path)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
    };
    let examples = Vec::from_iter(EXAMPLES.lines().filter(is_own).take(MAX_EXAMPLES));
    if examples.is_empty() {
        return command;
    }

    let style = *command.get_styles().get_header();
    command
        .after_help(format!(
            "{style}Examples:{style:#}\n  {}",
            examples.join("\n  ")
        ))
        .help_template("{about}\n\n{usage-heading} {usage}{after-help}\n\n{all-args}")
}
