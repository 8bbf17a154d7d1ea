//! Decides which receivers to notify of which incidents, and when. See
//! `docs/operations/notifications.md`.
//!
//! This module decides which messages are due. Their retries are in `cluster::incidents`.
//!
//! | modules | subject |
//! |---|---|
//! | `watch` | when a problem becomes an incident |
//! | `message` | the content of a notification |
//! | `deferred` | the retries of an email that reached only some recipients |
//!
//! Invariant (`tests/notify_props.rs`): each receiver is notified when each incident is opened and
//! resolved, despite leader changes and failed deliveries. A message is duplicated only if a leader
//! is lost between sending and recording it.

pub mod alone;
mod chats;
mod deferred;
mod deploys;
mod message;
mod watch;

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::command::Command;
use crate::cluster::incidents::ProblemKind;
use crate::cluster::incidents::{NotifiedState, Receiver};
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, ReceiverName};
use crate::time::Timestamp;

pub use deferred::DeferredMail;
pub use deploys::subscribe_to_deploys;
pub use message::test;
pub use watch::{OPEN_AFTER, RESOLVE_AFTER, Watch};

/// The status and the start of the body of a webhook's response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebhookReply {
    /// The HTTP status code.
    pub status: u16,
    /// The body, if it is short text.
    pub text: String,
}

/// Maximum number of incidents per message, since chat services truncate long ones.
const MAX_INCIDENTS_PER_MESSAGE: usize = 20;
/// Maximum length of a message with several lines. Rocket.Chat refuses more than 5,000 characters,
/// and every retry would be as long.
const MAX_MESSAGE_BYTES: usize = 4_000;
/// Maximum length of a delivery error, in characters.
const MAX_ERROR_CHARS: usize = 200;
/// Maximum length of an error code in a receiver's response, in bytes.
const MAX_ERROR_CODE_BYTES: usize = 64;

/// A message that is ready to be sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    pub receiver: ReceiverName,
    /// The receiver's address, encrypted and hex-encoded.
    pub address_sealed: String,
    /// The payload: JSON, or an email's subject line followed by its text.
    pub body: String,
    of: Timestamp,
    notified: BTreeMap<u64, NotifiedState>,
    releases: Vec<(DeploymentName, u64)>,
}

/// Returns the messages to send now, at most one per receiver. `busy` lists the receivers with a
/// delivery in progress.
pub fn due(state: &ClusterState, busy: &BTreeSet<ReceiverName>, now: Timestamp) -> Vec<Delivery> {
    let receivers = state.notifications.receivers.iter();
    let ready = receivers.filter(|(name, receiver)| {
        let is_urgent = receiver.is_ready_for_outage(now) && has_new_outage(state, name);
        !busy.contains(*name) && (receiver.is_ready(now) || is_urgent)
    });
    let delivery = |(name, receiver): (&ReceiverName, &Receiver)| {
        let owed = state.notifications.undelivered(name);
        let owed = first_message(owed, |(_, incident, _)| message::line(incident));
        (!owed.is_empty()).then(|| Delivery {
            receiver: name.clone(),
            address_sealed: receiver.address_sealed.clone(),
            body: message::incident_report(state, receiver.kind, &owed, now),
            of: receiver.updated_at,
            notified: owed
                .iter()
                .map(|(number, _, state)| (*number, *state))
                .collect(),
            releases: Vec::new(),
        })
    };
    ready
        .filter_map(|(name, receiver)| {
            delivery((name, receiver)).or_else(|| of_deploys(state, name, now))
        })
        .collect()
}

fn of_deploys(state: &ClusterState, name: &ReceiverName, now: Timestamp) -> Option<Delivery> {
    let receiver = state.notifications.receivers.get(name)?;
    let known = state.notifications.receivers.get(name)?.deploys.as_ref()?;
    let finished = state
        .deployments
        .values()
        .filter_map(|deployment| deploys::finished(state, deployment, known, now));
    let finished = first_message(finished, ToString::to_string);

    (!finished.is_empty()).then(|| Delivery {
        receiver: name.clone(),
        address_sealed: receiver.address_sealed.clone(),
        body: message::deploy_report(state, receiver.kind, &finished, now),
        of: receiver.updated_at,
        notified: BTreeMap::new(),
        releases: finished
            .into_iter()
            .map(|deploy| (deploy.deployment, deploy.release))
            .collect(),
    })
}

