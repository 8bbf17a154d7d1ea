//! The logs of the containers on this node.

use async_trait::async_trait;

use super::RuntimeError;
use crate::id::ReplicaId;
use crate::time::Timestamp;

pub use crate::cluster::engine::LogLine;

/// Opens the log of a container.
#[async_trait]
pub trait ContainerLogs: Send + Sync + 'static {
    /// Opens the log of a replica's container, oldest line first. With `follow`, it continues until
    /// the container exits.
    async fn open(
        &self,
        replica: &ReplicaId,
        options: &LogOptions,
    ) -> Result<Box<dyn LogLines>, RuntimeError>;

    /// Returns the output of the container's last health check, if that check has failed.
    async fn failed_check(&self, _replica: &ReplicaId) -> Result<Option<LogLine>, RuntimeError> {
        Ok(None)
    }
}

/// Options that select the lines of a log to read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogOptions {
    pub follow: bool,
    pub since: Option<Timestamp>,
    /// The number of most recent lines to read, or `None` for all.
    pub tail: Option<u32>,
}

/// A stream of log lines.
#[async_trait]
pub trait LogLines: Send {
    /// Returns the next line, or `None` at the end.
    async fn next(&mut self) -> Option<Result<LogLine, RuntimeError>>;
}
