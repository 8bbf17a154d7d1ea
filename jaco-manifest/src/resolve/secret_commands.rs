//! Resolves `x-command`, the source of a secret that a program prints.
//!
//! The key becomes an `environment:` source with a variable of its own, so no daemon sees the
//! command.

use std::collections::BTreeSet;

use super::supplied::SuppliedKey;
use super::variables::FileVariables;
use crate::findings::Findings;
use crate::inputs::{ProjectInputs, ValueCommand};
use crate::read::{Path, View};
use crate::values::notice::Notice;
use crate::variable_sources::value_command;
use crate::yaml::{At, YamlNode};

const KEY: &str = "x-command";
/// Maximum number of secrets whose commands one apply runs.
const MAX_COMMANDS: usize = 100;

/// A secret with `x-command` that a service uses.
pub(super) struct CommandSecret {
    /// `None` if the command is invalid or depends on unknown variables.
    pub(super) command: Option<ValueCommand>,
    /// The path of the key, which is also the name of its variable.
    path: String,
    at: At,
}

/// Replaces each `x-command` in a document, and returns those that have to run.
pub(super) fn extract(document: &mut YamlNode, findings: &Findings) -> Vec<CommandSecret> {
    let used = used_secrets(document);
    let mut secrets = Vec::new();

    for secret in document.section_mut("secrets") {
        let Some(fields) = secret.value.as_mapping_mut() else {
            continue;
        };
        let Some(entry) = fields.remove(KEY) else {
            continue;
        };
        let path = format!("secrets.{}.{KEY}", secret.key);
        let at = entry.value.at;

        let mut sources = ["file", "environment", "external"].into_iter();
        if let Some(other) = sources.find(|key| fields.get(key).is_some()) {
            findings.notice(
                at,
                &path,
                &Notice::IgnoredKey {
                    path: path.to_string(),
                    note: format!("the secret also has `{other}`"),
                },
            );
            continue;
        }

        let command = value_command(View {
            node: &entry.value,
            path: &Path::Key(&Path::Root, &path),
            findings,
        });
        fields.set("environment", at, YamlNode::text(&path, at));
        if used.contains(&secret.key) {
            secrets.push(CommandSecret { command, path, at });
        }
    }

    if let Some(surplus) = secrets.get(MAX_COMMANDS) {
        let count = secrets.len();
        let message = format!("{count} secrets have {KEY}; at most {MAX_COMMANDS} are allowed");
        findings.stop(surplus.at, &surplus.path, message);
    }
    secrets
}

/// Adds the output of each command to `variables`.
pub(super) fn supply(
    secrets: &[CommandSecret],
    inputs: Option<&ProjectInputs>,
    variables: &mut FileVariables,
    findings: &Findings,
) {
    for secret in secrets {
        let key = SuppliedKey {
            inputs,
            findings,
            at: secret.at,
            path: &secret.path,
        };
        let output = secret
            .command
            .as_ref()
            .and_then(|command| key.output(command));

        variables.override_with(output.map(|text| [(secret.path.clone(), text.to_owned())].into()));
    }
}

fn used_secrets(document: &YamlNode) -> BTreeSet<String> {
    document
        .section("services")
        .iter()
        .flat_map(|service| service.value.items("secrets"))
        .filter_map(|mount| mount.get("source").unwrap_or(mount).as_text())
        .map(str::to_owned)
        .collect()
}
