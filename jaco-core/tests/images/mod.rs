//! Integration tests of the module `jaco_core::images`.

mod digests_props;
mod layers;
mod pruning_props;
mod updates;
