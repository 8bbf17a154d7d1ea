//! Decides when an email is sent again to the recipients that were rejected temporarily.
//!
//! The cluster records such an email as delivered, since its own retry would repeat it for all
//! recipients. The node that sent it keeps the retries in memory.

use std::collections::BTreeMap;
use std::time::Duration;

use super::first_line;
use crate::backoff::Backoff;
use crate::cluster::command::Command;
use crate::cluster::mail::{Mail, RecipientRejection, mail};
use crate::cluster::state::ClusterState;
use crate::id::ReceiverName;
use crate::time::Timestamp;

const BACKOFF: Backoff = Backoff::new(Duration::from_secs(60), Duration::from_secs(600));
/// Maximum number of attempts, including the first. They span 65 minutes, and greylisting usually
/// ends after 5 to 15.
const MAX_ATTEMPTS: u32 = 10;

/// An email that some of its recipients have yet to get.
#[derive(Clone, Debug)]
pub struct DeferredMail {
    receiver: ReceiverName,
    text: String,
    recipients: Vec<String>,
    /// The failure that the receiver shows, as long as retries can still reach every recipient.
    failure: Option<String>,
    attempts: u32,
    next_attempt_at: Timestamp,
}

impl DeferredMail {
    /// Schedules the retry of an email, unless all rejections are permanent. `reason` must match
    /// the failure that [`Delivery::partial_outcome`](super::Delivery::partial_outcome) records.
    pub fn new(
        receiver: ReceiverName,
        text: String,
        rejections: &[RecipientRejection],
        reason: &str,
        now: Timestamp,
    ) -> Option<Self> {
        let mut deferred = Self {
            receiver,
            text,
            recipients: Vec::new(),
            failure: Some(first_line(reason)),
            attempts: 0,
            next_attempt_at: now,
        };

        deferred
            .record_attempt(Some(rejections), now)
            .then_some(deferred)
    }

    /// Returns the receiver if the next attempt is due.
    pub fn due_receiver(&self, now: Timestamp) -> Option<&ReceiverName> {
        (now >= self.next_attempt_at).then_some(&self.receiver)
    }

    /// Builds the email for the remaining recipients. Returns `None` if the receiver's current
    /// `address` has none of them.
    pub fn mail(&self, address: &str) -> Option<Mail> {
        let mut mail = mail(address, &self.text)?;
        mail.to
            .retain(|recipient| self.recipients.contains(recipient));

        (!mail.to.is_empty()).then_some(mail)
    }

    /// Records an attempt, and returns true if another one follows. `rejections` is `None` if the
    /// attempt has reached no recipient.
    pub fn record_attempt(
        &mut self,
        rejections: Option<&[RecipientRejection]>,
        now: Timestamp,
    ) -> bool {
        if let Some(rejections) = rejections {
            self.recipients = rejections
                .iter()
                .filter(|rejection| rejection.is_temporary)
                .map(|rejection| rejection.recipient.clone())
                .collect();
            if self.recipients.len() < rejections.len() {
                self.failure = None;
            }
        }

        self.attempts += 1;
        self.next_attempt_at = now + BACKOFF.delay(self.attempts);
        !self.recipients.is_empty() && self.attempts < MAX_ATTEMPTS
    }

    /// Returns the command that clears the receiver's failure, if this email has caused it and has
    /// now reached all recipients.
    pub fn resolution(&self, state: &ClusterState) -> Option<Command> {
        let receiver = state.notifications.receivers.get(&self.receiver)?;
        let is_cause = self.failure.as_ref() == Some(&receiver.failure.as_ref()?.reason);

        (is_cause && self.recipients.is_empty()).then(|| Command::Notified {
            receiver: self.receiver.clone(),
            of: receiver.updated_at,
            told: BTreeMap::new(),
            refusal: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ADDRESS: &str = "smtp://mail.test/?from=jaco@a.test&to=ops@a.test&to=boss@a.test";

    fn defer(is_temporary: bool) -> Option<DeferredMail> {
        let rejection = RecipientRejection::new("ops@a.test".into(), "no".into(), is_temporary);
        let receiver = ReceiverName::new("mail");
        DeferredMail::new(receiver, "down".into(), &[rejection], "no", Timestamp(0))
    }

    #[test]
    fn only_a_temporarily_rejected_recipient_is_retried() {
        assert!(defer(false).is_none());

        let deferred = defer(true).unwrap();
        assert_eq!(deferred.mail(ADDRESS).unwrap().to, ["ops@a.test"]);
        assert_eq!(deferred.mail(&ADDRESS.replace("ops@", "new@")), None);
    }

    #[test]
    fn retries_end_after_about_an_hour() {
        let mut deferred = defer(true).unwrap();

        let last_minute = (0..1_000_u64).find(|minute| {
            let now = Timestamp(minute * 60_000);
            deferred.due_receiver(now).is_some() && !deferred.record_attempt(None, now)
        });

        assert_eq!(last_minute, Some(65));
    }
}
