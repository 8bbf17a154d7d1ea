//! Services: logic that needs several ports and is shared by loops and API calls. They depend only
//! on ports, never on adapters, so their tests need no cluster.

pub(super) mod backups;
pub(super) mod blobs;
pub(super) mod bridges;
pub(super) mod copy_error;
pub(super) mod durable_file;
pub(super) mod hosts;
pub(super) mod images;
pub(super) mod keys;
pub(super) mod local_node;
pub(super) mod log_archiver;
pub(super) mod notifier;
mod pauses;
pub(super) mod repositories;
pub(super) mod snapshot_store;
pub(super) mod store_files;
#[cfg(test)]
mod tests;
pub(super) mod unnamed_volumes;
pub(super) mod uploads;
pub(super) mod volume_locks;
pub(super) mod volume_presence;
pub(super) mod volumes;
