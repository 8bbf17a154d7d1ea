//! Firewall driver: keeps the nftables table in sync with the state and reports the isolation
//! status.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::node::Isolation;
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::network::firewall::{
    self, FirewallBasis, FirewallStep, LocalFirewallInputs, Ruleset,
};
use jaco_core::network::forwarding::{AddressForward, forwards};
use jaco_core::node::health::intervals::{
    FIREWALL_DEBOUNCE, FIREWALL_RETRY_AFTER, RESYNC_INTERVAL,
};
use jaco_core::ports::{Firewall, HostError};
use tokio::sync::watch;
use tokio::time::Instant;

use super::resync::Resync;
use crate::member::LocalMember;
use crate::ports::LocalHost;
use crate::services::hosts::Hosts;
use crate::signals::Signals;
use crate::supervisor::{LoopSpec, Reads, Reconciler};

/// Time that the previous run's table stays in place while no leader is known.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// The time for which the connections to a former primary are reset, and the interval. The rules
/// for published ports may change a little later.
const RESET_TIME: Duration = Duration::from_secs(2);
const RESET_INTERVAL: Duration = Duration::from_millis(250);

pub(super) struct FirewallLoop {
    pub(super) member: LocalMember,
    pub(super) configured: LocalFirewallInputs,
    pub(super) facts: Arc<dyn LocalHost>,
    pub(super) firewall: Arc<dyn Firewall>,
    pub(super) hosts: Arc<Hosts>,
    pub(super) signals: Arc<Signals>,
    pub(super) preview_entrances: watch::Receiver<Vec<SocketAddrV4>>,
    pub(super) redirects_dns: bool,
    pub(super) resync: Resync,
    /// The table that was last loaded and read back.
    pub(super) verified: Option<Ruleset>,
    /// The inputs of that table.
    pub(super) inputs: Option<(FirewallBasis, Vec<AddressForward>)>,
    /// True if another program may have changed the table since then.
    pub(super) is_suspect: bool,
    /// The forwards for which misdirected flows were last forgotten.
    pub(super) redirected: Option<Vec<AddressForward>>,
    /// True if that attempt has failed.
    pub(super) has_stale_flows: bool,
    /// The addresses of former primaries, and the time at which they last changed.
    pub(super) resets: Option<(BTreeSet<Ipv4Addr>, Instant)>,
}

#[async_trait]
impl Reconciler for FirewallLoop {
    const SPEC: LoopSpec = LoopSpec {
        reads: Reads::CurrentState,
        retry_after: FIREWALL_RETRY_AFTER,
        ..LoopSpec::new("firewall", "firewall")
    };
    type Error = HostError;

    async fn prepare(&mut self) {
        if tokio::time::timeout(LEADER_TIMEOUT, self.member.caught_up())
            .await
            .is_err()
        {
            self.load_permissive_table().await;
        }
    }

    async fn woken(&mut self) {
        tokio::select! {
            biased;
            () = self.firewall.changed() => {}
            Ok(()) = self.preview_entrances.changed() => return,
        }
        self.is_suspect = true;
        tokio::time::sleep(FIREWALL_DEBOUNCE).await;
    }

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, HostError> {
        if self.resync.is_due() {
            self.hosts.refresh();
            self.is_suspect = true;
        }

        let local = self.member.local_rules(&self.configured);
        let hosts = self.hosts.addresses(state).await;
        let Some(basis) = FirewallBasis::of(state, &local, |host| hosts.get(host).copied()) else {
            return Ok(RESYNC_INTERVAL);
        };
        let basis =
            basis.with_preview_entrances(state, &self.preview_entrances.borrow_and_update());
        let inputs = (basis, forwards(state, &self.member.name));
        if std::mem::take(&mut self.is_suspect) || self.inputs.as_ref() != Some(&inputs) {
            let table = match (&self.inputs, &self.verified) {
                (Some((basis, _)), Some(verified)) if *basis == inputs.0 => {
                    verified.clone().without_forwards()
                }
                _ => self.with_dns(inputs.0.table()),
            };
            let wanted = self.with_forwards(table, state);
            let isolation = firewall::isolation(&self.load(&wanted).await);
            self.signals.set_isolation(isolation.clone());
            if let Isolation::Unavailable { reason, .. } = isolation {
                self.verified = None;
                self.inputs = None;
                self.signals.isolated_at.send_replace(None);
                return Err(HostError::Failed(reason));
            }
            self.verified = Some(wanted);
            self.inputs = Some(inputs);
        }

        self.signals.isolated_at.send_replace(Some(state.index));
        self.forget_misdirected_flows(state).await;
        if self.reset_connections(state).await {
            return Ok(RESET_INTERVAL);
        }

        // Ports opened for an unknown leader must close soon after a leader is known, even if the
        // state does not change.
        Ok(if local == self.configured && !self.has_stale_flows {
            self.resync.left()
        } else {
            FIREWALL_RETRY_AFTER
        })
    }
}

