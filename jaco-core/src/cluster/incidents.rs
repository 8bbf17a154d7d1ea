//! Incidents, and the receivers that are told of them.
//!
//! All of it is in the state, so that a new leader neither repeats a message nor forgets one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::mail;
use crate::backoff::Backoff;
use crate::error::{Error, ErrorCode};
use crate::id::{Identity, NodeName, ReceiverName};
use crate::time::Timestamp;

/// Receivers of a cluster.
pub const MAX_RECEIVERS: usize = 20;
/// Incidents that are kept although they are over, for receivers that do not answer.
const KEPT_INCIDENTS: usize = 200;
/// Messages that a receiver gets one right after the other.
const BURST: u32 = 5;
/// After those, it gets one this often.
const PACE: Duration = Duration::from_secs(5 * 60);
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(10), MAX_RETRY_AFTER);
/// The longest wait.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(30 * 60);
/// Bytes of a receiver's name.
const MAX_NAME: usize = 40;
/// Bytes of an address.
const MAX_ADDRESS: usize = 2_048;

/// Who is told, and what of.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Notifications {
    pub receivers: OrdMap<ReceiverName, Receiver>,
    /// Those that go on, and those that some receiver does not know to be over. By number.
    pub incidents: OrdMap<u64, Incident>,
    /// The number of the latest one.
    pub last_incident: u64,
}

/// Where messages go.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receiver {
    pub kind: ReceiverKind,
    /// Whoever knows it can write there. Sealed with the state key under [`record`]; hex.
    pub address_sealed: String,
    pub added_at: Timestamp,
    /// When its address was last set.
    pub updated_at: Timestamp,
    pub by: Identity,
    /// When it was last told of an incident.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub told_at: Option<Timestamp>,
    /// When it will have had no more than one message every `PACE`.
    #[serde(default)]
    pub paced_until: Timestamp,
    /// Set while it takes no messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<SendFailure>,
}

/// What form a receiver takes messages in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReceiverKind {
    /// The JSON of `docs/operations/notifications.md`.
    Webhook,
    /// An incoming webhook of Slack, or of a chat that takes the same.
    Slack,
    /// Mail addresses, and the server that takes mail for them.
    Email,
}

/// Why a receiver did not take the last message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SendFailure {
    pub reason: String,
    /// In a row.
    pub attempts: u32,
    pub next_attempt_at: Timestamp,
}

/// A problem that has lasted for a while.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incident {
    pub topic: Topic,
    /// As `jaco doctor` said it when it began.
    pub problem: String,
    pub advice: String,
    pub began_at: Timestamp,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub over_at: Option<Timestamp>,
    /// What each receiver knows of it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub told: BTreeMap<ReceiverName, Told>,
}

/// How much of an incident was told.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Told {
    Begun,
    Over,
}

/// What a problem is about. It stays the same while the words for the problem change.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Topic {
    pub kind: ProblemKind,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeName>,
    /// The deployment, service, domain, address, disk or receiver, where there can be several.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub subject: String,
    /// When the rollout began that failed: the next one that fails is another incident.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<Timestamp>,
}

/// What can be wrong.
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
}

impl ProblemKind {
    /// Whether somebody is told. The others are for whoever works on the cluster anyway.
    pub fn is_told(self) -> bool {
        !matches!(
            self,
            Self::NoLeader | Self::MixedVersions | Self::SlowMesh | Self::HostLimit
        )
    }
}

impl Topic {
    /// Something of the cluster as a whole.
    pub fn of(kind: ProblemKind, subject: &str) -> Self {
        Self {
            kind,
            node: None,
            subject: subject.to_owned(),
            rollout: None,
        }
    }

    /// Something of one node.
    pub fn on(node: &NodeName, kind: ProblemKind, subject: &str) -> Self {
        Self {
            node: Some(node.clone()),
            ..Self::of(kind, subject)
        }
    }
}

impl ReceiverKind {
    /// Every kind.
    pub const ALL: [Self; 3] = [Self::Webhook, Self::Slack, Self::Email];

    /// The lower-case name.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Webhook => "webhook",
            Self::Slack => "slack",
            Self::Email => "email",
        }
    }

    /// The kind of this name.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.as_str() == name)
    }
}

