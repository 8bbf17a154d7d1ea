//! Decodes the mounts of a service: volumes, binds, tmpfs, secrets and configs.

use super::Declared;
use super::file_mounts::FileMounts;
use super::mount_request::{MountRequest, request};
use super::tmpfs::{tmpfs_list, tmpfs_options};
use crate::findings::listed;
use crate::position::Positioned;
use crate::read::{Fields, View, boolean, choice, list, non_empty, string};
use crate::size::Size;
use crate::spec::{BindSource, FileEntry, FileKind, FileTree, Mount, MountSource};
use crate::values::notice::Notice;
use crate::{nested_keys, paths};

/// Returns all mounts of a service, sorted by target.
pub(super) fn mounts(
    service: &str,
    is_read_only: bool,
    fields: &mut Fields<'_>,
    declared: &Declared<'_>,
) -> Vec<Mount> {
    let context = MountContext {
        service,
        is_read_only,
        declared,
    };
    let files = FileMounts { service, declared };
    let mut requests = fields.take_or_default("volumes", list(|view| context.volume(view)));
    requests.extend(fields.take_or_default("tmpfs", tmpfs_list));
    requests.extend(fields.take_or_default("secrets", list(|view| files.secret(view))));
    requests.extend(fields.take_or_default("configs", list(|view| files.config(view))));
    requests.sort_by(|a, b| a.mount.target.cmp(&b.mount.target));
    requests.dedup_by(|a, b| a.mount == b.mount);
    for pair in requests
        .windows(2)
        .filter(|pair| pair[0].mount.target == pair[1].mount.target)
    {
        let message = format!(
            "service {service:?} has more than one mount at {:?}",
            pair[1].mount.target
        );
        fields
            .view
            .findings
            .invalid(pair[1].at, &pair[1].path, message);
    }
    requests.into_iter().map(|request| request.mount).collect()
}

struct MountContext<'a> {
    service: &'a str,
    /// The service's `read_only` setting.
    is_read_only: bool,
    declared: &'a Declared<'a>,
}

/// The kinds of `volumes` entries.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MountKind {
    Volume,
    Bind,
    Tmpfs,
}

const KINDS: &[(&str, MountKind)] = &[
    ("volume", MountKind::Volume),
    ("bind", MountKind::Bind),
    ("tmpfs", MountKind::Tmpfs),
];

/// The options of a `volumes` entry, from either the short or the long form.
#[derive(Default)]
struct Options {
    read_only: bool,
    nocopy: bool,
    subpath: Option<String>,
    propagation: Option<String>,
    selinux: Option<String>,
    create_host_path: Option<bool>,
}