/// Returns the first item, and as many further ones as fit into one message.
fn first_message<T>(items: impl Iterator<Item = T>, line: impl Fn(&T) -> String) -> Vec<T> {
    let mut taken = Vec::new();
    let mut bytes = 0;

    for item in items.take(MAX_INCIDENTS_PER_MESSAGE) {
        bytes += line(&item).len();
        if bytes > MAX_MESSAGE_BYTES && !taken.is_empty() {
            break;
        }
        taken.push(item);
    }
    taken
}

fn has_new_outage(state: &ClusterState, receiver: &ReceiverName) -> bool {
    let mut owed = state.notifications.undelivered(receiver);

    owed.any(|(_, incident, update)| {
        let kind = incident.topic.kind;
        update == NotifiedState::Begun
            && matches!(kind, ProblemKind::RouteFailing | ProblemKind::ServiceDown)
    })
}

impl Delivery {
    /// Returns the command that records the result of this delivery.
    pub fn outcome(self, sent: Result<(), String>) -> Command {
        if sent.is_ok() && !self.releases.is_empty() {
            return Command::DeploysNotified(self.receiver, self.releases);
        }

        Command::Notified {
            receiver: self.receiver,
            of: self.of,
            told: self.notified,
            refusal: sent.err().map(|reason| first_line(&reason)),
        }
    }

    /// Returns the commands, in order, for an email that reached only some of its recipients. It
    /// counts as delivered, since a retry would repeat it for those. The receiver shows the failure
    /// until a message reaches all, which the retries of a [`DeferredMail`] may achieve.
    pub fn partial_outcome(self, reason: &str) -> [Command; 2] {
        let failure = Command::Notified {
            receiver: self.receiver.clone(),
            of: self.of,
            told: BTreeMap::new(),
            refusal: Some(first_line(reason)),
        };
        [self.outcome(Ok(())), failure]
    }
}

/// Truncates an error to its first line, since a server may respond with an entire page.
fn first_line(reason: &str) -> String {
    let line = reason.lines().next().unwrap_or_default();
    line.chars().take(MAX_ERROR_CHARS).collect()
}

/// Converts a webhook's reply to the result of the delivery.
///
/// # Errors
///
/// Returns a reason that never contains the address. Error pages often echo it, so the body is
/// included only if it is a single code such as Slack's `channel_is_archived`.
pub fn delivery_result(reply: Result<WebhookReply, String>) -> Result<(), String> {
    let WebhookReply { status, text } = reply?;
    if (200..300).contains(&status) {
        return Ok(());
    }
    let word = text.trim();
    let is_plain = word.chars().all(|c| c.is_ascii_lowercase() || c == '_');
    Err(
        if is_plain && word.contains('_') && word.len() <= MAX_ERROR_CODE_BYTES {
            format!("server returned {status} ({word})")
        } else {
            format!("server returned {status}")
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lines_are_spread_over_messages() {
        let count = |bytes: usize| first_message(0..30, |_| "x".repeat(bytes)).len();

        assert_eq!([10, 500, 9_000].map(count), [20, 8, 1]);
    }

    #[test]
    fn delivery_error_never_contains_the_address() {
        let answers = |status, text: &str| {
            let text = text.to_owned();
            delivery_result(Ok(WebhookReply { status, text })).err()
        };
        assert_eq!(answers(204, ""), None);
        let archived = Some("server returned 410 (channel_is_archived)".to_owned());
        assert_eq!(answers(410, "channel_is_archived\n"), archived);
        for page in ["Cannot POST /T0/B0/secret", "secret", "<html>", ""] {
            assert_eq!(answers(404, page), Some("server returned 404".to_owned()));
        }
        assert_eq!(
            delivery_result(Err("silent".to_owned())),
            Err("silent".to_owned())
        );
        let page = "550 no such user\n".repeat(1_000);
        assert_eq!(first_line(&page), "550 no such user");
    }
}
