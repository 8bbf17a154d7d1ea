//! The reports about nodes and keys that users see.

pub mod keys;
