//! Decides when this node has a floating address, and when it announces it.
//!
//! The lease is the lifetime of the address in the kernel. A daemon that is dead, frozen or cut off
//! does not renew it, so giving the address up takes no action.

use std::net::IpAddr;
use std::time::Duration;

use serde::Deserialize;

use crate::cluster::floating::{FloatingOffer, FloatingRecord, FloatingStep};
use crate::cluster::queries::floating::RESTART_GRACE;
use crate::cluster::state::ClusterState;
use crate::id::NodeName;

/// The interval between renewals.
pub const RENEW_INTERVAL: Duration = Duration::from_millis(500);
/// The time for which a former holder serves clients that have yet to see the announcement.
pub const LINGER: Duration = Duration::from_secs(1);
/// The lifetime of an address, which outlasts an election.
const LEASE: Duration = Duration::from_secs(3);
/// The lifetime where no two nodes compete on a link, which outlasts a restart of the daemon.
const LONG_LEASE: Duration = Duration::from_secs(30);
/// Each renewal is announced for this long, since the former holder answers until its lease ends.
const BURST: Duration = Duration::from_secs(8);
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(5);
/// A provider may execute the former holder's request after this node's, so the hook runs again.
const SECOND_HOOK_AFTER: Duration = Duration::from_secs(60);
const HOOK_INTERVAL: Duration = Duration::from_secs(600);
const RETRY_AFTER: Duration = Duration::from_secs(10);
const REFUSAL_RETRY_AFTER: Duration = Duration::from_secs(60);
const PROBE_INTERVAL: Duration = Duration::from_secs(5);
const MAX_REASON: usize = 300;

/// An entry of `floating_addresses` in `jacod.yaml`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an entry like {address: 192.0.2.10}")]
pub struct FloatingSettings {
    pub address: IpAddr,
    /// By default, the interface whose network contains the address, or `lo` with a hook.
    pub interface: Option<String>,
    /// The hook that moves the address at a provider: a program and its first arguments.
    pub command: Option<Vec<String>>,
}

impl FloatingSettings {
    /// Creates the settings of an address on the hosts' own network.
    pub fn new(address: IpAddr) -> Self {
        Self {
            address,
            interface: None,
            command: None,
        }
    }
}

/// The outcome of asking the leader whether the local state is current.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuorumContact {
    Current,
    /// The leader is reachable and has not refused, but the read is slow, as with a busy disk.
    Slow,
    Lost,
}

/// The work on one address in one pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FloatingWork {
    /// Add the address, or renew it, with this lifetime.
    pub lease: Option<Duration>,
    /// Begin or continue an announcement for this turn. Any other must be cancelled.
    pub announce: Option<u64>,
    pub release: bool,
}

/// One daemon's memory of an address. Its times count from the start of the daemon.
#[derive(Clone, Debug)]
pub struct FloatingClaim {
    node: NodeName,
    address: IpAddr,
    has_hook: bool,
    obstacle: Option<String>,
    refusal: Option<(Duration, String)>,
    /// The time at which another machine last answered a probe, and its hardware address.
    rival: Option<(Duration, String)>,
    /// The time of the last renewal, and its lifetime.
    renewed: Option<(Duration, Duration)>,
    is_released: bool,
    announced: Option<Announcements>,
    failure: Option<(Duration, FloatingOffer)>,
}

#[derive(Clone, Copy, Debug)]
struct Announcements {
    turn: u64,
    first: Duration,
    last: Duration,
}

impl FloatingClaim {
    /// Creates the claim of a daemon that has just started.
    pub fn new(node: NodeName, settings: &FloatingSettings) -> Self {
        Self {
            node,
            address: settings.address,
            has_hook: settings.command.is_some(),
            obstacle: None,
            refusal: None,
            rival: None,
            renewed: None,
            is_released: false,
            announced: None,
            failure: None,
        }
    }

    /// Returns true if the link must be asked for another owner before [`Self::plan`]. Only the
    /// cluster's first claim asks: later the former holder would answer, and clients are waiting.
    pub fn needs_probe(&self, state: &ClusterState, now: Duration) -> bool {
        let record = FloatingRecord::of(state, self.address);
        let is_due = match &self.rival {
            Some((at, _)) => now >= *at + PROBE_INTERVAL,
            None => record.is_holder(&self.node) && self.renewed.is_none(),
        };

        is_due && !self.has_hook && record.announced.is_none()
    }

    /// Records the hardware address that has answered a probe, if any.
    pub fn record_probe(&mut self, rival: Option<String>, now: Duration) {
        self.rival = rival.map(|hardware| (now, hardware));
    }

