//! Detects current and upcoming problems in the cluster, each with advice.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::backup::{catalog, conflicts};
use crate::cluster::consensus::ConsensusStatus;
use crate::cluster::deployment::Deployment;
use crate::cluster::incidents::{ProblemKind, Topic};
use crate::cluster::invariants;
use crate::cluster::node::{HostProblem, Isolation, MeshBackend, Node, NodeStatus};
use crate::cluster::queries::floating::floating_addresses;
use crate::cluster::queries::stranded::has_slow_engine;
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentKind, DeploymentName, Domain, NodeName};
use crate::ingress::view::cert;
use crate::members::fork::ClusterFork;
use crate::members::voter_label::may_vote;
use crate::network::round_trip;
use crate::network::view::check::{CheckKind, CheckRow, NetworkCheck};
use crate::node::health::host;
use crate::shell::Suggestion;
use crate::status::node_loss;
use crate::status::verdict::{Severity, verdict};
use crate::time::format_duration;

/// Maximum age of the last backup if no schedule is set.
const BACKUP_DUE: Duration = Duration::from_secs(7 * 86_400);

/// The problem of a node that cannot write its log.
const DISK_FULL: &str = "node has left the cluster because its disk is full or failing";

/// The output of `jaco doctor`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Diagnosis {
    /// The findings. The API sends the most severe first.
    pub findings: Vec<Finding>,
}

impl Diagnosis {
    /// Returns the diagnosis on a node that a fork has stopped. Any other advice would come from an
    /// outdated state.
    pub fn of_fork(node: &NodeName, fork: &ClusterFork) -> Self {
        let finding = Finding::on(node.as_str(), fork.problem(), &fork.advice());

        Self {
            findings: vec![Finding {
                severity: Severity::Outage,
                ..finding
            }],
        }
    }
}

/// A problem that needs the operator's attention.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Finding {
    pub severity: Severity,
    /// The affected deployment, or `None` for a problem of a node or of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deployment: Option<DeploymentName>,
    /// The affected node, or `None` for a cluster-wide problem.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeName>,
    pub problem: String,
    /// The suggested fix.
    pub advice: String,
}

impl Finding {
    /// Creates a failure that concerns no particular node.
    pub fn new(problem: impl Into<String>, advice: impl Into<String>) -> Self {
        Self {
            severity: Severity::Failure,
            deployment: None,
            node: None,
            problem: problem.into(),
            advice: advice.into(),
        }
    }

    /// Creates a failure of one host.
    pub fn on(host: &str, problem: String, advice: &str) -> Self {
        Self {
            node: Some(NodeName::new(host)),
            ..Self::new(problem, advice)
        }
    }
}

/// A finding together with its topic, which identifies it over time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub topic: Topic,
    pub finding: Finding,
}

impl Problem {
    fn new(topic: Topic, problem: impl Into<String>, advice: impl Into<String>) -> Self {
        let finding = Finding {
            node: topic.node.clone(),
            ..Finding::new(problem, advice)
        };
        Self { topic, finding }
    }

    fn rated(mut self, severity: Severity, owner: Option<DeploymentName>) -> Self {
        self.finding.severity = severity;
        self.finding.deployment = owner.filter(|name| name.kind() != DeploymentKind::Api);
        self
    }
}

/// Returns the problems of the state and of a check of the network, most severe first.
pub fn diagnose(
    state: &ClusterState,
    consensus: &ConsensusStatus,
    network: Option<&NetworkCheck>,
) -> Diagnosis {
    let of_state = problems(state, consensus).into_iter();
    // Without a leader, the state does not show which hosts are off.
    let of_network = network
        .filter(|_| !consensus.is_cut_off())
        .into_iter()
        .flat_map(|checked| of_network(state, checked));

    let mut findings: Vec<Finding> = locked_out_groups(state)
        .chain(unreported_commits(state))
        .chain(of_state.map(|problem| problem.finding))
        .chain(of_network)
        .collect();

    findings.sort_by_key(|finding| finding.severity);
    Diagnosis { findings }
}

