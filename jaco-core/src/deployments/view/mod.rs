//! The reports about deployments that users see.

pub mod changes;
pub mod deployment;
pub mod engine_features;
pub mod file;
pub mod history;
pub mod one_off;
pub mod previews;
pub mod promotion;
pub mod revision_diff;
pub mod source_commits;
pub mod sources;
pub mod stopping;
