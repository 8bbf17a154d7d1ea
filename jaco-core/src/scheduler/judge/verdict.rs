//! The result of comparing two versions.

use std::time::Duration;

/// The time after an error for which a rollout waits for more evidence.
pub(super) const DOUBT_LASTS: Duration = Duration::from_secs(20);

/// The conclusion from the responses so far. A worse one sorts later.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ResponseVerdict {
    Acceptable,
    /// The new version may be worse. The rollout waits for more requests.
    Doubtful,
    /// The new version is worse, as this text shows.
    Worse(String),
}
