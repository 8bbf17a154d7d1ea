//! Applies cluster creation and membership changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::keys;
use crate::access::decide::events::record;
use crate::access::decide::tokens;
use crate::access::{Rights, Role};
use crate::cluster::addresses::Pool;
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, ClusterInit, NewNode, Outcome};
use crate::cluster::deployment::Replica;
use crate::cluster::mesh_pool::MeshPool;
use crate::cluster::node::{Drain, Isolation, Node, NodeCondition, NodeReport};
use crate::cluster::public_addresses;
use crate::cluster::queries::host_data;
use crate::cluster::queries::kept_data::keeps_data;
use crate::cluster::queries::lost_volumes::has_driver;
use crate::cluster::queries::volume_users::volume_users;
use crate::cluster::state::{Cluster, ClusterState, DEFAULT_AUDIT_RETENTION, STATE_FORMAT};
use crate::cluster::token::{BOOTSTRAP, OperatorToken};
use crate::cluster::volumes::VolumeId;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, Identity, NodeName};
use crate::ingress::decide::certs;
use crate::manifest::spec::{Placement, ServiceSpec};
use crate::members::keys::Keys;
use crate::members::voter_label;
use crate::network::decide::addresses;
use crate::release::Version;
use crate::volumes::decide::losses;
use crate::volumes::decide::records::{forget_replica, update_node};

pub(crate) fn init(state: &mut ClusterState, identity: &Identity, init: &ClusterInit) -> Applied {
    if state.cluster.is_some() {
        let message = "this node is already part of a cluster";
        return Err(Error::new(ErrorCode::ClusterAlreadyInitialized, message));
    }

    state.format = STATE_FORMAT;
    state.next_member = 1;
    state.audit_retention = DEFAULT_AUDIT_RETENTION;
    state.cluster = Some(Cluster {
        id: init.id.clone(),
        name: init.name.clone(),
        ca_cert: init.ca_cert.clone(),
        ca_key_sealed: init.ca_key_sealed.clone(),
        ipam_pool: init.ipam_pool,
        mesh_pool: init.mesh_pool,
        created_at: state.clock,
        keys: Keys::default(),
    });
    state.tokens.insert(
        init.token_hash.clone(),
        OperatorToken {
            identity: Identity::new(BOOTSTRAP),
            rights: Rights::of(Role::Admin),
            issued_at: state.clock,
            revoked_at: None,
            expires_at: None,
        },
    );
    let member = admit(state, &init.node, init.mesh_pool)?;
    record(
        state,
        identity,
        EventType::ClusterInit,
        &[("id", &init.id), ("name", &init.name)],
    );
    Ok(Outcome::Admitted { member })
}

pub(crate) fn lead(
    state: &mut ClusterState,
    node: &NodeName,
    term: u64,
    ipam_pool: Pool,
    mesh_pool: MeshPool,
) -> Applied {
    if let Some(cluster) = &mut state.cluster {
        cluster.ipam_pool = ipam_pool;
        cluster.mesh_pool = mesh_pool;
    }
    // A leader that did not receive the response repeats the command.
    if state.led_term != term {
        state.led_term = term;
        let payload: &[(&str, &dyn std::fmt::Display)] = &[("node", node), ("term", &term)];
        let system = Identity::new("system");
        record(state, &system, EventType::LeaderElected, payload);
    }
    Ok(Outcome::Done)
}

pub(crate) fn join(
    state: &mut ClusterState,
    identity: &Identity,
    token_hash: &str,
    node: &NewNode,
) -> Applied {
    if state.nodes.contains_key(&node.name) {
        let message = format!("a node named \"{}\" is already a member", node.name);
        return Err(Error::new(ErrorCode::NodeAlreadyMember, message).with("node", &node.name));
    }
    tokens::use_join(state, token_hash, &node.name)?;
    let cluster = state.cluster.as_ref();
    let pool = cluster
        .ok_or_else(|| Error::internal("replicated state has no cluster"))?
        .mesh_pool;
    let member = admit(state, node, pool)?;
    let payload: &[(&str, &dyn std::fmt::Display)] =
        &[("node", &node.name), ("address", &node.api_address)];
    record(state, identity, EventType::NodeJoin, payload);
    Ok(Outcome::Admitted { member })
}

