//! Validation rules for a deployment that depend on the state of the cluster.

use std::collections::{BTreeMap, BTreeSet};

use crate::access::Rights;
use crate::access::entry::EntryCaller;
use crate::cluster::addresses::{ADDRESSES_PER_NETWORK, Scope};
use crate::cluster::deployment::Replica;
use crate::cluster::files::used;
use crate::cluster::queries::claims::{Claims, HostPort, host_ports};
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::{NetworkName, NodeName, ServiceName};
use crate::manifest::bounds::{self, MAX_CLUSTER_REPLICAS};
use crate::manifest::host_access::{self, Allowed, Class};
use crate::manifest::spec::{DeploymentSpec, FileKind, Placement, ServiceSpec};

/// Checks that the cluster can accept this deployment in its current state.
///
/// # Errors
///
/// `permission_denied`, `unknown_host`, `port_conflict`, `subnet_pool_exhausted`, or
/// `validation_failed` if another deployment owns a domain or replica id.
pub(crate) fn check(
    state: &ClusterState,
    spec: &DeploymentSpec,
    caller: &EntryCaller,
) -> Result<(), Error> {
    check_bounds(state, spec)?;
    check_reserved_ports(state, spec)?;
    check_host_access(state, spec, &caller.rights)?;
    check_conflicts(state, spec, caller)
}

/// Checks the rules that hold even for an automatic rollback.
pub(crate) fn check_conflicts(
    state: &ClusterState,
    spec: &DeploymentSpec,
    caller: &EntryCaller,
) -> Result<(), Error> {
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
        claims.check_replica_ids(other.spec(), &caller.rights)?;
    }
    Ok(())
}

/// Checks the size limits of the deployment and of the cluster as a whole.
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

/// Checks that no service uses a port reserved for a daemon or the mesh.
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
                "service \"{service}\" {} host port {port}, which is used by the daemon \
                 on \"{node}\"",
                it.verb()
            );
            return Err(Error::new(ErrorCode::ReservedPort, message)
                .with("port", port)
                .with("service", service));
        }
    }
    Ok(())
}

/// Checks that the caller has the rights that every service of the deployment requires.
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

/// Checks that `rights` include those that the service requires.
///
/// # Errors
///
/// `permission_denied`.
pub(crate) fn may_run(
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
        let demands = host_access::direct_demands(spec, service, &allowed(state, service));
        let Some(first) = demands.iter().find(|demand| !has(demand.class)) else {
            return Ok(());
        };
        return Err(first.refusal(name));
    }
    Ok(())
}

/// Checks that `rights` allow running commands in a replica's container. This requires the same
/// rights as deploying it, since the commands get all of the container's access.
///
/// # Errors
///
/// `permission_denied`.
pub(crate) fn may_exec(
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

/// Returns the host access that is allowed on every node where the service can run.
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
        "network \"{network}\" of \"{}\" would need {wanted} addresses, but has only \
         {ADDRESSES_PER_NETWORK}",
        spec.name
    );
    Error::new(ErrorCode::SubnetPoolExhausted, message)
        .with("pool", format!("{}/{network}", spec.name))
        .with("allocated", ADDRESSES_PER_NETWORK)
}

/// Checks that every shared network that the deployment uses exists.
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
    let message = format!(
        "shared network \"{name}\" does not exist; create it with `jaco network create {name}`"
    );
    let error = Error::new(ErrorCode::UnknownNetwork, message);
    Err(error
        .with("network", name)
        .with("declared", known.join(", ")))
}

/// Prevents a caller limited to certain deployments from adding a cluster secret to one of them,
/// since the secret may belong to another team.
///
/// # Errors
///
/// `permission_denied`.
pub(crate) fn may_use_files(
    state: &ClusterState,
    caller: &EntryCaller,
    spec: &DeploymentSpec,
) -> Result<(), Error> {
    // The parent of a preview grants its secrets.
    if caller.rights.deployments.is_none() || spec.name.is_preview() {
        return Ok(());
    }
    let current = state.deployments.get(&spec.name);
    let had: BTreeSet<_> = current.into_iter().flat_map(|it| used(it.spec())).collect();
    let mut new = used(spec).filter(|one| one.0 == FileKind::Secret && !had.contains(one));
    let Some((_, name)) = new.next() else {
        return Ok(());
    };
    let message = format!(
        "\"{}\" did not use the cluster secret \"{name}\" before; granting it requires a token \
         for all deployments",
        spec.name
    );
    Err(Error::new(ErrorCode::PermissionDenied, message).with("right", "deploy, all deployments"))
}
