//! Recognizes the files that are easily mistaken for a project's manifest.

use std::path::Path;

use jaco_client::project::JACO;
use jaco_core::error::{Error, ErrorCode};

/// Fails if the name of a file suggests that it is only part of a project.
pub(super) fn require_manifest(path: &Path) -> Result<(), Error> {
    match doubt(path) {
        Some(message) => Err(Error::new(ErrorCode::ValidationFailed, message)),
        None => Ok(()),
    }
}

fn doubt(path: &Path) -> Option<String> {
    let name = path.file_name()?.to_string_lossy();
    let environment = name
        .strip_prefix("jaco.")
        .and_then(|rest| rest.strip_suffix(".yaml"))
        .filter(|_| path.with_file_name(JACO).exists());

    let flag = match environment {
        Some(environment) => format!("--env {environment}"),
        None if name.contains("compose") && !name.contains("jaco") => {
            format!("--compose {}", path.display())
        }
        None => return None,
    };
    Some(format!(
        "{name} seems to be only part of a project; name its folder, and pass {flag}"
    ))
}
