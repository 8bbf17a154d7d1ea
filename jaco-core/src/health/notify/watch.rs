//! Decides when problems open incidents, and when incidents are resolved.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::cluster::command::{Command, OpenedIncident};
use crate::cluster::consensus::ConsensusStatus;
use crate::cluster::incidents::{ProblemKind, Topic};
use crate::cluster::node::NodeStatus;
use crate::cluster::state::ClusterState;
use crate::deployments::view::source_commits;
use crate::health::doctor::{self, Finding};
use crate::id::DeploymentName;
use crate::status::source_problems;
use crate::status::verdict::{ChangeState, Verdict, verdict};
use crate::time::Timestamp;

/// Time for which a problem must persist before it opens an incident. Daemon restarts and leader
/// changes stay below it.
pub const OPEN_AFTER: Duration = Duration::from_secs(30);
/// Time for which a problem must be absent before its incident is resolved.
pub const RESOLVE_AFTER: Duration = Duration::from_secs(10);
/// Maximum length of a problem's description in characters, since it may quote entire responses.
const MAX_TEXT: usize = 500;

/// The leader's in-memory state between checks. A new leader starts afresh, which delays messages
/// but loses none.
#[derive(Clone, Debug, Default)]
pub struct Watch {
    /// Problems that are not incidents yet, with the time at which each was first seen.
    new: BTreeMap<Topic, Timestamp>,
    /// Open incidents whose problem has disappeared, with the time at which it did.
    gone: BTreeMap<Topic, Timestamp>,
}

impl Watch {
    /// Compares the current problems with the open incidents, and returns the command that opens
    /// and resolves incidents. Returns `None` if no change is due or there are no receivers.
    pub fn check(
        &mut self,
        state: &ClusterState,
        consensus: &ConsensusStatus,
        now: Timestamp,
    ) -> Option<Command> {
        let notifications = &state.notifications;
        if notifications.receivers.is_empty() {
            *self = Self::default();
            return None;
        }
        let problems = doctor::problems(state, consensus).into_iter();
        let notifiable = problems.filter(|problem| problem.topic.kind.is_notifiable());
        let mut new: BTreeMap<Topic, Finding> = notifiable
            .map(|problem| (problem.topic, problem.finding))
            .collect();
        let mut gone = BTreeMap::new();
        for (number, incident) in &notifications.incidents {
            let topic = &incident.topic;
            let is_open = incident.over_at.is_none();
            if is_open && new.remove(topic).is_none() && is_visible(state, topic) {
                gone.insert(topic.clone(), *number);
            }
        }
        self.new = since(&self.new, new.keys(), now);
        self.gone = since(&self.gone, gone.keys(), now);

        let mut begun = Vec::new();
        for (topic, finding) in new {
            let at = self.new[&topic];
            if now.since(at) >= OPEN_AFTER {
                begun.push(OpenedIncident {
                    topic,
                    problem: finding.problem.chars().take(MAX_TEXT).collect(),
                    advice: finding.advice,
                    at,
                });
            }
        }
        let over = gone.iter();
        let over = over.filter(|(topic, _)| now.since(self.gone[*topic]) >= RESOLVE_AFTER);
        let over: BTreeSet<u64> = over.map(|(_, number)| *number).collect();
        let has_changes = !begun.is_empty() || !over.is_empty();
        has_changes.then_some(Command::Incidents { begun, over })
    }
}

/// Returns the time at which each topic was first seen. Times in the future are reset to `now`.
fn since<'a>(
    known: &BTreeMap<Topic, Timestamp>,
    topics: impl Iterator<Item = &'a Topic>,
    now: Timestamp,
) -> BTreeMap<Topic, Timestamp> {
    let at = |topic| known.get(topic).map_or(now, |at| now.min(*at));
    topics.map(|topic| (topic.clone(), at(topic))).collect()
}

/// Returns true if the state would still show the problem if it persisted. For example, a full disk
/// does not count as resolved just because its node is lost.
fn is_visible(state: &ClusterState, topic: &Topic) -> bool {
    use ProblemKind::{DockerDown, NodeLost, ReplicaGivenUp, RolloutFailed};

    match (topic.kind, &topic.subject) {
        (ProblemKind::ServiceDown, target) => return !is_down(state, target),
        // Another finding may have taken over, such as that of a lost node.
        (ProblemKind::ChangeStuck, name) => {
            return judge(state, name).is_none_or(|verdict| {
                !matches!(verdict.change, ChangeState::Blocked | ChangeState::Stalled)
            });
        }
        // Another change has replaced the failed rollout, but the branch is still broken.
        (RolloutFailed, name)
            if source_problems::rolled_back_head(state, &name.as_str().into()).is_some() =>
        {
            return false;
        }
        (ProblemKind::SourceFailing, name)
            if source_commits::is_in_progress(state, &name.as_str().into()) =>
        {
            return false;
        }
        _ => {}
    }

    let node = topic.node.as_ref().and_then(|name| state.nodes.get(name));
    match (node.map(|node| node.status()), topic.kind) {
        (Some(NodeStatus::Unreachable), kind) => kind == NodeLost,
        (Some(NodeStatus::DockerUnreachable), kind) => matches!(kind, NodeLost | DockerDown),
        // Wait for the rollout in progress, which may fail like the previous one.
        (None, RolloutFailed | ReplicaGivenUp | ProblemKind::VolumeLost) => {
            let name = topic.subject.split('/').next().unwrap_or_default();
            let deployment = state.deployments.get(&DeploymentName::new(name));
            let mut rollouts = deployment.iter().flat_map(|it| it.rollouts.values());
            !rollouts.any(|rollout| rollout.is_moving())
        }
        _ => true,
    }
}

/// Returns true if `<deployment>/<service>` has an outage, whichever finding reports it now.
fn is_down(state: &ClusterState, target: &str) -> bool {
    let (deployment, service) = target.split_once('/').unwrap_or_default();

    judge(state, deployment).is_some_and(|verdict| verdict.is_down(&service.into()))
}

fn judge(state: &ClusterState, deployment: &str) -> Option<Verdict> {
    Some(verdict(state, state.deployments.get(deployment)?))
}
