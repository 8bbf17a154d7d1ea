//! Incidents and the receivers that are notified of them.
//!
//! The delivery state is replicated, so a new leader neither repeats nor drops a message.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use imbl::OrdMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::mail;
use super::rows::rows;
use crate::backoff::Backoff;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, Identity, NodeName, ReceiverName};
use crate::time::Timestamp;
use crate::web_url::WebUrl;

/// Maximum number of receivers in a cluster.
pub const MAX_RECEIVERS: usize = 20;
/// Maximum number of resolved incidents kept for receivers that are unreachable.
const KEPT_INCIDENTS: usize = 200;
/// Number of messages that a receiver can get in a burst.
const BURST: u32 = 5;
/// Minimum interval between messages after a burst.
const MESSAGE_INTERVAL: Duration = Duration::from_secs(5 * 60);
/// Minimum time before a message with a new outage, once the burst is used up.
const OUTAGE_INTERVAL: Duration = Duration::from_secs(30);
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(10), MAX_RETRY_AFTER);
/// Maximum delay before a failed delivery is retried.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(30 * 60);
/// Maximum length of a receiver's name, in bytes.
const MAX_NAME: usize = 40;
/// Maximum length of a receiver's address, in bytes.
const MAX_ADDRESS: usize = 2_048;

/// The receivers and incidents of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Notifications {
    pub receivers: OrdMap<ReceiverName, Receiver>,
    /// Open incidents, and resolved ones that some receiver has not been notified of, by number.
    pub incidents: OrdMap<u64, Incident>,
    /// The number of the latest incident.
    pub last_incident: u64,
}

rows!(Notifications {
    values: [last_incident],
    tables: [receivers, incidents]
});

/// A destination for incident notifications.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receiver {
    pub kind: ReceiverKind,
    /// The address, encrypted with the state key under [`record`] and hex-encoded. It is a secret
    /// because it is all that is needed to post there.
    pub address_sealed: String,
    pub added_at: Timestamp,
    /// The time at which the address was last set.
    pub updated_at: Timestamp,
    pub by: Identity,
    /// The time of the last successful notification.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub told_at: Option<Timestamp>,
    /// Rate limiter state: the time at which the full burst of messages is available again.
    #[serde(default)]
    pub paced_until: Timestamp,
    /// The release of each deployment that it was last notified of, if it follows deploys.
    pub deploys: Option<BTreeMap<DeploymentName, u64>>,
    /// The latest delivery failure, cleared by a successful delivery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<SendFailure>,
}

/// The message format of a receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ReceiverKind {
    /// A JSON webhook, as described in `docs/operations/notifications.md`.
    Webhook,
    /// A Slack-compatible incoming webhook.
    Slack,
    /// Email recipients and an SMTP server.
    Email,
    Discord,
    /// The `sendMessage` URL of a bot, with a `chat_id`.
    Telegram,
    /// The webhook of a workflow in Microsoft Teams.
    Teams,
    /// The URL of a topic.
    Ntfy,
}

/// A failure to deliver a message to a receiver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SendFailure {
    pub reason: String,
    /// The number of consecutive failures.
    pub attempts: u32,
    pub next_attempt_at: Timestamp,
}

/// A problem that has persisted long enough to notify receivers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incident {
    pub topic: Topic,
    /// The description from `jaco doctor` when the incident was opened.
    pub problem: String,
    pub advice: String,
    /// The time at which the problem started.
    pub began_at: Timestamp,
    /// The time at which the incident was resolved, or `None` while it is open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub over_at: Option<Timestamp>,
    /// The state that each receiver was last notified of.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub told: BTreeMap<ReceiverName, NotifiedState>,
}

/// The state of an incident that a receiver is notified of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NotifiedState {
    /// The incident is open.
    Begun,
    /// The incident is resolved.
    Over,
}

