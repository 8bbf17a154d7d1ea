//! Views of replicas: their rows in `jaco status`, and their details.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::node_loss;
use crate::cluster::crash::ReplicaCrash;
use crate::cluster::deployment::{Deployment, Phase, Replica, ReplicaState, service_not_found};
use crate::cluster::node::NodeCondition;
use crate::cluster::queries::kept_data::keeps_data;
use crate::cluster::queries::restart;
use crate::cluster::queries::stranded::{is_stranded, without_stranded};
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, NodeName, ReplicaId, ServiceName, SpecHash};
use crate::images::PinnedImage;
use crate::manifest::spec::Placement;
use crate::node::containers::gates;
use crate::placement::Rejection;
use crate::scheduler::explain;
use crate::time::Timestamp;

/// The detail of a failed replica that counts its restarts since it last ran for ten seconds.
const RESTARTS_IN_A_ROW: &str = "restarts_in_a_row";

/// Number of failed pull attempts after which an image counts as missing.
const MAX_PULL_ATTEMPTS: u64 = 3;

/// Number of restarts in a row, about a minute of them, after which a replica counts as stuck.
const MAX_RESTARTS: u64 = 7;

/// Maximum number of characters that are shown of a health check's output.
const MAX_CHECK_OUTPUT: usize = 500;

/// The detail that names the kind of a hook.
const HOOK: &str = "hook";

/// A replica in the output of `jaco status`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicaRow {
    pub id: ReplicaId,
    pub deployment: DeploymentName,
    pub service: ServiceName,
    pub state: ReplicaState,
    pub host: NodeName,
    #[serde(flatten)]
    pub image: PinnedImage,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<Ipv4Addr>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container_id: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_health_at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<ErrorCode>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub details: BTreeMap<String, String>,
    /// True if the replica has an older spec or is draining or stopping.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub outgoing: bool,
    /// True for a one-off container.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub one_off: bool,
    /// The mount paths of its anonymous volumes that outlive the container.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub volumes: BTreeSet<String>,
}

impl ReplicaRow {
    /// Returns true if the replica counts toward the status of its service.
    pub fn counts(&self) -> bool {
        !self.outgoing && !self.one_off
    }

    /// Returns the reason why the replica will not run in this revision, unless it still may.
    pub(crate) fn stuck_reason(&self, revision: u64) -> Option<String> {
        let id = &self.id;
        let message = self.message.as_deref().unwrap_or_default();
        let number = |key| self.details.get(key)?.parse::<u64>().ok();
        if let Some(restarts @ MAX_RESTARTS..) = number(RESTARTS_IN_A_ROW) {
            return Some(format!(
                "{id}: still failing after {restarts} restarts, which continue: {message}"
            ));
        }

        let is_stuck = match self.code? {
            ErrorCode::RestartExhausted => true,
            // A new revision retries at once, so the failures of older ones do not count.
            ErrorCode::ImagePullFailed => {
                number("revision").is_none_or(|pulled_for| pulled_for >= revision)
                    && number("attempt") >= Some(MAX_PULL_ATTEMPTS)
            }
            _ => false,
        };
        is_stuck.then(|| format!("{id}: {message}"))
    }

    /// Returns `pre_start` or `verify` for the container of such a hook.
    pub fn hook(&self) -> Option<&str> {
        self.details.get(HOOK).map(String::as_str)
    }
}

/// Returns the state of a replica as users see it. On a lost node, it is pending until the node
/// returns or the replica is started elsewhere.
pub(super) fn visible_state(state: &ClusterState, replica: &Replica) -> ReplicaState {
    if is_on_lost_node(state, replica) {
        ReplicaState::Pending
    } else {
        replica.state()
    }
}

fn is_on_lost_node(state: &ClusterState, replica: &Replica) -> bool {
    use ReplicaState::{Completed, Failed, Stopped};
    replica.phase == Phase::Active
        && !matches!(replica.state(), Completed | Failed | Stopped)
        && state.is_lost(&replica.node)
}

/// Returns a message if a stateful replica is waiting for its lost node.
fn waits_for_node(
    state: &ClusterState,
    deployment: &Deployment,
    replica: &Replica,
) -> Option<String> {
    let service = deployment.service_of(replica)?;
    let keeps_data = keeps_data(state, &deployment.name, service);
    let is_bound = keeps_data && state.nodes.contains_key(&replica.node);
    (is_bound && is_on_lost_node(state, replica)).then(|| {
        let node = &replica.node;
        format!(
            "{}; waiting for {node}, which has its data",
            loss_reason(state, node)
        )
    })
}

