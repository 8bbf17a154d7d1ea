//! Writable files of a container. They are copied into it before it starts, so that they are
//! deleted with it and use none of the node's memory.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use bollard::query_parameters::UploadToContainerOptionsBuilder;
use jaco_core::manifest::spec::{Content, FileTree, Mount, MountSource};
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::ContainerRequest;
use tar::{Builder, EntryType, Header};

use super::engine::{DockerEngine, LONG_TIMEOUT};
use super::files::{bytes, join_inside};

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
        let archive = archive(mount, tree, &request.contents)?;
        // A file goes into the container's writable layer, and a directory into its volume.
        let place = if tree.is_file() { "/" } else { &mount.target };
        let options = UploadToContainerOptionsBuilder::new().path(place);
        // Assign the files to the user that the container runs as.
        let options = options.copy_uidgid("true").build();
        let docker = engine.client().await?.docker;
        let body = bollard::body_full(archive.into());
        let copied = docker.upload_to_container(id, Some(options), body);
        engine.within(LONG_TIMEOUT, copied).await?;
    }
    Ok(())
}

fn archive(
    mount: &Mount,
    tree: &FileTree,
    contents: &BTreeMap<String, Content>,
) -> Result<Vec<u8>, RuntimeError> {
    let failed = |error: std::io::Error| {
        RuntimeError::Refused(format!(
            "cannot pack the files of {}: {error}",
            mount.target
        ))
    };
    let mut archive = Builder::new(Vec::new());
    let mut folders = BTreeSet::new();
    if !tree.is_file() {
        let mut header = header(EntryType::Directory, 0o755, 0, 0, 0);
        let added = archive.append_data(&mut header, "./", std::io::empty());
        added.map_err(failed)?;
    }
    for file in &tree.files {
        let path = if tree.is_file() {
            PathBuf::from(mount.target.trim_start_matches('/'))
        } else {
            join_inside(Path::new(""), &file.path)?
        };
        let parents = path
            .ancestors()
            .skip(1)
            .filter(|it| !it.as_os_str().is_empty());
        let parents: Vec<_> = parents.filter(|_| !tree.is_file()).collect();
        for folder in parents.into_iter().rev() {
            if folders.insert(folder.to_owned()) {
                let mut header = header(EntryType::Directory, 0o755, 0, 0, 0);
                let added = archive.append_data(&mut header, folder, std::io::empty());
                added.map_err(failed)?;
            }
        }
        let data = bytes(contents, file)?;
        let (uid, gid) = (file.uid.into(), file.gid.into());
        let mut header = header(EntryType::Regular, file.mode, data.len() as u64, uid, gid);
        archive
            .append_data(&mut header, &path, data)
            .map_err(failed)?;
    }
    archive.into_inner().map_err(failed)
}

fn header(kind: EntryType, mode: u32, size: u64, uid: u64, gid: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode & 0o7777);
    header.set_size(size);
    header.set_uid(uid);
    header.set_gid(gid);
    header
}