/// The identity of a problem, which stays the same when its description changes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Topic {
    pub kind: ProblemKind,
    pub node: Option<NodeName>,
    /// The affected deployment, service, domain, address, disk or receiver, if the kind needs one.
    pub subject: String,
    /// The start time of the failed rollout, so that each failed rollout is a separate incident.
    pub rollout: Option<Timestamp>,
}

/// The kinds of problem that JACO detects. See `docs/operations/notifications.md`.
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
    OutOfMemory,
    JobFailing,
    StandbyOld,
    TransferFailing,
    DataSetAside,
    RouteFailing,
    FloatingDown,
    FloatingUnprotected,
    ImageOutdated,
    ImageUnchecked,
    SourceFailing,
    SourceDrift,
    VolumeLost,

    DnsFailing,
    DnsConflict,
    DomainAtLostNode,
    DomainAtOneNode,
    LoginServerMissing,
    ServiceDown,
    ChangeStuck,
    ImageUnprotected,
    StoreConflict,
    StateInconsistent,
    OldStackRuns,
}

impl ProblemKind {
    /// Returns true if receivers are notified of this kind. The others appear only in `jaco
    /// doctor`.
    pub fn is_notifiable(self) -> bool {
        !matches!(
            self,
            Self::NoLeader
                | Self::MixedVersions
                | Self::SlowMesh
                | Self::HostLimit
                | Self::DomainAtOneNode
        )
    }
}

impl Topic {
    /// Creates a topic for a cluster-wide problem.
    pub fn of(kind: ProblemKind, subject: &str) -> Self {
        Self {
            kind,
            node: None,
            subject: subject.to_owned(),
            rollout: None,
        }
    }

    /// Creates a topic for a problem on one node.
    pub fn on(node: &NodeName, kind: ProblemKind, subject: &str) -> Self {
        Self {
            node: Some(node.clone()),
            ..Self::of(kind, subject)
        }
    }
}

impl ReceiverKind {
    /// All kinds of receiver.
    pub const ALL: [Self; 7] = [
        Self::Webhook,
        Self::Slack,
        Self::Email,
        Self::Discord,
        Self::Telegram,
        Self::Teams,
        Self::Ntfy,
    ];

    /// Returns the name in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Webhook => "webhook",
            Self::Slack => "slack",
            Self::Email => "email",
            Self::Discord => "discord",
            Self::Telegram => "telegram",
            Self::Teams => "teams",
            Self::Ntfy => "ntfy",
        }
    }

    /// Parses the name of a kind.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.as_str() == name)
    }
}

impl Notifications {
    /// Returns the incident updates that a receiver has not been notified of, with their numbers.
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

