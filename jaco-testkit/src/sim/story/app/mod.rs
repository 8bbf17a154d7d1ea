//! The application of a story: a shop with a database, and the servers and clients around it.

pub(super) mod clients;
pub(super) mod files;
pub(super) mod folder;
mod programs;
mod servers;
pub(super) mod state;
