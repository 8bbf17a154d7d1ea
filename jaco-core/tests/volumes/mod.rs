//! Integration tests of the module `jaco_core::volumes`.

mod bind_files;
mod binds;
mod deadlines;
mod defaults;
mod generations;
mod homes;
mod identities;
mod losses;
mod migrations;
mod migrations_props;
mod moved_work;
mod moving;
mod owners;
mod per_node_losses;
mod places;
mod policies;
mod removals;
mod restores;
mod scale_downs;
mod shared_volumes;
mod sharing_refusals;
mod transfers_props;
mod undo;
mod unnamed;
mod volumes_props;
mod way_back;
