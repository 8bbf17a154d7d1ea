//! The Go version's spelling of `--format`.

use std::ffi::OsString;

use clap::{Parser, ValueEnum};

use crate::args::{Cli, CliCommand, Format};

/// Rewrites `--output json` to `--format json`. Some commands use `--output` for a file, so the
/// flag is rewritten only if its value is a format name and it appears before `--`.
pub(crate) fn translated(arguments: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let mut arguments: Vec<OsString> = arguments.into_iter().collect();
    let own = arguments
        .iter()
        .position(|word| word == "--")
        .unwrap_or(arguments.len());

    let has_output = arguments[..own]
        .iter()
        .any(|word| word.to_string_lossy().starts_with("--output"));
    if !has_output || is_container_command(&arguments) {
        return arguments;
    }

    let is_format =
        |text: &str| Format::from_str(text, false).is_ok_and(|format| format != Format::Markdown);
    for at in 0..own {
        let following = arguments.get(at + 1).and_then(|word| word.to_str());
        let is_named = following.is_some_and(is_format);
        let Some(text) = arguments[at].to_str() else {
            continue;
        };
        let attached = text
            .strip_prefix("--output=")
            .filter(|value| is_format(value));
        if let Some(format) = attached {
            arguments[at] = format!("--format={format}").into();
        } else if text == "--output" && is_named {
            arguments[at] = "--format".into();
        }
    }
    arguments
}

/// Returns true for a valid `exec` or `run`, where `--output` is part of the command to run.
fn is_container_command(arguments: &[OsString]) -> bool {
    Cli::try_parse_from(arguments)
        .is_ok_and(|cli| matches!(cli.command, CliCommand::Exec(_) | CliCommand::Run(_)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_flag_is_rewritten_only_for_format_names() {
        for (line, expected) in [
            ("jaco status --output json", "jaco status --format json"),
            ("jaco --output=yaml status", "jaco --format=yaml status"),
            (
                "jaco backup --output state.jaco",
                "jaco backup --output state.jaco",
            ),
            (
                "jaco run a/b -- x --output json",
                "jaco run a/b -- x --output json",
            ),
            (
                "jaco exec a/b x --output json",
                "jaco exec a/b x --output json",
            ),
            (
                "jaco run --now a/b --output json",
                "jaco run --now a/b --format json",
            ),
            ("jaco status --output", "jaco status --output"),
        ] {
            let words = line.split(' ').map(OsString::from);
            let rewritten: Vec<String> = translated(words)
                .into_iter()
                .map(|word| word.into_string().unwrap())
                .collect();
            assert_eq!(rewritten.join(" "), expected);
        }
    }
}
