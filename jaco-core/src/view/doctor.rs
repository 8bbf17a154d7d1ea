//! What is wrong in the cluster or will be, each with what to do about it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::check::{CheckKind, CheckRow, NetworkCheck};
use super::{cert, replica};
use crate::cluster::deployment::{Deployment, ReplicaState};
use crate::cluster::incidents::{ProblemKind, Topic};
use crate::cluster::node::{Isolation, MeshBackend, Node, NodeStatus};
use crate::cluster::rollout::RolloutStatus;
use crate::cluster::state::ClusterState;
use crate::error::ErrorCode;
use crate::id::{NodeName, ServiceName};
use crate::node::host;
use crate::ports::consensus::ConsensusStatus;
use crate::time::in_words;

/// How old the last backup may be.
const BACKUP_DUE: Duration = Duration::from_secs(7 * 86_400);

/// `jaco doctor`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Diagnosis {
    /// What concerns the cluster first, then by node.
    pub findings: Vec<Finding>,
}

/// One thing to look after.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// Absent for the cluster as a whole.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeName>,
    pub problem: String,
    /// What to do.
    pub advice: String,
}

impl Finding {
    /// What happened on a host, or is wrong with it.
    pub fn on(host: &str, problem: String, advice: &str) -> Self {
        Self {
            node: Some(NodeName::new(host)),
            problem,
            advice: advice.to_owned(),
        }
    }
}

/// A finding, and what it is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub topic: Topic,
    pub finding: Finding,
}

impl Problem {
    fn new(topic: Topic, problem: impl Into<String>, advice: impl Into<String>) -> Self {
        let finding = Finding {
            node: topic.node.clone(),
            problem: problem.into(),
            advice: advice.into(),
        };
        Self { topic, finding }
    }
}

/// Everything that the state tells of.
pub fn examine(state: &ClusterState, consensus: &ConsensusStatus) -> Diagnosis {
    let problems = problems(state, consensus).into_iter();
    Diagnosis {
        findings: problems.map(|problem| problem.finding).collect(),
    }
}

/// Failed network checks between reachable nodes. Unreachable nodes have a finding anyway.
pub fn of_network(state: &ClusterState, checked: &NetworkCheck) -> Vec<Finding> {
    // A target may be a network.
    let is_up = |name: &str| {
        let name = NodeName::new(name);
        !state.nodes.contains_key(&name) || !state.is_lost(&name)
    };
    let rows = checked.checks.iter();
    let rows = rows.filter(|row| row.check != CheckKind::Answer);
    failures(rows.filter(|row| is_up(row.node.as_str()) && is_up(&row.target)))
}

/// Failed checks with their remedy. If the mesh fails, only that: the other checks depend on it.
pub fn failures<'a>(rows: impl Iterator<Item = &'a CheckRow>) -> Vec<Finding> {
    let failed = rows.filter(|row| !row.ok);
    let (mesh, rest): (Vec<_>, Vec<_>) = failed.partition(|row| row.check == CheckKind::Mesh);
    let told = if mesh.is_empty() { rest } else { mesh };
    told.into_iter().map(finding).collect()
}

fn finding(row: &CheckRow) -> Finding {
    let CheckRow { target, detail, .. } = row;
    let (problem, advice) = match row.check {
        CheckKind::Mesh => (
            format!("does not reach {target} over the mesh: {detail}"),
            "let UDP port 51820 through every firewall between the hosts",
        ),
        CheckKind::Mtu => (
            format!("large packets do not reach {target}: {detail}"),
            "give the host's network interface the MTU that its network has",
        ),
        CheckKind::Dns => (
            format!("containers of {target} cannot resolve names: {detail}"),
            "have the host's firewall accept port 53 from the interfaces `jaco-+`",
        ),
        CheckKind::Containers => (
            format!("containers do not reach those of {target}: {detail}"),
            "have the firewalls of both hosts forward between the interfaces `jaco-+`",
        ),
        CheckKind::Answer | CheckKind::Isolation | CheckKind::Tables => {
            (detail.clone(), "look at `journalctl --unit jaco` there")
        }
    };
    Finding::on(row.node.as_str(), problem, advice)
}

/// The same with what each is about. No two are about the same.
pub fn problems(state: &ClusterState, consensus: &ConsensusStatus) -> Vec<Problem> {
    let mut problems: Vec<Problem> = votes(state, consensus).into_iter().collect();
    problems.extend(versions(state));
    problems.extend(backup(state));
    problems.extend(certificates(state));
    problems.extend(receivers(state));
    for deployment in state.deployments.values().filter(|it| !it.deleting) {
        problems.extend(rollout(deployment));
        problems.extend(given_up(state, deployment));
    }
    for node in state.nodes.values() {
        problems.extend(of_node(node));
        problems.extend(backup_on(state, node));
    }
    problems
}

