//! Decodes `build:` as docker compose does, with its arguments and secrets filled in.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::builds::{Build, DEFAULT_DOCKERFILES, image_names};
use super::recording::RecordingFiles;
use super::variables::FileVariables;
use crate::compose::parts;
use crate::findings::Findings;
use crate::project_files::ProjectFiles;
use crate::read::{
    Fields, Path, View, boolean, bytes, each_pair, key_values, list, map, non_empty, string,
    strings,
};
use crate::size::Size;
use crate::values::image_reference::Reference;
use crate::values::notice::Notice;
use crate::yaml::{YamlEntry, YamlNode};
use crate::{nested_keys, paths};

/// Maximum size of a build secret, which the builder gets in a variable.
const MAX_SECRET: usize = 64 << 10;

/// The complete build of one service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceBuild {
    pub build: Build,
    /// The names by which the project can refer to the result.
    pub names: Vec<Reference>,
    /// The arguments that have a value.
    pub args: BTreeMap<String, String>,
    /// The service's `platform`, or else its `build.platforms`.
    pub platforms: Vec<String>,
    pub extras: BuildExtras,
    /// The paths of production's env files, if the build is for another environment or a preview.
    pub foreign_env_files: BTreeSet<String>,
}

/// The keys of `build:` that [`Build`] has no field for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BuildExtras {
    pub cache_to: Vec<String>,
    pub contexts: BTreeMap<String, String>,
    pub entitlements: Vec<String>,
    pub no_cache_filter: Vec<String>,
    /// The contents, by the ID that the Dockerfile uses.
    pub secrets: BTreeMap<String, String>,
    pub shm_size: Option<u64>,
    pub ssh: Vec<String>,
    pub ulimits: BTreeMap<String, String>,
}

impl ServiceBuild {
    /// Replaces each path that starts with `~`, which the builder would take literally.
    pub fn expand_home(&mut self, expand: impl Fn(&str) -> String) {
        let expanded = |path: &str| {
            if paths::is_in_home(path) {
                expand(path)
            } else {
                path.to_owned()
            }
        };

        self.build.context = expanded(&self.build.context);
        for source in self.extras.contexts.values_mut() {
            *source = expanded(source);
        }
        for key in &mut self.extras.ssh {
            if let Some((id, path)) = key.split_once('=') {
                *key = format!("{id}={}", expanded(path));
            }
        }
        self.foreign_env_files = self
            .foreign_env_files
            .iter()
            .map(String::as_str)
            .map(expanded)
            .collect();
    }

    /// Returns true if both services can share one image.
    pub fn is_same_image(&self, other: &Self) -> bool {
        self.build.is_same_image(&other.build)
            && self.args == other.args
            && self.platforms == other.platforms
            && self.extras == other.extras
    }
}

/// Returns true if an ID cannot add a field, such as a file to read, to the flag `--secret`.
pub fn is_secret_id(id: &str) -> bool {
    !id.contains([',', '"', '\n'])
}

/// The project in which builds are decoded.
pub(super) struct BuildReader<'a> {
    pub(super) document: &'a YamlNode,
    /// The directory of relative paths.
    pub(super) base: &'a str,
    pub(super) variables: &'a FileVariables,
    pub(super) files: &'a RecordingFiles<'a>,
}

