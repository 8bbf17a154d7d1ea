//! Parses manifests into a [`spec::DeploymentSpec`], or reports all violations with their
//! locations.
//!
//! The client calls [`resolve::resolve`], which reads everything that the files refer to and
//! returns a [`bundle::Bundle`]. The daemon calls [`bundle::parse`] on it. Both decode the same
//! document with the same code, so both get the same spec (`tests/manifest/manifest_props.rs`).
//!
//! These are the main modules:
//!
//! | modules | subject |
//! |---|---|
//! | `yaml`, `dotenv`, `interpolate`, `merge` | reading files, filling in variables and merging |
//! | `resolve` | includes, profiles, env files, builds and binds, on the client |
//! | `compose`, `jaco` | the keys of the compose file and of `jaco.yaml` |
//! | `assemble` | defaults, and the precedence between the two files |
//! | `validate`, `bounds` | rules and size limits |
//! | `classify`, `host_access` | the supported keys, and those that give access to the host |
//! | `spec_hash` | the changes that replace a container |
//! | `schedule` | cron expressions |
//! | `redact` | hiding secret values |

pub mod annotations;
mod assemble;
pub mod bind_facts;
pub mod bind_list;
pub mod bind_mounts;
mod blob;
mod blob_source;
pub mod bounds;
pub mod bundle;
pub mod classify;
mod client_addresses;
mod compose;
mod container_spec;
pub mod data_volumes;
pub(crate) mod databases;
pub mod document;
pub mod dotenv;
mod edits;
mod encoding;
pub mod extras;
mod findings;
mod hooks;
pub mod host_access;
mod image_update_key;
pub mod inputs;
pub mod interpolate;
mod jaco;
pub mod kept;
pub mod labels;
pub mod managed_volumes;
mod merge;
pub mod migrations;
pub mod nested_keys;
pub mod openings;
pub mod output;
pub mod packed_tree;
pub mod paths;
pub mod placeholders;
mod position;
pub mod postgres;
mod preview_key;
pub mod project_files;
mod read;
pub mod redact;
pub mod resolve;
mod route_access;
mod route_entry;
pub mod route_heirs;
mod route_keys;
pub mod route_rules;
pub mod schedule;
pub mod settings;
mod size;
pub mod sizes;
pub mod spec;
pub mod spec_hash;
pub mod starter;
pub mod storage;
mod sync_standby;
mod tuning;
pub mod used_tags;
mod validate;
pub mod values;
pub mod variable_sources;
pub(crate) mod variable_uses;
mod volume_keys;
pub mod volume_mounts;
pub mod volume_policy;
mod yaml;

pub use blob_source::{BindKind, BoundAs, CarriedFile};
pub use bundle::{Bundle, parse};
pub use classify::{KeyClass, KeyUse};
pub use compose::{PortRange, platform_architecture};
pub use document::Document;
pub use encoding::{TextError, decode_text, decode_text_lossy};
pub use paths::is_same_path;
pub use redact::{SecretValues, redacted, redacted_line, unredacted};
pub use resolve::project_name::{chosen_project, compose_project};
pub use resolve::{
    Build, Builds, ResolveRequest, Resolved, ServiceBuild, Source, builds, compose_files, resolve,
    service_builds, starter,
};
pub use starter::{
    DomainChoice, Starter, StarterSecret, deployment_name, is_private, trial_address, trial_domain,
    without_folder,
};

pub use crate::values::id::is_domain;
