//! Integration tests of the module `jaco_core::node::health`.

mod slow_nodes;
