//! Integration tests of the module `jaco_adapters::raft`.

mod frames;
mod inquiries;
mod reads;
mod store;