/// Describes why a node counts as lost, and since when.
fn loss_reason(state: &ClusterState, name: &NodeName) -> String {
    let node = state.nodes.get(name);
    match node.map(|node| (node.condition, node.unreachable_since)) {
        _ if node.is_some_and(|node| node.is_disk_full()) => {
            format!("the disk of {name} is full or failing")
        }
        Some((NodeCondition::Unreachable, Some(since))) => {
            format!("node {name} has been unreachable since {since}")
        }
        Some((NodeCondition::Reachable, _)) => format!("Docker on {name} is not responding"),
        _ => format!("node {name} is unreachable"),
    }
}

/// Counts the replicas of each service (`deployment/service`) by state.
pub fn counts(state: &ClusterState) -> BTreeMap<(String, ReplicaState), u64> {
    let mut counts = BTreeMap::new();
    for replica in state.deployments.values().flat_map(|d| d.replicas.values()) {
        let service = format!("{}/{}", replica.deployment, replica.service.base());
        let seen = visible_state(state, replica);
        *counts.entry((service, seen)).or_default() += 1;
    }
    counts
}

/// The output of `jaco get replica`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicaDetail {
    #[serde(flatten)]
    pub row: ReplicaRow,
    pub revision: u64,
    pub spec_hash: SpecHash,
    pub restart_count: u32,
    /// The latest crashes, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub crashes: Vec<ReplicaCrash>,
    /// True if the kernel has killed a process in the running container for lack of memory.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_oom_kill: bool,
    pub placed_at: Timestamp,
    /// The node that this replica was relocated from because it failed only there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fled_from: Option<NodeName>,
    pub depends_on: Vec<GateRow>,
    pub placement: Vec<PlacementRow>,
}

/// A dependency of a replica, and its current status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GateRow {
    pub service: ServiceName,
    pub condition: String,
    pub state: String,
    pub satisfied: bool,
}

/// The reason why one node was or was not chosen for a replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlacementRow {
    pub node: NodeName,
    pub chosen: bool,
    pub reason: String,
}

/// Builds the `jaco status` row for a replica.
pub fn row(state: &ClusterState, deployment: &Deployment, replica: &Replica) -> ReplicaRow {
    let fresh = replica.observed.generation == replica.generation;
    let seen = fresh.then_some(&replica.observed);
    let cause = seen.and_then(|seen| seen.cause.as_ref());
    let mut row = ReplicaRow {
        id: replica.id.clone(),
        deployment: replica.deployment.clone(),
        service: replica.service.base(),
        state: visible_state(state, replica),
        host: replica.node.clone(),
        image: deployment
            .service_of(replica)
            .map(|service| service.container.pinned())
            .unwrap_or_default(),
        address: replica.address(),
        container_id: seen.and_then(|seen| seen.container_id.clone()),
        started_at: seen.and_then(|seen| seen.started_at),
        last_health_at: seen.and_then(|seen| seen.since),
        code: cause.and_then(|cause| cause.code),
        message: cause.map(|cause| cause.message.clone()),
        details: cause.map(|cause| cause.details.clone()).unwrap_or_default(),
        outgoing: replica.phase != Phase::Active || replica.revision != deployment.current,
        one_off: replica.service.is_one_off(),
        volumes: replica.observed.volumes.clone(),
    };
    if fresh && replica.restarts.total > 0 && replica.observed.was_never_healthy() {
        let message = "its health check is failing and has not passed since its restart; if it \
                       starts slowly, raise `start_period`";
        row.message = Some(message.to_owned());
    }

    let replacement = replica.observed.replacement.as_ref();
    if let (None, Some(failure)) = (&row.message, replacement.and_then(|it| it.failure.as_ref())) {
        row.message = Some(format!("cannot be replaced yet: {}", failure.message));
    }
    if is_on_lost_node(state, replica) {
        row.started_at = None;
        row.code = None;
        row.details = BTreeMap::new();
        let waits = waits_for_node(state, deployment, replica);
        row.message = Some(waits.unwrap_or_else(|| {
            let loss_reason = loss_reason(state, &replica.node);
            if replica.service.hook_kind().is_some() {
                format!("{loss_reason}; it may still be running there, and is not repeated")
            } else if is_stranded(state, deployment, replica) {
                format!("{loss_reason}; waiting for the node, since no other can take the replica")
            } else {
                format!("{loss_reason}; will start on another node with capacity")
            }
        }));
    }
    if let Some(kind) = replica.service.hook_kind() {
        row.details
            .insert(HOOK.to_owned(), kind.as_str().to_owned());
    }
    let exhausted = |service| restart::is_exhausted(replica, service);
    let is_exhausted =
        row.state == ReplicaState::Failed && deployment.service_of(replica).is_some_and(exhausted);
    let is_exhausted = is_exhausted && replica.phase == Phase::Active && !row.one_off;
    if is_exhausted {
        let last = row.message.take().unwrap_or_else(|| "it failed".to_owned());
        if let Some(code) = row.code.replace(ErrorCode::RestartExhausted) {
            row.details.insert("last_code".to_owned(), code.to_string());
        }
        row.message = Some(match replica.restarts.total {
            0 => format!("not restarted: {last}"),
            1 => format!("gave up after 1 restart: {last}"),
            restarts => format!("gave up after {restarts} restarts: {last}"),
        });
    } else if row.state == ReplicaState::Failed && replica.failures() > 0 {
        let restarts = replica.failures().to_string();
        row.details.insert(RESTARTS_IN_A_ROW.to_owned(), restarts);
    }
    row
}

