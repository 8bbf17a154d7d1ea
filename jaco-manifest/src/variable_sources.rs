//! Decodes `environment:` of `jaco.yaml`, and the variables that its commands print.

use serde_json::Value;

use super::compose::words;
use super::dotenv::{self, DotenvError, Variables};
use super::findings::Findings;
use super::inputs::ValueCommand;
use super::read::{Located, View, list, located, non_empty};
use super::yaml;

/// Maximum number of entries in `environment:`.
const MAX_SOURCES: usize = 32;
/// Maximum number of variables from one command, or in the cluster for one deployment.
pub const MAX_VARIABLES: usize = 1_000;

/// The entry that stands for the variables of `jaco env`.
const CLUSTER: &str = "cluster";
/// The entry that stands for the variables of the client's process.
const SHELL: &str = "shell";

/// One entry of `environment:`.
pub(super) enum VariableSource {
    File(String),
    Cluster,
    Shell,
    Command(ValueCommand),
}

/// Decodes a list of sources, or one path. `cluster` and `shell` are keywords only in a list.
pub(super) fn sources(view: View<'_>) -> Option<Vec<Located<VariableSource>>> {
    if view.node.as_sequence().is_some() {
        return list(located(source))(view.at_most(MAX_SOURCES)?);
    }
    if view.node.as_mapping().is_some() {
        return view
            .expected("a path, or a list of paths, `cluster`, `shell` and `{command: [...]}`");
    }

    let file = located(|view| non_empty(view).map(VariableSource::File));
    Some(vec![file(view)?])
}

/// Returns true if the text of a `jaco.yaml` lists the cluster as a source.
pub fn reads_cluster(jaco: &str) -> bool {
    let findings = Findings::default();

    yaml::parse(jaco, findings.open(""), &findings).is_some_and(|document| {
        let mut sources = document.items("environment").iter();
        sources.any(|source| source.as_text() == Some(CLUSTER))
    })
}

fn source(view: View<'_>) -> Option<VariableSource> {
    if view.node.as_text() == Some(CLUSTER) {
        return Some(VariableSource::Cluster);
    }
    if view.node.as_text() == Some(SHELL) {
        return Some(VariableSource::Shell);
    }
    if view.node.as_mapping().is_none() {
        return non_empty(view).map(VariableSource::File);
    }

    let mut fields = view.fields()?;
    let command = fields.require("command", value_command);
    fields.close_without_extensions();
    command.map(VariableSource::Command)
}

/// Decodes a list of words, or a line that is split like the `command` of a service.
pub(super) fn value_command(view: View<'_>) -> Option<ValueCommand> {
    let words = words::command(view)?;

    match words.split_first() {
        Some((program, arguments)) if !program.is_empty() => Some(ValueCommand {
            program: program.clone(),
            arguments: arguments.to_vec(),
        }),
        _ => view.expected("a program and its arguments"),
    }
}

/// The reason why a text is not a set of variables. It never quotes a value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VariablesError {
    #[error(transparent)]
    Dotenv(#[from] DotenvError),
    #[error("invalid JSON at line {line}, column {column}")]
    Json { line: usize, column: usize },
    #[error(
        "the value of {name:?} must be a string, a number or a boolean; for Vault, add \
         -field=data"
    )]
    NotScalar { name: String },
    #[error("the number in {name:?} could lose digits; write it as a string")]
    Inexact { name: String },
    #[error("the value of {name:?} contains a NUL character")]
    Nul { name: String },
    #[error("the values are still encrypted with SOPS; use the output of `sops --decrypt`")]
    Encrypted,
    #[error("found no variables; expected NAME=value lines or a JSON object")]
    Empty,
    #[error("found {count} variables; at most {MAX_VARIABLES} are allowed")]
    TooMany { count: usize },
}

/// Parses a JSON object, or else an env file.
///
/// # Errors
///
/// Fails for a syntax error, and for a text with no variables or too many.
pub fn parse_variables(text: &str) -> Result<Variables, VariablesError> {
    let variables = if text.trim_start().starts_with('{') {
        parse_json(text)?
    } else {
        dotenv::parse_self_contained(text)?
    };

    if is_encrypted(&variables) {
        return Err(VariablesError::Encrypted);
    }
    // The engine would refuse it with an error that quotes the value.
    if let Some((name, _)) = variables.iter().find(|(_, value)| value.contains('\0')) {
        return Err(VariablesError::Nul { name: name.clone() });
    }

    match variables.len() {
        0 => Err(VariablesError::Empty),
        1..=MAX_VARIABLES => Ok(variables),
        count => Err(VariablesError::TooMany { count }),
    }
}

/// Returns true for an env file that SOPS has encrypted.
pub(super) fn is_encrypted(variables: &Variables) -> bool {
    variables
        .get("sops_mac")
        .is_some_and(|mac| mac.starts_with("ENC["))
}

fn parse_json(text: &str) -> Result<Variables, VariablesError> {
    let members: serde_json::Map<String, Value> =
        serde_json::from_str(text).map_err(|error| VariablesError::Json {
            line: error.line(),
            column: error.column(),
        })?;

    let variables = members.into_iter().map(|(name, value)| match value {
        Value::String(text) => Ok((name, text)),
        Value::Number(number) if number.is_f64() => Err(VariablesError::Inexact { name }),
        Value::Number(_) | Value::Bool(_) => Ok((name, value.to_string())),
        _ => Err(VariablesError::NotScalar { name }),
    });
    variables.collect()
}