/// Whether the cluster could lose another node and still take changes.
fn votes(state: &ClusterState, consensus: &ConsensusStatus) -> Option<Problem> {
    if consensus.leader.is_none() {
        let problem = "there is no leader: the cluster takes no changes";
        let advice = "bring back enough nodes for a majority; if they are lost for good, see \
                      `jaco cluster recover`";
        let topic = Topic::of(ProblemKind::NoLeader, "");
        return Some(Problem::new(topic, problem, advice));
    }
    let voters = consensus.voters.iter().filter_map(|id| state.member(*id));
    let (up, down): (Vec<_>, Vec<_>) =
        voters.partition(|node| node.status() != NodeStatus::Unreachable);
    let all = up.len() + down.len();
    let spare = up.len().saturating_sub(all / 2 + 1);
    if spare > 0 || state.nodes.len() < 2 {
        return None;
    }
    let names = |nodes: &[&Arc<Node>]| {
        let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
        names.join(", ")
    };
    let problem = match up.as_slice() {
        [one] => format!("without {}, the cluster takes no changes", one.name),
        _ => "one more loss, and the cluster takes no changes".to_owned(),
    };
    let advice = if down.is_empty() {
        "add nodes until there are three".to_owned()
    } else {
        format!(
            "bring back {}, or remove it and add another node",
            names(&down)
        )
    };
    let topic = Topic::of(ProblemKind::NoSpareVote, "");
    Some(Problem::new(topic, problem, advice))
}

fn versions(state: &ClusterState) -> Option<Problem> {
    let reports = state.nodes.values().filter_map(|node| node.report.as_ref());
    let versions: BTreeSet<&str> = reports.map(|report| report.version.as_str()).collect();
    let listed: Vec<&str> = versions.into_iter().collect();
    (listed.len() > 1).then(|| {
        let problem = format!("nodes run different versions: {}", listed.join(", "));
        let topic = Topic::of(ProblemKind::MixedVersions, "");
        Problem::new(topic, problem, "upgrade the older ones")
    })
}

/// Whether the last backup is too old; a new cluster has as much time for its first.
pub(super) fn backup(state: &ClusterState) -> Option<Problem> {
    let begun = state.cluster.as_ref()?.created_at;
    let last = state.backed_up_at.unwrap_or(begun);
    let (is_old, advice) = match &state.backup_schedule {
        Some(schedule) => (
            schedule.is_late(last, state.clock),
            "see `jaco backup schedule`; `jaco backup --output <file>` makes one now",
        ),
        None => (
            state.clock.since(last) >= BACKUP_DUE,
            "run `jaco backup schedule <directory>`, or `jaco backup --output <file>` for one",
        ),
    };
    is_old.then(|| {
        let problem = match state.backed_up_at {
            Some(at) => {
                let age = in_words(state.clock.since(at));
                format!("the last backup is of {at}, {age} ago")
            }
            None => "there is no backup".to_owned(),
        };
        Problem::new(Topic::of(ProblemKind::BackupOld, ""), problem, advice)
    })
}

/// Whether a node cannot take the backups that are due. One that is lost has another problem.
fn backup_on(state: &ClusterState, node: &Node) -> Option<Problem> {
    let own = state.backup_schedule.as_ref()?.members.get(&node.name)?;
    let surplus = own.last.as_ref().and_then(|last| last.surplus.as_ref());
    let problem = match (&own.failure, surplus) {
        (Some(failure), _) => format!("the scheduled backup fails: {}", failure.reason),
        (None, Some(reason)) => format!("old backups cannot be removed: {reason}"),
        (None, None) => return None,
    };
    let advice = "correct that, and it is tried again; `jaco backup schedule` shows when";
    let topic = Topic::on(&node.name, ProblemKind::BackupFailing, "");
    (node.status() != NodeStatus::Unreachable).then(|| Problem::new(topic, problem, advice))
}

fn certificates(state: &ClusterState) -> impl Iterator<Item = Problem> {
    let rows = cert::list(state).certs.into_iter();
    rows.filter_map(|row| {
        let reason = row.warning.or(row.last_error)?;
        let domain = row.domain;
        let problem = format!("certificate of {domain}: {reason}");
        let advice = format!("correct that, then run `jaco cert renew {domain}`");
        let topic = Topic::of(ProblemKind::CertificateFailing, domain.as_str());
        Some(Problem::new(topic, problem, advice))
    })
}

/// Who is to be told of incidents and cannot be.
fn receivers(state: &ClusterState) -> impl Iterator<Item = Problem> {
    let receivers = state.notifications.receivers.iter();
    receivers.filter_map(|(name, receiver)| {
        let reason = &receiver.failure.as_ref()?.reason;
        let problem = format!("{name} takes no notifications: {reason}");
        let advice = format!("run `jaco notify test {name}`, or set its address again");
        let topic = Topic::of(ProblemKind::ReceiverFailing, name.as_str());
        Some(Problem::new(topic, problem, advice))
    })
}

