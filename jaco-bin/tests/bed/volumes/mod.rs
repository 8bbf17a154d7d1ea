//! Volumes and their copies.

mod copies;
mod data;
mod guard;
mod store;
