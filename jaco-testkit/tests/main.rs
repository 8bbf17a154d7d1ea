//! Tests of the test kit, the simulation, and the rules of the workspace.
// In tests, a failed `unwrap` reports its location, which is enough.
#![allow(clippy::unwrap_used, unreachable_pub)]

mod bed_selftest;
mod fakes;
mod import_cycles;
mod links;
mod promises;
mod simulation;
mod wording;
mod workspace_rules;
