//! Decides which refused calls of valid tokens enter the audit log.

use std::net::IpAddr;

use super::logins::REPORT_INTERVAL;
use super::rpc::Rpc;
use crate::cluster::audit::EventType;
use crate::cluster::command::{Command, RefusedCall};
use crate::cluster::state::ClusterState;
use crate::id::{Identity, NodeName};

/// Returns the command that records a refused call, at most once a minute for each token and call.
pub fn audit(
    state: &ClusterState,
    node: NodeName,
    token: Identity,
    rpc: &Rpc,
    address: IpAddr,
) -> Option<Command> {
    let call = rpc.path.to_owned();
    let is_known = state
        .audit
        .iter()
        .rev()
        .take_while(|event| state.clock.since(event.at) < REPORT_INTERVAL)
        .filter(|event| event.kind == EventType::CallRefused)
        .any(|event| event.identity == token && event.payload.get("call") == Some(&call));

    let refused = RefusedCall {
        token,
        call,
        node,
        address: address.to_canonical(),
    };
    (!is_known).then_some(Command::RecordRefusal(refused))
}
