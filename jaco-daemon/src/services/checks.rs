//! Network self-test: runs the checks that `jaco_core` defines for this node.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::{join_all, select_ok};
use jaco_core::cluster::addresses::Scope;
use jaco_core::network::checks::{self, Check, CheckOutcome, Tables};
use jaco_core::network::firewall::LocalFirewallInputs;
use jaco_core::network::view::check::{CheckKind, CheckRow};
use jaco_core::network::{bridges, mesh, round_trip};
use jaco_core::ports::{
    BridgeNetworks, Firewall, HostError, HostNetwork, Mesh, Probe, RuntimeError, SelfCheck,
};
use tokio::time::Instant;

use crate::member::LocalMember;
use crate::ports::LocalHost;
use crate::services::hosts::Hosts;
use crate::signals::Signals;

/// Number of times that the host's tables are compared before a difference is reported.
const TABLE_CHECKS: u32 = 10;
const TABLE_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Maximum time to wait for the engine's list of networks. `jaco doctor` waits for it.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(3);

/// Number of echo requests that measure the round trip to a node.
const ROUND_TRIPS: usize = 3;

/// The reason why the host's tables could not be read.
#[derive(Debug, thiserror::Error)]
enum ObserveError {
    #[error(transparent)]
    Host(#[from] HostError),
    #[error(transparent)]
    Engine(#[from] RuntimeError),
    #[error("Docker has not responded within {} s", ENGINE_TIMEOUT.as_secs())]
    SilentEngine,
}

/// Runs the network checks of one member.
pub(crate) struct MemberChecks {
    pub(crate) member: LocalMember,
    pub(crate) configured: LocalFirewallInputs,
    pub(crate) bridges: Arc<dyn BridgeNetworks>,
    pub(crate) mesh: Arc<dyn Mesh>,
    pub(crate) host: Arc<dyn HostNetwork>,
    pub(crate) facts: Arc<dyn LocalHost>,
    pub(crate) firewall: Arc<dyn Firewall>,
    pub(crate) hosts: Arc<Hosts>,
    pub(crate) signals: Arc<Signals>,
    pub(crate) probe: Arc<dyn Probe>,
}

#[async_trait]
impl SelfCheck for MemberChecks {
    async fn check(&self) -> Vec<CheckRow> {
        let state = self.member.consensus.snapshot();
        let node = &self.member.name;
        let mut wanted = checks::desired(&state, node);
        // The fallback MTU is irrelevant: without the interface, every echo fails.
        checks::fit(
            &mut wanted,
            self.facts.mesh_mtu().await.unwrap_or(mesh::MTU),
        );

        let bridges = &bridges::interfaces(&state);
        let outcomes = join_all(wanted.iter().map(|check| self.seen(check, bridges))).await;

        // Round trips are measured last, since the other checks would prolong them.
        let rows = wanted.iter().zip(outcomes).map(|(check, seen)| async move {
            let mut row = checks::row(node, check, &seen);

            if let Check::Echo { address, .. } = check
                && row.check == CheckKind::Mesh
                && row.ok
                && let Some(measured) = self.round_trip(*address).await
            {
                round_trip::add_to(&mut row, measured);
            }
            row
        });
        join_all(rows).await
    }
}

impl MemberChecks {
    /// Returns the shortest of a few round trips, since a lost packet or a busy host prolongs one.
    async fn round_trip(&self, to: Ipv4Addr) -> Option<Duration> {
        let timed = (0..ROUND_TRIPS).map(|_| async {
            let sent_at = Instant::now();
            let echoed = self.probe.echo(to, checks::SMALL_PROBE_BYTES).await;
            echoed.map(|()| sent_at.elapsed())
        });
        let (first, _) = select_ok(timed.map(Box::pin)).await.ok()?;
        Some(first)
    }

    async fn seen(&self, check: &Check, bridges: &BTreeMap<Scope, String>) -> CheckOutcome {
        let failed = |error: HostError| CheckOutcome::Failed(error.to_string());
        match check {
            Check::Echo { address, size, .. } => {
                let echoed = self.probe.echo(*address, *size).await;
                echoed.map_or_else(failed, |()| CheckOutcome::Fine)
            }
            Check::Name {
                scope,
                resolver,
                name,
                address,
            } => {
                let Some(bridge) = bridges.get(scope) else {
                    return CheckOutcome::Failed("the network has no bridge".to_owned());
                };
                let found = self.probe.resolve_as(bridge, *address, *resolver, name);
                let found = match found.await {
                    Err(HostError::Unavailable(_)) => self.probe.resolve(*resolver, name).await,
                    found => found,
                };
                found.map_or_else(failed, CheckOutcome::Addresses)
            }
            Check::Containers {
                address,
                from,
                bridge,
                ..
            } => {
                let echoed = match self.probe.echo_as(bridge, *from, *address).await {
                    Err(HostError::Unavailable(_)) => {
                        self.probe.echo(*address, checks::SMALL_PROBE_BYTES).await
                    }
                    echoed => echoed,
                };
                echoed.map_or_else(failed, |()| CheckOutcome::Fine)
            }
            Check::Isolation => match self
                .signals
                .isolation_ready(self.member.state().index)
                .await
            {
                Ok(()) => CheckOutcome::Fine,
                Err(error) => CheckOutcome::Failed(error.to_string()),
            },
            Check::Tables => self.tables().await,
        }
    }

    /// Compares the host's tables with the desired state. Retries, because a recent change may not
    /// have been applied yet.
    async fn tables(&self) -> CheckOutcome {
        let mut seen = CheckOutcome::Fine;
        for _ in 0..TABLE_CHECKS {
            seen = match self.differences().await {
                Ok(differences) if differences.is_empty() => return CheckOutcome::Fine,
                Ok(differences) => CheckOutcome::Failed(differences.join("; ")),
                Err(reason @ ObserveError::SilentEngine) => {
                    return CheckOutcome::Failed(reason.to_string());
                }
                Err(reason) => CheckOutcome::Failed(reason.to_string()),
            };
            tokio::time::sleep(TABLE_CHECK_INTERVAL).await;
        }
        seen
    }

    async fn differences(&self) -> Result<Vec<String>, ObserveError> {
        let member = &self.member;
        let state = member.consensus.snapshot();
        let hosts = self.hosts.addresses(&state).await;
        let cluster = member.cluster();
        let bridges = tokio::time::timeout(ENGINE_TIMEOUT, self.bridges.observe(&cluster));
        let bridges = bridges.await.map_err(|_| ObserveError::SilentEngine)?;
        let found = Tables {
            peers: self.mesh.observe().await?,
            routes: self.host.routes().await?,
            bridges: bridges?,
            ruleset: self.firewall.observe().await?,
        };

        let resolve = |host: &str| hosts.get(host).copied();
        let mut differences = checks::differences(
            &state,
            &member.name,
            &member.local_rules(&self.configured),
            resolve,
            &found,
        );
        differences.extend(self.firewall.observe_port_passage().await?.obstacle());
        Ok(differences)
    }
}