/// Resolves the target of `jaco why`: a replica id, or a replica of `<deployment>/<service>`.
/// Prefers a replica that is not running.
///
/// # Errors
///
/// `deployment_not_found`, `service_not_found`, and `replica_not_found` with the reason why the
/// service has no replica.
pub fn why_target(state: &ClusterState, target: &str) -> Result<ReplicaId, Error> {
    let Some((deployment, name)) = target.split_once('/') else {
        let id = ReplicaId::new(target);
        return match (state.replica(&id), former_service(state, target)) {
            (Err(error), Some((deployment, name))) => {
                Err(with_reason(error, state, deployment, name))
            }
            (found, _) => found.map(|_| id),
        };
    };

    let deployment = state.deployment(&DeploymentName::new(deployment))?;
    let name = ServiceName::new(name);
    if !deployment.spec().services.contains_key(&name) {
        return Err(service_not_found(deployment.spec(), &name));
    }

    let replicas = deployment.replicas_of(&name);
    let worst = replicas.min_by_key(|it| visible_state(state, it) == ReplicaState::Running);
    worst.map(|replica| replica.id.clone()).ok_or_else(|| {
        let message = format!("\"{target}\" has no replica");
        let error = Error::new(ErrorCode::ReplicaNotFound, message);
        with_reason(error, state, deployment, &name)
    })
}

/// Returns the service to which a replica with this id would belong.
fn former_service<'a>(
    state: &'a ClusterState,
    id: &str,
) -> Option<(&'a Deployment, &'a ServiceName)> {
    let (stem, _number) = id.rsplit_once('-')?;

    state.deployments.values().find_map(|deployment| {
        let mut names = deployment.spec().services.keys();
        let name = names.find(|name| stem == format!("{}-{name}", deployment.name))?;
        Some((deployment.as_ref(), name))
    })
}

/// Adds the reason why a service lacks replicas to an error, if there is one.
fn with_reason(
    error: Error,
    state: &ClusterState,
    deployment: &Deployment,
    name: &ServiceName,
) -> Error {
    let service = &deployment.spec().services[name];
    let reason = match explain::pending(state, deployment, name, service) {
        Some(cause) => cause.message,
        None if service.replicas == 0 && service.placement != Placement::Global => {
            "it is scaled to zero".to_owned()
        }
        None => return error,
    };

    Error::new(error.code, format!("{}: {reason}", error.message))
}

