//! Sends a notification by email or to a webhook.

use std::sync::Arc;

use jaco_core::cluster::{incidents, mail};
use jaco_core::id::ReceiverName;
use jaco_core::notify;
use jaco_core::ports::{Mailer, SealError, Sealer, Webhook};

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
    #[error("not sent to {0}")]
    Partial(String),
}

/// The transports for notifications.
pub(crate) struct Notifier {
    pub(crate) sealer: Arc<dyn Sealer>,
    pub(crate) webhook: Arc<dyn Webhook>,
    pub(crate) mailer: Arc<dyn Mailer>,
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
            let reply = self.webhook.post(&address, message).await;
            return notify::delivery_result(reply).map_err(DeliveryError::Rejected);
        }

        let mail = mail::mail(&address, &message).ok_or(DeliveryError::InvalidAddress)?;
        let sent = self.mailer.send_to_accepted(mail).await;
        let rejections = sent.map_err(DeliveryError::Rejected)?;
        if rejections.is_empty() {
            Ok(())
        } else {
            Err(DeliveryError::Partial(rejections.join("; ")))
        }
    }
}