/// Returns the groups of single sign-on that have no active token. They open no incident, since an
/// admin may have revoked the token on purpose.
fn locked_out_groups(state: &ClusterState) -> impl Iterator<Item = Finding> {
    state
        .exposure
        .iter()
        .flat_map(|exposure| exposure.grants())
        .filter(|(_, token)| state.active_token(token).is_none())
        .map(|(group, token)| Finding {
            severity: Severity::Warning,
            deployment: None,
            node: None,
            problem: format!(
                "the group \"{group}\" cannot sign in to the console: its token \"{token}\" has \
                 expired or was revoked"
            ),
            advice: format!("run `jaco token issue {token}`, which keeps its limits"),
        })
}

/// Returns the sources whose forge refuses commit statuses. Their deploys continue.
fn unreported_commits(state: &ClusterState) -> impl Iterator<Item = Finding> {
    state.sources.iter().filter_map(|(name, source)| {
        let reason = source.forge.as_ref()?.failure.as_ref()?;

        Some(Finding {
            severity: Severity::Warning,
            deployment: Some(name.clone()),
            node: None,
            problem: format!("the commits of {name} get no status at the forge: {reason}"),
            advice: format!("give `jaco source connect {name}` a token that may write statuses"),
        })
    })
}

/// Returns the failed network checks and the slow links between reachable nodes. Unreachable nodes
/// already have a finding.
pub fn of_network(state: &ClusterState, checked: &NetworkCheck) -> Vec<Finding> {
    // A target can also be a network, which always counts as up.
    let is_up = |name: &str| {
        let name = NodeName::new(name);
        !state.nodes.contains_key(&name) || !state.is_lost(&name)
    };
    let rows = checked.checks.iter();
    let rows = rows.filter(|row| row.check != CheckKind::Answer);
    let mut findings = failures(rows.filter(|row| is_up(row.node.as_str()) && is_up(&row.target)));

    for ([node, other], measured) in round_trip::too_long(&checked.checks) {
        let problem = format!(
            "the round trip to {other} takes {} ms, and the limit is {} ms",
            measured.as_millis(),
            round_trip::MAX_ROUND_TRIP.as_millis()
        );
        let mut pair = [node, other]
            .into_iter()
            .filter_map(|name| state.nodes.get(&NodeName::new(name)));
        let advice = if pair.all(|member| may_vote(member)) {
            "move the nodes closer together; until then, keep the distant one from voting with \
             `jaco node label <node> jaco.voter=false`"
        } else {
            "move the nodes closer together"
        };
        findings.push(Finding::on(node, problem, advice));
    }
    findings
}

/// Converts failed checks to findings. If any mesh check failed, only those are returned, since the
/// other checks depend on the mesh.
pub fn failures<'a>(rows: impl Iterator<Item = &'a CheckRow>) -> Vec<Finding> {
    let failed = rows.filter(|row| !row.ok);
    let (mesh, rest): (Vec<_>, Vec<_>) = failed.partition(|row| row.check == CheckKind::Mesh);
    let reported = if mesh.is_empty() { rest } else { mesh };
    reported.into_iter().map(finding).collect()
}

fn finding(row: &CheckRow) -> Finding {
    let CheckRow { target, detail, .. } = row;
    let (problem, advice) = match row.check {
        CheckKind::Mesh => (
            format!("cannot reach {target} over the mesh: {detail}"),
            "allow UDP port 51820 between all hosts",
        ),
        CheckKind::Mtu => (
            format!("large packets do not reach {target}: {detail}"),
            "set the MTU of the host's network interface to that of its network",
        ),
        CheckKind::Dns => (
            format!("containers of {target} cannot resolve names: {detail}"),
            "allow port 53 from the interfaces `jaco-+` in the host's firewall",
        ),
        CheckKind::Containers => (
            format!("containers cannot reach those on {target}: {detail}"),
            "allow forwarding between the interfaces `jaco-+` in the firewalls of both hosts",
        ),
        CheckKind::Answer | CheckKind::Isolation | CheckKind::Tables => {
            (detail.clone(), "check `journalctl --unit jaco` on the node")
        }
    };
    Finding::on(row.node.as_str(), problem, advice)
}

