//! Code shared by several adapters: certificates, TLS, generated messages, listeners, histograms,
//! netlink, XML and an HTTP client.

#[doc(hidden)]
pub mod any_issuer;
#[cfg(target_os = "linux")]
pub(crate) mod connection_slots;
#[cfg(target_os = "linux")]
pub mod gate;
#[cfg(target_os = "linux")]
pub(crate) mod histogram;
#[cfg(target_os = "linux")]
pub mod incoming;
#[cfg(target_os = "linux")]
pub(crate) mod links;
#[cfg(target_os = "linux")]
pub(crate) mod listeners;
pub mod otlp;
pub(crate) mod outbound_proxy;
pub(crate) mod web;
#[cfg(target_os = "linux")]
pub(crate) mod xml;

pub(crate) use jaco_client::transport::{CHUNK_BYTES, Reply};
pub use jaco_client::transport::{MAX_MESSAGE, connect, json, pki, proto, spans, tls};
