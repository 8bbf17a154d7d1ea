//! Reads and writes single files of volumes, through the engine's archives.

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use async_trait::async_trait;
use bollard::query_parameters::InspectImageOptions;
use jaco_core::manifest::bind_facts::FileAccess;
use jaco_core::manifest::host_access::Granted;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::node::containers::container_user;
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::ContainerRequest;
use jaco_core::ports::volume_store::{EntryBody, VolumeEntries, VolumeEntry};
use tar::{Archive, Builder, EntryType};

use super::engine::SHORT_TIMEOUT;
use super::files::join_inside;
use super::idle_helper::{self, MOUNT_POINT};
use super::tar_end::TarEnd;
use super::writable_files::{download, header, resolve_user, upload};
use super::{DockerRuntime, volumes};

#[async_trait]
impl VolumeEntries for DockerRuntime {
    async fn read_entries(
        &self,
        volume: &str,
        paths: &[String],
        max_bytes: usize,
    ) -> Result<Vec<VolumeEntry>, RuntimeError> {
        let engine = self.engine();
        if paths.is_empty() || volumes::find(engine, volume).await?.is_none() {
            return Ok(Vec::new());
        }

        let helper = idle_helper::on_volume(engine, volume).await?;
        let read = async {
            let mut entries = Vec::new();
            let mut room = max_bytes;
            for path in paths {
                let place = format!("/{}", name_in_helper(path)?.display());
                let packed = download(engine, &helper, &place, room).await?;

                if packed.len() > room {
                    entries.push(VolumeEntry::new(
                        path,
                        FileAccess::default(),
                        EntryBody::Other,
                    ));
                } else if !packed.is_empty() || path.is_empty() {
                    room -= packed.len();
                    entries.extend(unpack(path, &packed).map_err(|error| failed(volume, &error))?);
                }
            }
            Ok(entries)
        };

        let entries = read.await;
        idle_helper::remove(engine, &helper).await?;
        entries
    }

    async fn write_entries(
        &self,
        volume: &VolumeSpec,
        entries: &[VolumeEntry],
    ) -> Result<(), RuntimeError> {
        if entries.is_empty() {
            return Ok(());
        }

        let engine = self.engine();
        let packed = pack(&volume.engine_name, entries)?;
        volumes::ensure(engine, volume, Granted::NONE).await?;

        let helper = idle_helper::on_volume(engine, &volume.engine_name).await?;
        let uploaded = upload(engine, &helper, "/", packed).await;
        idle_helper::remove(engine, &helper).await?;

        // Files that a power cut has emptied would count as writes. The daemon cannot open them to
        // flush them, and a start must not wait for every disk.
        drop(std::thread::Builder::new().spawn(nix::unistd::sync));
        uploaded
    }

    async fn container_user(
        &self,
        request: &ContainerRequest,
    ) -> Result<Option<(u32, u32)>, RuntimeError> {
        let engine = self.engine();
        let image = &request.spec.image;
        let docker = engine.client().await?.docker;

        let config = engine
            .within(
                SHORT_TIMEOUT,
                docker.inspect_image(image, None::<InspectImageOptions>),
            )
            .await?
            .config;
        let user = request.spec.user.clone().or_else(|| config?.user);
        let Some(user) = user.filter(|user| !user.is_empty()) else {
            return Ok(None);
        };
        if let Some(numbers) = container_user::resolve(&user, "", "").filter(|_| user.contains(':'))
        {
            return Ok(Some(numbers));
        }

        let helper = idle_helper::create(engine, image, Vec::new()).await?;
        let resolved = resolve_user(engine, &helper, &user).await;
        idle_helper::remove(engine, &helper).await?;
        resolved
    }
}

/// Returns the path of an entry from the helper's root.
fn name_in_helper(path: &str) -> Result<PathBuf, RuntimeError> {
    let root = Path::new(MOUNT_POINT.trim_start_matches('/'));

    if path.is_empty() {
        Ok(root.to_owned())
    } else {
        join_inside(root, path)
    }
}

fn pack(volume: &str, entries: &[VolumeEntry]) -> Result<Vec<u8>, RuntimeError> {
    let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let mut archive = Builder::new(Vec::new());

    for entry in entries {
        let (kind, data) = match &entry.body {
            EntryBody::Folder => (EntryType::Directory, [].as_slice()),
            EntryBody::File(data) => (EntryType::Regular, data.as_slice()),
            EntryBody::Link(_) => (EntryType::Symlink, [].as_slice()),
            _ => return Err(failed(volume, &io::ErrorKind::Unsupported.into())),
        };

        let mut header = header(
            kind,
            entry.access.mode,
            data.len() as u64,
            entry.access.owner(),
        );
        header.set_mtime(entry.modified.unwrap_or(now));

        let name = name_in_helper(&entry.path)?;
        match &entry.body {
            EntryBody::Link(target) => archive.append_link(&mut header, name, target),
            _ => archive.append_data(&mut header, name, data),
        }
        .map_err(|error| failed(volume, &error))?;
    }
    archive.into_inner().map_err(|error| failed(volume, &error))
}

/// Reads the archive of `path`, in which all names begin with the last part of that path.
fn unpack(path: &str, packed: &[u8]) -> io::Result<Vec<VolumeEntry>> {
    let mut end = TarEnd::default();
    end.follow(packed);
    if !end.is_complete() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }

    let mut entries = Vec::new();
    for entry in Archive::new(packed).entries()? {
        let mut entry = entry?;
        let name: PathBuf = Path::new(path)
            .iter()
            .chain(entry.path()?.iter().skip(1))
            .collect();
        let header = entry.header();
        let access = FileAccess::new((header.uid()? as u32, header.gid()? as u32), header.mode()?);

        let body = match header.entry_type() {
            EntryType::Directory => EntryBody::Folder,
            EntryType::Regular => {
                let mut data = Vec::new();
                entry.read_to_end(&mut data)?;
                EntryBody::File(data)
            }
            EntryType::Symlink => {
                EntryBody::Link(entry.link_name()?.unwrap_or_default().display().to_string())
            }
            _ => EntryBody::Other,
        };
        entries.push(VolumeEntry::new(&name.to_string_lossy(), access, body));
    }
    Ok(entries)
}

fn failed(volume: &str, error: &io::Error) -> RuntimeError {
    RuntimeError::Refused(format!("cannot copy the files of volume {volume}: {error}"))
}
