//! Derives from the state what one node should run, and how to get there.
//!
//! Modules that change the host provide `desired(state, node)` and `diff(desired, observed)`. Both
//! are pure, and an empty diff means that the host is up to date.

pub mod containers;
pub mod health;
pub mod view;
