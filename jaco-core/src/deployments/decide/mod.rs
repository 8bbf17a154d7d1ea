//! Decides the effect of the commands about deployments.

pub(crate) mod commit_log;
pub(crate) mod crashes;
pub(crate) mod deleted;
pub mod deploy;
pub(crate) mod failed_runs;
pub(crate) mod files;
pub(crate) mod forges;
pub(crate) mod image_updates;
mod kept_containers;
pub(crate) mod locks;
pub(crate) mod maintenance;
pub(crate) mod move_holds;
pub(crate) mod one_offs;
pub(crate) mod previews;
pub(crate) mod releases;
pub(crate) mod schedule;
pub(crate) mod settings;
pub(crate) mod source_drift;
pub(crate) mod sources;
pub(crate) mod tag_records;
pub(crate) mod usage;
pub(crate) mod variables;
