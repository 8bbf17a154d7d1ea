//! Decodes the top-level `networks`, `volumes`, `secrets` and `configs`.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use super::network_options;
use crate::blob_source::ContentSource;
use crate::bounds::{MAX_SERVICES, is_name, is_volume_name};
use crate::nested_keys;
use crate::position::Positioned;
use crate::read::{Fields, View, boolean, key_values, non_empty, string};
use crate::spec::{NetworkSpec, VolumeSpec};
use crate::values::notice::Notice;
use crate::yaml::{At, YamlNode};

/// Maximum number of entries in one section.
const MAX_DECLARED: usize = 4 * MAX_SERVICES;

/// The top-level declarations that services can refer to by name.
pub(crate) struct Declared<'a> {
    pub(crate) networks: BTreeMap<String, NetworkSpec>,
    /// The networks whose `driver_opts` keep published ports on loopback.
    loopback_networks: BTreeSet<String>,
    pub(crate) volumes: BTreeMap<String, VolumeSpec>,
    pub(crate) secrets: BTreeMap<String, FileSource>,
    pub(crate) configs: BTreeMap<String, FileSource>,
    pub(crate) contents: &'a dyn ContentSource,
    /// The volume key or bind path that owns each volume name, for detecting collisions.
    pub(super) volume_names: RefCell<BTreeMap<String, String>>,
    /// Initially empty folders that a service mounts read-only, each with a pending notice.
    pub(super) read_only_empty_folders: RefCell<Vec<Positioned<Notice>>>,
    /// The number of host ports published by the services decoded so far.
    pub(super) ports: Cell<usize>,
}

/// An entry of `networks`.
#[derive(Default)]
struct DeclaredNetwork {
    spec: NetworkSpec,
    binds_loopback: bool,
}

/// The declared source of a secret or config.
#[derive(Clone)]
pub(crate) struct FileSource {
    pub(crate) origin: Origin,
    pub(crate) path: String,
    pub(crate) at: At,
    /// The hash of its content, computed on first use. Holds `None` if reading it failed.
    pub(super) hash: OnceCell<Option<String>>,
}

/// The kind of source of a secret or config.
#[derive(Clone)]
pub(crate) enum Origin {
    File(String),
    Variable(String),
    Inline(String),
    /// A cluster secret or config. Its name defaults to the key.
    Cluster(Option<String>),
    /// The declaration was already rejected, so its uses need no further error.
    Unusable,
}

impl<'a> Declared<'a> {
    pub(super) fn take(fields: &mut Fields<'_>, contents: &'a dyn ContentSource) -> Self {
        let volumes: BTreeMap<String, VolumeSpec> =
            fields.take_or_default("volumes", nullable_map("volume", volume));
        let names = volumes.iter().filter(|(_, it)| it.engine_name.is_empty());
        let names = names.map(|(key, _)| (key.clone(), key.clone())).collect();
        let networks: BTreeMap<String, DeclaredNetwork> =
            fields.take_or_default("networks", nullable_map("network", network));
        let on_loopback = networks
            .iter()
            .filter(|(_, network)| network.binds_loopback);
        Self {
            loopback_networks: on_loopback.map(|(name, _)| name.clone()).collect(),
            networks: networks
                .into_iter()
                .map(|(name, network)| (name, network.spec))
                .collect(),
            volumes,
            volume_names: RefCell::new(names),
            read_only_empty_folders: RefCell::default(),
            ports: Cell::default(),
            secrets: fields.take_or_default("secrets", file_sources("secret")),
            configs: fields.take_or_default("configs", file_sources("config")),
            contents,
        }
    }

    /// Returns true if one of a service's networks keeps its published ports on loopback.
    pub(super) fn binds_loopback<T>(&self, networks: &[Positioned<T>]) -> bool {
        let is_listed = |name: &str| self.loopback_networks.contains(name);

        networks.is_empty() && is_listed("default")
            || networks.iter().any(|network| is_listed(&network.name))
    }
}

