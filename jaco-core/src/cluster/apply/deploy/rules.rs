//! Rules of a deployment that only the whole cluster can check (spec 02).

use std::collections::{BTreeMap, BTreeSet};

use super::claims::{Claims, HostPort, host_ports};
use crate::access::Rights;
use crate::access::entry::EntryCaller;
use crate::cluster::addresses::{ADDRESSES_PER_NETWORK, Scope};
use crate::cluster::deployment::{Deployment, Replica};
use crate::cluster::files::used;
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::{NetworkName, NodeName, ServiceName};
use crate::manifest::bounds::{self, MAX_CLUSTER_REPLICAS};
use crate::manifest::host_access::{self, Allowed, Class};
use crate::manifest::spec::{DeploymentSpec, FileKind, Placement, ServiceSpec};
use crate::manifest::{BindKind, Bundle};

/// Says whether the cluster as it is now can take this deployment.
///
/// # Errors
/// `permission_denied`, `unknown_host`, `port_conflict`, `subnet_pool_exhausted`, or
/// `validation_failed` for a domain or replica ids that another deployment owns.
pub(in crate::cluster) fn check(
    state: &ClusterState,
    spec: &DeploymentSpec,
    caller: &EntryCaller,
) -> Result<(), Error> {
    if caller.is_named {
        check_bounds(state, spec)?;
        check_reserved_ports(state, spec)?;
    }
    check_host_access(state, spec, &caller.rights)?;
    check_hosts(state, spec)?;
    check_network_sizes(spec)?;
    check_shared_networks(state, spec)?;
    let claims = Claims::of(spec);
    claims.check_ports(spec)?;
    for other in state
        .deployments
        .values()
        .filter(|other| other.name != spec.name)
    {
        claims.check_ports(other.spec())?;
        claims.check_domains(other.spec())?;
        claims.check_replica_ids(other.spec())?;
    }
    Ok(())
}

/// No deployment is too large, and all of them together are not.
fn check_bounds(state: &ClusterState, spec: &DeploymentSpec) -> Result<(), Error> {
    bounds::check(spec)?;
    let nodes = state.nodes.len();
    let others = state.deployments.values();
    let others = others.filter(|it| it.name != spec.name && !it.deleting);
    let others: u64 = others.map(|it| bounds::replicas(it.spec(), nodes)).sum();
    let all = others.saturating_add(bounds::replicas(spec, nodes));
    if all <= MAX_CLUSTER_REPLICAS {
        return Ok(());
    }
    let message = format!(
        "the cluster would have {all} replicas; at most {MAX_CLUSTER_REPLICAS} are allowed"
    );
    Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "replicas"))
}

/// No service takes a port of a daemon or of the mesh (spec 08).
fn check_reserved_ports(state: &ClusterState, spec: &DeploymentSpec) -> Result<(), Error> {
    let mut taken = BTreeMap::new();
    for node in state.nodes.values() {
        taken.extend(node.ports().into_iter().map(|port| (port, &node.name)));
        let mesh = node.report.as_ref().and_then(|report| report.mesh.as_ref());
        taken.extend(mesh.map(|mesh| (mesh.port, &node.name)));
    }
    for it in host_ports(spec) {
        let HostPort { service, port, .. } = it;
        if let Some(node) = taken.get(&port) {
            let message = format!(
                "service \"{service}\" {} host port {port}, on which the daemon of \"{node}\" \
                 listens",
                it.verb()
            );
            return Err(Error::new(ErrorCode::ReservedPort, message)
                .with("port", port)
                .with("service", service));
        }
    }
    Ok(())
}

/// Whoever brings a deployment has the rights that its services ask for (spec 10).
fn check_host_access(
    state: &ClusterState,
    spec: &DeploymentSpec,
    rights: &Rights,
) -> Result<(), Error> {
    for name in spec.services.keys() {
        may_run(state, spec, name, rights)?;
    }
    Ok(())
}

/// Whether somebody has the rights that a service asks for.
///
/// # Errors
/// `permission_denied`.
pub(in crate::cluster) fn may_run(
    state: &ClusterState,
    spec: &DeploymentSpec,
    name: &ServiceName,
    rights: &Rights,
) -> Result<(), Error> {
    let has = |class| match class {
        Class::Baseline => true,
        Class::Host => rights.allow_host,
        Class::Privileged => rights.allow_privileged,
    };
    if let Some(service) = spec.services.get(name) {
        let demands = host_access::replicated_demands(spec, service, &allowed(state, service));
        let Some(first) = demands.iter().find(|demand| !has(demand.class)) else {
            return Ok(());
        };
        return Err(first.refusal(name));
    }
    Ok(())
}

/// Whether somebody may run commands in a replica's container: there they can do all that it can.
///
/// # Errors
/// `permission_denied`.
pub(in crate::cluster) fn may_enter(
    state: &ClusterState,
    replica: &Replica,
    rights: &Rights,
) -> Result<(), Error> {
    let deployment = state.deployment(&replica.deployment)?;
    match deployment.revisions.get(&replica.revision) {
        Some(revision) => may_run(state, &revision.spec, &replica.service.base(), rights),
        None => Ok(()),
    }
}

