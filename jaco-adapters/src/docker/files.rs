//! The host files that are mounted into a replica's container: secrets, configs, small trees and
//! `/etc/resolv.conf`.
//!
//! Each replica has a directory, readable only by the daemon, on a tmpfs that the caller provides.
//! The engine mounts the files as root, so containers can read them even though other users cannot
//! open the directory. Large binds would fill that tmpfs, so they are in a second directory on the
//! disk.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, fchown, symlink};
use std::path::{Component, Path, PathBuf};

use jaco_core::discovery::resolv_conf;
use jaco_core::manifest::packed_tree::is_large;
use jaco_core::manifest::spec::{Content, FileEntry, FileTree, Hook, MountSource, TreeShape};
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::{ContainerNetwork, ContainerRequest};

const PRE_STOP: &str = "pre_stop.json";
const RESOLV_CONF: &str = "resolv.conf";

/// The host paths of one container's files.
#[derive(Debug, Default)]
pub(super) struct HostFiles {
    /// File trees by the index of their mount.
    pub(super) trees: BTreeMap<usize, PathBuf>,
    /// `None` if the container has no address of its own or mounts its own file.
    pub(super) resolv_conf: Option<PathBuf>,
    /// The directories of the volumes with copies of binds, by their key.
    pub(super) copies: BTreeMap<String, String>,
}

/// The directory that holds the files of all replicas.
#[derive(Clone, Debug)]
pub(super) struct FileStore {
    root: PathBuf,
    /// The directory for large binds.
    disk: PathBuf,
}

impl FileStore {
    pub(super) fn new(root: PathBuf) -> Self {
        Self {
            disk: root.join(".large"),
            root,
        }
    }

    /// Moves large binds to `disk`, and removes those that have outlived the tmpfs in a reboot.
    pub(super) fn use_disk(&mut self, disk: PathBuf) -> io::Result<()> {
        make_folder(&disk, 0o700)?;
        for entry in fs::read_dir(&disk)? {
            let entry = entry?;
            if !self.root.join(entry.file_name()).exists() {
                remove_folder(&entry.path())?;
            }
        }

        self.disk = disk;
        Ok(())
    }

    /// Creates a temporary folder that only the daemon can read.
    pub(super) fn private_folder(&self) -> io::Result<tempfile::TempDir> {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&self.root)?;
        tempfile::Builder::new()
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(&self.root)
    }

    /// Writes a container's files and its pre-stop hooks, replacing those of an earlier attempt.
    pub(super) async fn write_files(
        &self,
        request: &ContainerRequest,
    ) -> Result<HostFiles, RuntimeError> {
        self.remove(request.name.as_str()).await?;

        let trees = trees(request);
        let resolv_conf = resolv_conf(request);
        if trees.is_empty() && request.spec.pre_stop.is_empty() && resolv_conf.is_none() {
            return Ok(HostFiles::default());
        }

        let folder = self.folder(request.name.as_str())?;
        let on_disk = self.disk.join(request.name.as_str());
        let contents = request.contents.clone();
        let hooks = request.spec.pre_stop.clone();
        blocking(move || {
            make_folder(&folder, 0o700).map_err(|error| failed(&folder, &error))?;
            write_hooks(&folder, &hooks)?;
            let mut host_files = HostFiles::default();
            for (index, tree) in trees {
                let parent = if is_large_bind(&tree, &contents) {
                    make_folder(&on_disk, 0o700).map_err(|error| failed(&on_disk, &error))?;
                    &on_disk
                } else {
                    &folder
                };
                let path = parent.join(index.to_string());
                write_tree(&path, &tree, &contents)?;
                host_files.trees.insert(index, path);
            }
            if let Some(text) = resolv_conf {
                let path = folder.join(RESOLV_CONF);
                let written = create(&path, text.as_bytes(), 0o644);
                written.map_err(|error| failed(&path, &error))?;
                host_files.resolv_conf = Some(path);
            }
            Ok(host_files)
        })
        .await
    }

    /// Returns the hooks to run before the replica's container is stopped. After a reboot there are
    /// none, but the container is not running either.
    pub(super) async fn pre_stop(&self, replica: &str) -> Vec<Hook> {
        let Ok(folder) = self.folder(replica) else {
            return Vec::new();
        };
        let text = tokio::fs::read(folder.join(PRE_STOP)).await;
        text.ok()
            .and_then(|text| serde_json::from_slice(&text).ok())
            .unwrap_or_default()
    }

    /// Removes all files of a replica.
    pub(super) async fn remove(&self, replica: &str) -> Result<(), RuntimeError> {
        let folders = [self.folder(replica)?, self.disk.join(replica)];

        blocking(move || {
            folders.iter().try_for_each(|folder| {
                remove_folder(folder).map_err(|error| failed(folder, &error))
            })
        })
        .await
    }

    fn folder(&self, replica: &str) -> Result<PathBuf, RuntimeError> {
        let mut components = Path::new(replica).components();
        match (components.next(), components.next()) {
            (Some(Component::Normal(name)), None) => Ok(self.root.join(name)),
            _ => Err(RuntimeError::Refused(format!(
                "{replica:?} is not a valid container name"
            ))),
        }
    }
}

fn trees(request: &ContainerRequest) -> Vec<(usize, FileTree)> {
    let mounts = request.spec.mounts.iter().enumerate();
    mounts
        .filter_map(|(index, mount)| match &mount.source {
            MountSource::Files(tree) if mount.read_only => Some((index, tree.clone())),
            _ => None,
        })
        .collect()
}

