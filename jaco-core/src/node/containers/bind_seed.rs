//! The files and owners with which a relative bind of a container begins.

use std::collections::{BTreeMap, BTreeSet};

use super::DesiredReplica;
use super::labels::{BIND_LABEL, CLUSTER_LABEL, DEPLOYMENT_LABEL};
use crate::cluster::deployment::Revision;
use crate::cluster::engine::{ContainerRequest, EntryBody, VolumeEntry};
use crate::hash::sha256_hex;
use crate::id::{DeploymentName, ServiceName};
use crate::manifest::bind_facts::{BindOwners, FileAccess};
use crate::manifest::data_volumes::SINGLE_FILE;
use crate::manifest::paths::{is_same_path, parents};
use crate::manifest::spec::{Content, FileTree, Mount, MountSource, VolumeSpec};

use crate::volumes::bind_layout::below;

/// One mount of a bind that needs a Docker volume.
#[derive(Clone, Debug)]
pub struct BindSeed {
    pub(super) deployment: DeploymentName,
    pub(super) path: String,
    pub(super) mount: Mount,
    /// The root, the other folders and the files, in this order.
    entries: Vec<VolumeEntry>,
    /// The other mounts that are inside this one, and whether each may be a file.
    pub(super) mount_points: BTreeMap<String, bool>,
    /// False if the image decides who owns a new volume.
    has_owner: bool,
    /// A hash that equal copies share, whichever owners they get on the node.
    pub(super) version: String,

    pub(super) service: ServiceName,
    pub(super) need: OwnerNeed,
}

/// The owners that a container needs in order to write to a bind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OwnerNeed {
    /// It is root, or only reads.
    Any,
    Project,
    /// Its own user, in place of the project's owner.
    User,
}

/// Returns the binds of a container, whose request must have the bytes of its files.
pub fn seeds(wanted: &DesiredReplica, request: &ContainerRequest) -> Vec<BindSeed> {
    let Some(revision) = wanted.deployment.revisions.get(&wanted.replica.revision) else {
        return Vec::new();
    };
    let lasting = revision
        .bundle
        .facts
        .lasting_binds
        .get(&wanted.replica.service.base());
    let owners = &revision.bundle.facts.bind_owners;

    let seed = |mount: &Mount| {
        let (path, tree) = match &mount.source {
            MountSource::Files(tree) => {
                let path = wanted.service()?.bind_volumes.get(&mount.target);
                (path.or_else(|| lasting?.get(&mount.target))?, Some(tree))
            }
            MountSource::Volume { key, .. } if revision.bundle.binds.contains_key(key) => {
                (key, None)
            }
            _ => return None,
        };
        let owners = owners.get(path);
        let entries = entries(&owners.cloned().unwrap_or_default(), tree, request);

        Some(BindSeed {
            deployment: wanted.replica.deployment.clone(),
            path: path.clone(),
            mount: mount.clone(),
            version: version(tree, &entries),
            entries,
            mount_points: mount_points(mount, request),
            has_owner: owners.is_some() || request.spec.user.is_some(),

            service: wanted.replica.service.base(),
            need: OwnerNeed::Any,
        })
    };
    request.spec.mounts.iter().filter_map(seed).collect()
}

impl BindSeed {
    /// Returns the entries of a new volume.
    pub fn entries(&self) -> &[VolumeEntry] {
        &self.entries
    }

    /// Returns true if a new volume needs [`Self::entries`]. Otherwise the image fills it.
    pub fn has_entries(&self) -> bool {
        self.has_owner || self.has_files()
    }