impl Notifications {
    /// True for a cluster that tells nobody.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// What a receiver does not know yet, by the incidents' numbers.
    pub fn owed<'a>(
        &'a self,
        name: &'a ReceiverName,
    ) -> impl Iterator<Item = (u64, &'a Incident, Told)> {
        let receiver = self.receivers.get(name);
        let incidents = receiver.into_iter().flat_map(move |receiver| {
            let incidents = self.incidents.iter();
            incidents.map(move |(number, incident)| (*number, incident, receiver))
        });
        incidents.filter_map(|(number, incident, receiver)| {
            let news = match incident.over_at {
                Some(over_at) if over_at <= receiver.added_at => return None,
                Some(_) => Told::Over,
                None => Told::Begun,
            };
            let topic = &incident.topic;
            let is_own =
                topic.kind == ProblemKind::ReceiverFailing && topic.subject == name.as_str();
            let is_known = incident.told.get(name) == Some(&news);
            (!is_own && !is_known).then_some((number, incident, news))
        })
    }

    /// Forgets what nobody has to be told any more.
    pub(super) fn prune(&mut self) {
        let receivers = self.receivers.keys();
        let owed = receivers.flat_map(|name| self.owed(name));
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
    /// Whether it may get a message now. A time further ahead than any wait is from a clock that
    /// was wrong.
    pub fn is_ready(&self, now: Timestamp) -> bool {
        let paced = self.paced_until.since(now);
        let is_paced = paced > PACE * (BURST - 1) && paced <= PACE * BURST;
        let wait = self
            .failure
            .as_ref()
            .map(|it| it.next_attempt_at.since(now));
        let is_waiting = wait.is_some_and(|it| it > Duration::ZERO && it <= MAX_RETRY_AFTER);
        !is_paced && !is_waiting
    }

    /// Notes that it took a message, or why not.
    pub(super) fn note(&mut self, refusal: Option<&str>, now: Timestamp) {
        let Some(reason) = refusal else {
            let begins = if self.paced_until.since(now) <= PACE * BURST {
                self.paced_until.max(now)
            } else {
                now
            };
            self.paced_until = begins + PACE;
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

/// The name that a receiver's address is sealed under.
pub fn record(receiver: &ReceiverName) -> String {
    format!("receiver {receiver}")
}

/// Refuses what can be no receiver.
///
/// # Errors
/// `validation_failed`.
pub fn check_receiver(name: &ReceiverName, kind: ReceiverKind, address: &str) -> Result<(), Error> {
    let refused = |field: &str, message: String| {
        Err(Error::new(ErrorCode::ValidationFailed, message).with("field", field))
    };
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let text = name.as_str();
    if text.is_empty() || text.len() > MAX_NAME || !text.chars().all(is_plain) {
        let message = format!(
            "a receiver's name has 1 to {MAX_NAME} lower-case letters, digits and hyphens, not \
             {text:?}"
        );
        return refused("name", message);
    }
    let schemes = ["https://", "http://"];
    let rest = schemes.iter().find_map(|it| address.strip_prefix(it));
    let host = rest.and_then(|rest| rest.split(['/', '?', '#']).next());
    let is_web = host.is_some_and(|host| !host.is_empty() && !host.contains('@'));
    let (is_url, form) = match kind {
        ReceiverKind::Email => (
            mail::mail(address, "").is_some(),
            "smtps://<user>:<password>@<host>/?from=<mail address>&to=<mail address>",
        ),
        _ => (is_web, "https://<host>/<path>, without a user"),
    };
    let is_clean = address.chars().all(|c| c.is_ascii_graphic());
    if !is_url || !is_clean || address.len() > MAX_ADDRESS {
        // The text itself may be the secret with a typing mistake.
        let message = format!("the address is not a URL such as {form}");
        return refused("address", message);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_address_is_refused_and_not_repeated() {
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
    fn a_receiver_gets_a_few_messages_at_once_and_then_one_at_a_time() {
        let mut receiver = Receiver {
            kind: ReceiverKind::Webhook,
            address_sealed: String::new(),
            added_at: Timestamp(0),
            updated_at: Timestamp(0),
            by: Identity::new("local"),
            told_at: None,
            paced_until: Timestamp(0),
            failure: None,
        };
        let begun = Timestamp(1_700_000_000_000);
        let second = Duration::from_secs(1);
        let mut sent = 0;
        for passed in 0..3_600 {
            let now = begun + second * passed;
            if receiver.is_ready(now) {
                receiver.note(None, now);
                sent += 1;
            }
        }
        assert_eq!(
            sent,
            BURST + 11,
            "one every five minutes after the first ones"
        );
        // The clock was an hour ahead, and is right now.
        assert!(receiver.is_ready(begun));

        let mut attempts = 0;
        for passed in 0..86_400 {
            let now = begun + second * passed;
            if receiver.is_ready(now) {
                receiver.note(Some("it is silent"), now);
                attempts += 1;
            }
        }
        assert!((48..60).contains(&attempts), "{attempts} attempts in a day");
    }
}
