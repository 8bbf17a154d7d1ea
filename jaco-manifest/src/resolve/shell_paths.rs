//! Rejects a mount whose path lacks a variable that docker compose gets from every shell.
//!
//! With an empty value, `${PWD}/data` would be the node's `/data`, which has none of the files.

use super::variables::FileVariables;
use crate::findings::Findings;
use crate::yaml::{At, YamlNode};

const SHELL_VARIABLES: [&str; 3] = ["HOME", "PWD", "USER"];

/// Records that the value at `at` lacks a variable, if that is one of the shell.
pub(super) fn record_unset(variables: &FileVariables, name: &str, at: At) {
    if SHELL_VARIABLES.contains(&name) {
        let mut log = variables.uses.borrow_mut();
        log.unset_of_shell
            .insert((at.file, at.span.start), name.to_owned());
    }
}

/// Checks the merged document, which has no overridden mounts and no inactive services.
pub(super) fn check(document: &YamlNode, variables: &FileVariables, findings: &Findings) {
    let binds = document
        .section("services")
        .iter()
        .flat_map(|service| service.value.items("volumes"))
        .map(|mount| mount.get("source").unwrap_or(mount));
    let devices = document
        .section("volumes")
        .iter()
        .filter_map(|volume| volume.value.get("driver_opts")?.get("device"));

    let log = variables.uses.borrow();
    for node in binds.chain(devices) {
        if let Some(path) = node.as_text().filter(|path| path.starts_with('/'))
            && let Some(name) = log.unset_of_shell.get(&(node.at.file, node.at.span.start))
        {
            let message = format!(
                "variable {name:?} is not set, so this would mount {path:?}; set it in an env \
                 file, or write the path without it"
            );
            findings.invalid(node.at, "volumes", message);
        }
    }
}
