//! Keeps the env files that a service mounts, alone or in a folder. Many frameworks read their
//! passwords from such a file.

use std::collections::BTreeMap;

use super::value::KeptValue;
use crate::bundle::Bundle;
use crate::paths::{is_env_file, join};
use crate::values::error::Error;

/// Replaces the env files of `old` by those of `newer`, and returns those that differed.
///
/// # Errors
///
/// `validation_failed` if such a file is part of a large bind, whose packs cannot be edited. Also
/// if `old` mounts a `.env` that `newer` lacks, although variables have changed.
pub(super) fn keep(
    old: &mut Bundle,
    newer: &Bundle,
    has_new_variables: bool,
) -> Result<Vec<KeptValue>, Error> {
    let current = hashes(newer);
    let mut kept = Vec::new();

    for (mount, files) in &mut old.files {
        for file in files.iter_mut().filter(|file| file.packed.is_none()) {
            let path = in_project(mount, &file.path);
            if let Some(hash) = current.get(&path).filter(|hash| **hash != file.content)
                && let Some(content) = newer.contents.get(hash)
            {
                old.contents.insert(hash.clone(), content.clone());
                file.content.clone_from(hash);
                kept.push(KeptValue::File(path));
            }
        }
    }

    for (path, own) in hashes(old) {
        let reason = match current.get(&path) {
            Some(hash) if *hash != own => "that file is part of a large bind",
            None if has_new_variables && path == ".env" => "no later release mounts that file",
            _ => continue,
        };
        return Err(KeptValue::File(path).refusal(reason));
    }
    Ok(kept)
}

/// Returns the hash of each mounted env file, by its path in the project.
fn hashes(bundle: &Bundle) -> BTreeMap<String, String> {
    let mut hashes = BTreeMap::new();

    for (mount, files) in &bundle.files {
        for file in files {
            let own = file.packed.is_none().then_some((&file.path, &file.content));
            let packed = file.packed.iter().flat_map(|tree| &tree.env_files);
            let all = packed
                .chain(own)
                .map(|(path, hash)| (in_project(mount, path), hash.clone()));
            hashes.extend(all.filter(|(path, _)| is_env_file(path)));
        }
    }
    hashes
}

fn in_project(mount: &str, path: &str) -> String {
    join("", &format!("{mount}/{path}"))
}
