//! Integration tests of the module `jaco_core::volumes`.

mod bind_owners;
mod binds;
mod common_copies;
mod generations;
mod homes;
mod identities;
mod losses;
mod moving;
mod owners;
mod per_node_losses;
mod places;
mod policies;
mod restores;
mod shared_volumes;
mod transfers_props;
mod undo;
mod volumes_props;
