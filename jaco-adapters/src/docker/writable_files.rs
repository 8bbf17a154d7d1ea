//! Writable files of a container. They are copied into it before it starts, so that they are
//! deleted with it and use none of the node's memory.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use bollard::query_parameters::{
    DownloadFromContainerOptionsBuilder, InspectContainerOptions, UploadToContainerOptionsBuilder,
};
use futures::TryStreamExt;
use jaco_core::manifest::paths::parents;
use jaco_core::manifest::spec::{Content, FileTree, Mount, MountSource};
use jaco_core::node::containers::container_user;
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::ContainerRequest;
use tar::{Archive, Builder, EntryType, Header};

use super::engine::{DockerEngine, LONG_TIMEOUT, SHORT_TIMEOUT};
use super::files::{bytes, join_inside};

/// Maximum number of bytes that are read of `/etc/passwd` and `/etc/group`.
const MAX_ACCOUNT_BYTES: usize = 1 << 20;

/// Copies all writable files into a container that has not been started yet.
pub(super) async fn copy_into(
    engine: &DockerEngine,
    id: &str,
    request: &ContainerRequest,
) -> Result<(), RuntimeError> {
    for mount in request.spec.mounts.iter().filter(|mount| !mount.read_only) {
        let MountSource::Files(tree) = &mount.source else {
            continue;
        };
        let owner = owner(engine, id).await?;
        let files = archive(mount, tree, &request.contents, owner)?;

        // A file goes into the container's writable layer, and a directory into its volume.
        let place = if tree.is_file() { "/" } else { &mount.target };
        upload(engine, id, place, files).await?;

        // The engine does not change the directory that it unpacks into, and rejects an upload to a
        // read-only root.
        if let Some(owner) = owner.filter(|_| !tree.is_file() && !request.spec.read_only) {
            upload(engine, id, "/", directory(mount, owner)?).await?;
        }
    }
    Ok(())
}

pub(super) async fn upload(
    engine: &DockerEngine,
    id: &str,
    place: &str,
    archive: Vec<u8>,
) -> Result<(), RuntimeError> {
    let docker = engine.client().await?.docker;
    let options = UploadToContainerOptionsBuilder::new().path(place).build();

    let copied = docker.upload_to_container(id, Some(options), bollard::body_full(archive.into()));
    Ok(engine.within(LONG_TIMEOUT, copied).await?)
}

/// Returns the user and group that a container runs as, if it or its image names one.
///
/// The engine's `copyUIDGID` cannot do this: most versions look the user up on the host, and fail
/// for `1000:1000`.
async fn owner(engine: &DockerEngine, id: &str) -> Result<Option<(u32, u32)>, RuntimeError> {
    let docker = engine.client().await?.docker;
    let inspected = docker.inspect_container(id, None::<InspectContainerOptions>);
    let config = engine.within(SHORT_TIMEOUT, inspected).await?.config;
    let user = config.and_then(|config| config.user).unwrap_or_default();
    if user.is_empty() {
        return Ok(None);
    }

    resolve_user(engine, id, &user).await
}

/// Looks a user up in the files of a container.
pub(super) async fn resolve_user(
    engine: &DockerEngine,
    id: &str,
    user: &str,
) -> Result<Option<(u32, u32)>, RuntimeError> {
    let passwd = read_text(engine, id, "/etc/passwd").await?;
    let groups = read_text(engine, id, "/etc/group").await?;
    Ok(container_user::resolve(user, &passwd, &groups))
}

/// Returns the archive of a path, or nothing if it is missing. Stops once `max_bytes` is exceeded.
pub(super) async fn download(
    engine: &DockerEngine,
    id: &str,
    path: &str,
    max_bytes: usize,
) -> Result<Vec<u8>, RuntimeError> {
    let docker = engine.client().await?.docker;
    let options = DownloadFromContainerOptionsBuilder::new().path(path);
    let mut chunks = Box::pin(docker.download_from_container(id, Some(options.build())));

    let mut packed = Vec::new();
    while packed.len() <= max_bytes {
        match engine.within(LONG_TIMEOUT, chunks.try_next()).await {
            Ok(Some(chunk)) => packed.extend(chunk),
            Err(failure) if !failure.is_not_found() => return Err(failure.into()),
            Ok(None) | Err(_) => break,
        }
    }
    Ok(packed)
}

