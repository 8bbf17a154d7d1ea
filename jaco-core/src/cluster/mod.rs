//! The replicated state and the only function that changes it (spec 04).

pub mod addresses;
pub mod admission;
pub mod apply;
pub mod attempts;
pub mod audit;
pub mod backup;
pub mod certs;
pub mod command;
pub mod deployment;
pub mod failed_run;
pub mod files;
pub mod incidents;
pub mod kept_data;
pub mod keys;
pub mod mail;
pub mod members;
pub mod mesh_pool;
pub mod node;
pub mod one_off;
mod outcome;
pub mod precheck;
pub mod recover;
mod replica;
pub mod rollout;
pub mod state;
mod step;
pub mod succession;
pub mod token;
pub mod traffic;
pub mod usage;
pub mod volumes;
pub mod voters;
pub mod vouching;

pub use apply::apply;
pub use command::{Applied, Command, Entry, Outcome, Proposal};
pub use state::ClusterState;
