//! The result of comparing two versions.

use std::time::Duration;

/// The time for which errors must last if they cannot be proven to come from the new version.
pub(super) const LASTING: Duration = Duration::from_secs(30);

/// The conclusion from the responses so far. A worse one sorts later.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ResponseVerdict {
    Acceptable,
    /// The new version may be worse. The rollout waits for more requests.
    Doubtful,
    /// The new version is worse, as this text shows.
    Worse(String),
}