fn admit(state: &mut ClusterState, node: &NewNode, pool: MeshPool) -> Result<u64, Error> {
    let member = state.next_member;
    let mesh_address = addresses::allocate_mesh(state, pool, member)?;
    state.next_member += 1;
    let node = Node {
        name: node.name.clone(),
        member,
        api_address: node.api_address.clone(),
        cluster_address: node.cluster_address.clone(),
        mesh_address,
        serial: node.serial.clone(),
        key_hash: node.key_hash.clone(),
        report: None,
        labels: BTreeMap::new(),
        condition: NodeCondition::Reachable,
        unreachable_since: None,
        drain: None,
        usage: None,
        traffic: None,
        received_at: None,
        // The node may still run containers from an earlier membership.
        returned: Some(state.index),
        published: 0,
        in_use: BTreeSet::new(),
        joined_at: state.clock,
    };
    state.nodes.insert(node.name.clone(), Arc::new(node));
    Ok(member)
}

/// Sets and removes labels of a node. Labels from its `jacod.yaml` can be overridden here, but not
/// removed.
pub(crate) fn label(
    state: &mut ClusterState,
    identity: &Identity,
    name: &NodeName,
    set: &BTreeMap<String, String>,
    remove: &BTreeSet<String>,
) -> Applied {
    let node = Arc::clone(state.node(name)?);
    public_addresses::check_label(set)?;
    voter_label::check_change(state, name, set)?;

    let invalid = |message: String| {
        Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "labels"))
    };
    for (key, value) in set {
        let is_valid =
            value.is_empty() || is_label(value) || public_addresses::is_address_label(key, value);
        if !is_label(key) || !is_valid {
            return invalid(format!(
                "\"{key}={value}\" is not a valid label, such as zone=north-1"
            ));
        }
    }
    if let Some(both) = remove.iter().find(|key| set.contains_key(*key)) {
        return invalid(format!("label \"{both}\" is both set and removed"));
    }
    let configured = node.configured_labels();
    let fixed = |key: &&String| {
        let is_configured = configured.is_some_and(|labels| labels.contains_key(*key));
        is_configured && !node.labels.contains_key(*key)
    };
    if let Some(fixed) = remove.iter().find(fixed) {
        return invalid(format!(
            "label \"{fixed}\" is set in jacod.yaml on \"{name}\"; remove it from node_labels there"
        ));
    }
    let mut labels = node.labels.clone();
    labels.retain(|key, _| !remove.contains(key));
    labels.extend(set.clone());
    if labels == node.labels {
        return Ok(Outcome::Done);
    }
    update_node(state, name, |node| node.labels = labels)?;
    let words = set.iter().map(|(key, value)| format!("{key}={value}"));
    let words: Vec<String> = words
        .chain(remove.iter().map(|key| format!("{key}-")))
        .collect();
    let payload: &[(&str, &dyn std::fmt::Display)] =
        &[("node", name), ("labels", &words.join(" "))];
    record(state, identity, EventType::NodeLabel, payload);
    Ok(Outcome::Done)
}

/// Returns true if `text` has only characters that constraints can refer to: letters, digits and
/// `._/-`.
fn is_label(text: &str) -> bool {
    let allowed = |c: char| c.is_ascii_alphanumeric() || "._/-".contains(c);
    !text.is_empty() && text.len() <= 128 && text.chars().all(allowed)
}

/// Starts or cancels the drain of a node.
pub(crate) fn drain(state: &mut ClusterState, name: &NodeName, wanted: bool) -> Applied {
    let progressed_at = state.clock;
    update_node(state, name, |node| {
        node.drain = wanted.then_some(Drain {
            progressed_at,
            timed_out: false,
        });
    })
}

/// Records whether a node is reachable. A node that returns may still run stale containers.
pub(crate) fn condition(
    state: &mut ClusterState,
    name: &NodeName,
    condition: NodeCondition,
) -> Applied {
    let (index, now) = (state.index, state.clock);
    if state.node(name)?.condition != condition {
        crate::volumes::decide::transfers::after_condition(state, name, condition);
    }
    update_node(state, name, |node| {
        if node.condition == NodeCondition::Unreachable && condition == NodeCondition::Reachable {
            node.returned = Some(index);
        }
        node.unreachable_since = match condition {
            NodeCondition::Reachable => None,
            NodeCondition::Unreachable => node.unreachable_since.or(Some(now)),
        };
        node.condition = condition;
    })
}

