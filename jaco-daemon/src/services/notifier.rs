//! Sends a notification by email or to a webhook.

use std::collections::BTreeSet;
use std::sync::Arc;

use jaco_core::cluster::mail::{self, RecipientRejection};
use jaco_core::cluster::{ClusterState, incidents};
use jaco_core::health::notify::{self, DeferredMail};
use jaco_core::id::ReceiverName;
use jaco_core::ports::{Mailer, SealError, Sealer, Webhook};
use jaco_core::time::Timestamp;
use parking_lot::Mutex;

/// The reason why a notification was not delivered.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DeliveryError {
    #[error(transparent)]
    Sealed(#[from] SealError),
    #[error("the receiver's address is malformed")]
    InvalidAddress,
    #[error("{0}")]
    Rejected(String),
    /// An email reached only some of its recipients.
    #[error("not sent to {}", RecipientRejection::describe_all(.0))]
    Partial(Vec<RecipientRejection>),
}

/// The transports for notifications.
pub(crate) struct Notifier {
    pub(crate) sealer: Arc<dyn Sealer>,
    pub(crate) webhook: Arc<dyn Webhook>,
    pub(crate) mailer: Arc<dyn Mailer>,
    /// The emails that wait for a retry.
    pub(crate) deferred: Mutex<Vec<DeferredMail>>,
}

impl Notifier {
    /// Decrypts a receiver's address and sends a message to it.
    pub(crate) async fn send(
        &self,
        receiver: &ReceiverName,
        address_sealed: &str,
        message: String,
    ) -> Result<(), DeliveryError> {
        let address = self
            .sealer
            .open_text(&incidents::record(receiver), address_sealed)?;

        if !mail::is_mail(&address) {
            let reply = self.webhook.post(&address, None, message).await;
            return notify::delivery_result(reply).map_err(DeliveryError::Rejected);
        }

        let mail = mail::mail(&address, &message).ok_or(DeliveryError::InvalidAddress)?;
        let sent = self.mailer.send(mail).await;
        let rejections = sent.map_err(DeliveryError::Rejected)?;
        if rejections.is_empty() {
            Ok(())
        } else {
            Err(DeliveryError::Partial(rejections))
        }
    }

    /// Sends a message like [`Self::send`], and schedules a retry for the recipients of an email
    /// that were rejected temporarily.
    pub(crate) async fn send_or_defer(
        &self,
        receiver: &ReceiverName,
        address_sealed: &str,
        message: String,
        now: Timestamp,
    ) -> Result<(), DeliveryError> {
        let Err(error) = self.send(receiver, address_sealed, message.clone()).await else {
            return Ok(());
        };

        if let DeliveryError::Partial(rejections) = &error {
            let reason = error.to_string();
            let deferred = DeferredMail::new(receiver.clone(), message, rejections, &reason, now);
            self.deferred.lock().extend(deferred);
        }
        Err(error)
    }

    /// Removes the next email whose retry is due from the queue, unless its receiver is `busy`.
    pub(crate) fn take_due(
        &self,
        busy: &BTreeSet<ReceiverName>,
        now: Timestamp,
    ) -> Option<(ReceiverName, DeferredMail)> {
        let mut queue = self.deferred.lock();
        let (index, receiver) = queue.iter().enumerate().find_map(|(index, deferred)| {
            let receiver = deferred.due_receiver(now)?;
            (!busy.contains(receiver)).then(|| (index, receiver.clone()))
        })?;

        Some((receiver, queue.remove(index)))
    }

    /// Sends an email again. Returns it if this was its last attempt, and queues it otherwise.
    /// Drops it if its receiver no longer has the remaining recipients.
    pub(crate) async fn retry(
        &self,
        state: &ClusterState,
        receiver: &ReceiverName,
        mut deferred: DeferredMail,
        now: Timestamp,
    ) -> Option<DeferredMail> {
        let sealed = &state.notifications.receivers.get(receiver)?.address_sealed;
        let address = self
            .sealer
            .open_text(&incidents::record(receiver), sealed)
            .ok()?;
        let mail = deferred.mail(&address)?;

        let sent = self.mailer.send(mail).await;
        if let Err(reason) = &sent {
            tracing::warn!(subsystem = "cluster", %receiver, reason, "failed to send email again");
        }

        if deferred.record_attempt(sent.as_deref().ok(), now) {
            self.deferred.lock().push(deferred);
            return None;
        }
        Some(deferred)
    }
}
