//! Finds the name that docker compose gives a project.

use super::recording::RecordingFiles;
use super::variables::{FileVariables, PROJECT_NAME};
use super::{Source, overlay};
use crate::bundle::Bundle;
use crate::findings::Findings;
use crate::placeholders::placeholder;
use crate::project_files::ProjectFiles;
use crate::yaml::YamlNode;

/// Returns `COMPOSE_PROJECT_NAME` of the shell, or else of the project's variables.
pub(super) fn chosen(variables: &FileVariables, files: &dyn ProjectFiles) -> Option<String> {
    let shell = files.inputs().and_then(|inputs| inputs.shell.as_ref());
    let name = shell.and_then(|shell| shell.get(PROJECT_NAME));

    let name = name.map(String::as_str).or(variables.project_name());
    name.filter(|name| !name.is_empty()).map(str::to_owned)
}

/// Returns the `COMPOSE_PROJECT_NAME` for a `jaco.yaml`, without reading its compose files.
pub fn chosen_project(jaco: &Source, files: &dyn ProjectFiles) -> Option<String> {
    chosen(&variables_of(jaco, files), files).filter(|name| *name != placeholder(PROJECT_NAME))
}

fn variables_of(jaco: &Source, files: &dyn ProjectFiles) -> FileVariables {
    let findings = Findings::default();
    let settings = overlay::load(jaco, findings.open(&jaco.name), files, &findings).document;
    let files = RecordingFiles::new(files, &jaco.name, &jaco.name);

    FileVariables::load(&jaco.name, settings.as_ref(), &files, &findings)
}

/// Replaces the document's `name`, as docker compose does. A later deploy is compared with it.
pub(super) fn set(document: &mut YamlNode, name: Option<String>) {
    let at = document.at;

    if let Some((keys, name)) = document.as_mapping_mut().zip(name) {
        keys.set("name", at, YamlNode::text(name, at));
    }
}

/// Returns `COMPOSE_PROJECT_NAME` of the project's variables, or else the `name` of its resolved
/// compose files, or else the name of its `folder`.
pub fn compose_project(
    jaco: &Source,
    files: &dyn ProjectFiles,
    bundle: &Bundle,
    folder: &str,
) -> String {
    let variables = variables_of(jaco, files);
    let compose: serde_json::Value = serde_json::from_str(&bundle.compose).unwrap_or_default();

    let mut names = [variables.project_name(), compose["name"].as_str()]
        .into_iter()
        .flatten();
    let name = names.find(|name| !name.is_empty()).unwrap_or(folder);

    name.to_lowercase()
        .replace(
            |letter: char| !letter.is_ascii_alphanumeric() && !"_-".contains(letter),
            "",
        )
        .trim_start_matches(['_', '-'])
        .to_owned()
}
