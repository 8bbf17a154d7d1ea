//! Decodes a compose document into typed services, keeping the source locations that cross-service
//! rules need for their errors.

mod attach;
mod container;
mod declared;
mod deploy;
mod file_mounts;
mod health;
mod mount_request;
mod mounts;
mod network_options;
pub(crate) mod parts;
mod ports;
mod pre_start;
mod tmpfs;
mod triggers;
mod tuning;
pub(crate) mod words;

use std::collections::{BTreeMap, BTreeSet};

use super::blob_source::ContentSource;
use super::bounds::{MAX_SERVICES, is_name};
use super::classify;
use super::findings::Findings;
use super::position::Positioned;
use super::read::{Fields, Path, View, choice, list, string};
use super::spec::{
    ContainerSpec, MountSource, NetworkMode, NetworkSpec, Protocol, PublishedPort, PullPolicy,
    VolumeSpec,
};
use super::yaml::At;
use crate::extras::PreStartStep;
use crate::values::error::ErrorCode;
use crate::values::id::ServiceName;
use crate::values::notice::Notice;

pub(crate) use container::ALLOW_PRIVILEGED;

pub(crate) use declared::Declared;
pub(crate) use deploy::{DeploySection, default_rollback};
pub(crate) use network_options::BINDING_OPTION;
pub use parts::platform_architecture;
pub use ports::PortRange;
pub(crate) use ports::{
    in_host_mode, is_loopback_port, port_identity, public_port, public_range, reserved_for,
    tcp_port, web_port,
};

/// A decoded compose document.
#[derive(Default)]
pub(crate) struct Compose {
    /// The services, in file order.
    pub(crate) services: Vec<ComposeService>,
    pub(crate) networks: BTreeMap<String, NetworkSpec>,
    /// The declared volumes. `engine_name` is empty unless the file sets it.
    pub(crate) volumes: BTreeMap<String, VolumeSpec>,
}

/// A service as declared in the compose file.
pub(crate) struct ComposeService {
    pub(crate) name: ServiceName,
    pub(crate) container: ContainerSpec,
    pub(crate) container_name: Option<String>,
    /// The key with which it requests privileges, if it lacks the required label.
    pub(crate) unlabelled_privilege: Option<Positioned<()>>,
    pub(crate) deploy: DeploySection,
    pub(crate) network_mode: NetworkMode,
    /// The location of `network_mode`, if the service sets it.
    pub(crate) network_mode_at: Option<At>,
    pub(crate) networks: Vec<Positioned<attach::Attachment>>,
    pub(crate) ports: Vec<Positioned<PublishedPort>>,
    /// Those of the ports that have `mode: host`.
    pub(crate) host_ports: BTreeSet<(u16, Protocol)>,
    pub(crate) depends_on: Vec<Positioned<attach::DependsOn>>,
    /// The service that each alias in `links` stands for.
    pub(crate) links: BTreeMap<String, String>,
    pub(crate) pull_policy: PullPolicy,
    pub(crate) pre_start: Vec<PreStartStep>,
    pub(crate) pre_start_at: At,
    /// Set for an entry of `jobs`.
    pub(crate) job: Option<triggers::ComposeJob>,
}

/// Decodes a compose document.
pub(crate) fn compose(view: View<'_>, contents: &dyn ContentSource) -> Option<Compose> {
    let mut fields = view.fields()?;
    let declared = Declared::take(&mut fields, contents);
    let services = fields.require("services", |view| services(view, &declared));
    for (key, note) in classify::IGNORED_TOP_KEYS {
        fields.ignore(key, note);
    }
    fields.close_with(classify::top_refusal);
    Some(Compose {
        services: services.unwrap_or_default(),
        networks: declared.networks,
        volumes: declared.volumes,
    })
}

fn services(view: View<'_>, declared: &Declared<'_>) -> Option<Vec<ComposeService>> {
    let mut services = Vec::new();
    view.at_most(MAX_SERVICES)?.each_entry(|name, at, view| {
        if !is_name(name) {
            let message = format!(
                "service name {name:?} must be 1 to 63 letters, digits, `.`, `_` or `-`, \
                 and start with a letter or digit"
            );
            view.findings.invalid(at, view.path, message);
        }
        // Truncate the name, because many messages repeat it.
        let name = &name[..name.floor_char_boundary(128)];
        services.extend(service(name, view, declared));
    })?;
    warn_about_empty_folders(&services, declared, view.findings);
    if services.is_empty() && !view.findings.has_violations() {
        return view.invalid("the compose file declares no services");
    }
    Some(services)
}

