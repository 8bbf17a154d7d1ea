//! Takes from the services of a preview all that could reach or displace another deployment.

use std::collections::BTreeSet;
use std::mem::take;
use std::time::Duration;

use crate::access::Rights;
use crate::cluster::files;
use crate::hash::sha256_hex;
use crate::id::{NetworkName, ServiceName, SpecHash};
use crate::images::reference::image_owner;
use crate::manifest::extras::{PreviewPolicy, RolloutSettings};
use crate::manifest::host_access::{Allowed, HostAccessDemand, demands};
use crate::manifest::spec::{
    DeploymentSpec, Mount, MountSource, NetworkMode, Placement, Resources, ServiceSpec,
};
use crate::manifest::volume_policy::VolumePolicy;
use crate::notice::Notice;

const MAX_SERVICES: usize = 64;
const MAX_NETWORKS: usize = 8;
/// Maximum number of mistakes in one error.
const MAX_MISTAKES: usize = 20;
/// A quarter of the default weight, so that production gets a busy processor first.
const CPU_SHARES: u64 = 256;
/// The kernel kills these containers first when a node runs out of memory.
const OOM_SCORE: i64 = 1_000;
/// An engine that restarts waits this long for a container, while production is down too.
const MAX_STOP_GRACE: Duration = Duration::from_secs(10);

/// Returns true for a mount of the host's time zone, which is common and can be left out.
fn is_time_zone(mount: &Mount) -> bool {
    let MountSource::Bind(bind) = &mount.source else {
        return false;
    };

    matches!(bind.path.as_str(), "/etc/localtime" | "/etc/timezone")
}

/// Returns the host access of a service. The nodes' allow lists do not count, since production may
/// keep its data there.
fn host_access(spec: &DeploymentSpec, service: &ServiceSpec) -> Vec<HostAccessDemand> {
    let mut service = service.clone();
    service
        .container
        .mounts
        .retain(|mount| !is_time_zone(mount));

    demands(spec, &service, &Allowed::default())
}

/// Returns true if the parent has this service, from the same files and with the same image.
pub(super) fn is_unchanged(parent: &DeploymentSpec, name: &ServiceName, new: &ServiceSpec) -> bool {
    parent.services.get(name).is_some_and(|old| {
        old.hash_of_files() == new.hash_of_files() && old.container.digest == new.container.digest
    })
}

/// Removes the services with host access that a rehearsal can do without, and returns notices.
pub(super) fn omit_host_services(
    spec: &mut DeploymentSpec,
    parent: &DeploymentSpec,
) -> Vec<Notice> {
    let is_needed = |name: &ServiceName| {
        spec.services.values().any(|other| {
            other.depends_on.contains_key(name)
                || other.network_mode == NetworkMode::Service(name.clone())
        })
    };
    let omitted: Vec<ServiceName> = spec
        .services
        .iter()
        .filter(|(_, service)| !host_access(spec, service).is_empty())
        .filter(|(name, service)| is_unchanged(parent, name, service) && !is_needed(name))
        .map(|(name, _)| name.clone())
        .collect();

    spec.services.retain(|name, _| !omitted.contains(name));
    omitted
        .iter()
        .map(|name| Notice::HostServiceOmitted {
            name: name.to_string(),
        })
        .collect()
}

/// Returns all that the services ask for and a preview cannot have.
pub(super) fn mistakes(
    spec: &DeploymentSpec,
    parent: &DeploymentSpec,
    rights: &Rights,
) -> Vec<String> {
    let is_rehearsal = spec.name.is_rehearsal();
    let mut mistakes = BTreeSet::new();

    for (name, service) in &spec.services {
        for HostAccessDemand { key, value, .. } in host_access(spec, service) {
            mistakes.insert(format!("{name} cannot access its host ({key}: {value})"));
        }

        let of_steps = service
            .pre_start
            .iter()
            .filter_map(|step| step.image.clone());
        for image in of_steps.chain([service.container.image.clone()]) {
            let owner = image_owner(&image);
            if !is_rehearsal && owner.is_some_and(|owner| !rights.covers(&owner)) {
                mistakes.insert(format!("{name} cannot run {image} of another deployment"));
            }
        }
    }

    for file @ (kind, name) in files::mounted(spec) {
        let is_granted = rights.may_deploy_all() || files::mounted(parent).any(|own| own == file);
        if !(is_rehearsal && is_granted) {
            let kind = files::kind_name(kind);
            mistakes.insert(format!(
                "the {kind} \"{name}\" of the cluster cannot be mounted"
            ));
        }
    }

    if !is_rehearsal && (spec.services.len() > MAX_SERVICES || spec.networks.len() > MAX_NETWORKS) {
        mistakes.insert(format!(
            "a preview has at most {MAX_SERVICES} services and {MAX_NETWORKS} networks"
        ));
    }

    let advice = if is_rehearsal {
        "pass another file with --compose to change this for the rehearsal"
    } else {
        "change this for previews in compose.preview.yaml"
    };
    let advice = (!mistakes.is_empty()).then(|| advice.to_owned());
    mistakes
        .into_iter()
        .take(MAX_MISTAKES)
        .chain(advice)
        .collect()
}

/// Rewrites the services and networks. Without a policy, they keep their own limits of memory.
pub(super) fn services(spec: &mut DeploymentSpec, policy: Option<&PreviewPolicy>) {
    spec.policies.clear();
    spec.default_policy = VolumePolicy::default();
    for (name, mut network) in take(&mut spec.networks) {
        network.shared = None;
        spec.networks.insert(private(name.as_str()), network);
    }

    for service in spec.services.values_mut() {
        for (name, attachment) in take(&mut service.networks) {
            service.networks.insert(private(name.as_str()), attachment);
        }
        let interfaces = &mut service.container.tuning.interface_names;
        for (name, interface) in take(interfaces) {
            interfaces.insert(private(&name).to_string(), interface);
        }

        service
            .container
            .mounts
            .retain(|mount| !is_time_zone(mount));
        service.ports.clear();
        if policy.is_some() {
            let grace = &mut service.container.stop_grace_period;
            *grace = grace.map(|own| own.min(MAX_STOP_GRACE));
        }
        service.schedule = None;
        service.replicas = service.replicas.min(1);
        service.placement = Placement::Spread;
        limit_resources(service, policy.map(|policy| policy.memory));

        service.group = None;

        service.backup_timeouts.clear();

        service.rollout = RolloutSettings::default();
        service.image_update = None;
        service.host_ports.clear();
        service.stopped_global = false;
        service.stopped_schedule = false;
    }
    spec.previews = None;
}

/// Replaces a shared network with one of the preview's own.
fn private(network: &str) -> NetworkName {
    NetworkName::new(network.replace('@', "shared-"))
}

fn limit_resources(service: &mut ServiceSpec, max_memory: Option<u64>) {
    // A reservation could leave no room for a replica of production.
    service.reservations = Resources::default();

    let limits = &mut service.container.limits;
    limits.memory_reservation_bytes = None;
    limits.cpu_shares = Some(CPU_SHARES);
    limits.pids.take_if(|limit| *limit <= 0);
    let own = limits.memory_bytes.filter(|limit| *limit > 0);
    limits.memory_bytes = own.into_iter().chain(max_memory).min();

    let tuning = &mut service.container.tuning;
    tuning.memswap_limit = None;
    tuning.oom_score_adj = Some(OOM_SCORE);

    let text = format!(
        "{} {}",
        service.hash_of_files(),
        max_memory.unwrap_or_default()
    );
    service.manifest_hash = None;
    service.spec_hash = SpecHash::new(sha256_hex(text.as_bytes()));
}
