//! Cluster secrets and configs, which compose files refer to as `external`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::error::{Error, ErrorCode};
use crate::hash::sha256_hex;
use crate::id::{Identity, SpecHash};
use crate::manifest::spec::{
    ContainerSpec, Content, DeploymentSpec, FileEntry, FileKind, FileTree, MountSource, ServiceSpec,
};
use crate::time::Timestamp;

/// Number of versions listed per file. A version's blob is kept as long as a revision uses it.
pub const KEPT_VERSIONS: usize = 10;

/// All cluster secrets and configs, by [`key`].
pub type ClusterFiles = OrdMap<String, ClusterFile>;

/// A cluster secret or config. Its versions are ordered from oldest to newest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterFile {
    pub kind: FileKind,
    pub name: String,
    pub versions: Vec<FileVersion>,
}

/// A version of a cluster secret or config.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileVersion {
    /// The version number, starting at 1.
    pub version: u64,
    /// The hex SHA-256 of the blob, which is stored outside the state.
    pub hash: String,
    /// The size in bytes.
    pub size: u64,
    pub at: Timestamp,
    pub by: Identity,
}

impl ClusterFile {
    /// Returns the version that new revisions use.
    pub fn newest(&self) -> Option<&FileVersion> {
        self.versions.last()
    }
}

/// Returns `"secret"` or `"config"`, for messages and keys.
pub fn kind_name(kind: FileKind) -> &'static str {
    match kind {
        FileKind::Secret => "secret",
        FileKind::Config | FileKind::Bind => "config",
    }
}

/// Returns the map key of a file. It includes the kind, since a secret and a config can share a
/// name.
pub fn key(kind: FileKind, name: &str) -> String {
    format!("{}/{name}", kind_name(kind))
}

/// Returns the cluster secrets and configs that a deployment uses, as `(kind, name)`.
pub fn used(spec: &DeploymentSpec) -> impl Iterator<Item = (FileKind, &str)> {
    let logins = spec.routes.iter().flat_map(|route| &route.rules.basic_auth);
    mounted(spec).chain(logins.map(|auth| (FileKind::Secret, auth.secret.as_str())))
}

/// Returns those of the [`used`] files that containers can read.
pub(crate) fn mounted(spec: &DeploymentSpec) -> impl Iterator<Item = (FileKind, &str)> {
    let services = spec.services.values();
    let trees = services.flat_map(|service| file_trees(&service.container));
    trees.flat_map(|tree| {
        let names = tree.files.iter().filter_map(|file| file.shared.as_deref());
        names.map(|name| (tree.kind, name))
    })
}

/// Binds a deployment to the newest version of each cluster secret and config that it uses.
///
/// # Errors
///
/// `validation_failed`, listing those that do not exist.
pub fn bind(
    files: &ClusterFiles,
    spec: &Arc<DeploymentSpec>,
) -> Result<Arc<DeploymentSpec>, Error> {
    let missing = used(spec).filter(|(kind, name)| !files.contains_key(&key(*kind, name)));
    let missing: BTreeSet<_> = missing.map(|(k, n)| (kind_name(k), n)).collect();
    if let Some((word, name)) = missing.first() {
        let names: Vec<String> = missing
            .iter()
            .map(|(w, n)| format!("{w} \"{n}\""))
            .collect();
        let message = format!(
            "the cluster has no {}; set it first: `jaco {word} set {name}`",
            names.join(", ")
        );
        return Err(Error::new(ErrorCode::ValidationFailed, message).with("field", name));
    }
    if used(spec).next().is_none() {
        return Ok(Arc::clone(spec));
    }
    let mut bound = DeploymentSpec::clone(spec);
    let mut former = BTreeSet::new();
    for service in bound.services.values_mut() {
        bind_service(files, service, &mut bound.contents, &mut former);
    }
    let routes = bound.routes.iter_mut();
    for auth in routes.flat_map(|route| &mut route.rules.basic_auth) {
        let file = files.get(&key(FileKind::Secret, &auth.secret));
        if let Some(version) = file.and_then(ClusterFile::newest) {
            former.insert(std::mem::replace(&mut auth.content, version.hash.clone()));
            let content = Content::detached(version.size);
            bound.contents.insert(version.hash.clone(), content);
        }
    }
    for hash in bound.routes.iter().flat_map(|route| route.rules.blobs()) {
        former.remove(hash);
    }
    let services = bound.services.values();
    let trees = services.flat_map(|service| file_trees(&service.container));
    for file in trees.flat_map(|tree| &tree.files) {
        former.remove(&file.content);
    }
    bound.contents.retain(|hash, _| !former.contains(hash));
    Ok(Arc::new(bound))
}

/// Returns the kind, the name and the hash of each cluster secret and config of a spec.
pub(crate) fn versions(spec: &DeploymentSpec) -> impl Iterator<Item = (FileKind, &str, &String)> {
    let services = spec.services.values();
    let trees = services.flat_map(|service| file_trees(&service.container));
    let mounted = trees.flat_map(|tree| {
        let files = tree.files.iter();
        files.filter_map(|file| Some((tree.kind, file.shared.as_deref()?, &file.content)))
    });

    let logins = spec.routes.iter().flat_map(|route| &route.rules.basic_auth);
    mounted.chain(logins.map(|auth| (FileKind::Secret, auth.secret.as_str(), &auth.content)))
}

/// Binds the newest version of each secret that still exists. Configs keep their versions.
pub(crate) fn bind_secrets(
    files: &ClusterFiles,
    spec: &Arc<DeploymentSpec>,
) -> Arc<DeploymentSpec> {
    let mut chosen = files.clone();
    for (kind, name, hash) in versions(spec) {
        let key = key(kind, name);
        if kind == FileKind::Secret && files.contains_key(&key) {
            continue;
        }

        let own = FileVersion {
            version: 0,
            hash: hash.clone(),
            size: spec.contents.get(hash).map_or(0, Content::size),
            at: Timestamp::default(),
            by: Identity::system(),
        };
        let name = name.to_owned();
        chosen.insert(
            key,
            ClusterFile {
                kind,
                name,
                versions: vec![own],
            },
        );
    }

    bind(&chosen, spec).unwrap_or_else(|_| Arc::clone(spec))
}

pub(super) fn file_trees(container: &ContainerSpec) -> impl Iterator<Item = &FileTree> {
    let mounts = container.mounts.iter();
    mounts.filter_map(|mount| match &mount.source {
        MountSource::Files(tree) => Some(tree),
        _ => None,
    })
}

fn bind_service(
    files: &ClusterFiles,
    service: &mut ServiceSpec,
    contents: &mut BTreeMap<String, Content>,
    former: &mut BTreeSet<String>,
) {
    let mut hashes = Vec::new();
    let trees = service
        .container
        .mounts
        .iter_mut()
        .filter_map(|mount| match &mut mount.source {
            MountSource::Files(tree) => Some(tree),
            _ => None,
        });
    for tree in trees {
        let kind = tree.kind;
        let newest = |file: &FileEntry| files.get(&key(kind, file.shared.as_ref()?))?.newest();
        for file in &mut tree.files {
            if let Some(version) = newest(file) {
                former.insert(std::mem::replace(&mut file.content, version.hash.clone()));
                contents.insert(version.hash.clone(), Content::detached(version.size));
                hashes.push(version.hash.as_str());
            }
        }
    }
    if hashes.is_empty() {
        return;
    }
    let own = service
        .manifest_hash
        .get_or_insert(service.spec_hash.clone());
    let text = format!("{own} {}", hashes.join(" "));
    service.spec_hash = SpecHash::new(sha256_hex(text.as_bytes()));
}
