//! Converts mounts into the engine's three mount formats.
//!
//! `Mounts` is the strict format. Only `Binds` creates a missing host path and relabels for SELinux
//! on every API version, and only `Tmpfs` accepts arbitrary options.

use std::collections::HashMap;
use std::path::Path;

use bollard::models::{
    Mount as EngineMount, MountBindOptions, MountBindOptionsPropagationEnum, MountType,
    MountVolumeOptions,
};
use jaco_core::discovery::resolv_conf;
use jaco_core::manifest::spec::{BindSource, Mount, MountSource};
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::ContainerRequest;

use super::engine::ApiVersion;
use super::files::HostFiles;

/// First API version that can mount a subdirectory of a volume. Older versions silently ignore the
/// option.
const VOLUME_SUBPATH: ApiVersion = ApiVersion(1, 45);

/// The mounts of one container, grouped by API format.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Mounts {
    pub(super) strict: Vec<EngineMount>,
    pub(super) binds: Vec<String>,
    pub(super) tmpfs: HashMap<String, String>,
}

/// Converts all mounts of a container request.
pub(super) fn mounts(
    request: &ContainerRequest,
    host_files: &HostFiles,
    version: ApiVersion,
) -> Result<Mounts, RuntimeError> {
    let mut all = Mounts::default();
    if let Some(file) = &host_files.resolv_conf {
        let access = if request.spec.read_only { "ro" } else { "rw" };
        let file = file.display();
        all.binds
            .push(format!("{file}:{}:{access},z", resolv_conf::PATH));
    }
    for (index, mount) in request.spec.mounts.iter().enumerate() {
        match &mount.source {
            MountSource::Volume {
                key,
                subpath: Some(file),
                ..
            } if let Some(directory) = host_files.copies.get(key) => {
                let path = format!("{directory}/{file}");
                all.strict
                    .extend(single_file(mount, index, path, volume_name(request, key)?));
            }
            MountSource::Volume {
                key,
                nocopy,
                subpath,
            } => {
                if subpath.is_some() && version < VOLUME_SUBPATH {
                    let reason = format!(
                        "mount {}: volume subpath requires Docker API {VOLUME_SUBPATH}, but this \
                         engine has {version}",
                        mount.target
                    );
                    return Err(RuntimeError::Refused(reason));
                }
                let name = volume_name(request, key)?;
                all.strict
                    .push(volume(mount, name, *nocopy, subpath.clone()));
            }
            MountSource::Anonymous => all.strict.push(strict(mount, MountType::VOLUME, None)),
            MountSource::Bind(source) => bind(&mut all, mount, source)?,
            MountSource::Tmpfs {
                size_bytes,
                mode,
                options,
            } => {
                let options = tmpfs(mount, *size_bytes, *mode, options.as_deref());
                all.tmpfs.insert(mount.target.clone(), options);
            }
            // The container gets its own copy (see `copies`). A directory is copied into an
            // anonymous volume, which hides the image's files at that path.
            MountSource::Files(tree) if !mount.read_only => {
                if !tree.is_file() {
                    all.strict.push(EngineMount {
                        volume_options: Some(MountVolumeOptions {
                            no_copy: Some(true),
                            ..Default::default()
                        }),
                        ..strict(mount, MountType::VOLUME, None)
                    });
                }
            }
            MountSource::Files(_) => {
                let tree = host_files
                    .trees
                    .get(&index)
                    .ok_or_else(|| missing_files(mount))?;
                all.binds.push(files(mount, tree));
            }
        }
    }
    Ok(all)
}

/// Mounts the only file of a volume by its path, which works on all engines. No container can write
/// to the volume's directory, so none can replace the file by a link.
fn single_file(mount: &Mount, index: usize, path: String, name: String) -> [EngineMount; 2] {
    // Without this, `docker volume prune` would take the volume for unused.
    let reference = EngineMount {
        target: Some(format!("/dev/.jaco/{index}")),
        read_only: Some(true),
        ..volume(mount, name, true, None)
    };

    [strict(mount, MountType::BIND, Some(path)), reference]
}

