//! Checks that the hosts do what the state declares, and have nothing else.

use std::collections::BTreeSet;
use std::time::Duration;

use jaco_core::cluster::node::NodeStatus;
use jaco_core::cluster::volumes::InstanceState;
use jaco_core::cluster::{ClusterState, blobs};
use jaco_core::id::ClusterId;
use jaco_core::node::containers::log_archive::SegmentFilter;
use jaco_core::ports::container_runtime::ContainerStatus;
use jaco_core::ports::volume_store::VolumeStore;
use jaco_core::ports::{ContainerRuntime, LogArchive};
use jaco_core::time::Timestamp;

use super::checks::rule::{Broken, hold};
use super::checks::{services, traffic};
use super::cluster::SimCluster;
use super::manifests::FOREIGN_VOLUME;
use super::world::host::SimHost;

/// Twice the interval of the standby copy.
const MAX_STANDBY_AGE: Duration = Duration::from_secs(20);

/// Returns the first difference from a converged cluster.
pub(crate) async fn check(cluster: &SimCluster) -> Result<(), Broken> {
    let state = cluster.state();

    services::check(&state)?;
    if let Some(link) = &*cluster.checks.floating.lock() {
        link.check_converged()?;
    }
    check_copies(&state, cluster.hosts[0].clock.truth())?;

    for host in &cluster.hosts {
        let on_host = async {
            check_containers(cluster, &state, host).await?;
            check_volumes(&state, host).await?;
            check_blobs(&state, host).await?;
            check_logs(host).await
        };
        on_host
            .await
            .map_err(|broken| format!("{}: {broken}", host.name))?;
    }

    let has_web = state.deployments.contains_key("web");
    cluster
        .checks
        .records
        .lock()
        .check_converged(&cluster.hosts, has_web)?;

    let addresses = cluster.checks.addresses.lock().clone();
    addresses.check_reachable(&cluster.hosts).await
}

/// Checks that all hosts are ready members, with an odd number of voters and current keys.
pub(crate) fn check_members(cluster: &SimCluster, state: &ClusterState) -> Result<(), Broken> {
    for host in &cluster.hosts {
        let status = state.nodes.get(&host.name).map(|node| node.status());
        hold!(
            status == Some(NodeStatus::Ready),
            "{} is {status:?}",
            host.name
        );
    }

    hold!(
        has_all_voters(cluster, state),
        "the group is {:?}",
        cluster.group.lock().committed.roles
    );

    let keys = state.cluster.as_ref().map(|cluster| &cluster.keys);
    hold!(
        keys.is_some_and(|keys| keys.new_ca.is_none() && keys.new_state_key.is_none()),
        "a key rotation is unfinished: {keys:?}"
    );
    Ok(())
}

pub(crate) fn has_all_voters(cluster: &SimCluster, state: &ClusterState) -> bool {
    let roles = &cluster.group.lock().committed.roles;
    let members: BTreeSet<_> = state.nodes.values().map(|node| node.member).collect();
    &roles.voters | &roles.learners == members && [3, 5].contains(&roles.voters.len())
}

fn check_copies(state: &ClusterState, now: Timestamp) -> Result<(), Broken> {
    let copies = &state.volume_copies;
    hold!(
        copies.transfers.is_empty(),
        "transfers are unfinished: {:?}",
        copies.transfers
    );

    for deployment in state
        .deployments
        .values()
        .filter(|deployment| !deployment.spec().policies.is_empty())
    {
        for name in deployment
            .spec()
            .volumes
            .values()
            .map(|volume| &volume.engine_name)
        {
            let record = copies.record(&deployment.name, name);
            let is_protected = record
                .and_then(|record| record.standby.as_ref())
                .is_some_and(|copy| {
                    now.since(copy.snapshot.at) < MAX_STANDBY_AGE && copy.fenced_after.is_some()
                });
            hold!(
                is_protected && record.is_some_and(|record| record.requested.is_none()),
                "the copies of {name} are behind: {record:?}"
            );
        }
    }
    Ok(())
}

async fn check_containers(
    cluster: &SimCluster,
    state: &ClusterState,
    host: &SimHost,
) -> Result<(), Broken> {
    let runtime = &host.machine.runtime;
    let containers = runtime
        .observe(cluster_id(state))
        .await
        .map_err(|error| error.to_string())?;
    for container in &containers {
        let owner = state.replica(&container.replica);
        hold!(
            owner.is_ok_and(
                |owner| owner.node == host.name && owner.generation == container.generation
            ),
            "{} has no owner",
            container.replica
        );
    }

    for replica in state
        .replicas()
        .filter(|replica| replica.node == host.name && replica.is_serving())
    {
        let status = containers
            .iter()
            .find(|container| container.replica == replica.id)
            .map(|container| container.status);
        hold!(
            status == Some(ContainerStatus::Running),
            "{} is {status:?}",
            replica.id
        );
    }
    for (id, container) in runtime.processes() {
        hold!(
            container.volumes.is_empty() || cluster.checks.data.lock().has_written(&id),
            "{} has not read its data",
            container.name
        );
    }

    if let Some(web) = state.deployments.get("web") {
        let routed = traffic::upstreams(host);
        hold!(
            routed.iter().eq(web.replicas.keys()),
            "the ingress routes to {routed:?}"
        );
    }
    for bridge in host.machine.bridges.bridges() {
        hold!(
            state.subnets.contains_key(&bridge.scope),
            "{} has no owner",
            bridge.engine_name
        );
    }
    Ok(())
}

async fn check_volumes(state: &ClusterState, host: &SimHost) -> Result<(), Broken> {
    let runtime = &host.machine.runtime;
    hold!(
        runtime.volumes.data(FOREIGN_VOLUME) == Some(FOREIGN_VOLUME.into()),
        "another program's volume was changed"
    );

    let listed = runtime.list(cluster_id(state)).await.unwrap_or_default();
    for volume in listed
        .iter()
        .filter(|volume| matches!(volume.deployment.as_str(), "db" | "store"))
    {
        let is_held = state
            .holders(&volume.deployment, &volume.name)
            .any(|node| *node == host.name);
        let instance = state.instance(&volume.deployment, &volume.name, &host.name);
        hold!(
            is_held || instance == Some(InstanceState::SetAside),
            "{} has no owner",
            volume.name
        );
    }
    Ok(())
}

async fn check_blobs(state: &ClusterState, host: &SimHost) -> Result<(), Broken> {
    let served = host.state.lock().served.members.clone();
    let storage = served
        .filter(|_| host.daemon().is_running())
        .ok_or("the daemon is down")?
        .storage;
    for hash in blobs::named(state) {
        storage
            .blob(&hash)
            .await
            .map_err(|error| format!("blob {hash:.8}: {error}"))?;
    }
    Ok(())
}

async fn check_logs(host: &SimHost) -> Result<(), Broken> {
    let archive = &host.machine.log_archive;
    let mut seen = BTreeSet::new();
    for segment in archive
        .segments(&SegmentFilter::default())
        .await
        .unwrap_or_default()
    {
        for line in archive
            .lines(&segment.id())
            .await
            .ok()
            .flatten()
            .unwrap_or_default()
        {
            hold!(
                seen.insert((segment.origin.container.clone(), line.text)),
                "a line of {} is archived twice",
                segment.origin.replica
            );
        }
    }
    Ok(())
}

fn cluster_id(state: &ClusterState) -> &ClusterId {
    &state.cluster.as_ref().expect("the cluster was formed").id
}