    /// Returns the work that is due. `obstacle` is the reason why the host cannot have the address.
    pub fn plan(
        &mut self,
        state: &ClusterState,
        obstacle: Option<String>,
        contact: QuorumContact,
        now: Duration,
    ) -> FloatingWork {
        let record = FloatingRecord::of(state, self.address);
        self.refusal
            .take_if(|(at, _)| now >= *at + REFUSAL_RETRY_AFTER);
        self.rival.take_if(|_| record.announced.is_some());
        let refusal = self.refusal.clone().map(|(_, reason)| reason);
        self.obstacle = obstacle.or(refusal).or_else(|| self.conflict(state));

        if self.obstacle.is_some() || !record.belongs_on(&self.node) {
            let linger = if self.has_hook { LONG_LEASE } else { LINGER };
            let is_due = self.renewed.is_none_or(|(at, _)| now >= at + linger);
            let release = is_due && !self.is_released;

            self.is_released |= release;
            self.announced = None;
            return FloatingWork {
                release,
                ..FloatingWork::default()
            };
        }

        let lease = self.lease(state, &record, contact, now);
        if let Some(lifetime) = lease {
            self.renewed = Some((now, lifetime));
            self.is_released = false;
        }

        let announces = contact == QuorumContact::Current
            && record.is_holder(&self.node)
            && self.is_announcement_due(record.turn, now);
        FloatingWork {
            lease,
            announce: announces.then_some(record.turn),
            release: false,
        }
    }

    /// Records that the kernel has refused the address.
    pub fn record_refusal(&mut self, reason: String, now: Duration) {
        self.refusal = Some((now, reason));
    }

    /// Records the outcome of an announcement.
    pub fn record_announcement(&mut self, turn: u64, outcome: Result<(), String>, now: Duration) {
        self.failure = outcome.err().map(|reason| {
            let reason = reason.chars().take(MAX_REASON).collect();
            (now, FloatingOffer::Failed { turn, reason })
        });

        if self.failure.is_none() {
            let first = self.announced_in(turn).map_or(now, |earlier| earlier.first);
            self.announced = Some(Announcements {
                turn,
                first,
                last: now,
            });
        }
    }

    /// Returns the next fact that the state lacks.
    pub fn report(&self, state: &ClusterState, is_leaving: bool) -> Option<FloatingStep> {
        let record = FloatingRecord::of(state, self.address);
        let turn = record.turn;
        if self.announced_in(turn).is_some() && !record.is_settled() {
            return Some(FloatingStep::Announced { turn });
        }

        let offer = match (&self.obstacle, &self.failure) {
            _ if is_leaving => FloatingOffer::Leaving,
            (Some(reason), _) => FloatingOffer::Unfit(reason.clone()),
            (None, Some((_, failed))) => failed.clone(),
            (None, None) => FloatingOffer::Ready,
        };
        // A drill must not take the address of production.
        let offer = (!state.is_drill()).then_some(offer);

        (record.offers.get(&self.node) != offer.as_ref()).then_some(FloatingStep::Offer(offer))
    }

    fn conflict(&self, state: &ClusterState) -> Option<String> {
        if let Some((_, hardware)) = &self.rival {
            return Some(format!("another machine ({hardware}) has it"));
        }

        let mut nodes = state.nodes.values();
        let owner = nodes.find(|node| node.addresses().any(|own| own == self.address))?;

        Some(format!("it is a fixed address of {}", owner.name))
    }

    fn lease(
        &self,
        state: &ClusterState,
        record: &FloatingRecord,
        contact: QuorumContact,
        now: Duration,
    ) -> Option<Duration> {
        let has_lease = self
            .renewed
            .is_some_and(|(at, lifetime)| now < at + lifetime);
        let is_last_running = record.is_last_running(&self.node);

        // A provider sends clients to one host, however many have the address. The last running
        // node needs no majority either, or two nodes could not restart their only voter.
        if self.has_hook || record.offers.len() == 1 || is_last_running && has_lease {
            return Some(LONG_LEASE);
        }

        let lifetime = if record.awaits_restart(state, self.address, &self.node) {
            RESTART_GRACE + LINGER
        } else {
            LEASE
        };
        match contact {
            QuorumContact::Current => Some(lifetime),
            QuorumContact::Slow => has_lease.then_some(lifetime),
            QuorumContact::Lost => None,
        }
    }

    fn announced_in(&self, turn: u64) -> Option<Announcements> {
        self.announced.filter(|announced| announced.turn == turn)
    }

    fn is_announcement_due(&self, turn: u64, now: Duration) -> bool {
        if let Some((failed_at, _)) = self.failure {
            return now >= failed_at + RETRY_AFTER;
        }
        let Some(Announcements { first, last, .. }) = self.announced_in(turn) else {
            return true;
        };

        let interval = if self.has_hook && first == last {
            SECOND_HOOK_AFTER
        } else if self.has_hook {
            HOOK_INTERVAL
        } else if last < first + BURST {
            Duration::ZERO
        } else {
            ANNOUNCE_INTERVAL
        };
        now >= last + interval
    }
}