/// Stores a node's report. Loss of isolation and upgrades, successful or not, are audited.
pub(crate) fn report(state: &mut ClusterState, name: &NodeName, report: &NodeReport) -> Applied {
    let before = Arc::clone(state.node(name)?);
    let index = state.index;
    update_node(state, name, |node| {
        let had_no_engine = node.report.as_ref().is_some_and(|old| old.engine.is_none());
        if had_no_engine && report.engine.is_some() {
            node.returned = Some(index);
        }
        if node.key_hash.is_empty() {
            node.key_hash.clone_from(&report.key_hash);
        }
        node.report = Some(report.clone());
    })?;
    if before.engine().is_none() && report.engine.is_some() {
        crate::volumes::decide::transfers::after_return(state, name);
    }
    if let Isolation::Unavailable { code, reason } = &report.isolation
        && !matches!(before.isolation(), Isolation::Unavailable { .. })
    {
        let (system, kind) = (Identity::new("system"), EventType::IsolationUnavailable);
        let payload: &[(&str, &dyn std::fmt::Display)] =
            &[("node", name), ("code", &code.as_str()), ("reason", reason)];
        record(state, &system, kind, payload);
    }
    // Upgrades from before the node joined are not events of this cluster.
    if let Some(before) = &before.report {
        record_upgrade(state, name, before, report);
    }
    Ok(Outcome::Done)
}

fn record_upgrade(
    state: &mut ClusterState,
    name: &NodeName,
    before: &NodeReport,
    now: &NodeReport,
) {
    let system = Identity::new("system");
    if is_newer(&now.version, &before.version) {
        let payload: &[(&str, &dyn std::fmt::Display)] = &[
            ("node", name),
            ("from", &before.version),
            ("to", &now.version),
        ];
        record(state, &system, EventType::UpgradeSucceeded, payload);
    }
    if let Some(failed) = &now.failed_upgrade
        && before.failed_upgrade.as_ref() != Some(failed)
    {
        let payload: &[(&str, &dyn std::fmt::Display)] = &[
            ("node", name),
            ("from", &now.version),
            ("to", &failed.version),
            ("reason", &failed.reason),
        ];
        record(state, &system, EventType::UpgradeFailed, payload);
    }
}

fn is_newer(version: &str, than: &str) -> bool {
    let parse = |version: &str| version.parse::<Version>().ok();
    parse(than).is_some_and(|than| parse(version) > Some(than))
}

pub(crate) fn repaired(state: &mut ClusterState, name: &NodeName, diff: &[String]) -> Applied {
    state.node(name)?;
    let (system, kind) = (
        Identity::new("system"),
        EventType::IsolationRulesetReconciled,
    );
    record(
        state,
        &system,
        kind,
        &[("node", name), ("diff", &diff.join("\n"))],
    );
    Ok(Outcome::Done)
}

pub(crate) fn remove(
    state: &mut ClusterState,
    identity: &Identity,
    name: &NodeName,
    force: bool,
    is_compromised: bool,
) -> Applied {
    let node = Arc::clone(state.node(name)?);
    if state.nodes.len() == 1 {
        let message = format!("\"{name}\" is the only node of the cluster");
        return Err(Error::new(ErrorCode::ValidationFailed, message).with("node", name));
    }
    if !force && !is_compromised {
        check_volumes(state, name)?;
    }

    let here = unfinished(state, name);
    let pinned: Vec<&str> = here
        .iter()
        .filter(|replica| is_stateful(state, replica))
        .map(|replica| replica.id.as_str())
        .collect();
    if !pinned.is_empty() && !force {
        let message = format!("node \"{name}\" holds replicas that cannot move");
        return Err(Error::new(ErrorCode::NodeHostsPinnedReplicas, message)
            .with("replicas", pinned.join(", ")));
    }

    let lost = losses::only_on(state, name);
    remove_member(state, &node, &lost);
    record(
        state,
        identity,
        EventType::NodeRemove,
        &[
            ("node", name),
            ("force", &force),
            ("compromised", &is_compromised),
        ],
    );
    if is_compromised {
        keys::request(state, identity, true, true, true)?;
        certs::reissue_all(state);
    } else if node.condition == NodeCondition::Unreachable {
        // It could not delete its keys, with which its disk could pose as a member.
        keys::request(state, identity, true, true, true)?;
    }
    Ok(Outcome::Done)
}

/// Removes a node and its replicas, and revokes its certificate.
fn remove_member(state: &mut ClusterState, node: &Node, lost: &[VolumeId]) {
    for replica in unfinished(state, &node.name) {
        forget_replica(state, &replica.deployment, &replica.id);
    }
    state.nodes.remove(&node.name);
    crate::volumes::decide::sync_pairs::before_node_removal(state, &node.name);
    crate::volumes::decide::volume_copies::before_node_removal(state, node);
    losses::after_removal(state, &node.name, lost);
    state
        .revoked_serials
        .insert(node.serial.clone(), state.clock);
    if !node.key_hash.is_empty() {
        let gone = (node.key_hash.clone(), state.clock);
        state.removed_keys.insert(gone.0, gone.1);
    }
}

