//! Decides which refused calls of valid tokens enter the audit log.

use std::net::IpAddr;

use super::logins::REPORT_INTERVAL;
use super::rpc::Rpc;
use crate::cluster::command::Command;
use crate::cluster::event_kind::EventKind;
use crate::cluster::operation::{Operation, RefusedCall};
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
        .filter(|event| event.exact_kind() == EventKind::CallRefused)
        .any(|event| event.identity == token && event.payload.get("call") == Some(&call));

    let refused = RefusedCall {
        token,
        call,
        node,
        address: address.to_canonical(),
    };
    (!is_known && state.supports_format_3())
        .then(|| Operation::RecordRefusal(refused).into_command())
}
