//! Volumes and their copies.

mod contract;
mod copies;
mod data;
mod guard;
mod store;
