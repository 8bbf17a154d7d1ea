//! Integration tests of the module `jaco_core::manifest`.

mod binds;
mod bounds;
mod builds;
mod cases;
mod compose;
mod examples_are_valid;
mod host_access;
mod keys;
mod manifest_props;
mod merge;
mod pages;
mod parity_keys;
mod print;
mod published;
mod real_world;
mod reference;
mod refusals;
mod resolve;
mod scale;
mod service_refusals;
mod spellings;
mod starter;
pub mod starter_access;
mod starter_keys;
mod starter_proxies;
mod untrusted_input;
mod yaml;
