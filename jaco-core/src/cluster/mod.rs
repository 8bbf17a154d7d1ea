//! The replicated state, and the commands that change it. See `docs/concepts/cluster.md`.
//!
//! This is the model that all features share. It has the stored types, one file for each table. The
//! features decide how they change, and the [log](crate::log) replicates the result.
//!
//! | modules | subject |
//! |---|---|
//! | `state`, `rows` | the state itself, and its division into the rows of the log |
//! | `command`, `step` | the changes that can be proposed, and the steps of the scheduler |
//! | `invariants` | the rules that hold in every state |
//! | `deployment`, `releases`, `rollout` | deployments, their revisions and their replicas |
//! | `volumes`, `volume_copies` | the nodes of volumes, and their copies and transfers |
//! | `addresses`, `mesh_pool` | subnets and addresses |
//! | `token`, `files`, `certs` | tokens, the cluster's secrets and configs, and certificates |
//! | `audit`, `incidents`, `crash` | the audit log, incidents and crash loops |
//! | `queries` | the questions about the state that several features ask |
//!
//! A stored type never imports the state. A function that reads several tables belongs to its
//! feature, or to `queries`.

pub mod addresses;
pub mod audit;
pub mod backup;
pub mod blobs;
pub mod builds;
pub(crate) mod cert_names;
pub mod certs;
pub(crate) mod changes;
pub mod command;
pub(crate) mod commit_log;
pub(crate) mod consensus;
pub mod console_logins;
pub mod copy_delays;
pub mod copy_failure;
pub mod crash;
pub(crate) mod deleted;
pub mod deployment;
pub(crate) mod dns_zones;
pub(crate) mod engine;
pub mod epoch;
pub mod exposure;
pub mod failed_run;
pub mod files;
pub mod floating;
pub(crate) mod image_updates;
pub mod images;
pub mod incidents;
pub mod invariants;

pub mod forge;
pub(crate) mod key_records;
pub(crate) mod lineage;
pub mod mail;
pub mod mesh_pool;
pub mod migrations;
pub mod node;
pub mod node_findings;
pub mod occupied_ports;
pub mod one_off;
mod outcome;
pub mod page_check;
pub(crate) mod previews;
pub mod public_addresses;
pub mod queries;
pub mod registry_logins;
pub(crate) mod releases;
mod replica;
pub(crate) mod resizing;
pub(crate) mod restore_options;
mod revision_cause;
pub(crate) mod rights;
pub mod rollout;
pub(crate) mod rows;
pub mod shown_state;
pub mod sources;
pub mod state;
mod step;
pub(crate) mod store_record;
pub mod sync_pair;
pub mod token;
pub mod traffic;
pub(crate) mod update;
pub mod update_action;
pub mod usage;
pub mod variables;
pub mod volume_copies;
pub mod volumes;
pub mod wal_archive;
pub mod way_back;

pub use command::{Applied, Command, Outcome, Proposal};
pub use state::ClusterState;
