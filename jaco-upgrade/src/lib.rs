//! Opens what earlier releases have stored. No other crate knows their formats.
//!
//! | module | job |
//! |---|---|
//! | `v3` | the types and rules of 0.3.0, which cover formats 1 to 3; never edited |
//! | `convert` | turns an old state, bundle or saved deployment into a current one |
//! | [`Machine`] | follows a log of any format, and switches to the current one |
//! | [`bridge`] | lets a member take part in a cluster that has not switched yet |
//!
//! Those formats logged commands, including rejected ones, and no outcomes. Only the rules that
//! accepted an entry can say what it means, which is why `v3` has a copy of them.

pub mod bridge;
mod convert;
mod machine;
#[allow(
    dead_code,
    missing_docs,
    unreachable_pub,
    clippy::all,
    clippy::pedantic,
    clippy::restriction
)]
mod v3;

pub use convert::{UpgradeError, check_archive, read_bundle, read_saved_deployment, read_state};
pub use machine::{Machine, RecordEffect};
