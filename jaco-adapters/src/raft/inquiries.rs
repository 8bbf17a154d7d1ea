//! Yes-or-no queries to other members, outside the consensus protocol.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use jaco_core::cluster::Command;
use tonic::Code;

use super::network::{Peers, decode, encode};

const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// A question that a member answers with true or false.
#[derive(Clone, Copy)]
pub(super) enum Inquiry<'a> {
    /// Checks whether a certificate belongs to a member.
    IsMember { key_hash: &'a str, serial: &'a str },
    /// Checks whether a command is too new for the member's version.
    IsTooNew(&'a Command),
}

/// Returns true as soon as any of these members answers true. Unreachable members are ignored.
pub(super) async fn any(peers: &Peers, addresses: &[String], inquiry: Inquiry<'_>) -> bool {
    let mut replies = FuturesUnordered::new();
    for address in addresses {
        replies.push(tokio::time::timeout(
            REPLY_TIMEOUT,
            ask(peers, address, inquiry),
        ));
    }
    while let Some(reply) = replies.next().await {
        if reply == Ok(Some(true)) {
            return true;
        }
    }
    false
}

async fn ask(peers: &Peers, address: &str, inquiry: Inquiry<'_>) -> Option<bool> {
    let mut client = peers.client(address).ok()?;
    let (reply, expected) = match inquiry {
        Inquiry::IsMember { key_hash, serial } => {
            let frame = encode(&(key_hash, serial)).ok()?;
            (client.vouch(frame).await, true)
        }
        Inquiry::IsTooNew(command) => {
            let frame = encode(command).ok()?;
            (client.understands(frame).await, false)
        }
    };
    match reply {
        Ok(reply) => Some(decode::<bool>(reply.get_ref()).ok()? == expected),
        // A version without these calls accepts every signed key and does not support the newer
        // commands.
        Err(status) => (status.code() == Code::Unimplemented).then_some(true),
    }
}
