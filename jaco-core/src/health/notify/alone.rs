//! Notifies the receivers from a node without a leader, which cannot record an incident in the log.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::message::incident_report;
use crate::cluster::incidents::{Incident, NotifiedState, ProblemKind, Topic};
use crate::cluster::state::ClusterState;
use crate::id::{NodeName, ReceiverName};
use crate::members::fork::ClusterFork;
use crate::time::Timestamp;

/// The time without a leader after which a node notifies.
const NOTIFY_AFTER: Duration = Duration::from_secs(30);

/// The latest incident that a node has opened by itself. It is kept on that node's disk.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LoneIncident(Option<Incident>);

impl LoneIncident {
    /// Opens or resolves the incident. `alone_for` is `None` while the node has a leader.
    pub fn observe(
        &mut self,
        node: &NodeName,
        alone_for: Option<Duration>,
        fork: Option<&ClusterFork>,
        now: Timestamp,
    ) {
        let open = self
            .0
            .as_mut()
            .filter(|incident| incident.over_at.is_none());
        let Some(alone_for) = alone_for else {
            if let Some(incident) = open {
                incident.over_at = Some(now);
            }
            return;
        };
        if open.is_some() || alone_for < NOTIFY_AFTER {
            return;
        }

        let (problem, advice) = match fork {
            Some(fork) => (fork.problem(), fork.advice()),
            None => (
                "this node reaches no majority, and only keeps its own containers running"
                    .to_owned(),
                "bring the other nodes back; if they are lost, see `jaco cluster recover`"
                    .to_owned(),
            ),
        };
        self.0 = Some(Incident {
            topic: Topic::on(node, ProblemKind::NoLeader, ""),
            problem,
            advice,
            began_at: now - alone_for,
            over_at: None,
            told: Default::default(),
        });
    }

    /// Returns the message that a receiver has yet to get.
    pub fn message(
        &self,
        state: &ClusterState,
        receiver: &ReceiverName,
        now: Timestamp,
    ) -> Option<String> {
        let incident = self.0.as_ref()?;
        let kind = state.notifications.receivers.get(receiver)?.kind;
        let update = match (incident.told.get(receiver), incident.over_at) {
            (None, None) => NotifiedState::Begun,
            (Some(NotifiedState::Begun), Some(_)) => NotifiedState::Over,
            _ => return None,
        };

        // The time is far greater than any number of an incident in the log.
        Some(incident_report(
            state,
            kind,
            &[(incident.began_at.0, incident, update)],
            now,
        ))
    }

    /// Records the delivery of [`Self::message`].
    pub fn record_delivery(&mut self, receiver: &ReceiverName) {
        if let Some(incident) = &mut self.0 {
            let update = incident
                .over_at
                .map_or(NotifiedState::Begun, |_| NotifiedState::Over);
            incident.told.insert(receiver.clone(), update);
        }
    }
}
