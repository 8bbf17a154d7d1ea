//! The replicated state, and the only function that changes it. See `docs/concepts/cluster.md`.
//!
//! A record's back-off and retention are next to its type. These are the main modules:
//!
//! | modules | subject |
//! |---|---|
//! | `state` | the state itself |
//! | `operation`, `command` | the changes that can be proposed |
//! | `precheck`, `apply` | the checks before a change is written, and its effect |
//! | `deployment`, `releases`, `replica` | deployments, their revisions and their replicas |
//! | `addresses`, `mesh_pool` | subnets and addresses |
//! | `token`, `files`, `certs` | tokens, the cluster's secrets and configs, and certificates |
//! | `audit`, `incidents`, `crash` | the audit log, incidents and crash loops |
//! | `admission`, `attempts` | the names and versions of joining hosts, and their throttling |
//! | `members`, `voters`, `voter_label` | the raft group, and which nodes vote |
//! | `failure_detection` | the difference between a lost node and a slow one |
//! | `keys` | the rotation of keys, and node certificates |
//! | `backup`, `recover` | backups of the state, and recovery without a majority |

pub mod addresses;
pub mod admission;
pub mod apply;
pub mod attempts;
pub mod audit;
pub mod backup;
pub(crate) mod bind_kinds;
pub(crate) mod bind_owners;
pub mod builds;
pub(crate) mod canaries;
pub(crate) mod cert_names;
pub mod certs;
pub(crate) mod changes;
mod claims;
pub mod command;
pub(crate) mod commit_log;
pub(crate) mod consensus;
#[doc(hidden)]
pub mod console_logins;
pub mod crash;
pub(crate) mod deleted;
pub mod deployment;
pub(crate) mod dns_zones;
pub(crate) mod entrances;
pub mod epoch;
pub mod expected_revision;
pub mod exposure;
pub mod failed_run;
pub mod failure_detection;
pub(crate) mod file_users;
pub mod files;
pub mod floating;
pub mod fork;
pub(crate) mod generations;
pub(crate) mod holds;
pub(crate) mod host_data;
mod host_ports;
pub(crate) mod image_updates;
pub mod images;
pub mod incidents;
pub mod invariants;
pub mod kept_data;
pub(crate) mod kept_variables;
mod key_records;
pub mod keys;
pub(crate) mod lineage;
pub(crate) mod lost_volumes;
pub mod mail;
pub mod members;
pub mod mesh_pool;
pub mod node;
pub mod node_findings;
pub mod occupied_ports;
pub mod one_off;
mod outcome;
pub(crate) mod per_node_losses;
pub(crate) mod port_reach;
pub mod precheck;
pub(crate) mod previews;
pub(crate) mod project_secrets;
pub mod public_addresses;
pub mod queries;
pub mod recover;
pub(crate) mod releases;
mod replica;
pub(crate) mod resizing;
pub(crate) mod restore_options;
pub(crate) mod retention;
mod revision_cause;
pub mod rollout;
pub(crate) mod rows;
pub(crate) mod running_migrations;
mod secret_values;
pub(crate) mod service_names;
pub mod sources;
pub mod state;
mod step;
pub(crate) mod store_record;
pub(crate) mod stranded;
pub mod succession;
pub mod token;
pub mod token_request;
pub mod traffic;
pub(crate) mod update;
pub mod update_action;
pub mod usage;
pub mod variables;
pub mod volume_copies;
pub(crate) mod volume_grants;
pub(crate) mod volume_users;
pub mod volumes;
pub mod voter_label;
pub mod voters;
pub mod vouching;
pub(crate) mod written_binds;

pub use apply::decide;
pub use command::{Applied, Command, Outcome, Proposal};
pub use state::ClusterState;