/// Decodes a mapping in which null means the default, as in `volumes: {data: }`. An invalid entry
/// still counts as declared.
fn nullable_map<T: Default>(
    kind: &'static str,
    decode: impl Fn(View<'_>) -> Option<T>,
) -> impl Fn(View<'_>) -> Option<BTreeMap<String, T>> {
    named(kind, move |view| {
        if view.node.is_null() {
            T::default()
        } else {
            decode(view).unwrap_or_default()
        }
    })
}

fn file_sources(kind: &'static str) -> impl Fn(View<'_>) -> Option<BTreeMap<String, FileSource>> {
    named(kind, move |view| file_source(view, kind))
}

/// Decodes a mapping whose keys must be valid as names in Docker and the kernel.
fn named<T>(
    kind: &'static str,
    decode: impl Fn(View<'_>) -> T,
) -> impl Fn(View<'_>) -> Option<BTreeMap<String, T>> {
    move |view| {
        let mut all = BTreeMap::new();
        view.at_most(MAX_DECLARED)?.each_entry(|name, at, view| {
            if !is_name(name) {
                let shown: String = name.chars().take(80).collect();
                let message = format!(
                    "{kind} name {shown:?} must be 1 to 63 letters, digits, `.`, `_` or `-`, and \
                     start with a letter or digit"
                );
                view.findings.invalid(at, view.path, message);
            }
            all.insert(name.to_owned(), decode(view));
        })?;
        Some(all)
    }
}

fn network(view: View<'_>) -> Option<DeclaredNetwork> {
    let mut fields = view.fields()?;
    let name = |view: View<'_>| {
        let name = non_empty(view)?;
        if is_name(&name) {
            Some(name)
        } else {
            view.expected("the name of a network created with `jaco network create`")
        }
    };
    let spec = NetworkSpec {
        // Without a name, `assemble` uses the key.
        shared: external(&mut fields, name).map(Option::unwrap_or_default),
        internal: fields.take_or_default("internal", boolean),
        labels: fields.take_or_default("labels", key_values),
    };
    let driver = view.node.get("driver").and_then(YamlNode::as_text);
    if let Some(driver @ ("macvlan" | "ipvlan")) = driver {
        view.invalid_unless_stored(format!(
            "JACO has no {driver} networks, and would publish the ports on the nodes instead; \
             remove `driver`, or use `network_mode: host`"
        ));
    }
    let binds_loopback = fields.take_or_default("driver_opts", network_options::binds_loopback);
    fields.close_section(&nested_keys::NETWORK);
    Some(DeclaredNetwork {
        spec,
        binds_loopback,
    })
}

fn volume(view: View<'_>) -> Option<VolumeSpec> {
    let mut fields = view.fields()?;
    let name = |view: View<'_>| {
        let name = non_empty(view)?;
        if is_volume_name(&name) {
            Some(name)
        } else {
            view.expected(
                "2 to 255 letters, digits, `.`, `_` or `-`, starting with a letter or digit",
            )
        }
    };
    let external = external(&mut fields, name);
    let volume = VolumeSpec {
        is_file: false,
        external: external.is_some(),
        engine_name: external
            .unwrap_or_else(|| fields.take("name", name))
            .unwrap_or_default(),
        driver: fields.take("driver", string),
        driver_opts: fields.take_or_default("driver_opts", key_values),
        labels: fields.take_or_default("labels", key_values),
    };
    fields.close();
    Some(volume)
}

/// Decodes `external: true` with `name`, or the older `external: {name: …}`. Returns `Some` with
/// the optional name if the resource is external.
fn external(
    fields: &mut Fields<'_>,
    name: impl Fn(View<'_>) -> Option<String>,
) -> Option<Option<String>> {
    let inner = fields.take("external", |view| {
        if view.node.as_mapping().is_none() {
            return boolean(view)?.then_some(None);
        }
        let mut fields = view.fields()?;
        let name = fields.take("name", &name);
        fields.close();
        Some(name)
    })?;
    match (fields.take("name", name), inner) {
        (Some(outer), Some(inner)) if outer != inner => Some(
            fields
                .view
                .invalid("name and external.name differ; keep name"),
        ),
        (outer, inner) => Some(outer.or(inner)),
    }
}

fn file_source(view: View<'_>, kind: &str) -> FileSource {
    let origin = origin(view, kind).unwrap_or(Origin::Unusable);
    FileSource {
        origin,
        path: view.path.to_string(),
        at: view.at(),
        hash: OnceCell::new(),
    }
}

fn origin(view: View<'_>, kind: &str) -> Option<Origin> {
    let mut fields = view.fields()?;
    let file = fields.take("file", source(Origin::File));
    let variable = fields.take("environment", source(Origin::Variable));
    let inline = match kind {
        "config" => fields.take_text("content", |view| Some(Origin::Inline(string(view)?))),
        _ => None,
    };
    let shared = external(&mut fields, non_empty).map(Origin::Cluster);
    fields.close_section(match kind {
        "config" => &nested_keys::CONFIG,
        _ => &nested_keys::SECRET,
    });
    let origins = [file, variable, inline, shared];
    let mut origins: Vec<_> = origins.into_iter().flatten().collect();
    match origins.len() {
        1 => origins.pop(),
        0 => view.invalid(format!(
            "{} needs a source: `file:`, `environment:` or `external: true`",
            view.name()
        )),
        _ => view.invalid(format!("{} has more than one source", view.name())),
    }
}

/// Decodes a source. An invalid one still counts as present, to avoid a second error.
fn source(origin: fn(String) -> Origin) -> impl Fn(View<'_>) -> Option<Origin> {
    move |view| Some(non_empty(view).map_or(Origin::Unusable, origin))
}