/// Warns about initially empty folders that are mounted read-only and that no service writes to.
fn warn_about_empty_folders(
    services: &[ComposeService],
    declared: &Declared<'_>,
    findings: &Findings,
) {
    let mounts = services.iter().flat_map(|it| &it.container.mounts);
    let written = mounts.filter_map(|mount| match &mount.source {
        MountSource::Volume { key, .. } if !mount.read_only => Some(key),
        _ => None,
    });
    let written: BTreeSet<&String> = written.collect();
    for folder in declared.read_only_empty_folders.borrow().iter() {
        if !written.contains(&folder.name) {
            findings.notice(folder.at, &folder.path, &folder.value);
        }
    }
}

fn service(name: &str, view: View<'_>, declared: &Declared<'_>) -> Option<ComposeService> {
    let mut fields = view.fields()?;
    let mut deploy = fields.take_or_default("deploy", deploy::deploy);
    fields.take("scale", |view| deploy::scale(view, &mut deploy));
    fields.take("restart", |view| {
        deploy::restart(view, deploy.restart.get_or_insert_default())
    });
    let container = container::container(name, &mut fields, declared, &deploy);
    let pre_start = pre_start::steps(&mut fields, &container);
    let unlabelled_privilege =
        container::unlabelled_privilege(name, &fields, &container, &pre_start, &declared.volumes);
    let network_mode_at = fields.at("network_mode");
    let network_mode = fields.take("network_mode", attach::network_mode);
    let networks: Vec<_> = fields.take_or_default("networks", attach::networks);
    let binds_loopback = declared.binds_loopback(&networks);
    let mut host_ports = BTreeSet::new();
    let service = ComposeService {
        name: ServiceName::new(name),
        container,
        container_name: fields.take("container_name", string),
        unlabelled_privilege,
        network_mode_at: network_mode.as_ref().map(|_| network_mode_at),
        network_mode: network_mode.unwrap_or(NetworkMode::Networks),
        networks,
        ports: fields.take_or_default("ports", |view| {
            ports::ports(name, view, binds_loopback, &declared.ports, &mut host_ports)
        }),
        host_ports,
        depends_on: fields.take_or_default("depends_on", attach::depends_on),
        links: fields.take_or_default("links", attach::links),
        pull_policy: fields.take_or_default("pull_policy", pull_policy),
        pre_start,
        pre_start_at: fields.at("pre_start"),
        job: triggers::job(&mut fields),
        deploy,
    };
    reject_unresolved_keys(&mut fields);
    for (key, note) in classify::IGNORED_SERVICE_KEYS {
        fields.ignore(key, note);
    }
    fields.close_with(classify::service_refusal);
    Some(service)
}

/// Rejects keys that only the client can resolve, since they refer to project files. If the daemon
/// sees one, the client is too old.
fn reject_unresolved_keys(fields: &mut Fields<'_>) {
    fields.take("env_file", |view| {
        let message = "env_file reached the daemon unresolved; the client must read it";
        view.refuse::<()>(ErrorCode::EnvFileUnresolved, message, &[])
    });
    fields.take("extends", |view| {
        view.invalid::<()>("extends reached the daemon unresolved; the client must merge it")
    });
    fields.take("label_file", |view| {
        view.invalid::<()>("label_file reached the daemon unresolved; the client must read it")
    });
    fields.take("profiles", list(string));
}

fn pull_policy(view: View<'_>) -> Option<PullPolicy> {
    let text = view.node.as_text().unwrap_or_default();
    if matches!(text, "daily" | "weekly" | "refresh") || text.starts_with("every_") {
        view.notice(&Notice::IgnoredPullPolicy {
            text: text.to_string(),
        });
        return None;
    }
    choice(&[
        ("always", PullPolicy::Always),
        ("missing", PullPolicy::Missing),
        ("if_not_present", PullPolicy::Missing),
        ("never", PullPolicy::Never),
        ("build", PullPolicy::Missing),
    ])(view)
}

/// Returns the key path of `rest` under a service, for rules that run after decoding.
pub(crate) fn service_path(service: &ServiceName, rest: &str) -> String {
    let services = Path::Key(&Path::Root, "services");
    format!("{}.{rest}", Path::Key(&services, service.as_str()))
}
