//! Contract suites, one per port. The fake always runs its suite, and the real adapter runs it if
//! the machine has what it needs.
//!
//! A suite is an `async fn` that takes the port and its fixtures, and panics at the first
//! violation. It works on any async runtime and cleans up everything that the port can remove.

mod archives;
pub mod bridge_networks;
pub mod certificate_authority;
pub mod container_logs;
pub mod container_runtime;
mod container_world;
pub mod dns_responder;
pub mod file_system;
pub mod host_lookup;
pub mod host_network;
mod images;
pub mod ingress_proxy;
pub mod log_archive;
mod recording_node;
pub mod remote_node;
pub mod repository_files;
mod volume_worker;
mod volume_world;
pub mod volumes;
mod wait;
pub mod web_probe;
