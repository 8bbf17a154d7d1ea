//! Decides who is told of which incidents, and when (`docs/operations/notifications.md`).
//!
//! Invariants (`tests/notify_props.rs`): each receiver learns of the beginning and of the end of
//! each incident, whoever leads and whatever fails on the way; twice only if a leader was lost
//! between a message and its record.

mod message;
mod watch;

use std::collections::{BTreeMap, BTreeSet};

pub use message::test;
pub use watch::{BEGINS_AFTER, ENDS_AFTER, Watch};

use crate::cluster::command::Command;
use crate::cluster::incidents::{Receiver, Told};
use crate::cluster::state::ClusterState;
use crate::id::ReceiverName;
use crate::ports::webhook::WebhookReply;
use crate::time::Timestamp;

/// Incidents that are told in one message. Chats cut off long ones.
const TOLD_AT_ONCE: usize = 20;
/// Characters of the reason why a message was not taken.
const MAX_REFUSAL: usize = 200;
/// Bytes of a receiver's own word for a refusal.
const MAX_WORD: usize = 64;

/// A message that is due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    pub receiver: ReceiverName,
    /// Sealed; hex.
    pub address_sealed: String,
    /// What to send there: JSON, or the text of a mail after its subject.
    pub body: String,
    of: Timestamp,
    told: BTreeMap<u64, Told>,
}

/// The messages to send now, at most one to each receiver. `busy` are those that one is being sent
/// to.
pub fn due(state: &ClusterState, busy: &BTreeSet<ReceiverName>, now: Timestamp) -> Vec<Delivery> {
    let receivers = state.notifications.receivers.iter();
    let ready = receivers.filter(|(name, it)| !busy.contains(*name) && it.is_ready(now));
    let delivery = |(name, receiver): (&ReceiverName, &Receiver)| {
        let owed = state.notifications.owed(name);
        let owed: Vec<_> = owed.take(TOLD_AT_ONCE).collect();
        (!owed.is_empty()).then(|| Delivery {
            receiver: name.clone(),
            address_sealed: receiver.address_sealed.clone(),
            body: message::tell(state, receiver.kind, &owed, now),
            of: receiver.updated_at,
            told: owed
                .iter()
                .map(|(number, _, told)| (*number, *told))
                .collect(),
        })
    };
    ready.filter_map(delivery).collect()
}

impl Delivery {
    /// What to commit once it was sent, or could not be.
    pub fn outcome(self, sent: Result<(), String>) -> Command {
        Command::Notified {
            receiver: self.receiver,
            of: self.of,
            told: self.told,
            refusal: sent.err().map(|reason| first_words(&reason)),
        }
    }
}

/// What is kept of a refusal: a server may answer with a whole page.
fn first_words(reason: &str) -> String {
    let line = reason.lines().next().unwrap_or_default();
    line.chars().take(MAX_REFUSAL).collect()
}

/// Whether a receiver has taken a message.
///
/// # Errors
/// Why not, in words that never hold the address: pages of errors often repeat it, so that only a
/// single word such as Slack's `channel_is_archived` is passed on.
pub fn verdict(reply: Result<WebhookReply, String>) -> Result<(), String> {
    let WebhookReply { status, text } = reply?;
    if (200..300).contains(&status) {
        return Ok(());
    }
    let word = text.trim();
    let is_plain = word.chars().all(|c| c.is_ascii_lowercase() || c == '_');
    Err(
        if is_plain && word.contains('_') && word.len() <= MAX_WORD {
            format!("it answers {status}, {word}")
        } else {
            format!("it answers {status}")
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_told_without_the_address_that_a_page_of_errors_repeats() {
        let answers = |status, text: &str| {
            let text = text.to_owned();
            verdict(Ok(WebhookReply { status, text })).err()
        };
        assert_eq!(answers(204, ""), None);
        let archived = Some("it answers 410, channel_is_archived".to_owned());
        assert_eq!(answers(410, "channel_is_archived\n"), archived);
        for page in ["Cannot POST /T0/B0/secret", "secret", "<html>", ""] {
            assert_eq!(answers(404, page), Some("it answers 404".to_owned()));
        }
        assert_eq!(verdict(Err("silent".to_owned())), Err("silent".to_owned()));
        let page = "550 no such user\n".repeat(1_000);
        assert_eq!(first_words(&page), "550 no such user");
    }
}
