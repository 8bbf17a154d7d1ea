//! The intervals, timeouts and retry delays of a node's drivers.

use std::time::Duration;

use crate::time::Timestamp;

/// Interval at which a driver reconciles even if nothing has changed.
pub const RESYNC_INTERVAL: Duration = Duration::from_secs(30);

/// Window in which state changes are batched into one plan.
pub const PLAN_DEBOUNCE: Duration = Duration::from_millis(20);
/// Interval at which the leader compares the raft group with the members.
pub const MEMBERSHIP_INTERVAL: Duration = Duration::from_millis(200);
/// The same while all members vote and answer. None can become a suspect within that time.
pub const STEADY_MEMBERSHIP_INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which a node checks whether its report has changed.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// The report interval until the cluster has the node's first report.
pub const FIRST_REPORT_INTERVAL: Duration = Duration::from_millis(200);
/// Interval at which a node checks the limits of its host.
pub const HOST_INTERVAL: Duration = Duration::from_secs(60);
/// Interval at which a node lists the ports and the containers of other programs.
pub const LISTENERS_INTERVAL: Duration = Duration::from_secs(10);
/// Minimum interval between container listings, since Docker sends several events per container.
pub const CONTAINERS_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum time that a command waits for a container that is paused for a copy of its volume.
pub const EXEC_PAUSE_TIMEOUT: Duration = Duration::from_secs(90);
/// Time without a new pause after a command has started. Docker replies before the process exists.
pub const EXEC_START_GRACE: Duration = Duration::from_millis(500);
/// Interval at which a node checks for images to prune.
pub const IMAGES_INTERVAL: Duration = Duration::from_secs(600);
/// Interval at which a node archives the new lines of its containers, and copies another node's.
pub const LOG_ARCHIVE_INTERVAL: Duration = Duration::from_secs(30);
/// Interval at which the leader checks for problems and pending notifications.
pub const NOTIFY_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum duration of a backup. A network file system can block indefinitely.
pub const BACKUP_TIMEOUT: Duration = Duration::from_secs(3_600);
/// Window in which external firewall changes are batched into one repair.
pub const FIREWALL_DEBOUNCE: Duration = Duration::from_millis(100);

/// Retry delay after Docker did not respond or failed to remove a container.
pub const ENGINE_RETRY_AFTER: Duration = Duration::from_secs(1);
/// Retry delay after no member could supply the missing blobs.
pub const CONTENTS_RETRY_AFTER: Duration = Duration::from_secs(1);
/// Retry delay after the firewall rules failed to load.
pub const FIREWALL_RETRY_AFTER: Duration = Duration::from_secs(2);
/// Retry delay after a key rotation step failed.
pub const KEYS_RETRY_AFTER: Duration = Duration::from_secs(2);
/// Retry delay after the mesh could not be updated.
pub const MESH_RETRY_AFTER: Duration = Duration::from_secs(1);
/// Maximum time for which clients wait for the mesh when a daemon starts.
pub const MESH_RESTORE_TIMEOUT: Duration = Duration::from_secs(1);
/// Retry delay after a bridge could not be updated.
pub const BRIDGES_RETRY_AFTER: Duration = Duration::from_millis(500);
/// Retry delay for a command that must eventually be committed.
pub const WRITE_RETRY_AFTER: Duration = Duration::from_secs(1);
/// Interval at which a node checks for obsolete volumes.
pub const OBSOLETE_VOLUMES_INTERVAL: Duration = Duration::from_secs(10);
/// Retry delay after a report was not committed.
pub const REPORT_RETRY_AFTER: Duration = Duration::from_millis(200);

/// Interval at which a node checks whether clients still use a draining replica.
pub const IN_USE_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the time that a driver should sleep until `due`, capped at [`RESYNC_INTERVAL`].
pub fn wait(due: Option<Timestamp>, now: Timestamp) -> Duration {
    due.map_or(RESYNC_INTERVAL, |due| due.since(now).min(RESYNC_INTERVAL))
}

/// Interval at which a replica that waits for a volume checks it again.
pub const LOCK_INTERVAL: Duration = Duration::from_millis(100);
/// Interval at which a node with protected volumes checks for copies that are due.
pub const COPY_INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which a node deletes the repositories that it no longer needs.
pub const REPOSITORY_SWEEP_INTERVAL: Duration = Duration::from_secs(30);
/// Maximum duration of one copy of a volume, including its wait for other copies.
pub const COPY_TIMEOUT: Duration = Duration::from_secs(48 * 3_600);

/// The interval at which a node looks for new images of which it should keep a copy.
pub const IMAGE_COPIES_INTERVAL: Duration = Duration::from_secs(5);
/// The interval at which it checks that Docker still has them.
pub const IMAGE_RECHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The interval at which the leader looks for changes that the store lacks.
pub const SAVED_STATE_INTERVAL: Duration = Duration::from_secs(3);
/// The interval at which a node checks that it has a leader, and otherwise its containers.
pub const ALONE_INTERVAL: Duration = Duration::from_secs(2);

/// Returns the wait after a standby copy that ran for `took`, and then lacked room or needed too
/// long a pause. Such attempts thereby take a twentieth of the time, or run once an hour.
pub fn standby_rest(took: Duration) -> Duration {
    (took * 20).min(Duration::from_secs(3_600))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn driver_wakes_when_due_or_at_next_resync(
            now in 0..u64::from(u32::MAX),
            due in proptest::option::of(0..u64::from(u32::MAX)),
        ) {
            let waits = wait(due.map(Timestamp), Timestamp(now));
            prop_assert!(waits <= RESYNC_INTERVAL);
            let is_late = due.is_some_and(|due| Timestamp(now) + waits > Timestamp(due.max(now)));
            prop_assert!(!is_late);
        }
    }
}
