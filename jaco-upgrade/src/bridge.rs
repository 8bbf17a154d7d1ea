//! Lets a member take part in a cluster whose log still has an old format.
//!
//! It writes only the reports that keep its containers and routes running, and a few commands that
//! cannot wait. Everything else needs a member of the previous release, or the end of the upgrade.

use std::collections::BTreeSet;

use jaco_core::cluster::node::Node;
use jaco_core::cluster::{ClusterState, Command, Proposal};
use jaco_core::error::{Error, ErrorCode, ErrorKind};
use jaco_core::id::{MemberId, NodeName};
use jaco_core::log::decide;
use jaco_core::release::Version;
use jaco_core::time::Timestamp;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::v3;
use crate::v3::cluster::Command as OldCommand;
use crate::v3::cluster::operation::Operation;

/// The first version with the current format.
const CURRENT_SINCE: Version = Version::new(0, 4, 0);

/// Returns the members, up or down, that have not reported a version with the current format.
pub fn old_members(state: &ClusterState) -> BTreeSet<MemberId> {
    state
        .nodes
        .values()
        .filter(|node| is_old(node))
        .map(|node| node.member)
        .collect()
}

fn is_old(node: &Node) -> bool {
    let version = node
        .report
        .as_ref()
        .and_then(|report| report.version.parse().ok());
    version < Some(CURRENT_SINCE)
}

/// Returns the JSON with which a member forwards a proposal in the old format.
///
/// # Errors
///
/// `no_leader` if the command must wait for the end of the upgrade, or the reason why the current
/// rules refuse an operator's command.
pub fn request(state: &ClusterState, proposal: &Proposal) -> Result<Vec<u8>, Error> {
    let Some(command) = translate(&proposal.command).filter(is_bridged) else {
        let names = state.nodes.values().filter(|node| is_old(node));
        let names: Vec<&str> = names.map(|node| node.name.as_str()).collect();
        let message = format!(
            "the cluster is being upgraded; this command works again once these nodes are upgraded \
             or removed: {}",
            names.join(", ")
        );
        return Err(Error::new(ErrorCode::NoLeader, message).of_kind(ErrorKind::UpgradeInProgress));
    };

    if matches!(
        proposal.command.plain(),
        Command::NodeRemove { .. } | Command::Exec { .. } | Command::Maintenance { .. }
    ) {
        decide(&mut state.clone(), proposal)?;
    }
    serde_json::to_vec(&(&proposal.author, command)).map_err(Error::internal)
}

/// Returns the record that a leader of this version logs for a [`request`], or `None` if only an
/// old leader can. `sender` is the member that has forwarded it.
pub fn record(request: &[u8], sender: Option<&NodeName>, at: Timestamp) -> Option<String> {
    let (author, command) = serde_json::from_slice(request).ok()?;
    if let Some(sender) = sender {
        v3::access::entry::may_forward(&sender.as_str().into(), &author, &command).ok()?;
    }

    let proposal = json!({ "at": at, "identity": "system", "author": author, "command": command });
    is_bridged(&command).then(|| proposal.to_string())
}

fn is_bridged(command: &OldCommand) -> bool {
    use OldCommand::{
        Exec, IsolationRepaired, Lead, Maintenance, NodeCondition, NodeRemove, NodeReport,
        NodeUsage, Observe, OneOffEnd, Published, Swept, TokenRevoke,
    };

    matches!(
        Operation::of(command),
        Operation::ReportOfNode(..)
            | Operation::Basic(
                Lead { .. }
                    | NodeReport { .. }
                    | NodeUsage { .. }
                    | NodeCondition { .. }
                    | IsolationRepaired { .. }
                    | Swept { .. }
                    | Published { .. }
                    | Observe { .. }
                    | OneOffEnd { .. }
                    | NodeRemove { .. }
                    | TokenRevoke { .. }
                    | Exec { .. }
                    | Maintenance { .. }
            )
    )
}

fn translate(command: &Command) -> Option<OldCommand> {
    fn decode<T: DeserializeOwned>(json: Value) -> Option<T> {
        serde_json::from_value(json).ok()
    }

    match command {
        Command::ReportOfNode(node, finding) => Some(
            Operation::ReportOfNode(node.as_str().into(), decode(json!(finding))?).into_command(),
        ),
        Command::NodeReport { node, report } => {
            let mut json = json!(report);
            for (name, found) in &report.host {
                json["host"][name] = json!(format!("{}; {}", found.problem, found.advice));
            }
            decode(json!({ "node_report": { "node": node, "report": json } }))
        }
        // In the old format, a restart can stand for any command.
        _ if matches!(command.plain(), Command::Restart { .. }) => None,
        _ => decode(json!(command)),
    }
}
