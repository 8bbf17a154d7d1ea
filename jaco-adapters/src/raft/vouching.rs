//! Asks other members whether a certificate belongs to a member that this one does not know yet.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;

use super::network::{Peers, decode, encode};

const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns true as soon as any of these members vouches. Unreachable members are ignored.
pub(super) async fn any(peers: &Peers, addresses: &[String], key_hash: &str, serial: &str) -> bool {
    let mut replies: FuturesUnordered<_> = addresses
        .iter()
        .map(|address| tokio::time::timeout(REPLY_TIMEOUT, ask(peers, address, key_hash, serial)))
        .collect();

    while let Some(reply) = replies.next().await {
        if reply == Ok(Some(true)) {
            return true;
        }
    }
    false
}

async fn ask(peers: &Peers, address: &str, key_hash: &str, serial: &str) -> Option<bool> {
    let frame = encode(&(key_hash, serial)).ok()?;
    let reply = peers.client(address).ok()?.vouch(frame).await.ok()?;

    decode(reply.get_ref()).ok()
}