    /// Gives the files of the bind's owner to the container's user, if that could write nothing.
    /// The owner is then the account of a laptop or a CI runner.
    pub fn open_to(&mut self, user: (u32, u32)) {
        if user.0 == 0 || self.mount.read_only && self.has_files() {
            return;
        }

        let can_write = self.entries.iter().any(|entry| {
            let FileAccess { uid, gid, mode } = entry.access;
            uid == user.0 || mode & 0o002 != 0 || mode & 0o020 != 0 && gid == user.1
        });
        if can_write {
            self.need = OwnerNeed::Project;
            return;
        }

        let top = self.entries[usize::from(self.is_file())].access;
        for entry in self
            .entries
            .iter_mut()
            .filter(|entry| entry.access.uid == top.uid)
        {
            entry.access = FileAccess::new(user, entry.access.mode);
        }
        self.need = OwnerNeed::User;
    }

    /// Returns the folders that other mounts need. Docker cannot create them in a read-only mount,
    /// and would give their parents to root.
    pub fn folders_for_mounts(&self) -> Vec<VolumeEntry> {
        let mut folders = BTreeSet::new();
        for (path, _) in self.mount_points.iter().filter(|(_, is_file)| !**is_file) {
            folders.extend(parents(path).chain([path.as_str()]));
        }

        folders
            .into_iter()
            .map(|path| VolumeEntry::new(path, self.entries[0].access, EntryBody::Folder))
            .collect()
    }

    /// Returns the spec of the volume with a read-only copy. It has no key, so listings omit it.
    pub(super) fn copy_volume(&self, name: &str, request: &ContainerRequest) -> VolumeSpec {
        let mut labels = request.labels.clone();
        labels.retain(|key, _| key == CLUSTER_LABEL || key == DEPLOYMENT_LABEL);
        labels.insert(BIND_LABEL.to_owned(), self.path.clone());

        VolumeSpec {
            engine_name: name.to_owned(),
            labels,
            ..VolumeSpec::default()
        }
    }

    /// Replaces the source of this mount by `volume`.
    pub fn attach(&self, volume: VolumeSpec, request: &mut ContainerRequest) {
        let mounts = request.spec.mounts.iter_mut();
        for mount in mounts.filter(|mount| mount.target == self.mount.target) {
            mount.source = MountSource::Volume {
                key: self.path.clone(),
                // Docker would give an empty volume the files and the owner from the image.
                nocopy: self.has_entries(),
                subpath: self.is_file().then(|| SINGLE_FILE.to_owned()),
            };
        }
        request.volumes.insert(self.path.clone(), volume);
    }

    /// Returns true if the project contributes files.
    pub fn has_files(&self) -> bool {
        matches!(self.mount.source, MountSource::Files(_))
    }

    /// Returns the volume that has the bind's data, unless the bind is a read-only copy.
    pub fn data_volume(&self, request: &ContainerRequest) -> Option<VolumeSpec> {
        request.volumes.get(&self.path).cloned()
    }

    pub(super) fn is_file(&self) -> bool {
        matches!(&self.mount.source, MountSource::Files(tree) if tree.is_file())
    }
}

fn version(tree: Option<&FileTree>, entries: &[VolumeEntry]) -> String {
    let access = Vec::from_iter(entries.iter().map(|entry| (&entry.path, entry.access)));
    let all = serde_json::json!([tree.is_some_and(FileTree::is_file), access, hashes(entries)]);

    sha256_hex(all.to_string().as_bytes())
}

/// Returns the hash of each file and link by its path. A special file has an empty hash.
pub(super) fn hashes(entries: &[VolumeEntry]) -> BTreeMap<String, String> {
    entries
        .iter()
        .filter_map(|entry| match &entry.body {
            EntryBody::Folder => None,
            EntryBody::File(bytes) => Some((entry.path.clone(), sha256_hex(bytes))),
            EntryBody::Link(target) => Some((entry.path.clone(), link_hash(target))),
            EntryBody::Other => Some((entry.path.clone(), String::new())),
        })
        .collect()
}

fn link_hash(target: &str) -> String {
    sha256_hex(format!("\0link {target}").as_bytes())
}

