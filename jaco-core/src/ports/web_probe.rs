//! Fetches a page as an external client would, to see which server responds.

use std::net::IpAddr;

use async_trait::async_trait;

use crate::certs::Probed;
use crate::id::Domain;

/// Fetches pages over plain HTTP on port 80, with a short timeout and without following redirects.
#[async_trait]
pub trait WebProbe: Send + Sync + 'static {
    /// Requests `path` for `host` from `address`. The request is sent by the member whose raft
    /// listener is at `via`, or else by this node.
    async fn fetch(&self, via: Option<&str>, address: IpAddr, host: &Domain, path: &str) -> Probed;
}