/// What every node allows where a service may run.
fn allowed(state: &ClusterState, service: &ServiceSpec) -> Allowed {
    let may_run_on = |name: &NodeName| match &service.placement {
        Placement::Hosts(hosts) => hosts.contains(name),
        _ => true,
    };
    let nodes = state.nodes.values().filter(|node| may_run_on(&node.name));
    let allowed = nodes.map(|node| {
        let report = node.report.as_ref();
        report
            .map(|report| report.workloads.clone())
            .unwrap_or_default()
    });
    allowed.reduce(|all, one| all.and(&one)).unwrap_or_default()
}

fn check_hosts(state: &ClusterState, spec: &DeploymentSpec) -> Result<(), Error> {
    for (name, service) in &spec.services {
        let Placement::Hosts(hosts) = &service.placement else {
            continue;
        };
        if let Some(host) = hosts.iter().find(|host| !state.nodes.contains_key(*host)) {
            let members = state.member_names();
            let message = format!(
                "service \"{name}\" is pinned to \"{host}\", which is not a member; \
                 members: {members}"
            );
            return Err(Error::new(ErrorCode::UnknownHost, message)
                .with("host", host)
                .with("members", members));
        }
    }
    Ok(())
}

fn check_network_sizes(spec: &DeploymentSpec) -> Result<(), Error> {
    let mut addresses: BTreeMap<&NetworkName, usize> = BTreeMap::new();
    let services = spec.services.values();
    for service in services.filter(|service| service.placement != Placement::Global) {
        for network in service.networks.keys() {
            *addresses.entry(network).or_default() += service.replicas as usize;
        }
    }
    for (network, wanted) in addresses {
        if wanted > ADDRESSES_PER_NETWORK && spec.networks.contains_key(network) {
            return Err(network_full(spec, network, wanted));
        }
    }
    Ok(())
}

fn network_full(spec: &DeploymentSpec, network: &NetworkName, wanted: usize) -> Error {
    let message = format!(
        "network \"{network}\" of \"{}\" would need {wanted} addresses and has \
         {ADDRESSES_PER_NETWORK}",
        spec.name
    );
    Error::new(ErrorCode::SubnetPoolExhausted, message)
        .with("pool", format!("{}/{network}", spec.name))
        .with("allocated", ADDRESSES_PER_NETWORK)
}

/// The networks that the cluster does not make for the deployment exist already.
fn check_shared_networks(state: &ClusterState, spec: &DeploymentSpec) -> Result<(), Error> {
    let scope = |network: &NetworkName| Scope::new(&spec.name, network);
    let mut shared = spec.networks.keys().filter(|network| network.is_shared());
    let Some(missing) = shared.find(|network| !state.subnets.contains_key(&scope(network))) else {
        return Ok(());
    };
    let name = missing.as_str().trim_start_matches('@');
    let known = state
        .subnets
        .keys()
        .filter(|scope| scope.network.is_shared());
    let known: Vec<&str> = known.map(|scope| scope.network.as_str()).collect();
    let message =
        format!("there is no shared network \"{name}\"; create it: `jaco network create {name}`");
    let error = Error::new(ErrorCode::UnknownNetwork, message);
    Err(error
        .with("network", name)
        .with("declared", known.join(", ")))
}

/// A relative bind does not turn from a volume into files, or back, only because of what the client
/// found at its path: the containers would no longer see what they wrote, or lose their settings.
pub(super) fn binds_keep_their_kind(old: &Deployment, new: &Bundle) -> Result<(), Error> {
    let word = |kind| match kind {
        BindKind::Config => "config",
        BindKind::Data => "data",
    };
    for (path, bound) in new.binds.iter().filter(|(_, bound)| !bound.is_chosen) {
        let mut revisions = old.revisions.values().rev();
        let before = revisions.find_map(|revision| revision.bundle.binds.get(path));
        let Some(before) = before.filter(|before| before.kind != bound.kind) else {
            continue;
        };
        let (before, now) = (word(before.kind), word(bound.kind));
        let message = format!(
            "bind {path:?} would change from {before} to {now}, because the files there have \
             changed; to keep it, set `binds: {{{path}: {before}}}` for its service in jaco.yaml"
        );
        return Err(Error::new(ErrorCode::ValidationFailed, message).with("field", path));
    }
    Ok(())
}

/// Refuses a caller who is bound to deployments and would let one of them have another secret of
/// the cluster: that may be anybody's.
///
/// # Errors
/// `permission_denied`.
pub(super) fn may_use_files(
    state: &ClusterState,
    caller: &EntryCaller,
    spec: &DeploymentSpec,
) -> Result<(), Error> {
    if caller.rights.deployments.is_none() {
        return Ok(());
    }
    let current = state.deployments.get(&spec.name);
    let had: BTreeSet<_> = current.into_iter().flat_map(|it| used(it.spec())).collect();
    let mut new = used(spec).filter(|one| one.0 == FileKind::Secret && !had.contains(one));
    let Some((_, name)) = new.next() else {
        return Ok(());
    };
    let message = format!(
        "\"{}\" did not use the cluster's secret \"{name}\" before: only a token for all \
         deployments can give it",
        spec.name
    );
    Err(Error::new(ErrorCode::PermissionDenied, message).with("right", "deploy, all deployments"))
}
