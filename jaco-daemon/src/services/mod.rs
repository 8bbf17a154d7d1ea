//! Services: logic that needs several ports and is shared by loops and API calls. They depend only
//! on ports, never on adapters, so their tests need no cluster.
//!
//! These are the main modules:
//!
//! | modules | subject |
//! |---|---|
//! | `blobs` | the replication of files |
//! | `images`, `uploads` | images, and resumable pushes |
//! | `volumes`, `pauses` | volumes, and the pause of their containers during a backup |
//! | `keys`, `backups` | the cluster's keys, and backups of its state |

pub(crate) mod backups;
pub(crate) mod bind_copies;
pub(crate) mod blobs;
pub(crate) mod bridges;
pub(crate) mod checks;
pub(crate) mod copy_error;
pub(crate) mod copy_watch;
pub(crate) mod durable_file;
pub(crate) mod exec;
mod exports;
pub(crate) mod hosts;
pub(crate) mod image_copies;
pub(crate) mod image_feeds;
pub(crate) mod images;
pub(crate) mod keys;
pub(crate) mod layer_archives;
pub(crate) mod layer_check;
pub(crate) mod local_node;
pub(crate) mod log_archiver;
pub(crate) mod notifier;
pub(crate) mod paused_capture;
pub(crate) mod pauses;
pub(crate) mod postgres;
pub(crate) mod repositories;
pub(crate) mod single_job;
pub(crate) mod snapshot_store;
pub(crate) mod state_saver;
pub(crate) mod state_store;
pub(crate) mod store_files;
#[cfg(test)]
mod tests;
pub(crate) mod unnamed_volumes;
pub(crate) mod uploads;
pub(crate) mod usage_files;
pub(crate) mod volume_locks;
pub(crate) mod volume_presence;
pub(crate) mod volumes;
pub(crate) mod wal_store;