/// Returns the details of one replica.
///
/// # Errors
///
/// `replica_not_found`.
pub fn detail(state: &ClusterState, id: &ReplicaId) -> Result<ReplicaDetail, Error> {
    let replica = state.replica(id)?;
    let deployment = state.deployment(&replica.deployment)?;
    let service = deployment.service_of(replica);
    let gates = gates::gates(&without_stranded(state, deployment, &replica.node), replica)
        .into_iter()
        .map(|gate| GateRow {
            service: gate.service,
            condition: serde_json::to_value(gate.condition)
                .ok()
                .and_then(|text| text.as_str().map(str::to_owned))
                .unwrap_or_default(),
            state: gate.state,
            satisfied: gate.satisfied,
        });
    let verdicts = service
        .map(|service| explain::placement(state, deployment, &replica.service, service))
        .unwrap_or_default();
    let is_stateful = service.is_some_and(|service| keeps_data(state, &deployment.name, service));
    let placement = verdicts.into_iter().map(|(node, why)| {
        let chosen = node == replica.node;
        let reason = match (chosen, why) {
            (true, _) if is_on_lost_node(state, replica) => loss_reason(state, &node),
            (true, _) => "runs here".to_owned(),
            // Other nodes may have older copies of its volumes, which do not count.
            (false, None | Some(Rejection::DataElsewhere(_))) if is_stateful => {
                format!("its data is on {}", replica.node)
            }
            (false, Some(why)) => why.to_string(),
            (false, None) => "eligible, but another node scored better".to_owned(),
        };
        PlacementRow {
            node,
            chosen,
            reason,
        }
    });

    let mut row = row(state, deployment, replica);
    let node = &replica.node;
    if waits_for_node(state, deployment, replica).is_some()
        && node_loss::is_unreachable(state, node)
    {
        let down = node_loss::services_down(state, node);
        row.details
            .extend(down.map(|services| ("services_down".to_owned(), services)));
        row.details
            .insert("advice".to_owned(), node_loss::advice(state, node));
    }
    if let Some(output) = check_output(deployment, replica) {
        row.details.insert("health_check".to_owned(), output);
    }

    Ok(ReplicaDetail {
        row,
        revision: replica.revision,
        spec_hash: replica.spec_hash.clone(),
        restart_count: replica.restarts.total,
        crashes: replica.crashes.clone(),
        has_oom_kill: replica.observed.has_oom_kill,
        placed_at: replica.placed_at,
        fled_from: replica.fled_from.clone(),
        depends_on: gates.collect(),
        placement: placement.collect(),
    })
}

/// Returns the end of the output of an unhealthy replica's last failed check, without secrets.
fn check_output(deployment: &Deployment, replica: &Replica) -> Option<String> {
    if replica.is_healthy() {
        return None;
    }

    let run = deployment
        .failed_runs
        .iter()
        .rfind(|run| run.replica == replica.id && run.at >= replica.placed_at)?;

    // The node has redacted the output, unless it ran an earlier version. Redact before the cut,
    // after which the rest of a value would not be recognized.
    let output = deployment
        .secret_values(&BTreeMap::new())
        .mask(run.check_output()?);
    let excess = output.chars().count().saturating_sub(MAX_CHECK_OUTPUT);
    let end: String = output.chars().skip(excess).collect();

    Some(if excess == 0 {
        end
    } else {
        format!("…{end}")
    })
}

/// Resolves the target of `jaco exec`: a replica id, or a replica of `<deployment>/<service>`.
/// Prefers a serving replica to a starting or unhealthy one.
///
/// # Errors
///
/// `replica_not_found`, `deployment_not_found`, `service_not_found`.
pub fn exec_target<'a>(state: &'a ClusterState, target: &str) -> Result<&'a Arc<Replica>, Error> {
    let Some((deployment, service)) = target.split_once('/') else {
        return state.replica(&ReplicaId::new(target));
    };
    let deployment = state.deployment(&DeploymentName::new(deployment))?;
    let service = ServiceName::new(service);
    if !deployment.spec().services.contains_key(&service) {
        return Err(service_not_found(deployment.spec(), &service));
    }

    let replicas = || {
        deployment
            .replicas
            .values()
            .filter(|replica| replica.service == service)
    };
    let has_container = |replica: &&Arc<Replica>| {
        let seen = visible_state(state, replica);
        replica.phase == Phase::Active
            && matches!(seen, ReplicaState::Starting | ReplicaState::Degraded)
    };

    let serving = replicas().find(|replica| replica.is_serving());
    serving
        .or_else(|| replicas().find(has_container))
        .ok_or_else(|| {
            let message = format!("no replica of \"{target}\" is running");
            Error::new(ErrorCode::ReplicaNotFound, message)
        })
}
