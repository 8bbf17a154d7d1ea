//! The reports about the cluster's health that users see.

pub mod cluster;
pub mod evacuation;
pub mod receiver;
pub mod top;
pub mod usage_history;
