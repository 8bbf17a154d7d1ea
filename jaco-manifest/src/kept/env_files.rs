//! Keeps the env files that a service mounts, alone or in a folder. Many frameworks read their
//! passwords from such a file.

use super::value::KeptValue;
use crate::blob_source::CarriedFile;
use crate::bundle::Bundle;
use crate::paths::{file_name, is_same_path, join};
use crate::values::error::Error;

/// Gives `old` the env files of `newer`, and returns those that differed.
///
/// # Errors
///
/// `validation_failed` if `old` mounts a `.env` that `newer` lacks, and whose values may be those
/// that `has_new_variables` stands for.
pub(super) fn keep(
    old: &mut Bundle,
    newer: &Bundle,
    has_new_variables: bool,
) -> Result<Vec<KeptValue>, Error> {
    let mut kept = Vec::new();

    for (mount, files) in &mut old.files {
        for file in files {
            let Some(path) = env_file_path(mount, file) else {
                continue;
            };
            let value = KeptValue::File(path.clone());

            match find(newer, &path) {
                Some(hash) if *hash != file.content => {
                    let content = newer.contents.get(hash).cloned();
                    old.contents
                        .extend(content.map(|content| (hash.clone(), content)));
                    file.content.clone_from(hash);
                    kept.push(value);
                }
                None if has_new_variables && is_same_path(&path, ".env") => {
                    return Err(value.refusal("it mounts that file, and no later release does"));
                }
                _ => {}
            }
        }
    }
    Ok(kept)
}

/// Returns the hash of the env file at a path of the project.
fn find<'a>(bundle: &'a Bundle, path: &str) -> Option<&'a String> {
    bundle.files.iter().find_map(|(mount, files)| {
        let is_there = |file: &&CarriedFile| {
            env_file_path(mount, file).is_some_and(|own| is_same_path(&own, path))
        };
        Some(&files.iter().find(is_there)?.content)
    })
}

/// Returns the path of a file in the project, if it has the name of an env file.
fn env_file_path(mount: &str, file: &CarriedFile) -> Option<String> {
    let path = join("", &format!("{mount}/{}", file.path));
    let mut parts = file_name(&path).split('.').skip(1);

    (file.packed.is_none() && parts.any(|part| part == "env")).then_some(path)
}