impl BuildReader<'_> {
    /// Decodes every `build:` in the document.
    pub(super) fn decode(&self, findings: &Findings) -> Vec<ServiceBuild> {
        let services = Path::Key(&Path::Root, "services");
        let decode = |service: &YamlEntry| {
            let YamlEntry { key, value, .. } = service;
            let text =
                |key| Some(value.get(key)?.as_text()?.to_owned()).filter(|text| !text.is_empty());
            let view = View {
                node: value.get("build").filter(|node| !node.is_null())?,
                path: &Path::Key(&Path::Key(&services, key), "build"),
                findings,
            };

            let mut decoded = self.build(view)?;
            decoded.build.service.clone_from(key);
            decoded.build.image = text("image");
            decoded.names = image_names(service, self.variables.project_name());
            decoded.build.context = self.locate(&decoded.build.context);

            if let Some(platform) = text("platform") {
                if !decoded.platforms.is_empty() && !decoded.platforms.contains(&platform) {
                    return view.invalid(format!("add the service's {platform:?} to `platforms`"));
                }
                decoded.platforms = vec![platform];
            }
            Some(decoded)
        };

        self.document
            .section("services")
            .iter()
            .filter_map(decode)
            .collect()
    }

    /// Records the paths and the variables of this machine that the builds would read, and rejects
    /// the keys that reach it in other ways.
    pub(super) fn check_strictly(&self, findings: &Findings) {
        // Mistakes in `build:` are reported when the images are built.
        for ServiceBuild { build, extras, .. } in self.decode(&Findings::default()) {
            for path in extras.contexts.values().filter(|path| !paths::is_url(path)) {
                self.files.record(path);
            }

            let reaches_machine = !extras.ssh.is_empty()
                || !extras.entitlements.is_empty()
                || extras
                    .cache_to
                    .iter()
                    .any(|cache| cache.to_lowercase().contains("dest="))
                || extras
                    .contexts
                    .values()
                    .any(|path| path.starts_with("oci-layout:"));
            if reaches_machine {
                let message = format!(
                    "the build of {} uses this machine's SSH keys, privileges or folders; \
                     --strict does not allow this",
                    build.service
                );
                findings.invalid_file(self.document.at.file, message);
            }
            if paths::is_url(&build.context) {
                continue;
            }

            self.files.record(&build.context);
            if build.dockerfile_inline.is_none() {
                for default in DEFAULT_DOCKERFILES {
                    let dockerfile = build.dockerfile.as_deref().unwrap_or(default);
                    self.files.record(&paths::join(&build.context, dockerfile));
                }
            }
        }
    }

    /// Records the variables that builds read by name, since a new value needs a new image.
    pub(super) fn note_variables(&self, findings: &Findings) {
        let builds = self.document.section("services").iter();
        for node in builds.filter_map(|service| service.value.get("build")?.get("args")) {
            let view = View {
                node,
                path: &Path::Root,
                findings: &Findings::default(),
            };

            each_pair(view, |name, value, item| {
                if value.is_some() || self.files.variable(name).is_some() {
                    return;
                }
                self.variables.record_bare_name(name, item.at());

                let hint = self.variables.hint(name);
                if self.variables.get_or_assume(name).is_none() && !hint.is_empty() {
                    let message = Notice::UnsetBuildArgument {
                        name: name.to_string(),
                        hint: hint.to_string(),
                    };
                    findings.notice(item.at(), "build.args", &message);
                }
            });
        }
    }

    fn build(&self, view: View<'_>) -> Option<ServiceBuild> {
        let mut decoded = ServiceBuild::default();
        if view.node.as_text().is_some() {
            decoded.build.context = non_empty(view)?;
            return Some(decoded);
        }

        let mut fields = view.fields()?;
        decoded.build = Build {
            context: fields
                .take("context", string)
                .unwrap_or_else(|| ".".to_owned()),
            dockerfile: fields.take("dockerfile", non_empty),
            dockerfile_inline: fields.take("dockerfile_inline", non_empty),
            labels: fields.take_or_default("labels", key_values),
            target: fields.take("target", non_empty),
            network: fields.take("network", non_empty),
            cache_from: fields.take_or_default("cache_from", list(string)),
            extra_hosts: fields.take_or_default("extra_hosts", |view| match view.node.as_text() {
                Some(_) => strings(view),
                None => parts::extra_hosts(view),
            }),
            pull: fields.take_or_default("pull", boolean),
            no_cache: fields.take_or_default("no_cache", boolean),
            ..Build::default()
        };
        fields.take("args", |view| {
            each_pair(view, |name, written, item| {
                let value = written
                    .map(str::to_owned)
                    .or_else(|| self.variable(name, item));
                decoded
                    .args
                    .extend(value.map(|value| (name.to_owned(), value)));
                decoded
                    .build
                    .args
                    .insert(name.to_owned(), written.unwrap_or_default().to_owned());
            })
        });
        decoded.platforms = fields.take_or_default("platforms", list(non_empty));
        decoded.extras = self.extras(&mut fields);

        fields.close_section(&nested_keys::BUILD);
        Some(decoded)
    }

    fn extras(&self, fields: &mut Fields<'_>) -> BuildExtras {
        let ulimit = |view: View<'_>| {
            parts::ulimit(view).map(|limit| format!("{}:{}", limit.soft, limit.hard))
        };
        let secrets = fields.take_or_default("secrets", list(|view| self.secret(view)));
        let ssh = fields
            .take_or_default("ssh", key_values)
            .into_iter()
            .map(|(id, path)| {
                if path.is_empty() {
                    id
                } else {
                    format!("{id}={}", self.locate(&path))
                }
            });

        let mut entitlements = fields.take_or_default("entitlements", list(non_empty));
        if fields.take_or_default("privileged", boolean) {
            entitlements.push("security.insecure".to_owned());
        }

        BuildExtras {
            cache_to: fields.take_or_default("cache_to", list(string)),
            contexts: fields.take_or_default("additional_contexts", |view| self.contexts(view)),
            entitlements,
            no_cache_filter: fields.take_or_default("no_cache_filter", strings),
            secrets: secrets.into_iter().collect(),
            shm_size: fields.take("shm_size", bytes),
            ssh: ssh.collect(),
            ulimits: fields.take_or_default("ulimits", map(ulimit)),
        }
    }

    fn contexts(&self, view: View<'_>) -> Option<BTreeMap<String, String>> {
        let mut contexts = key_values(view)?;

        for source in contexts.values_mut() {
            if source.starts_with("service:") {
                return view.invalid(
                    "another service cannot be a context; make it a stage of this Dockerfile",
                );
            }
            *source = self.locate(source);
        }
        Some(contexts)
    }

    /// Returns the ID and the contents of a secret.
    fn secret(&self, view: View<'_>) -> Option<(String, String)> {
        let text = |node: &YamlNode, key| Some(node.get(key)?.as_text()?.to_owned());
        let source = text(view.node, "source").or_else(|| non_empty(view))?;
        let declared = self
            .document
            .get("secrets")
            .and_then(|all| all.get(&source));

        let id = text(view.node, "target").unwrap_or_else(|| source.clone());
        if !is_secret_id(&id) {
            return view.expected("a name without commas and quotes");
        }

        let contents = if let Some(path) = declared.and_then(|secret| text(secret, "file")) {
            let path = self.locate(&path);
            let read = self
                .files
                .read(&path)
                .map_err(|error| format!("{path}: {error}"));
            read.and_then(|bytes| {
                String::from_utf8(bytes).map_err(|_| format!("{path} is not text"))
            })
        } else if let Some(name) = declared.and_then(|secret| text(secret, "environment")) {
            self.variable(&name, view)
                .ok_or_else(|| format!("variable {name} is not set"))
        } else {
            Err("declare it under `secrets`, with `file` or `environment`".to_owned())
        };

        match contents {
            Ok(contents) if contents.len() <= MAX_SECRET && !contents.contains('\0') => {
                view.findings
                    .charge_budget(Size::bytes(contents.len()), view.at())?;
                Some((id, contents))
            }
            Ok(_) => view.invalid(format!("secret {source:?} must be text of at most 64 KiB")),
            Err(reason) => view.invalid(format!("secret {source:?}: {reason}")),
        }
    }

    /// Looks a variable up in the shell, and then in the project.
    fn variable(&self, name: &str, view: View<'_>) -> Option<String> {
        let of_project = || self.variables.get(name).map(str::to_owned);
        let value = self.files.variable(name).or_else(of_project)?;

        view.findings
            .charge_budget(Size::bytes(value.len()), view.at())?;
        Some(value)
    }

    fn locate(&self, path: &str) -> String {
        if paths::is_url(path) {
            path.to_owned()
        } else {
            paths::join(self.base, path)
        }
    }
}
