//! Keeps production's secrets and env files from a preview, where a pull request would read them.
//!
//! A preview gets only those that its own compose file names. The merged document is checked, so a
//! variable's default, an `include` or an `extends` cannot bring in another.

use super::env_text::EnvText;
use super::overlay::BaseDeployment;
use crate::bundle::Bundle;
use crate::findings::Findings;
use crate::paths;
use crate::yaml::{At, YamlNode};

/// Rejects each secret whose file or command is production's.
pub(super) fn check_secrets(document: &YamlNode, base: &BaseDeployment, findings: &Findings) {
    for secret in document.section("secrets") {
        // The command is ignored if the secret has another source.
        let source = ["file", "environment", "external", "x-command"]
            .into_iter()
            .find_map(|key| Some((key, secret.value.get(key)?)));

        if let Some((key @ ("file" | "x-command"), value)) = source
            && !is_in_own_file(value.at, findings)
        {
            let path = format!("secrets.{}", secret.key);
            let message = format!(
                "{path} is the secret of {}; replace it in compose.preview.yaml with \
                 `{}: !override {{...}}`, or repeat its `{key}` there if previews may read it",
                base.name, secret.key
            );
            findings.invalid(value.at, path, message);
        }
    }
}

/// Rejects an env file that neither the preview's compose file nor `previews.environment` lists.
pub(super) fn check_env_file(file: &EnvText, base: &BaseDeployment, findings: &Findings) {
    if base.shared_env_files.contains(&file.path) || is_in_own_file(file.at, findings) {
        return;
    }

    let message = format!(
        "{} has the variables of {}; replace it in compose.preview.yaml with \
         `env_file: !override [...]`, or list it there if previews may read it",
        file.path, base.name
    );
    findings.invalid(file.at, &file.key, message);
}

/// Rejects a mount or a config that has copied an env file of production from `directory`.
pub(super) fn check_copies(
    bundle: &Bundle,
    document: &YamlNode,
    directory: &str,
    base: &BaseDeployment,
    findings: &Findings,
) {
    // Inherited secrets have their own check.
    let is_secret = |source: &str| {
        document
            .section("secrets")
            .iter()
            .any(|secret| secret.value.get("file").and_then(YamlNode::as_text) == Some(source))
    };

    for (source, files) in &bundle.files {
        let located = paths::join(directory, source);
        let copied = files.iter().flat_map(|file| match &file.packed {
            Some(packed) => packed.paths(&bundle.contents),
            None => [file.path.clone()].into(),
        });
        for below in copied {
            let path = paths::join(&located, &below);
            if !base.owns_env_file(&path) || is_secret(source) {
                continue;
            }

            let message = format!(
                "{path} has the variables of {}, and mounting {source} would copy it; replace that \
                 mount in {}, or list the file in an `env_file` there if it may be shared",
                base.name, base.own_file
            );
            findings.invalid_file(document.at.file, message);
        }
    }
}

/// Returns true for a position in a file such as `compose.preview.yaml`.
pub(super) fn is_in_own_file(at: At, findings: &Findings) -> bool {
    paths::file_name(&findings.file_name(at.file)).contains(".preview.")
}