/// Returns the start of a container's file, or nothing if the file is missing.
async fn read_text(engine: &DockerEngine, id: &str, path: &str) -> Result<String, RuntimeError> {
    let packed = download(engine, id, path, MAX_ACCOUNT_BYTES).await?;

    let mut text = Vec::new();
    let mut archive = Archive::new(packed.as_slice());
    if let Ok(mut entries) = archive.entries()
        && let Some(Ok(mut file)) = entries.next()
    {
        // A file that exceeds the limit ends early.
        let _ = file.read_to_end(&mut text);
    }
    Ok(String::from_utf8_lossy_owned(text))
}

fn archive(
    mount: &Mount,
    tree: &FileTree,
    contents: &BTreeMap<String, Content>,
    owner: Option<(u32, u32)>,
) -> Result<Vec<u8>, RuntimeError> {
    let failed = |error| cannot_pack(mount, &error);
    let mut archive = Builder::new(Vec::new());
    let shape = &tree.shape;
    let files = || {
        tree.files
            .iter()
            .filter(|file| !shape.is_linked(&file.path))
    };

    let paths = files().map(|file| &file.path);
    let mut folders = BTreeSet::from_iter(shape.folders.iter().map(String::as_str));
    folders.extend(
        paths
            .chain(shape.links.keys())
            .flat_map(|path| parents(path)),
    );
    for folder in folders {
        let mut header = header(EntryType::Directory, 0o755, 0, owner.unwrap_or_default());
        let path = join_inside(Path::new(""), folder)?;
        let added = archive.append_data(&mut header, path, std::io::empty());
        added.map_err(failed)?;
    }

    for file in files() {
        let path = if tree.is_file() {
            PathBuf::from(mount.target.trim_start_matches('/'))
        } else {
            join_inside(Path::new(""), &file.path)?
        };
        let data = bytes(contents, file)?;
        let owner = owner.unwrap_or((file.uid, file.gid));
        let mut header = header(EntryType::Regular, file.mode, data.len() as u64, owner);
        archive
            .append_data(&mut header, &path, data)
            .map_err(failed)?;
    }

    for (path, target) in &shape.links {
        let mut header = header(EntryType::Symlink, 0o777, 0, owner.unwrap_or_default());
        let path = join_inside(Path::new(""), path)?;
        let added = archive.append_link(&mut header, path, target);
        added.map_err(failed)?;
    }
    archive.into_inner().map_err(failed)
}

/// Returns an archive with only the directory of a mount.
fn directory(mount: &Mount, owner: (u32, u32)) -> Result<Vec<u8>, RuntimeError> {
    let failed = |error| cannot_pack(mount, &error);
    let mut archive = Builder::new(Vec::new());
    let mut header = header(EntryType::Directory, 0o755, 0, owner);

    let path = mount.target.trim_start_matches('/');
    let added = archive.append_data(&mut header, path, std::io::empty());
    added.map_err(failed)?;
    archive.into_inner().map_err(failed)
}

fn cannot_pack(mount: &Mount, error: &std::io::Error) -> RuntimeError {
    let target = &mount.target;
    RuntimeError::Refused(format!("cannot pack the files of {target}: {error}"))
}

pub(super) fn header(kind: EntryType, mode: u32, size: u64, (uid, gid): (u32, u32)) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode & 0o7777);
    header.set_size(size);
    // Web servers derive their `ETag` from the time of a file.
    header.set_mtime(UNIX_EPOCH.elapsed().map_or(0, |elapsed| elapsed.as_secs()));
    header.set_uid(uid.into());
    header.set_gid(gid.into());
    header
}