fn is_large_bind(tree: &FileTree, contents: &BTreeMap<String, Content>) -> bool {
    let blobs = tree
        .files
        .iter()
        .filter_map(|file| contents.get(&file.content));

    is_large(tree.files.len(), blobs.map(Content::size).sum())
}

/// Returns the text of the container's `/etc/resolv.conf`, if JACO provides it.
fn resolv_conf(request: &ContainerRequest) -> Option<String> {
    let has_address =
        matches!(&request.network, ContainerNetwork::Endpoints(all) if !all.is_empty());
    let mut mounts = request.spec.mounts.iter();
    let is_mounted = mounts.any(|mount| mount.target == resolv_conf::PATH);
    let is_ours = has_address && !is_mounted && !request.spec.dns.is_empty();
    is_ours.then(|| resolv_conf::text(&request.spec, &crate::system::resolv_conf()))
}

fn write_tree(
    path: &Path,
    tree: &FileTree,
    contents: &BTreeMap<String, Content>,
) -> Result<(), RuntimeError> {
    if let [file] = tree.files.as_slice()
        && file.path.is_empty()
    {
        return write(path, bytes(contents, file)?, file).map_err(|error| failed(path, &error));
    }
    make_folder(path, 0o755).map_err(|error| failed(path, &error))?;
    for file in tree
        .files
        .iter()
        .filter(|file| !tree.shape.is_linked(&file.path))
    {
        let (place, bytes) = (join_inside(path, &file.path)?, bytes(contents, file)?);
        make_parents(path, &place)
            .and_then(|()| write(&place, bytes, file))
            .map_err(|error| failed(&place, &error))?;
    }
    write_shape(path, &tree.shape)
}

/// Creates the links after everything else, so that nothing is ever written through one.
fn write_shape(root: &Path, shape: &TreeShape) -> Result<(), RuntimeError> {
    for path in shape.folders.iter().chain(shape.links.keys()) {
        let place = join_inside(root, path)?;
        make_parents(root, &place).map_err(|error| failed(&place, &error))?;
    }
    for path in &shape.folders {
        let place = root.join(path);
        make_folder(&place, 0o755).map_err(|error| failed(&place, &error))?;
    }
    for (path, target) in &shape.links {
        let place = root.join(path);
        symlink(target, &place).map_err(|error| failed(&place, &error))?;
    }
    Ok(())
}

/// Returns the contents of a file entry.
pub(super) fn bytes<'a>(
    contents: &'a BTreeMap<String, Content>,
    file: &FileEntry,
) -> Result<&'a [u8], RuntimeError> {
    let content = contents.get(&file.content).and_then(Content::bytes);
    content.ok_or_else(|| RuntimeError::Refused(format!("no content for file {:?}", file.path)))
}

/// Joins `relative` to `root`. Rejects paths that escape it, even though they were validated
/// earlier.
pub(super) fn join_inside(root: &Path, relative: &str) -> Result<PathBuf, RuntimeError> {
    let inside = Path::new(relative)
        .components()
        .all(|part| matches!(part, Component::Normal(_)));
    if relative.is_empty() || !inside {
        let reason = format!("file path {relative:?} escapes its directory");
        return Err(RuntimeError::Refused(reason));
    }
    Ok(root.join(relative))
}

fn make_parents(root: &Path, place: &Path) -> io::Result<()> {
    let parents: Vec<_> = place
        .ancestors()
        .skip(1)
        .take_while(|folder| *folder != root)
        .collect();
    parents
        .into_iter()
        .rev()
        .try_for_each(|folder| make_folder(folder, 0o755))
}

/// Creates a directory with exactly these permissions, regardless of the umask.
fn make_folder(path: &Path, mode: u32) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    fs::set_permissions(path, Permissions::from_mode(mode))
}

/// Creates a file with exactly these permissions. Until it is complete, only this user can open it.
fn create(path: &Path, bytes: &[u8], mode: u32) -> io::Result<File> {
    let mut file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?;
    file.write_all(bytes)?;
    file.set_permissions(Permissions::from_mode(mode))?;
    Ok(file)
}

fn write(path: &Path, bytes: &[u8], entry: &FileEntry) -> io::Result<()> {
    let file = create(path, bytes, entry.mode & 0o7777)?;
    let chowned = fchown(&file, Some(entry.uid), Some(entry.gid));
    match chowned {
        // Without `CAP_CHOWN`, the daemon cannot change the owner. That is harmless for a
        // world-readable file, but would make any other file unreadable in the container.
        Err(error) if error.kind() == ErrorKind::PermissionDenied && entry.mode & 0o004 != 0 => {
            Ok(())
        }
        other => other,
    }
}

fn write_hooks(folder: &Path, hooks: &[Hook]) -> Result<(), RuntimeError> {
    if hooks.is_empty() {
        return Ok(());
    }
    let path = folder.join(PRE_STOP);
    let text = serde_json::to_vec(hooks).map_err(|error| failed(&path, &error.into()))?;
    create(&path, &text, 0o600).map_err(|error| failed(&path, &error))?;
    Ok(())
}

fn remove_folder(path: &Path) -> io::Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

fn failed(path: &Path, error: &io::Error) -> RuntimeError {
    RuntimeError::Refused(format!("cannot write {}: {error}", path.display()))
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, RuntimeError> + Send + 'static,
) -> Result<T, RuntimeError> {
    match tokio::task::spawn_blocking(work).await {
        Ok(outcome) => outcome,
        Err(error) => Err(RuntimeError::Refused(format!(
            "cannot write files: {error}"
        ))),
    }
}
