//! Integration tests of the module `jaco_adapters::raft`.

mod compaction;
mod frames;
mod inquiries;
mod reads;
mod store;