/// Returns [`hashes`] for the files that a bind has in a revision.
pub(super) fn hashes_in(revision: &Revision, path: &str) -> BTreeMap<String, String> {
    let mut sources = revision.bundle.files.iter();
    let files = sources
        .find(|(source, _)| is_same_path(source, path))
        .into_iter()
        .flat_map(|(_, files)| files);
    let mut hashes: BTreeMap<String, String> = files
        .map(|file| {
            let name = if file.path.is_empty() {
                SINGLE_FILE
            } else {
                &file.path
            };
            (name.to_owned(), file.content.clone())
        })
        .collect();

    if let Some(BindOwners { links, .. }) = revision.bundle.facts.bind_owners.get(path) {
        hashes.extend(
            links
                .iter()
                .map(|(link, target)| (link.clone(), link_hash(target))),
        );
        hashes.retain(|file, _| parents(file).all(|parent| !links.contains_key(parent)));
    }
    hashes
}

/// Returns the owner and the permission bits of each file and folder by its path. The other bits of
/// a mode are left out, because a change of the owner clears them.
pub(super) fn access(entries: &[VolumeEntry]) -> BTreeMap<String, FileAccess> {
    entries
        .iter()
        .filter(|entry| !matches!(entry.body, EntryBody::Link(_)))
        .map(|entry| {
            let access = FileAccess::new(entry.access.owner(), entry.access.mode & 0o777);
            (entry.path.clone(), access)
        })
        .collect()
}

fn entries(
    owners: &BindOwners,
    tree: Option<&FileTree>,
    request: &ContainerRequest,
) -> Vec<VolumeEntry> {
    let usual = FileAccess::new(owners.root.owner(), 0o755);
    let is_file = tree.is_some_and(FileTree::is_file);
    let mut folders = if is_file {
        BTreeMap::new()
    } else {
        owners.folders.clone()
    };
    folders.insert(String::new(), if is_file { usual } else { owners.root });

    let mut files = Vec::new();
    for file in tree.iter().flat_map(|tree| &tree.files) {
        for parent in parents(&file.path) {
            folders.entry(parent.to_owned()).or_insert(usual);
        }

        let owner = owners
            .files
            .get(&file.path)
            .copied()
            .unwrap_or(usual.owner());
        let bytes = request.contents.get(&file.content).and_then(Content::bytes);
        let mut entry = VolumeEntry::new(
            if is_file { SINGLE_FILE } else { &file.path },
            FileAccess::new(owner, file.mode),
            bytes.map_or(EntryBody::Other, |bytes| EntryBody::File(bytes.to_vec())),
        );
        entry.modified = owners.times.get(&file.path).copied();
        files.push(entry);
    }

    let mut entries: Vec<_> = folders
        .iter()
        .map(|(path, access)| VolumeEntry::new(path, *access, EntryBody::Folder))
        .chain(files)
        .collect();

    // A single file is mounted by its path on the host, so it must never be a link.
    if !is_file {
        restore_links(&mut entries, &owners.links);
    }
    entries
}

/// Replaces the copies that the client has made of links.
fn restore_links(entries: &mut Vec<VolumeEntry>, links: &BTreeMap<String, String>) {
    entries.retain(|entry| parents(&entry.path).all(|parent| !links.contains_key(parent)));

    for entry in entries.iter_mut().skip(1) {
        if let Some(target) = links.get(&entry.path) {
            entry.body = EntryBody::Link(target.clone());
        }
    }
}

fn mount_points(outer: &Mount, request: &ContainerRequest) -> BTreeMap<String, bool> {
    request
        .spec
        .mounts
        .iter()
        .filter_map(|mount| {
            let may_be_file = match &mount.source {
                MountSource::Files(tree) => tree.is_file(),
                MountSource::Volume { subpath, .. } => subpath.is_some(),
                MountSource::Bind(_) => true,
                MountSource::Anonymous | MountSource::Tmpfs { .. } => false,
            };
            Some((below(&mount.target, &outer.target)?.to_owned(), may_be_file))
        })
        .collect()
}
