//! The Rust client of JACO's API, with retries, failover and the contexts of `jaco`.
//!
//! ```no_run
//! use jaco_client::{Client, Contexts, messages};
//!
//! # async fn list() -> Result<(), jaco_client::CallError> {
//! let client = Client::connect(&Contexts::of_user().read("production")?)?;
//!
//! let request = messages::ReadRequest::default();
//! let status = client.retry(async |client| client.cluster_status(request).await).await?;
//! println!("{} nodes", status.nodes.len());
//! # Ok(())
//! # }
//! ```
//!
//! `examples/deploy-and-watch` deploys a project and follows its rollout.
//!
//! These are the main modules:
//!
//! | modules | subject |
//! |---|---|
//! | `calls`, `openapi` | each call with its types, and the document generated from them |
//! | `retries`, `write_ids`, `failover` | when a call is repeated, and on which node |
//! | `project`, `rollout` | reading a project's files, deploying them and following the rollout |
//! | `contexts` | saved contexts |
//! | `transport` | TLS and channels, shared with the server |

#[macro_use]
mod stubs;

#[doc(hidden)]
pub mod calls;
pub mod client;
#[doc(hidden)]
pub mod consent;
pub mod contexts;
mod error;
mod failover;
#[doc(hidden)]
pub mod files;
mod images;
mod local_files;
#[doc(hidden)]
pub mod openapi;
#[doc(hidden)]
pub mod packing;
#[doc(hidden)]
#[cfg_attr(unix, path = "platform/unix.rs")]
#[cfg_attr(windows, path = "platform/windows.rs")]
pub mod platform;
pub mod project;
#[doc(hidden)]
pub mod retries;
mod rollout;
#[doc(hidden)]
pub mod saved_image;
pub mod system;
pub mod transport;
mod write_ids;

pub use client::{CallError, Client, GetQuery, Trust, messages};
pub use contexts::Contexts;
pub use rollout::RolloutError;
