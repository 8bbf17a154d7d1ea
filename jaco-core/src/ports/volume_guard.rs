//! The guard: a process on each node that acts on containers when deadlines pass, even if neither
//! the daemon nor the engine works. See `docs/concepts/volume-copies.md`.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;

use super::RuntimeError;
use crate::id::ReplicaId;
use crate::volumes::OwnedVolume;

/// The guard of this node. Deadlines are values of [`super::volume_copies::VolumeHelpers::uptime`].
#[async_trait]
pub trait VolumeGuard: Send + Sync + 'static {
    /// Sets the deadlines at which the containers on volumes are killed.
    ///
    /// # Errors
    ///
    /// Fails unless a working guard has confirmed them.
    async fn set_leases(
        &self,
        deadlines: BTreeMap<OwnedVolume, Duration>,
    ) -> Result<(), RuntimeError>;

    /// Starts a guard if necessary, which resumes the replicas after `limit`. Replaces all
    /// earlier limits.
    async fn limit_pauses(
        &self,
        replicas: &[ReplicaId],
        limit: Duration,
    ) -> Result<(), RuntimeError>;

    /// Sets the time from now after which the same replicas are resumed, without waiting for the
    /// guard. Returns false if the previous limit had passed.
    fn extend_pauses(&self, limit: Duration) -> bool;

    /// Returns true if a process runs in one of `containers`, or in any container on `volumes`.
    /// Does not use the engine.
    async fn has_writers(
        &self,
        volumes: &[OwnedVolume],
        containers: &[String],
    ) -> Result<bool, RuntimeError>;

    /// Returns true if the guard has killed this container.
    fn has_killed(&self, container_id: &str) -> bool;
}
