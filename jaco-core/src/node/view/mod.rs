//! The reports about containers and their logs that users see.

pub mod brief;
pub mod log_sources;
pub mod logs;
