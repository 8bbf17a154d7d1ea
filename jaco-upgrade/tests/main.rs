//! Tests of `jaco-upgrade`. Those with real disks and daemons are in `jaco-bin`.

mod bundles;
mod recorded_logs;
mod switch;
