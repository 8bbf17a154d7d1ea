//! Tests of the daemon on fake adapters, with paused time.
// A panic is an adequate test failure.
#![allow(clippy::unwrap_used, unreachable_pub)]

mod changes;
mod config;
mod daemon;
mod drive;
mod releases;
mod supervision;
mod support;
