//! The failure of a request to a certificate authority.

use crate::cluster::certs::Stage;
use crate::time::Timestamp;

/// A failed request to a CA.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct Refusal {
    /// The stage at which the request failed.
    pub stage: Stage,
    /// The CA's error message.
    pub reason: String,
    /// True if the CA's rate limit was reached.
    pub rate_limited: bool,
    /// The earliest retry time requested by the CA. It is the time of the failure if the CA was
    /// unreachable or overloaded, and requested none.
    pub retry_at: Option<Timestamp>,
    /// True if the CA does not recognize the account.
    pub unknown_account: bool,
}

impl Refusal {
    /// Creates an error that is unrelated to rate limits and the account.
    pub fn new(stage: Stage, reason: impl Into<String>) -> Self {
        Self {
            stage,
            reason: reason.into(),
            rate_limited: false,
            retry_at: None,
            unknown_account: false,
        }
    }
}
