//! Finds the name that docker compose gives a project.

use super::recording::RecordingFiles;
use super::variables::FileVariables;
use super::{Source, overlay};
use crate::manifest::bundle::Bundle;
use crate::manifest::findings::Findings;
use crate::manifest::project_files::ProjectFiles;

/// Returns `COMPOSE_PROJECT_NAME` of the project's variables, or else the `name` of its resolved
/// compose files, or else the name of its `folder`.
pub fn compose_project(
    jaco: &Source,
    files: &dyn ProjectFiles,
    bundle: &Bundle,
    folder: &str,
) -> String {
    let findings = Findings::default();
    let settings = overlay::load(jaco, findings.open(&jaco.name), files, &findings).document;
    let files = RecordingFiles::new(files, &jaco.name, &jaco.name);
    let variables = FileVariables::load(&jaco.name, settings.as_ref(), &files, &findings);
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