/// Returns all problems with their topics. No two have the same topic.
pub fn problems(state: &ClusterState, consensus: &ConsensusStatus) -> Vec<Problem> {
    let rate = |problem: Problem| {
        let severity = severity(state, &problem.topic);
        let deployment = owner(state, &problem.topic);
        problem.rated(severity, deployment)
    };
    let mut problems = Vec::from_iter(of_cluster(state, consensus).into_iter().map(rate));

    for deployment in state.deployments.values() {
        if deployment.name.kind().is_watched() {
            problems.extend(of_deployment(state, deployment));
        }
    }
    for node in state.nodes.values() {
        let own = of_node(state, node).into_iter();
        problems.extend(own.map(rate));
    }
    problems
}

/// Returns the deployment of a problem that is not part of its verdict.
fn owner(state: &ClusterState, topic: &Topic) -> Option<DeploymentName> {
    let subject = &topic.subject;

    match topic.kind {
        ProblemKind::SourceFailing | ProblemKind::SourceDrift | ProblemKind::ImageUnprotected => {
            Some(DeploymentName::new(subject))
        }
        ProblemKind::CertificateFailing => {
            Some(state.certs.get(&Domain::new(subject))?.deployment.clone())
        }
        _ => None,
    }
}

/// Returns the severity of a problem of the cluster or of a node.
fn severity(state: &ClusterState, topic: &Topic) -> Severity {
    use ProblemKind::{
        BackupOld, DockerDown, DomainAtOneNode, FloatingUnprotected, HostLimit, ImageUnprotected,
        MixedVersions, NoSpareVote, NodeLost, SlowMesh, StandbyOld,
    };

    match (topic.kind, &topic.node) {
        (ProblemKind::FloatingDown, _) => Severity::Outage,
        (NodeLost | DockerDown, Some(node)) if node_loss::services_down(state, node).is_some() => {
            Severity::Outage
        }
        (NoSpareVote | MixedVersions | BackupOld | HostLimit | DomainAtOneNode, _)
        | (StandbyOld | FloatingUnprotected | ImageUnprotected, _) => Severity::Warning,
        (SlowMesh, _) => Severity::Note,
        _ => Severity::Failure,
    }
}

/// Returns the incidents of a verdict. The cause of an outage is as severe as the outage.
fn of_deployment(state: &ClusterState, deployment: &Deployment) -> Vec<Problem> {
    let verdict = verdict(state, deployment);

    let problems = verdict.conditions.iter().filter_map(|condition| {
        let (topic, problem) = condition.incident.clone()?;
        let severity = match &condition.service {
            Some(service) if verdict.is_down(service) => Severity::Outage,
            _ => condition.severity,
        };
        let problem = Problem::new(topic, problem, condition.advice.as_ref()?);
        Some(problem.rated(severity, Some(deployment.name.clone())))
    });
    problems.collect()
}

fn of_cluster(state: &ClusterState, consensus: &ConsensusStatus) -> Vec<Problem> {
    let mut problems: Vec<Problem> = votes(state, consensus).into_iter().collect();
    problems.extend(versions(state));
    problems.extend(slow_mesh(state));
    problems.extend(backup(state));
    problems.extend(unsaved_state(state));
    problems.extend(store_conflict(state));
    problems.extend(unprotected_images(state));
    problems.extend(broken_invariants(state));
    problems.extend(certificates(state));
    problems.extend(receivers(state));
    let of_records = crate::status::source_problems::problems(state)
        .into_iter()
        .chain(crate::network::view::floating::problems(state))
        .chain(crate::ingress::view::dns_records::problems(state))
        .chain(crate::ingress::view::domain_reach::problems(state));
    for (topic, problem, advice) in of_records {
        problems.push(Problem::new(topic, problem, advice));
    }
    problems
}

