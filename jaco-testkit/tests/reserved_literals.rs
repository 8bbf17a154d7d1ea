//! Checks that only the codec has the reserved prefixes and keys, and that no other code recognizes
//! one of JACO's own messages.

use std::collections::BTreeSet;

use crate::workspace_rules::{files, product_sources};

const CODEC: &str = "jaco-core/src/codec/";
/// The names that `reserved_names.py` sends through every entrance.
const SENT_NAMES: &str = include_str!("../../jaco-bin/tests/team/reserved_names.txt");

/// The files whose phrases are keys, syntax, or the output of other programs.
const MATCHING_OTHER_TEXT: &[&str] = &[
    "jaco-adapters/src/docker/disks.rs",
    "jaco-adapters/src/docker/error.rs",
    "jaco-adapters/src/docker/images.rs",
    "jaco-adapters/src/docker/observe.rs",
    "jaco-adapters/src/git/session.rs",
    "jaco-adapters/src/nftables/nft.rs",
    "jaco-cli/src/commands/source.rs",
    "jaco-cli/src/ssh.rs",
    "jaco-core/src/access/rpc.rs",
    "jaco-core/src/context.rs",
    "jaco-core/src/manifest/dotenv/mod.rs",
    "jaco-core/src/node/health/usage.rs",
    "jaco-core/src/node/network/bridges.rs",
    "jaco-core/src/node/network/firewall/forwards.rs",
    "jaco-core/src/provision/upgrade.rs",
    "jaco-core/src/release.rs",
    "jaco-core/src/typed_time.rs",
    "jaco-core/src/view/brief.rs",
    "jaco-daemon/src/drive/volume_copies/mod.rs",
];

/// The comparisons of text, each up to the start of its pattern.
const COMPARISONS: [&str; 12] = [
    ".starts_with(",
    ".ends_with(",
    ".contains(",
    ".strip_prefix(",
    ".strip_suffix(",
    ".split_once(",
    ".rsplit_once(",
    ".split(",
    ".find(",
    ".trim_start_matches(",
    "== ",
    "!= ",
];

/// Returns the name and the first line of the value of each string constant.
fn constants(source: &str) -> impl Iterator<Item = (&str, &str)> {
    source.split("const ").skip(1).filter_map(|rest| {
        let (name, rest) = rest.split_once(':')?;
        let value = rest
            .strip_prefix(" &str =")?
            .trim_start()
            .strip_prefix('"')?;

        Some((name, value.split(['"', '\n']).next()?))
    })
}

/// Returns the lines of a file, without comments and tests.
fn code(source: &str) -> impl Iterator<Item = &str> {
    source
        .lines()
        .take_while(|line| *line != "mod tests {")
        .filter(|line| !line.trim_start().starts_with("//"))
}

fn reserved_literals() -> BTreeSet<String> {
    let sources = product_sources();
    let literals: BTreeSet<String> = sources
        .iter()
        .filter(|(path, _)| path.starts_with(CODEC) && !path.contains("/messages.rs"))
        .flat_map(|(_, source)| constants(source))
        .map(|(_, value)| value.to_owned())
        .collect();

    assert!(literals.contains("@extension:") && literals.contains("jaco=update"));
    literals
}

#[test]
fn only_the_codec_has_reserved_literals() {
    let literals = reserved_literals();
    let scripts = files(".js")
        .into_iter()
        .filter(|(path, _)| path.contains("/src/"));
    let mut found = Vec::new();

    for (path, source) in product_sources().into_iter().chain(scripts) {
        for line in code(&source).filter(|_| !path.starts_with(CODEC)) {
            // A space or a slash after the literal makes it YAML or a URL, as in `git://`.
            let begins_a_string = |literal: &String| {
                let quoted = format!("\"{literal}");
                let mut rests = line.split(&quoted).skip(1);
                rests.any(|rest| !rest.starts_with([' ', '/']))
            };
            if literals.iter().any(begins_a_string) {
                found.push(format!("{path}: {line}"));
            }
        }
    }

    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn every_reserved_literal_is_sent_through_the_entrances() {
    for literal in reserved_literals() {
        assert!(
            SENT_NAMES.contains(&literal),
            "add {literal:?} to reserved_names.txt"
        );
    }
}

/// Returns the patterns in a line that are phrases: literals or constants that contain a space.
fn matched_phrases(line: &str, phrases: &BTreeSet<&str>) -> Vec<String> {
    let patterns = COMPARISONS
        .iter()
        .flat_map(|comparison| line.split(comparison).skip(1));

    let mut matched: Vec<String> = patterns
        .filter_map(|pattern| {
            if let Some(literal) = pattern.trim_start_matches("&format!(").strip_prefix('"') {
                let text = literal.split('"').next()?;
                return text.contains(' ').then(|| format!("\"{text}\""));
            }

            let path = pattern.split([')', ' ', ',', ';']).next()?;
            let name = path.rsplit("::").next()?;
            phrases.contains(name).then(|| name.to_owned())
        })
        .collect();

    if line.contains("message.split_whitespace()") {
        matched.push("the words of a message".to_owned());
    }
    matched
}

#[test]
fn only_the_codec_matches_own_messages() {
    let sources = product_sources();
    let phrases: BTreeSet<&str> = sources
        .iter()
        .flat_map(|(_, source)| constants(source))
        .filter(|(_, value)| value.contains(' '))
        .map(|(name, _)| name)
        .collect();

    let mut found = BTreeSet::new();
    for (path, source) in &sources {
        if !path.starts_with(CODEC) && !MATCHING_OTHER_TEXT.contains(&path.as_str()) {
            let matched = code(source).flat_map(|line| matched_phrases(line, &phrases));
            found.extend(matched.map(|pattern| format!("{path}: {pattern}\n")));
        }
    }

    assert!(
        found.is_empty(),
        "use a type:\n{}",
        String::from_iter(found)
    );
}
