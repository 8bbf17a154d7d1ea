//! The reports about tokens and sessions that users see.

pub mod audit;
