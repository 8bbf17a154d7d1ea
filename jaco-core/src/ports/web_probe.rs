//! Fetches a page as an external client would, to see which server responds.

use std::net::{IpAddr, SocketAddr};

use async_trait::async_trait;

use crate::id::Domain;
use crate::ingress::certs::Probed;

/// Fetches pages over plain HTTP, with a short timeout.
#[async_trait]
pub trait WebProbe: Send + Sync + 'static {
    /// Requests `path` for `host` from port 80 of `address`. The request is sent by the member
    /// whose raft listener is at `via`, or else by this node. It follows only a redirect to the
    /// same URL with HTTPS, at the same address.
    async fn fetch(&self, via: Option<&str>, address: IpAddr, host: &Domain, path: &str) -> Probed;

    /// Requests `target` from a replica, with `authority` as the `Host` header.
    async fn ask_replica(&self, replica: SocketAddr, _authority: &str, _target: &str) -> Probed {
        Probed::Silent(format!("cannot connect to {replica}"))
    }
}
