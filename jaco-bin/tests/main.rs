//! Integration tests of the binaries. Those in `bed` and `long` run on test clusters.
// In tests, a failed `unwrap` reports its location, which is enough.
#![allow(clippy::unwrap_used, unreachable_pub)]

mod bed;
mod cli_page;
mod documented_commands;
mod help;
mod installer;
mod local_socket;
mod long;
mod recorded_disks;
mod rust_guide;
mod schema;
mod spellings;
#[path = "../../jaco-adapters/tests/store/mod.rs"]
mod store;
mod support;
mod validate;
