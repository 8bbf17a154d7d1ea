//! The servers of the gRPC API, and the calls between members. The client is in `jaco-client`.
//!
//! These are the main modules:
//!
//! | modules | subject |
//! |---|---|
//! | `server` | the handlers; `server::gate` authenticates each call |
//! | `node` | the calls between members |
//! | `exposed` | the API on port 443, with JSON and tunnels |

pub mod exec;
#[cfg(target_os = "linux")]
pub mod exposed;
#[cfg(target_os = "linux")]
pub mod node;
#[cfg(target_os = "linux")]
mod node_images;
#[cfg(target_os = "linux")]
pub mod oidc;
pub mod server;
#[cfg(target_os = "linux")]
pub mod volumes;

pub use jaco_client::{Client, client};
