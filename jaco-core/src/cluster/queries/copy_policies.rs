//! Finds the copies that a volume gets.
//!
//! Without a key in `jaco.yaml`, a volume is backed up once there is a store, and has a standby
//! copy once there is a second node. Neither needs another deploy.

use std::time::Duration;

use crate::cluster::ClusterState;
use crate::id::DeploymentName;
use crate::manifest::spec::DeploymentSpec;
use crate::manifest::volume_policy::BackupPolicy;
use crate::time::Timestamp;

impl ClusterState {
    /// Returns the backups that a volume gets.
    pub fn backup_policy<'a>(
        &self,
        spec: &'a DeploymentSpec,
        key: &str,
    ) -> Option<&'a BackupPolicy> {
        let backup = spec.policy(key)?.backup.as_ref()?;

        let is_possible = || self.has_writable_store() && !is_split(spec, key);
        (!backup.is_implied || is_possible()).then_some(backup)
    }

    /// Returns the time for which a volume's write-ahead log is kept, if that is archived. A backup
    /// without a pause is not from one instant, so no log can be replayed on it.
    pub fn wal_window(&self, spec: &DeploymentSpec, key: &str) -> Option<Duration> {
        spec.policy(key)?.pause?;
        let window = self.backup_policy(spec, key)?.wal?;

        let is_possible = self.has_writable_store() && spec.name.is_ordinary();
        (is_possible && !is_split(spec, key) && spec.postgres_on(key).is_some()).then_some(window)
    }

    /// Returns the interval of the standby copy that a volume gets.
    pub fn standby_interval(&self, spec: &DeploymentSpec, key: &str) -> Option<Duration> {
        let policy = spec.policy(key)?;
        let is_possible = || self.nodes.len() > 1 && !is_split(spec, key);

        policy
            .standby
            .filter(|_| !policy.is_standby_implied || is_possible())
    }

    /// Returns the time of the data that a promotion of a volume's standby would continue from.
    pub(crate) fn standby_data_at(
        &self,
        deployment: &DeploymentName,
        volume: &str,
    ) -> Option<Timestamp> {
        let pair = self
            .deployments
            .get(deployment)
            .and_then(|known| known.sync_pairs.get(volume));

        match pair.filter(|pair| pair.usable_standby().is_some()) {
            Some(pair) if pair.is_synchronous() => Some(self.clock),
            Some(pair) => Some(pair.complete_at),
            None => Some(
                self.volume_copies
                    .record(deployment, volume)?
                    .standby
                    .as_ref()?
                    .snapshot
                    .at,
            ),
        }
    }

    /// Returns true if a volume is backed up before an update that may change it.
    pub(crate) fn saves_before_update(&self, spec: &DeploymentSpec, key: &str) -> bool {
        self.backup_policy(spec, key)
            .is_some_and(|backup| backup.on_update.unwrap_or(self.has_writable_store()))
    }

    fn has_writable_store(&self) -> bool {
        self.volume_copies.store.is_some() && !self.has_read_only_store()
    }
}

/// Returns true for a volume of which each of several nodes may have its own.
pub(super) fn is_split(spec: &DeploymentSpec, key: &str) -> bool {
    spec.mounting(key)
        .any(|(_, service)| spec.splits_volumes(service))
}