impl FirewallLoop {
    fn with_dns(&self, table: Ruleset) -> Ruleset {
        if self.redirects_dns {
            table.with_dns_redirect()
        } else {
            table
        }
    }

    fn with_forwards(&self, table: Ruleset, state: &ClusterState) -> Ruleset {
        let table = table.with_forwards(state, &self.member.name);
        if self.facts.has_bridge_netfilter() {
            table
        } else {
            table.with_masqueraded_forwards()
        }
    }

    async fn forget_misdirected_flows(&mut self, state: &ClusterState) {
        let Some(cluster) = &state.cluster else {
            return;
        };

        let forwards = forwards(state, &self.member.name);
        if self.redirected.as_ref() == Some(&forwards) && !self.has_stale_flows {
            return;
        }

        let redirected = self
            .firewall
            .forget_misdirected_flows(&forwards, cluster.ipam_pool);
        let outcome = redirected.await;
        let is_retry = std::mem::replace(&mut self.has_stale_flows, outcome.is_err());
        if !is_retry && let Err(error) = outcome {
            tracing::warn!(subsystem = "firewall", %error, "failed to forget old flows");
        }
        self.redirected = Some(forwards);
    }

    /// Ends the connections to former primaries. Returns true if that must be repeated.
    async fn reset_connections(&mut self, state: &ClusterState) -> bool {
        let former = state.former_primaries();
        self.resets.take_if(|(known, _)| *known != former);

        let (former, since) = self.resets.get_or_insert_with(|| (former, Instant::now()));
        let is_due = !former.is_empty() && since.elapsed() < RESET_TIME;
        if is_due && let Err(error) = self.firewall.reset_connections(former).await {
            tracing::warn!(subsystem = "firewall", %error, "failed to reset connections");
        }
        is_due
    }

    /// Loads the last known table with the control plane open. The current leader may have joined
    /// while this node was down, and must be able to reach it.
    async fn load_permissive_table(&self) {
        let state = self.member.state();
        let hosts = self.hosts.addresses(&state).await;
        let resolve = |host: &str| hosts.get(host).copied();
        let local = self.configured.clone().without_known_leader();

        // With no networks there is nothing to filter, but the previous run's table may still be
        // loaded.
        let open = firewall::desired(&state, &local, resolve)
            .map(|table| self.with_forwards(self.with_dns(table), &state))
            .unwrap_or_default();

        match self.load(&open).await {
            // A node that stays alone may now start its containers.
            Ok(left) if left.is_empty() && state.cluster.is_some() => {
                self.signals.isolated_at.send_replace(Some(state.index));
            }
            Ok(_) => {}
            Err(error) => {
                tracing::warn!(subsystem = "firewall", %error, "failed to open the control-plane \
                    ports");
            }
        }
    }

    /// Loads the table unless it is already correct. Returns the remaining differences.
    async fn load(&self, wanted: &Ruleset) -> Result<Vec<String>, HostError> {
        let found = self.firewall.observe().await?;
        let step = firewall::step(wanted, self.verified.as_ref(), &found);
        if step == FirewallStep::Nothing {
            return Ok(Vec::new());
        }

        self.firewall.replace(wanted).await?;
        let left = wanted.differences(&self.firewall.observe().await?);

        if let FirewallStep::Repair(diff) = step
            && left.is_empty()
        {
            tracing::warn!(
                subsystem = "firewall",
                ?diff,
                "nftables table was modified externally; restored"
            );
            let node = self.member.name.clone();
            self.member
                .write(Command::IsolationRepaired { node, diff })
                .await;
        }
        Ok(left)
    }
}