    /// Removes resolved incidents that every receiver has been notified of.
    pub(crate) fn prune(&mut self) {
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
    /// Returns true if a message can be sent now. Waits longer than the maximum were computed with
    /// a wrong clock and are ignored.
    pub fn is_ready(&self, now: Timestamp) -> bool {
        let paced = self.paced_until.since(now);
        let is_paced = paced > MESSAGE_INTERVAL * (BURST - 1) && paced <= MESSAGE_INTERVAL * BURST;
        let wait = self
            .failure
            .as_ref()
            .map(|it| it.next_attempt_at.since(now));
        let is_waiting = wait.is_some_and(|it| it > Duration::ZERO && it <= MAX_RETRY_AFTER);
        !is_paced && !is_waiting
    }

    /// Returns true if a new outage can be sent now, although the burst is used up.
    pub(crate) fn is_ready_for_outage(&self, now: Timestamp) -> bool {
        self.failure.is_none()
            && self
                .told_at
                .is_none_or(|at| now.since(at) >= OUTAGE_INTERVAL)
    }

    /// Returns the end of the longest wait. A later one would count as the work of a wrong clock.
    pub(crate) fn max_paced_until(now: Timestamp) -> Timestamp {
        now + MESSAGE_INTERVAL * BURST
    }

    /// Records a successful delivery, or the reason why it failed.
    pub(crate) fn record_delivery(&mut self, refusal: Option<&str>, now: Timestamp) {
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

/// Returns the record name under which a receiver's address is encrypted.
pub fn record(receiver: &ReceiverName) -> String {
    format!("receiver {receiver}")
}

/// Validates the name and address of a receiver.
///
/// # Errors
///
/// `validation_failed`.
pub fn check_receiver(name: &ReceiverName, kind: ReceiverKind, address: &str) -> Result<(), Error> {
    let refused = |field: &str, message: String| {
        Err(Error::new(ErrorCode::ValidationFailed, message).with("field", field))
    };
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let text = name.as_str();
    if text.is_empty() || text.len() > MAX_NAME || !text.chars().all(is_plain) {
        let message = format!(
            "receiver name must be 1 to {MAX_NAME} lower-case letters, digits and hyphens, got \
             {text:?}"
        );
        return refused("name", message);
    }
    let host = WebUrl::split(address).and_then(|url| url.authority.split(['?', '#']).next());
    let is_web = host.is_some_and(|host| !host.is_empty() && !host.contains('@'));
    let (is_url, form) = match kind {
        ReceiverKind::Email => (
            mail::mail(address, "").is_some(),
            "smtps://<user>:<password>@<host>/?from=<mail address>&to=<mail address>",
        ),
        ReceiverKind::Telegram => (
            is_web && address.contains("/sendMessage?") && address.contains("chat_id="),
            "https://api.telegram.org/bot<token>/sendMessage?chat_id=<chat>",
        ),
        _ => (is_web, "https://<host>/<path>, without a user"),
    };
    let is_clean = address.chars().all(|c| c.is_ascii_graphic());
    if !is_url || !is_clean || address.len() > MAX_ADDRESS {
        // Do not echo the address: even a mistyped one may contain the secret.
        let message = format!("address must be a URL such as {form}");
        return refused("address", message);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_address_is_rejected_without_echoing_it() {
        let check = |name: &str, address: &str| {
            check_receiver(&ReceiverName::new(name), ReceiverKind::Webhook, address)
        };
        for address in ["https://hooks.example/T0/x?y=1", "http://10.0.0.1:8080"] {
            assert_eq!(check("ops-1", address), Ok(()));
        }
        let secret = "secret";
        for address in [
            "",
            "secret",
            "https://",
            "https:///secret",
            "ftp://host/secret",
            "https://user:secret@host/",
            "https://host/secret word",
        ] {
            let error = check("ops", address).unwrap_err();
            assert!(!format!("{error:?}").contains(secret), "{error:?}");
        }
        for name in ["", "Ops", "a b", &"a".repeat(MAX_NAME + 1)] {
            assert!(check(name, "https://host").is_err(), "{name}");
        }
    }

    #[test]
    fn receiver_gets_a_burst_then_is_rate_limited() {
        let mut receiver = Receiver {
            kind: ReceiverKind::Webhook,
            address_sealed: String::new(),
            added_at: Timestamp(0),
            updated_at: Timestamp(0),
            by: Identity::local(),
            told_at: None,
            paced_until: Timestamp(0),
            failure: None,
            deploys: Default::default(),
        };
        let begun = Timestamp(1_700_000_000_000);
        let second = Duration::from_secs(1);
        let mut sent = 0;
        for passed in 0..3_600 {
            let now = begun + second * passed;
            if receiver.is_ready(now) {
                receiver.record_delivery(None, now);
                sent += 1;
            }
        }
        assert_eq!(
            sent,
            BURST + 11,
            "one every five minutes after the first ones"
        );
        // The clock was an hour ahead and has been corrected.
        assert!(receiver.is_ready(begun));

        let mut attempts = 0;
        for passed in 0..86_400 {
            let now = begun + second * passed;
            if receiver.is_ready(now) {
                receiver.record_delivery(Some("no response"), now);
                attempts += 1;
            }
        }
        assert!((48..60).contains(&attempts), "{attempts} attempts in a day");
    }
}