/// Whether the latest rollout failed. It counts until the next one has begun.
fn rollout(deployment: &Deployment) -> Option<Problem> {
    let rollouts = deployment.rollouts.iter();
    let failed = rollouts.filter(|(_, rollout)| match rollout.status {
        RolloutStatus::Paused => true,
        RolloutStatus::InProgress | RolloutStatus::RolledBack => rollout.is_rollback,
        RolloutStatus::Completed | RolloutStatus::Aborted => false,
    });
    let (service, rollout) = failed.max_by_key(|(_, rollout)| rollout.started_at)?;
    let name = &deployment.name;
    let outcome = if rollout.is_rollback {
        "was rolled back"
    } else {
        "has stopped"
    };
    let cause = rollout.cause.as_ref();
    let cause = cause.map_or_else(String::new, |cause| format!(": {}", cause.message));
    let problem = format!("the rollout of {name} {outcome}: {service}{cause}");
    let topic = Topic {
        rollout: Some(rollout.started_at),
        ..Topic::of(ProblemKind::RolloutFailed, name.as_str())
    };
    Some(Problem::new(
        topic,
        problem,
        "correct that, then apply again",
    ))
}

/// The services with replicas that nothing starts again.
fn given_up(state: &ClusterState, deployment: &Deployment) -> Vec<Problem> {
    let mut services: BTreeMap<ServiceName, Vec<String>> = BTreeMap::new();
    let failed = deployment.replicas.values();
    for replica in failed.filter(|replica| replica.state() == ReplicaState::Failed) {
        let row = replica::row(state, deployment, replica);
        if row.code == Some(ErrorCode::RestartExhausted) {
            let words = format!("{}: {}", row.id, row.message.unwrap_or_default());
            services.entry(row.service).or_default().push(words);
        }
    }
    let problem = |(service, replicas): (ServiceName, Vec<String>)| {
        let target = format!("{}/{service}", deployment.name);
        let problem = match replicas.as_slice() {
            [one] => one.clone(),
            all => format!("{} replicas of {target} failed; {}", all.len(), all[0]),
        };
        let advice =
            format!("see `jaco logs {target}`, correct that, then run `jaco restart {target}`");
        let topic = Topic::of(ProblemKind::ReplicaGivenUp, &target);
        Problem::new(topic, problem, advice)
    };
    services.into_iter().map(problem).collect()
}

fn of_node(node: &Node) -> Vec<Problem> {
    let name = &node.name;
    let mut found = Vec::new();
    let mut tell = |kind, subject: &str, problem: &str, advice: &str| {
        found.push(Problem::new(
            Topic::on(name, kind, subject),
            problem,
            advice,
        ));
    };
    match node.status() {
        NodeStatus::Unreachable => {
            let advice = format!(
                "start the host and jacod, or give the node up: `jaco node remove {name} --force`"
            );
            let problem = "the node does not answer";
            tell(ProblemKind::NodeLost, "", problem, &advice);
            // What it said last may be long over.
            return found;
        }
        NodeStatus::DockerUnreachable => {
            let advice = "look at `systemctl status docker`";
            tell(
                ProblemKind::DockerDown,
                "",
                "Docker does not answer",
                advice,
            );
        }
        NodeStatus::DrainTimeout => {
            let advice = format!(
                "`jaco why` tells what holds a replica; see `jaco status`, or stop \
                                  the drain with `jaco node undrain {name}`"
            );
            let problem = "the drain has stopped";
            tell(ProblemKind::DrainStopped, "", problem, &advice);
        }
        NodeStatus::Joining
        | NodeStatus::Ready
        | NodeStatus::Draining
        | NodeStatus::IsolationUnavailable => {}
    }
    let Some(report) = &node.report else {
        return found;
    };
    if let Isolation::Unavailable { code, reason } = &report.isolation {
        let problem = format!("containers cannot be isolated: {reason}");
        let advice = format!("see `jaco explain {code}`");
        tell(ProblemKind::IsolationUnavailable, "", &problem, &advice);
    }
    for (address, reason) in &report.closed {
        let problem = format!("the ingress cannot listen on {address}: {reason}");
        let advice = "stop the program that uses the port";
        tell(ProblemKind::PortClosed, address, &problem, advice);
    }
    let mesh = report.mesh.as_ref();
    if mesh.is_some_and(|mesh| mesh.backend == MeshBackend::Userspace) {
        let problem = "this kernel has no WireGuard: the mesh takes more CPU time";
        let advice = "install a kernel of version 5.6 or later";
        tell(ProblemKind::SlowMesh, "", problem, advice);
    }
    for (limit, text) in &report.host {
        let (problem, advice) = text.split_once("; ").unwrap_or((text, ""));
        let kind = if host::is_disk(limit) {
            ProblemKind::DiskFull
        } else {
            ProblemKind::HostLimit
        };
        tell(kind, limit, problem, advice);
    }
    found
}
