//! Access to the wall clock.

use crate::time::Timestamp;

/// A wall clock, which may jump. Only `Command::Lead` ever sets the clock of the state back.
pub trait Clock: Send + Sync + 'static {
    /// Returns the current time on this host.
    fn now(&self) -> Timestamp;
}