/// Replaces all members with a single new node.
pub(crate) fn replace_all(state: &mut ClusterState, node: &NewNode) -> Result<u64, Error> {
    let before = state.clone();
    let former: Vec<Arc<Node>> = state.nodes.values().cloned().collect();
    for node in &former {
        // No volume may start empty, so each is lost with the node that used it last.
        let lost = before.volumes.keys().flat_map(|name| {
            let volumes = before.managed_volumes(name);
            volumes
                .filter(|(volume, record)| {
                    record.home() == Some(&node.name)
                        && !before
                            .deployments
                            .get(name)
                            .is_some_and(|user| has_driver(user, volume))
                })
                .map(|(volume, _)| VolumeId::new(name, volume, &node.name))
        });
        remove_member(state, node, &Vec::from_iter(lost));
    }
    let cluster = state.cluster.as_ref();
    let pool = cluster
        .ok_or_else(|| Error::internal("replicated state has no cluster"))?
        .mesh_pool;
    let member = admit(state, node, pool)?;
    losses::expect_on(state, &before, &node.name);

    let (local, kind) = (Identity::local(), EventType::RestoreCompleted);
    let names: Vec<&str> = former.iter().map(|node| node.name.as_str()).collect();
    let payload: &[(&str, &dyn std::fmt::Display)] =
        &[("node", &node.name), ("former_nodes", &names.join(", "))];
    record(state, &local, kind, payload);
    Ok(member)
}

fn is_stateful(state: &ClusterState, replica: &Replica) -> bool {
    service_of(state, replica).is_some_and(|service| {
        service.mounts_its_host() || keeps_data(state, &replica.deployment, service)
    })
}

/// Returns the replicas that are removed with the node. Completed jobs keep their records.
fn unfinished(state: &ClusterState, node: &NodeName) -> Vec<Arc<Replica>> {
    let here = state.replicas().filter(|replica| replica.node == *node);
    let here = here.filter(|replica| !is_completed_job(state, replica));
    here.cloned().collect()
}

/// Returns true for a completed job whose record should survive the removal of its node.
fn is_completed_job(state: &ClusterState, replica: &Replica) -> bool {
    service_of(state, replica).is_some_and(|service| {
        // The next run depends on this run's data.
        let leaves_data = replica.service.is_one_off() && service.mounts_its_host();
        replica.is_done(service) && service.placement != Placement::Global && !leaves_data
    })
}

fn service_of<'a>(state: &'a ClusterState, replica: &Replica) -> Option<&'a ServiceSpec> {
    let deployment = state.deployments.get(&replica.deployment)?;
    deployment.service_of(replica)
}

/// Protects the data of deleted or scaled-down services, and the standby copies of lost volumes.
fn check_volumes(state: &ClusterState, node: &NodeName) -> Result<(), Error> {
    let target = |deployment: &DeploymentName, name: &str| {
        let key = state
            .volume(deployment, name)
            .map_or(name, |volume| &volume.key);
        format!(
            "{deployment}/{}",
            key.strip_prefix(&format!("jaco_{deployment}_"))
                .unwrap_or(key)
        )
    };
    let mut names = Vec::new();

    for deployment in state.volumes.keys() {
        for (name, volume) in state.managed_volumes(deployment) {
            let is_used =
                |holder| !volume_users(state, &VolumeId::new(deployment, name, holder)).is_empty();
            if volume.home() == Some(node) && !volume.holders().any(|(holder, _)| is_used(holder)) {
                names.push(target(deployment, name));
            }
        }
    }

    for (deployment, records) in &state.volume_copies.records {
        for (volume, record) in records {
            let copy = record.standby.as_ref().filter(|copy| copy.node == *node);
            if copy.is_some_and(|copy| {
                state.loss(deployment, volume).is_some() || state.is_lost(&copy.from)
            }) {
                names.push(format!("{} (its standby copy)", target(deployment, volume)));
            }
        }
    }

    for (name, deployment) in &state.deployments {
        let spec = deployment.spec();

        for (volume, pair) in &deployment.sync_pairs {
            let is_last = state
                .holders(name, volume)
                .all(|holder| state.is_lost(holder))
                || state.loss(name, volume).is_some();
            if is_last && pair.usable_standby() == Some(node) {
                names.push(format!("{} (its standby)", target(name, volume)));
            }
        }

        let idle = spec
            .services
            .values()
            .filter(|service| service.replicas == 0);

        let homes = idle.flat_map(|service| host_data::homes(state, spec, service));
        names.extend(
            homes
                .filter(|(_, home)| *home == node)
                .map(|(path, _)| format!("{name}/{path}")),
        );
    }

    if names.is_empty() {
        return Ok(());
    }
    let message = format!("node \"{node}\" has the latest copy of volumes");
    let error = Error::new(ErrorCode::NodeHostsPinnedReplicas, message);
    Err(error.with("volumes", names.join(", ")))
}
