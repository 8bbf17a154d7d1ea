//! Compares the credentials that two versions of a service get.

use crate::manifest::spec::{MountSource, ServiceSpec};

/// Returns true if a file differs, or a variable whose name suggests that it has a password.
pub(super) fn has_other_login(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    let is_login = |name: &str| {
        let name = name.to_ascii_uppercase();
        ["PASS", "PWD", "URL", "URI", "DSN", "CONN"]
            .iter()
            .any(|part| name.contains(part))
    };
    let mut variables = new.container.environment.iter();

    !files(old).eq(files(new))
        || variables.any(|(name, value)| {
            is_login(name) && old.container.environment.get(name) != Some(value)
        })
}

pub(super) fn files(service: &ServiceSpec) -> impl Iterator<Item = &MountSource> {
    let sources = service.container.mounts.iter().map(|mount| &mount.source);
    sources.filter(|source| matches!(source, MountSource::Files(_)))
}
