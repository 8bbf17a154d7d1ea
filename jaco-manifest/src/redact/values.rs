//! The set of a deployment's secret values, and the search for them in other text.

use std::collections::BTreeSet;

use crate::bundle::Bundle;
use crate::spec::{DeploymentSpec, Healthcheck};

/// The placeholder for a redacted value.
pub const REDACTED: &str = "[redacted]";
/// Minimum length, in characters, of a value that is searched for in other strings.
const MIN_LENGTH: usize = 6;
/// Number of bytes at the start of a value that count as a match. It bounds each comparison.
const COMPARED_BYTES: usize = 64;
/// Number of bytes of a message that are kept.
const MAX_MESSAGE: usize = 4_000;
/// Common values that are not secret and are not searched for.
const PLAIN: [&str; 6] = [
    "production",
    "development",
    "staging",
    "localhost",
    "default",
    "enabled",
];

/// The values to redact wherever they occur: variables, secrets, the lines of both, and the
/// arguments of commands.
#[derive(Default)]
pub struct SecretValues(BTreeSet<String>);

/// The sorted starts of all values. None begins with another, so only the last start that sorts
/// before a text can match it, and each position costs one binary search. An automaton would need
/// many times the size of the values, which can be megabytes.
pub(super) struct SecretIndex<'a>(Vec<&'a [u8]>);

/// Returns false for a value that is too generic to search for.
pub(crate) fn is_distinctive(value: &str) -> bool {
    let is_number = value
        .chars()
        .all(|letter| letter.is_ascii_digit() || ".:-".contains(letter));

    value.chars().count() >= MIN_LENGTH && !is_number && !PLAIN.contains(&value)
}

impl SecretValues {
    /// Adds a value, and each of its lines, since a program may print only one.
    pub fn add(&mut self, value: &str) {
        self.add_complete(value);
        for line in value.lines() {
            self.add_complete(line.trim());
        }
    }

    pub(super) fn add_complete(&mut self, value: &str) {
        if is_distinctive(value) {
            self.0.insert(value.to_owned());
        }
    }

    /// Adds all values of a revision except its secrets, which are blobs.
    pub fn add_revision(&mut self, bundle: &Bundle, spec: &DeploymentSpec) {
        for value in &bundle.facts.secret_values {
            self.add(value);
        }

        for service in spec.services.values() {
            let container = &service.container;
            let steps = &service.pre_start;
            let hooks = steps
                .iter()
                .map(|step| &step.process)
                .chain(&container.post_start)
                .chain(&container.pre_stop);

            let of_hooks = hooks.clone().flat_map(|hook| hook.environment.values());
            for value in container.environment.values().chain(of_hooks) {
                self.add(value);
            }

            let commands = hooks
                .map(|hook| &hook.command)
                .chain(&container.entrypoint)
                .chain(&container.command);
            for command in commands {
                self.add_arguments(command);
            }
            // A test begins with `CMD` or `CMD-SHELL`.
            if let Some(Healthcheck::Test { test, .. }) = &container.healthcheck {
                self.add_arguments(test.get(1..).unwrap_or_default());
            }
        }
    }

    /// Adds the words of a command. An error must still be able to name the program or an option.
    fn add_arguments(&mut self, command: &[String]) {
        for (index, word) in command.iter().enumerate() {
            let is_name = (index == 0 || word.starts_with("--")) && !word.contains([' ', '=']);
            if !is_name {
                self.add_complete(word);
            }
        }
    }

    pub(super) fn index(&self) -> SecretIndex<'_> {
        let mut starts: Vec<&[u8]> = self
            .0
            .iter()
            .map(|value| &value.as_bytes()[..value.len().min(COMPARED_BYTES)])
            .collect();

        starts.dedup_by(|later, earlier| later.starts_with(earlier));
        SecretIndex(starts)
    }

    /// Replaces each value in a message, and cuts a long message off.
    pub fn mask(&self, message: &str) -> String {
        let mut is_secret = vec![false; message.len().min(MAX_MESSAGE)];

        for value in &self.0 {
            // The runtime quotes a command, and the engine may quote that error again.
            let quoted = quote(value);
            for spelling in BTreeSet::from([value, &quoted, &quote(&quoted)]) {
                let end = message.floor_char_boundary(MAX_MESSAGE + spelling.len());
                for (start, found) in message[..end].match_indices(spelling.as_str()) {
                    for flag in is_secret.iter_mut().skip(start).take(found.len()) {
                        *flag = true;
                    }
                }
            }
        }

        let mut masked = String::new();
        for (at, letter) in message
            .char_indices()
            .take_while(|(at, _)| *at < MAX_MESSAGE)
        {
            if !is_secret[at] {
                masked.push(letter);
            } else if at == 0 || !is_secret[at - 1] {
                masked.push_str(REDACTED);
            }
        }
        masked
    }
}

impl SecretIndex<'_> {
    /// Returns true if `text` contains one of the values.
    pub(super) fn occurs_in(&self, text: &str) -> bool {
        (0..text.len()).any(|at| {
            let rest = &text.as_bytes()[at..];
            let before = self.0.partition_point(|start| *start <= rest);

            self.0[..before]
                .last()
                .is_some_and(|start| rest.starts_with(start))
        })
    }
}

/// Returns a value as it appears between double quotes.
fn quote(value: &str) -> String {
    let quoted = format!("{value:?}");

    quoted[1..quoted.len() - 1].to_owned()
}
