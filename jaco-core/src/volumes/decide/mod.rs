//! Decides the effect of the commands about volumes, their copies and migrations.

pub(crate) mod compose_origin;
mod copy_findings;
pub(crate) mod copy_records;
mod deadlines;
mod guests;
pub(crate) mod hooks;
pub(crate) mod host_data;
pub(crate) mod instances;
pub(crate) mod lineage;
pub(crate) mod losses;
pub(crate) mod migrations;
pub(crate) mod mounts;
pub(crate) mod names;
pub(crate) mod records;
pub(crate) mod retries;
mod standby_records;
pub(crate) mod sync_pairs;
pub(crate) mod sync_reports;
mod takeovers;
pub(crate) mod transfers;
pub(crate) mod update_data;
pub(crate) mod volume_copies;
pub(crate) mod volumes;
mod wal_archive;
