use std::collections::{BTreeMap, BTreeSet};

use crate::v3::access::Rights;
use crate::v3::access::entry::EntryCaller;
use crate::v3::cluster::addresses::{ADDRESSES_PER_NETWORK, Scope};
use crate::v3::cluster::claims::{Claims, HostPort, host_ports};
use crate::v3::cluster::deployment::{Deployment, Replica};
use crate::v3::cluster::files::used;
use crate::v3::cluster::state::ClusterState;
use crate::v3::error::{Error, ErrorCode};
use crate::v3::id::{NetworkName, NodeName, ServiceName};
use crate::v3::manifest::bounds::{self, MAX_CLUSTER_REPLICAS};
use crate::v3::manifest::host_access::{self, Allowed, Class};
use crate::v3::manifest::spec::{DeploymentSpec, FileKind, Placement, ServiceSpec};
use crate::v3::manifest::{BindKind, Bundle};

pub(in crate::v3::cluster) fn check(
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
        claims.check_replica_ids(other.spec(), &caller.rights)?;
    }
    Ok(())
}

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

pub(in crate::v3::cluster) fn may_run(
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

pub(in crate::v3::cluster) fn may_exec(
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

pub(crate) fn check_bind_kinds(old: &Deployment, new: &Bundle) -> Result<(), Error> {
    for (path, bound) in new.binds.iter().filter(|(_, bound)| !bound.is_chosen) {
        let mut revisions = old.revisions.values().rev();
        let before = revisions.find_map(|revision| revision.bundle.binds.get(path));
        if before.is_none_or(|before| before.kind == bound.kind) {
            continue;
        }

        // The advice is never `config`, which drops the writes to a copy.
        let change = match bound.kind {
            BindKind::Data if new.is_from_source() => "config to data; commit its files, or",
            BindKind::Data => "config to data, because its files are gone; put them back, or",
            BindKind::Config => "data to config, because the files there have changed; to keep it,",
        };
        let message = format!(
            "bind {path:?} would change from {change} set `binds: {{{path}: data}}` for its \
             service in jaco.yaml"
        );
        return Err(Error::new(ErrorCode::ValidationFailed, message).with("field", path));
    }
    Ok(())
}

pub(in crate::v3::cluster::apply) fn may_use_files(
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
