//! Lists the mounts of relative binds in a compose document. A spec lacks the paths of copies.

use std::collections::BTreeMap;

use super::blob_source::{BindKind, BoundAs};
use super::merge::{volume_source, volume_target};
use super::paths;
use super::spec::{DeploymentSpec, MountSource};
use super::yaml::YamlNode;
use crate::values::id::ServiceName;

/// A mount of a relative bind.
#[derive(Clone, Debug)]
pub struct BindMount {
    pub service: ServiceName,
    /// The source as the compose file spells it, which is its key in the bundle's `files`.
    pub source: String,
    /// The normalized source, which is its key in the bundle's `binds`.
    pub path: String,
    pub target: String,
    pub bound: BoundAs,
    pub is_file: bool,
    /// True if its files are too many or too large for a list.
    pub is_packed: bool,
    pub read_only: bool,
}

impl BindMount {
    /// Returns true if the bind is a volume to which the project contributes no files.
    pub fn is_data(&self) -> bool {
        self.bound.kind == BindKind::Data
    }
}

/// Lists the mounts of all binds, except those that `jaco.yaml` sets to `config`.
pub(crate) fn list_in(
    document: &YamlNode,
    binds: &BTreeMap<String, BoundAs>,
    spec: &DeploymentSpec,
) -> Vec<BindMount> {
    let describe = |service: &str, entry: &YamlNode| {
        let source = volume_source(entry)?;
        let path = paths::join_explicit("", source);
        let target = paths::without_slash(&volume_target(entry)?);
        let mounts = &spec.services.get(service)?.container.mounts;
        let mount = mounts.iter().find(|mount| mount.target == target)?;
        let bound = *binds.get(&path)?;

        let is_file = match &mount.source {
            MountSource::Files(tree) if !bound.is_chosen => tree.is_file(),
            MountSource::Volume { key, .. } if *key == path => false,
            _ => return None,
        };
        Some(BindMount {
            service: service.into(),
            source: source.to_owned(),
            path,
            target,
            bound,
            is_file,
            is_packed: matches!(&mount.source, MountSource::Files(tree) if tree.packed().is_some()),
            read_only: mount.read_only,
        })
    };

    let mut mounts = Vec::new();
    for service in document.section("services") {
        let entries = service.value.items("volumes").iter();
        mounts.extend(entries.filter_map(|entry| describe(&service.key, entry)));
    }
    mounts
}
