//! Tests of `jaco-upgrade`. Those with real disks and daemons are in `jaco-bin`.
// Tests can unwrap, since a panic reports its location.
#![allow(clippy::unwrap_used)]

mod bundles;
mod recorded_logs;
mod switch;