impl MountContext<'_> {
    fn volume(&self, view: View<'_>) -> Option<MountRequest> {
        match view.node.as_mapping() {
            Some(_) => self.long(view),
            None => self.short(view),
        }
    }

    /// Decodes the short form, `[SOURCE:]TARGET[:OPTIONS]`.
    fn short(&self, view: View<'_>) -> Option<MountRequest> {
        let text = non_empty(view)?;
        let parts: Vec<&str> = text.split(':').collect();
        let (source, target, words) = match parts[..] {
            [target] => (None, target, ""),
            [source, target] => (Some(source), target, ""),
            [source, target, words] => (Some(source), target, words),
            _ => return view.invalid(format!("volume {text:?} has too many colons")),
        };
        let options = short_options(words, view);
        let kind = match source {
            Some(source) if source.starts_with(['/', '.', '~']) => MountKind::Bind,
            _ => MountKind::Volume,
        };
        self.mount(view, kind, source, target, options)
    }

    fn long(&self, view: View<'_>) -> Option<MountRequest> {
        let mut fields = view.fields()?;
        let kind = fields.require("type", choice(KINDS));
        let source = fields.take("source", non_empty);
        let target = fields.require("target", string);
        let mut options = Options {
            read_only: fields.take_or_default("read_only", boolean),
            ..Options::default()
        };
        fields.take("bind", |view| bind_options(view, &mut options));
        fields.take("volume", |view| volume_options(view, &mut options));
        let tmpfs = fields.take("tmpfs", tmpfs_options);
        fields.close_section(&nested_keys::MOUNT);
        let (kind, target) = (kind?, target?);
        if view.node.has_unknown() {
            return None;
        }
        if kind != MountKind::Tmpfs {
            return self.mount(view, kind, source.as_deref(), &target, options);
        }
        if source.is_some() {
            return view.invalid(format!("{} is a tmpfs and has no source", view.name()));
        }
        let (size_bytes, mode) = tmpfs.unwrap_or_default();
        let memory = MountSource::Tmpfs {
            size_bytes,
            mode,
            options: None,
        };
        request(view, &target, memory, options.read_only)
    }

    fn mount(
        &self,
        view: View<'_>,
        kind: MountKind,
        source: Option<&str>,
        target: &str,
        options: Options,
    ) -> Option<MountRequest> {
        let mut read_only = options.read_only;
        let is_on_host =
            |path: &str| path.starts_with('/') && !self.declared.contents.replaces_host_path(path);
        let source = match (kind, source) {
            (MountKind::Bind, None) => {
                return view.invalid(format!("{} is a bind and needs a source", view.name()));
            }
            (MountKind::Bind, Some(path)) if is_on_host(path) => MountSource::Bind(BindSource {
                path: paths::without_slash(path),
                create_host_path: options.create_host_path.unwrap_or(true),
                propagation: options.propagation,
                selinux: options.selinux,
            }),
            (MountKind::Bind, Some(path)) => self.relative(view, path, &mut read_only)?,
            (_, None) => MountSource::Anonymous,
            (_, Some(key)) => self.named(view, key, options)?,
        };
        request(view, target, source, read_only)
    }

    fn named(&self, view: View<'_>, key: &str, options: Options) -> Option<MountSource> {
        let Some(volume) = self.declared.volumes.get(key) else {
            let declared = self.declared.volumes.keys();
            return view.invalid(format!(
                "service {:?} uses volume {key:?}, which is not declared; declared volumes: {}",
                self.service,
                listed(declared.map(String::as_str))
            ));
        };
        // The hash and the host access of each service cover the definitions of its volumes.
        let names = volume.engine_name.len() + volume.driver.as_ref().map_or(0, String::len);
        let size = Size::of_pairs(volume.labels.iter().chain(&volume.driver_opts));
        view.findings
            .charge_budget(size + Size::bytes(names), view.at())?;
        Some(MountSource::Volume {
            key: key.to_owned(),
            nocopy: options.nocopy,
            subpath: options.subpath,
        })
    }

    /// Decodes a relative bind. Nodes have no project directory, so it becomes either bundled files
    /// or a volume.
    fn relative(&self, view: View<'_>, path: &str, read_only: &mut bool) -> Option<MountSource> {
        if path.starts_with('~') && !paths::is_in_home(path) {
            return view.invalid(format!("bind {path:?}: use ~/ or an absolute path"));
        }
        let files = match self.declared.contents.bind(path, *read_only) {
            Ok(Some(files)) => files,
            Ok(None) => {
                if paths::is_in_home(path) {
                    view.notice(&Notice::EmptyHomeBind {
                        path: path.to_string(),
                    });
                } else if paths::file_name(path) == ".env" {
                    view.notice(&Notice::MissingEnvBind {
                        path: path.to_string(),
                    });
                } else if *read_only {
                    let message = Notice::EmptyReadOnlyBind {
                        path: path.to_string(),
                        service: self.service.to_string(),
                    };
                    self.declared
                        .read_only_empty_folders
                        .borrow_mut()
                        .push(Positioned {
                            name: paths::join_explicit("", path),
                            path: view.path.to_string(),
                            at: view.at(),
                            value: message,
                        });
                }
                return self.data(view, path);
            }
            Err(reason) => return view.invalid(format!("bind {path:?}: {reason}")),
        };
        let tree = FileTree {
            kind: FileKind::Bind,
            files: files.into_iter().map(FileEntry::from).collect(),
            shape: self.declared.contents.shape(path, *read_only),
        };
        // Docker cannot copy files into a read-only container.
        if !*read_only && self.is_read_only && tree.is_file() {
            *read_only = true;
            let service = self.service;
            view.notice(&Notice::ReadOnlyFile {
                path: path.to_string(),
                service: service.to_string(),
            });
        }
        Some(MountSource::Files(tree))
    }

    fn data(&self, view: View<'_>, path: &str) -> Option<MountSource> {
        let key = paths::join_explicit("", path);
        let name = paths::as_name(&key);
        let mut names = self.declared.volume_names.borrow_mut();
        let holder = names.entry(name).or_insert_with(|| key.clone());
        if *holder != key {
            return view.invalid(format!(
                "bind {path:?} and {holder:?} would be the same volume on a node; rename one"
            ));
        }
        Some(MountSource::Volume {
            key,
            nocopy: false,
            subpath: None,
        })
    }
}

fn short_options(words: &str, view: View<'_>) -> Options {
    let mut options = Options::default();
    for word in words.split(',').take_while(|_| !view.findings.is_stopped()) {
        match word {
            "ro" | "readonly" => options.read_only = true,
            "rw" => options.read_only = false,
            "" | "cached" | "delegated" | "consistent" => {}
            "nocopy" | "volume-nocopy" => options.nocopy = true,
            "z" | "Z" => options.selinux = Some(word.to_owned()),
            _ if PROPAGATIONS.contains(&word) => options.propagation = Some(word.to_owned()),
            _ => {
                let hint = match word.split_at_checked(2) {
                    Some((access @ ("ro" | "rw"), label @ ("z" | "Z"))) => {
                        format!("; did you mean \"{access},{label}\"?")
                    }
                    _ => String::new(),
                };
                view.invalid_unless_stored(format!("unknown volume option {word:?}{hint}"));
            }
        }
    }
    options
}

const PROPAGATIONS: &[&str] = &[
    "private", "rprivate", "shared", "rshared", "slave", "rslave",
];

fn bind_options(view: View<'_>, options: &mut Options) -> Option<()> {
    let mut fields = view.fields()?;
    options.propagation = fields.take("propagation", |view| {
        let text = string(view)?;
        if PROPAGATIONS.contains(&&*text) {
            Some(text)
        } else {
            view.expected(&format!("one of {}", PROPAGATIONS.join(", ")))
        }
    });
    options.create_host_path = fields.take("create_host_path", boolean);
    let selinux = fields.take("selinux", choice(&[("z", "z"), ("Z", "Z")]));
    options.selinux = selinux.map(str::to_owned);
    fields.close_section(&nested_keys::BIND);
    Some(())
}

fn volume_options(view: View<'_>, options: &mut Options) -> Option<()> {
    let mut fields = view.fields()?;
    options.nocopy = fields.take_or_default("nocopy", boolean);
    options.subpath = fields.take("subpath", path_in_volume);
    fields.close_section(&nested_keys::MOUNTED_VOLUME);
    Some(())
}

fn path_in_volume(view: View<'_>) -> Option<String> {
    let path = non_empty(view)?;
    if path.starts_with('/') || paths::join("", &path).split('/').next() == Some("..") {
        return view.invalid(format!(
            "{} must be a relative path inside the volume",
            view.name()
        ));
    }
    Some(path)
}
