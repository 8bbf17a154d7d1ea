//! How a request to any provider fails: by a timeout, or with a message.

use std::time::Duration;

use jaco_core::ports::DnsProviderError;

/// Timeout of one request to a provider.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum length of a provider's error message, which is stored in the cluster's state.
const MAX_MESSAGE_CHARS: usize = 300;

/// Returns the error for a refusal, with the provider's message on one line of limited length.
pub(super) fn refused(status: impl std::fmt::Display, message: &str) -> DnsProviderError {
    let message = message.trim().chars().take(MAX_MESSAGE_CHARS);
    let message: String = message
        .map(|c| if c.is_control() { ' ' } else { c })
        .collect();
    let separator = if message.is_empty() { "" } else { ": " };
    DnsProviderError(format!("{status}{separator}{message}"))
}

/// Returns the error for a malformed listing. An empty one would make foreign names look free.
pub(super) fn unreadable_listing() -> DnsProviderError {
    DnsProviderError::new("the provider's list of records is malformed")
}
