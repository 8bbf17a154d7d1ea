//! Gives a secret or config the owner and mode of its file, if that is private or executable.
//!
//! docker compose mounts the file itself, so a private key stays private in the container. Other
//! files get root and 0444, because their owners differ between checkouts.

use std::collections::BTreeMap;

use crate::bind_facts::FileAccess;
use crate::project_files::ProjectFiles;
use crate::yaml::YamlNode;
use crate::{bind_mounts, paths};

/// Sets `uid`, `gid` and `mode` wherever a service sets none of them.
pub(super) fn keep(document: &mut YamlNode, directory: &str, files: &dyn ProjectFiles) {
    let special: BTreeMap<String, FileAccess> = bind_mounts::declared_files(document)
        .filter_map(|path| {
            let access = files.owners(&paths::join(directory, path), false)?.root;
            let is_special = access.mode & 0o004 == 0 || access.mode & 0o111 != 0;
            is_special.then(|| (path.to_owned(), access))
        })
        .collect();

    bind_mounts::apply_file_access(document, &special);
}
