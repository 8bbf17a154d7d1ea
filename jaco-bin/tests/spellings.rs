//! Checks that the released command lines still parse, with the same flags and defaults.

use clap::{Arg, CommandFactory, FromArgMatches};
use jaco_bin::cli::Cli;

/// Returns the forms in which `spellings.txt` can list a flag.
fn forms(flag: &Arg) -> Vec<String> {
    let names = flag
        .get_long()
        .into_iter()
        .chain(flag.get_all_aliases().unwrap_or_default());
    let default = flag
        .get_default_values()
        .first()
        .cloned()
        .unwrap_or_default();
    let mut forms = Vec::new();

    for name in names {
        forms.extend(flag.get_short().map(|short| format!("-{short},--{name}")));
        forms.push(if flag.get_action().takes_values() {
            format!("--{name}={}", default.display())
        } else {
            format!("--{name}")
        });
    }
    forms
}

#[test]
fn commands_of_the_releases_keep_their_flags() {
    let mut parser = Cli::command();
    parser.build();
    let mut lost = Vec::new();

    for entry in include_str!("spellings.txt").split("\njaco").skip(1) {
        let (line, flags) = entry.split_once('\n').unwrap_or((entry, ""));
        // The line starts with a space, which leaves an empty word for the program's name.
        let matches = parser.try_get_matches_from_mut(line.split(' '));
        let matches = matches.unwrap_or_else(|error| panic!("jaco{line}: {error}"));
        Cli::from_arg_matches(&matches).unwrap();

        let mut command = &parser;
        let mut rest = &matches;
        while let Some((name, below)) = rest.subcommand() {
            command = command.find_subcommand(name).unwrap();
            rest = below;
        }

        let known = Vec::from_iter(command.get_arguments().flat_map(forms));
        for flag in flags.split_whitespace() {
            if !known.iter().any(|form| form == flag) {
                lost.push(format!("jaco{line} {flag}"));
            }
        }
    }

    assert!(lost.is_empty(), "{lost:#?}");
}
