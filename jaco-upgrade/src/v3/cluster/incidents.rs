use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::v3::backoff::Backoff;
use crate::v3::id::{Identity, NodeName, ReceiverName};
use crate::v3::time::Timestamp;

pub const MAX_RECEIVERS: usize = 20;
const KEPT_INCIDENTS: usize = 200;
const BURST: u32 = 5;
const MESSAGE_INTERVAL: Duration = Duration::from_secs(5 * 60);
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(10), MAX_RETRY_AFTER);
const MAX_RETRY_AFTER: Duration = Duration::from_secs(30 * 60);
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Notifications {
    pub receivers: OrdMap<ReceiverName, Receiver>,
    pub incidents: OrdMap<u64, Incident>,
    pub last_incident: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receiver {
    pub kind: ReceiverKind,
    pub address_sealed: String,
    pub added_at: Timestamp,
    pub updated_at: Timestamp,
    pub by: Identity,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub told_at: Option<Timestamp>,
    #[serde(default)]
    pub paced_until: Timestamp,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<SendFailure>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReceiverKind {
    Webhook,
    Slack,
    Email,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SendFailure {
    pub reason: String,
    pub attempts: u32,
    pub next_attempt_at: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incident {
    pub topic: Topic,
    pub problem: String,
    pub advice: String,
    pub began_at: Timestamp,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub over_at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub told: BTreeMap<ReceiverName, NotifiedState>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NotifiedState {
    Begun,
    Over,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "StoredTopic", into = "StoredTopic")]
pub struct Topic {
    pub kind: ProblemKind,
    pub node: Option<NodeName>,
    pub subject: String,
    pub rollout: Option<Timestamp>,
}

#[derive(Serialize, Deserialize)]
struct StoredTopic {
    kind: ProblemKind,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    exact_kind: Option<ProblemKind>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    node: Option<NodeName>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    subject: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    rollout: Option<Timestamp>,
}

impl From<Topic> for StoredTopic {
    fn from(topic: Topic) -> Self {
        let kind = topic.kind.in_older_versions();
        Self {
            kind,
            exact_kind: Some(topic.kind).filter(|exact| *exact != kind),
            node: topic.node,
            subject: topic.subject,
            rollout: topic.rollout,
        }
    }
}

impl From<StoredTopic> for Topic {
    fn from(stored: StoredTopic) -> Self {
        Self {
            kind: stored.exact_kind.unwrap_or(stored.kind),
            node: stored.node,
            subject: stored.subject,
            rollout: stored.rollout,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProblemKind {
    NoLeader,
    NoSpareVote,
    MixedVersions,
    BackupOld,
    BackupFailing,
    CertificateFailing,
    RolloutFailed,
    ReplicaGivenUp,
    ReceiverFailing,
    NodeLost,
    DockerDown,
    DrainStopped,
    IsolationUnavailable,
    PortClosed,
    SlowMesh,
    DiskFull,
    HostLimit,
    CrashLoop,
    JobFailing,
    StandbyOld,
    TransferFailing,
    DataSetAside,
}

impl ProblemKind {
    fn in_older_versions(self) -> Self {
        match self {
            Self::CrashLoop | Self::JobFailing => Self::ReplicaGivenUp,
            Self::StandbyOld | Self::TransferFailing | Self::DataSetAside => Self::BackupFailing,
            known => known,
        }
    }
}

impl ReceiverKind {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Webhook => "webhook",
            Self::Slack => "slack",
            Self::Email => "email",
        }
    }
}

impl Notifications {
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    pub fn undelivered<'a>(
        &'a self,
        name: &'a ReceiverName,
    ) -> impl Iterator<Item = (u64, &'a Incident, NotifiedState)> {
        let receiver = self.receivers.get(name);
        let incidents = receiver.into_iter().flat_map(move |receiver| {
            let incidents = self.incidents.iter();
            incidents.map(move |(number, incident)| (*number, incident, receiver))
        });
        incidents.filter_map(|(number, incident, receiver)| {
            let update = match incident.over_at {
                Some(over_at) if over_at <= receiver.added_at => return None,
                Some(_) => NotifiedState::Over,
                None => NotifiedState::Begun,
            };
            let topic = &incident.topic;
            let is_own =
                topic.kind == ProblemKind::ReceiverFailing && topic.subject == name.as_str();
            let is_known = incident.told.get(name) == Some(&update);
            (!is_own && !is_known).then_some((number, incident, update))
        })
    }

    pub(super) fn prune(&mut self) {
        let receivers = self.receivers.keys();
        let owed = receivers.flat_map(|name| self.undelivered(name));
        let owed: BTreeSet<u64> = owed.map(|(number, ..)| number).collect();
        let mut room = KEPT_INCIDENTS;
        let is_kept = |(number, incident): &(&u64, &Incident)| match incident.over_at {
            None => !self.receivers.is_empty(),
            Some(_) if room > 0 && owed.contains(*number) => {
                room -= 1;
                true
            }
            Some(_) => false,
        };
        let newest_first = self.incidents.iter().rev();
        let kept = newest_first.filter(is_kept);
        self.incidents = kept.map(|(number, it)| (*number, it.clone())).collect();
    }
}

impl Receiver {
    pub(super) fn max_paced_until(now: Timestamp) -> Timestamp {
        now + MESSAGE_INTERVAL * BURST
    }

    pub(super) fn record_delivery(&mut self, refusal: Option<&str>, now: Timestamp) {
        let Some(reason) = refusal else {
            let begins = if self.paced_until.since(now) <= MESSAGE_INTERVAL * BURST {
                self.paced_until.max(now)
            } else {
                now
            };
            self.paced_until = begins + MESSAGE_INTERVAL;
            self.told_at = Some(now);
            self.failure = None;
            return;
        };
        let attempts = self.failure.as_ref().map_or(0, |it| it.attempts) + 1;
        self.failure = Some(SendFailure {
            reason: reason.to_owned(),
            attempts,
            next_attempt_at: now + BACKOFF.delay(attempts),
        });
    }
}
