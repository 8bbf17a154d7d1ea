//! Tests of the worker on real file systems, with repositories in memory. They need root.

#![allow(clippy::unwrap_used)]

mod capture;
mod damage;
mod export;
mod formats;
mod import;
mod pauses;
mod property;
mod restore;
#[cfg(feature = "rustic-tests")]
mod rustic;
mod support;
mod switch;
