//! The reports about networks and addresses that users see.

pub mod check;
pub mod floating;
pub mod network;