/// Reports a cluster that has no leader, or that would lose quorum with one more failure.
fn votes(state: &ClusterState, consensus: &ConsensusStatus) -> Option<Problem> {
    if consensus.is_cut_off() {
        let mut problem = "no leader: the cluster is read-only".to_owned();
        let leased = crate::volumes::view::volume_copies::leased(state);
        if !leased.is_empty() {
            problem += &format!(
                ", and the containers on {} are killed when their lease expires",
                leased.join(", ")
            );
        }
        if !floating_addresses(state).is_empty() {
            problem += "; floating addresses cannot move, and those without a hook may be down";
        }

        let advice = "bring back enough nodes for a majority; if they are permanently lost, see \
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
        [one] => format!("losing {} would make the cluster read-only", one.name),
        _ => "losing one more node would make the cluster read-only".to_owned(),
    };
    let advice = if down.is_empty() && state.nodes.values().any(|node| !may_vote(node)) {
        "add nodes, or remove the label `jaco.voter=false`, until three may vote".to_owned()
    } else if down.is_empty() && state.nodes.len() == 2 {
        "add nodes until there are three; two survive the loss of the other node, but after that \
         of this one, the survivor only keeps its own containers until `jaco cluster recover`"
            .to_owned()
    } else if down.is_empty() {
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
        let advice = "upgrade the older ones, and remove any that is gone for good; until then, \
                      upgraded nodes refuse most changes, and their backups and copies wait";
        Problem::new(topic, problem, advice)
    })
}

/// Reports the reachable nodes that run WireGuard in user space, all in one finding.
fn slow_mesh(state: &ClusterState) -> Option<Problem> {
    let is_slow = |node: &&Arc<Node>| {
        let mesh = node.report.as_ref().and_then(|report| report.mesh.as_ref());
        mesh.is_some_and(|mesh| mesh.backend == MeshBackend::Userspace)
    };
    let names: Vec<&str> = state
        .nodes
        .values()
        .filter(is_slow)
        .filter(|node| node.status() != NodeStatus::Unreachable)
        .map(|node| node.name.as_str())
        .collect();
    if names.is_empty() {
        return None;
    }

    let problem = format!(
        "the kernel has no WireGuard module on {}, so the mesh uses more CPU",
        names.join(", ")
    );
    let advice = "run `modprobe wireguard`, or install a kernel that has this module, then restart \
                  jacod";
    Some(Problem::new(
        Topic::of(ProblemKind::SlowMesh, ""),
        problem,
        advice,
    ))
}

/// Reports an overdue backup. For a new cluster, the time is counted from its creation.
pub(super) fn backup(state: &ClusterState) -> Option<Problem> {
    let begun = state.cluster.as_ref()?.created_at;
    let last = state.backed_up_at.unwrap_or(begun);
    let is_old = state.clock.since(last) >= BACKUP_DUE;
    let advice = "set a store with `jaco backup store`, or run `jaco cluster export <file>` for a \
                  single backup";

    is_old.then(|| {
        let problem = match state.backed_up_at {
            Some(at) => {
                let age = format_duration(state.clock.since(at));
                format!("last backup: {at} ({age} ago)")
            }
            None => "there is no backup".to_owned(),
        };
        Problem::new(Topic::of(ProblemKind::BackupOld, ""), problem, advice)
    })
}

fn unsaved_state(state: &ClusterState) -> Option<Problem> {
    let reason = catalog::failure(state)?;
    let topic = Topic::of(ProblemKind::BackupFailing, "");

    if state.volume_copies.store.is_none() {
        return Some(Problem::new(
            topic,
            reason,
            "set a store with `jaco backup store`",
        ));
    }

    let problem = format!("the store cannot bring the cluster back: {reason}");
    Some(Problem::new(
        topic,
        problem,
        "fix the cause; JACO retries automatically",
    ))
}

fn store_conflict(state: &ClusterState) -> Option<Problem> {
    let (problem, advice) = conflicts::recorded(state)?.describe();

    Some(Problem::new(
        Topic::of(ProblemKind::StoreConflict, ""),
        problem,
        advice,
    ))
}

fn broken_invariants(state: &ClusterState) -> Option<Problem> {
    let violation = invariants::check(state).into_iter().next()?;

    Some(Problem::new(
        Topic::of(ProblemKind::StateInconsistent, ""),
        format!("the state of the cluster is inconsistent: {violation}"),
        "this is a fault of JACO; save the state with `jaco cluster export`, and report it",
    ))
}

/// Reports the deployments with an image that a node cannot get, although it should keep a copy.
fn unprotected_images(state: &ClusterState) -> impl Iterator<Item = Problem> {
    state.image_gaps.iter().filter_map(|(name, gaps)| {
        let (node, images) = gaps.0.iter().find(|(node, _)| !state.is_lost(node))?;
        let (image, reason) = images.first_key_value()?;

        Some(Problem::new(
            Topic::of(ProblemKind::ImageUnprotected, name.as_str()),
            format!("{name} may not survive the loss of a node: {node} lacks {image}: {reason}"),
            "fix the cause, or deploy the image again; JACO retries automatically",
        ))
    })
}

