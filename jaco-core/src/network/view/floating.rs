//! The floating addresses in `jaco status`, and their problems.

use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::floating::{FloatingOffer, FloatingRecord};
use crate::cluster::incidents::{ProblemKind, Topic};
use crate::cluster::queries::entrances::{absent_host_services, has_ingress};
use crate::cluster::queries::floating::possible_holders;
use crate::cluster::state::ClusterState;
use crate::id::NodeName;

/// A floating address in the output of `jaco status`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FloatingRow {
    pub address: IpAddr,
    /// The node that its clients reach, if there is one.
    pub node: Option<NodeName>,
    /// The other nodes that are ready to take it over.
    pub standby: Vec<NodeName>,
    /// The problem that `jaco doctor` reports.
    pub problem: Option<String>,
}

pub(crate) fn rows(state: &ClusterState, is_cut_off: bool) -> Vec<FloatingRow> {
    let rows = FloatingRecord::all(state).map(|(address, record)| {
        let node = serving(state, &record);
        // The state does not show whether the lease has ended, or a majority has moved the address.
        if let Some(last) = node.filter(|last| is_cut_off && !record.is_last_running(last)) {
            return FloatingRow {
                address,
                node: None,
                standby: Vec::new(),
                problem: Some(format!("no majority: it was on {last}, and may be down")),
            };
        }

        let possible = possible_holders(state, address).into_iter();

        FloatingRow {
            address,
            node: node.cloned(),
            standby: possible.filter(|other| Some(other) != node).collect(),
            problem: problem(state, address, &record).map(|(_, problem, _)| problem),
        }
    });
    rows.collect()
}

/// Returns each problem with its topic and advice.
pub(crate) fn problems(state: &ClusterState) -> impl Iterator<Item = (Topic, String, String)> {
    FloatingRecord::all(state).filter_map(|(address, record)| problem(state, address, &record))
}

fn serving<'a>(state: &ClusterState, record: &'a FloatingRecord) -> Option<&'a NodeName> {
    let (node, _) = record.announced.as_ref()?;
    let is_fit = !matches!(record.offers.get(node)?, FloatingOffer::Unfit(_));

    (is_fit && record.belongs_on(node) && has_ingress(&state.nodes[node])).then_some(node)
}

fn problem(
    state: &ClusterState,
    address: IpAddr,
    record: &FloatingRecord,
) -> Option<(Topic, String, String)> {
    let failures: Vec<String> = record
        .offers
        .iter()
        .filter(|(node, _)| !state.is_lost(node))
        .filter_map(|(node, offer)| match offer {
            FloatingOffer::Unfit(reason) | FloatingOffer::Failed { reason, .. } => {
                Some(format!("{node}: {reason}"))
            }
            FloatingOffer::Ready | FloatingOffer::Leaving => None,
        })
        .collect();
    let failures = failures.join("; ");

    let (kind, problem, advice) = match serving(state, record) {
        None if failures.is_empty() => (
            ProblemKind::FloatingDown,
            "is on no node".to_owned(),
            "bring back a node that has it in jacod.yaml, with ports 80 and 443 free",
        ),
        None => (
            ProblemKind::FloatingDown,
            format!("is on no node: {failures}"),
            "fix the cause; JACO retries automatically",
        ),
        Some(node) if absent_host_services(state, &state.nodes[node]) > 0 => (
            ProblemKind::FloatingUnprotected,
            format!("is on {node}, where a port with `mode: host` is closed"),
            "run the services with such ports on the same nodes, or use `placement: global`",
        ),
        Some(_) if !failures.is_empty() => (
            ProblemKind::FloatingUnprotected,
            format!("cannot move to {failures}"),
            "fix the cause, then restart jacod on that node",
        ),
        Some(node) if record.offers.len() == 1 && state.nodes.len() > 1 => (
            ProblemKind::FloatingUnprotected,
            format!("would be lost with {node}"),
            "add it to `floating_addresses` in the jacod.yaml of another node, and restart jacod",
        ),
        Some(_) => return None,
    };

    let problem = format!("the floating address {address} {problem}");
    Some((
        Topic::of(kind, &address.to_string()),
        problem,
        advice.to_owned(),
    ))
}