/// Returns the binds whose paths must exist. The engine checks them only in a new container.
pub(super) fn required_paths(request: &ContainerRequest) -> Vec<EngineMount> {
    request
        .spec
        .mounts
        .iter()
        .filter_map(|mount| match &mount.source {
            MountSource::Bind(bind) if !bind.create_host_path => {
                Some(strict(mount, MountType::BIND, Some(bind.path.clone())))
            }
            _ => None,
        })
        .collect()
}

fn volume_name(request: &ContainerRequest, key: &str) -> Result<String, RuntimeError> {
    let volume = request.volumes.get(key);
    volume
        .map(|volume| volume.engine_name.clone())
        .ok_or_else(|| RuntimeError::Refused(format!("volume \"{key}\" is not declared")))
}

fn volume(mount: &Mount, name: String, nocopy: bool, subpath: Option<String>) -> EngineMount {
    EngineMount {
        volume_options: Some(MountVolumeOptions {
            no_copy: Some(nocopy),
            subpath,
            ..Default::default()
        }),
        ..strict(mount, MountType::VOLUME, Some(name))
    }
}

fn strict(mount: &Mount, kind: MountType, source: Option<String>) -> EngineMount {
    EngineMount {
        target: Some(mount.target.clone()),
        source,
        typ: Some(kind),
        read_only: Some(mount.read_only),
        ..Default::default()
    }
}

fn bind(all: &mut Mounts, mount: &Mount, source: &BindSource) -> Result<(), RuntimeError> {
    // The short format always creates a missing path, and the strict format cannot relabel.
    let must_exist = !source.create_host_path;
    let short = !source.path.contains(':') && (!must_exist || source.selinux.is_some());
    if short && must_exist && matches!(Path::new(&source.path).try_exists(), Ok(false)) {
        let reason = format!("bind source path does not exist: {}", source.path);
        return Err(RuntimeError::Refused(reason));
    }
    if short {
        all.binds.push(short_bind(mount, source));
        return Ok(());
    }
    let options = MountBindOptions {
        propagation: source.propagation.as_deref().map(propagation).transpose()?,
        create_mountpoint: source.create_host_path.then_some(true),
        ..Default::default()
    };
    all.strict.push(EngineMount {
        bind_options: Some(options),
        ..strict(mount, MountType::BIND, Some(source.path.clone()))
    });
    Ok(())
}

fn short_bind(mount: &Mount, source: &BindSource) -> String {
    let access = if mount.read_only { "ro" } else { "rw" };
    let options = [
        Some(access),
        source.propagation.as_deref(),
        source.selinux.as_deref(),
    ];
    let options: Vec<_> = options.into_iter().flatten().collect();
    format!("{}:{}:{}", source.path, mount.target, options.join(","))
}

fn propagation(text: &str) -> Result<MountBindOptionsPropagationEnum, RuntimeError> {
    text.parse()
        .map_err(|_| RuntimeError::Refused(format!("unknown bind propagation {text:?}")))
}

fn tmpfs(
    mount: &Mount,
    size_bytes: Option<u64>,
    mode: Option<u32>,
    options: Option<&str>,
) -> String {
    let parts = [
        mount.read_only.then(|| "ro".to_owned()),
        size_bytes.map(|bytes| format!("size={bytes}")),
        mode.map(|mode| format!("mode={mode:o}")),
        options
            .filter(|options| !options.is_empty())
            .map(str::to_owned),
    ];
    let parts: Vec<_> = parts.into_iter().flatten().collect();
    parts.join(",")
}

/// Formats a read-only bind of a file tree. It gets the shared SELinux label, without which the
/// container could not read it.
fn files(mount: &Mount, tree: &Path) -> String {
    format!("{}:{}:ro,z", tree.display(), mount.target)
}

fn missing_files(mount: &Mount) -> RuntimeError {
    RuntimeError::Refused(format!("the files of mount {} are missing", mount.target))
}
