//! Reports the state index of the routes, DNS names and challenges that this node serves, and the
//! draining replicas that its clients still use. Reports are sent only while a replica stop, a
//! certificate order or a new route or port is waiting for them.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::node::NodeReport;
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::id::NodeName;
use jaco_core::ingress::certs;
use jaco_core::node::health::intervals::{IN_USE_INTERVAL, REPORT_RETRY_AFTER, RESYNC_INTERVAL};
use jaco_core::ports::{DnsResponder, Firewall, IngressProxy};
use jaco_core::scheduler::barrier;

use crate::member::LocalMember;
use crate::signals::Signals;
use crate::supervisor::{LoopSpec, Reconciler};

pub(super) struct PublishedLoop {
    pub(super) member: LocalMember,
    pub(super) ingress: Arc<dyn IngressProxy>,
    pub(super) dns: Arc<dyn DnsResponder>,
    pub(super) firewall: Arc<dyn Firewall>,
    pub(super) signals: Arc<Signals>,
}

#[async_trait]
impl Reconciler for PublishedLoop {
    const SPEC: LoopSpec = LoopSpec::new("published", "ingress");
    type Error = Infallible;

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, Infallible> {
        let member = &self.member;
        let awaited = newest_awaited_index(state, &member.name);
        if let Some(index) = awaited {
            self.signals.ingress_ready(index).await;
            self.signals.dns_ready(index).await;
            self.signals.forwards_ready(index).await;
            self.report_failed_listeners().await;
        }

        let connected = self.connected_replicas(state).await;
        let in_use = barrier::in_use(
            state,
            |replica| self.ingress.in_flight(replica),
            |address| self.dns.was_named(address) || connected.contains(&address),
        );
        let Some(report) = barrier::report(state, &member.name, awaited, &in_use) else {
            return Ok(if in_use.is_empty() {
                RESYNC_INTERVAL
            } else {
                IN_USE_INTERVAL
            });
        };

        member.write(report).await;

        let state = member.state();
        let is_awaited = awaited.is_some() && newest_awaited_index(&state, &member.name) == awaited;
        if is_awaited || !barrier::reported_in_use(&state, &member.name).is_subset(&in_use) {
            member.changed_after(state.index, REPORT_RETRY_AFTER).await;
        }
        Ok(Duration::ZERO)
    }
}

impl PublishedLoop {
    /// Reports a port that is taken ahead of the next heartbeat, by which a deploy has succeeded.
    async fn report_failed_listeners(&self) {
        let closed = self.ingress.failed_listeners().into_iter().collect();
        let state = self.member.state();
        let node = self.member.name.clone();

        let known = state.nodes.get(&node).and_then(|node| node.report.as_ref());
        if let Some(known) = known.filter(|report| report.closed != closed) {
            let report = Box::new(NodeReport {
                closed,
                ..known.clone()
            });
            self.member
                .write(Command::NodeReport { node, report })
                .await;
        }
    }

    async fn connected_replicas(&self, state: &ClusterState) -> BTreeSet<Ipv4Addr> {
        if !barrier::has_draining_ports(state) {
            return BTreeSet::new();
        }

        self.firewall
            .connected_replicas()
            .await
            .unwrap_or_else(|error| {
                tracing::warn!(subsystem = "firewall", %error, "failed to list connections");
                BTreeSet::new()
            })
    }
}

/// Returns the highest index that a barrier or a certificate order is waiting for.
fn newest_awaited_index(state: &ClusterState, node: &NodeName) -> Option<u64> {
    barrier::awaited_index(state, node)
        .max(barrier::awaited_for_openings(state, node))
        .max(certs::awaited_index(state, node))
}