fn certificates(state: &ClusterState) -> impl Iterator<Item = Problem> {
    let rows = cert::declared(state).into_iter();
    rows.filter_map(|row| {
        let owner = state
            .certs
            .get(&row.domain)
            .map(|certificate| &certificate.deployment);
        let advice = match row.imported_as() {
            None if owner.is_some_and(|owner| !owner.kind().is_watched()) => return None,
            // A wildcard is reported once, not for every domain that it covers.
            Some(name) if name != row.domain.as_str() => return None,
            Some(name) => format!(
                "import a new one with `jaco cert import`, or return to ACME with {remove}",
                remove = Suggestion::new("jaco cert remove").arg(name)
            ),
            None => {
                let renew = Suggestion::new("jaco cert renew").arg(&row.domain);
                format!("fix the cause, then run {renew}")
            }
        };
        let reason = row.warning.or(row.last_error)?;
        let domain = row.domain;
        let problem = format!("certificate of {domain}: {reason}");
        let topic = Topic::of(ProblemKind::CertificateFailing, domain.as_str());
        Some(Problem::new(topic, problem, advice))
    })
}

/// Reports the receivers to which delivery is failing.
fn receivers(state: &ClusterState) -> impl Iterator<Item = Problem> {
    let receivers = state.notifications.receivers.iter();
    receivers.filter_map(|(name, receiver)| {
        let reason = &receiver.failure.as_ref()?.reason;
        let problem = format!("cannot notify {name}: {reason}");
        let advice = format!("run `jaco notify test {name}`, or set its address again");
        let topic = Topic::of(ProblemKind::ReceiverFailing, name.as_str());
        Some(Problem::new(topic, problem, advice))
    })
}

fn of_node(state: &ClusterState, node: &Node) -> Vec<Problem> {
    let name = &node.name;
    let mut found = Vec::new();
    let mut report_problem = |kind, subject: &str, problem: &str, advice: &str| {
        found.push(Problem::new(
            Topic::on(name, kind, subject),
            problem,
            advice,
        ));
    };
    match node.status() {
        NodeStatus::Unreachable => {
            let problem = match node_loss::services_down(state, name) {
                Some(services) if node.is_disk_full() => {
                    format!("{DISK_FULL}; services that depend on it: {services}")
                }
                None if node.is_disk_full() => DISK_FULL.to_owned(),
                Some(services) => format!("node is unreachable; services down: {services}"),
                None => "node is unreachable".to_owned(),
            };
            let advice = node_loss::advice(state, name);
            report_problem(ProblemKind::NodeLost, "", &problem, &advice);
            // Skip its last report, which may be outdated.
            return found;
        }
        NodeStatus::DockerUnreachable => {
            let advice = node_loss::engine_advice(state, name);
            let problem = match node_loss::services_down(state, name) {
                Some(services) if has_slow_engine(state, name) => {
                    format!("Docker is not responding; services that depend on it: {services}")
                }
                Some(services) => format!("Docker is not responding; services down: {services}"),
                None => "Docker is not responding".to_owned(),
            };
            report_problem(ProblemKind::DockerDown, "", &problem, &advice);
        }
        NodeStatus::DrainTimeout => {
            let advice = format!(
                "run `jaco why` on a replica from `jaco status` to see why it cannot move, or \
                 cancel the drain with `jaco node undrain {name}`"
            );
            let problem = "drain is blocked";
            report_problem(ProblemKind::DrainStopped, "", problem, &advice);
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
        report_problem(ProblemKind::IsolationUnavailable, "", &problem, &advice);
    }
    for (address, reason) in &report.closed {
        let problem = format!("the ingress cannot listen on {address}: {reason}");
        let advice = "stop the program that uses the port";
        report_problem(ProblemKind::PortClosed, address, &problem, advice);
    }
    for (limit, HostProblem { problem, advice }) in &report.host {
        let kind = if host::is_disk(limit) {
            ProblemKind::DiskFull
        } else {
            ProblemKind::HostLimit
        };
        report_problem(kind, limit, problem, advice);
    }
    found
}
