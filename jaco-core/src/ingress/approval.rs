//! Decides how a node answers a client that asks for a certificate on demand.

use std::net::SocketAddr;
use std::time::Duration;

use super::certs::on_demand::{DemandRoute, DemandRoutes};
use super::certs::{Probed, import};
use super::upstreams::DeploymentUpstreams;
use crate::cluster::state::ClusterState;
use crate::id::{Domain, NodeName};

/// Maximum time that a TLS handshake waits for a certificate.
pub const HANDSHAKE_WAIT: Duration = Duration::from_secs(30);
/// Maximum number of hosts for which handshakes wait on one node.
pub const MAX_WAITING_HOSTS: usize = 64;
/// Maximum number of replicas that are asked about one host.
const MAX_ASKED: usize = 3;

/// A request that asks a service whether a host may have a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApprovalRequest {
    /// The replicas to ask, until one of them decides.
    pub replicas: Vec<SocketAddr>,
    /// The value of the `Host` header.
    pub authority: String,
    /// The path and query.
    pub target: String,
}

/// A node's next step for a client that asks for a host without a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DemandStep {
    /// Ask the service, and request the certificate if it approves.
    Ask(ApprovalRequest),
    /// Wait for the order in progress.
    Wait,
    /// Let the handshake continue, with a certificate or without one.
    Finish,
}

/// Returns the next step on `node` for a client that waits for the certificate of `host`.
pub fn step(state: &ClusterState, node: &NodeName, host: &Domain) -> DemandStep {
    match state.certs.get(host) {
        _ if import::covering(state, host).is_some() => DemandStep::Finish,
        Some(it) if it.newest().is_some() || it.failure.is_some() => DemandStep::Finish,
        Some(_) => DemandStep::Wait,
        None => question(state, node, host).map_or(DemandStep::Finish, DemandStep::Ask),
    }
}

/// Returns the question about `host` as `node` asks it, or `None` if no `on_demand` route serves
/// it.
pub fn question(state: &ClusterState, node: &NodeName, host: &Domain) -> Option<ApprovalRequest> {
    let DemandRoute {
        deployment, rule, ..
    } = DemandRoutes::of(state).find(host)?;
    let replicas =
        DeploymentUpstreams::of(state, node, deployment).of_service((&rule.service, rule.port));
    let replicas = replicas.iter().take(MAX_ASKED);
    let separator = if rule.path.contains('?') { '&' } else { '?' };
    Some(ApprovalRequest {
        replicas: replicas.map(|it| it.address.into()).collect(),
        authority: format!("{}:{}", rule.service, rule.port),
        target: format!("{}{separator}domain={host}", rule.path),
    })
}

/// Returns true if a replica approves, false if it declines, and `None` if it failed.
pub fn approves(answer: &Probed) -> Option<bool> {
    match answer {
        Probed::Answered { status, .. } if *status < 500 => Some((200..300).contains(status)),
        _ => None,
    }
}

/// Returns the failure reason for a renewal that the service declined.
pub fn declined(host: &Domain) -> String {
    format!("the service of on_demand no longer approves {host}")
}
