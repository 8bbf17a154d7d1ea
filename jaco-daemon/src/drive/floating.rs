//! Drivers of floating addresses: the leader assigns them, and each node holds its own.

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::{BoxFuture, join_all};
use jaco_core::cluster::floating::{FloatingOffer, FloatingStep};
use jaco_core::cluster::node_findings::NodeFinding;
use jaco_core::cluster::queries::failure_detection::LEADER_PROBE_TIMEOUT;
use jaco_core::cluster::{self, ClusterState, Command};
use jaco_core::id::NodeName;
use jaco_core::network::floating::{
    FloatingClaim, FloatingWork, LINGER, QuorumContact, RENEW_INTERVAL,
};
use jaco_core::node::health::intervals::RESYNC_INTERVAL;
use jaco_core::node::health::supervision::COMPUTE_DEADLINE;
use jaco_core::ports::HostError;
use jaco_core::ports::consensus::MemberProbe;
use jaco_core::ports::floating_address::FloatingAddress;
use tokio::time::{Instant, sleep, timeout};

use crate::member::LocalMember;
use crate::signals::Signals;
use crate::supervisor::{LoopSpec, Reconciler, Supervisor, TaskSet, Wake};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Longer than a leader without a majority takes to refuse a read, and shorter than a lease.
const READ_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The time for which a handover waits for a leader.
const ELECTION_WAIT: Duration = Duration::from_secs(2);
/// The time that a pass waits for an announcement. A slow hook continues in later passes.
const ANNOUNCE_WAIT: Duration = Duration::from_millis(50);

pub(super) struct FloatingAssignLoop {
    pub(super) member: LocalMember,
    /// The steps that the previous pass has planned.
    pub(super) planned: Vec<(IpAddr, FloatingStep)>,
}

#[async_trait]
impl Reconciler for FloatingAssignLoop {
    const SPEC: LoopSpec = LoopSpec {
        wake: Wake::TimerStateChangeOrElection,
        min_interval: POLL_INTERVAL,
        ..LoopSpec::new("floating_assign", "ingress")
    };
    type Error = Infallible;

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, Infallible> {
        let earlier = std::mem::take(&mut self.planned);
        if cluster::queries::floating::floating_addresses(state).is_empty() {
            return Ok(RESYNC_INTERVAL);
        }
        let status = self.member.consensus.status();
        if !status.is_leader() {
            return Ok(RESYNC_INTERVAL);
        }

        // A step must be planned twice, since all followers seem silent to a stalled leader.
        self.planned = cluster::queries::floating::plan(state, &status);
        for (address, step) in self.planned.iter().filter(|step| earlier.contains(step)) {
            let finding = NodeFinding::Floating(*address, step.clone());
            self.member
                .write_as_leader(Command::ReportOfNode(self.member.name.clone(), finding))
                .await;
        }
        Ok(POLL_INTERVAL)
    }
}

pub(crate) struct FloatingLoop {
    member: LocalMember,
    signals: Arc<Signals>,
    addresses: Vec<ClaimedAddress>,
    /// A slow write must not delay a renewal.
    reports: TaskSet<IpAddr>,
    started_at: Instant,
}

struct ClaimedAddress {
    port: Arc<dyn FloatingAddress>,
    claim: FloatingClaim,
    /// The announcement in progress, and its turn.
    announcing: Option<(u64, BoxFuture<'static, Result<(), HostError>>)>,
}

impl FloatingLoop {
    pub(crate) fn start(
        supervisor: &Arc<Supervisor>,
        member: &LocalMember,
        signals: &Arc<Signals>,
        ports: &[Arc<dyn FloatingAddress>],
    ) {
        let addresses = ports.iter().map(|port| ClaimedAddress {
            port: Arc::clone(port),
            claim: FloatingClaim::new(member.name.clone(), port.settings()),
            announcing: None,
        });

        let floating = Self {
            member: member.clone(),
            signals: Arc::clone(signals),
            addresses: addresses.collect(),
            reports: TaskSet::new(supervisor, "floating_report"),
            started_at: Instant::now(),
        };
        supervisor.spawn_loop(member, floating);
    }

    fn report(&mut self, address: IpAddr, step: FloatingStep) -> Result<(), &'static str> {
        if self.reports.busy().contains(&address) {
            return Ok(());
        }
        if let FloatingStep::Announced { turn } = step {
            tracing::info!(subsystem = "ingress", %address, turn, "took over floating address");
        }

        let member = self.member.clone();
        let command =
            Command::ReportOfNode(member.name.clone(), NodeFinding::Floating(address, step));
        self.reports
            .spawn(address, async move { member.write(command).await });
        Ok(())
    }
}

#[async_trait]
impl Reconciler for FloatingLoop {
    const SPEC: LoopSpec = LoopSpec {
        min_interval: POLL_INTERVAL,
        deadline: COMPUTE_DEADLINE,
        ..LoopSpec::new("floating", "ingress")
    };
    type Error = &'static str;

    async fn prepare(&mut self) {
        self.signals.ingress_ready(1).await;
    }

    async fn woken(&mut self) {
        self.reports.finished().await;
    }

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, Self::Error> {
        let node = self.member.name.clone();
        for address in cluster::queries::floating::offered_by(state, &node) {
            if !self
                .addresses
                .iter()
                .any(|own| own.port.settings().address == address)
            {
                self.report(address, FloatingStep::Offer(None))?;
            }
        }
        if self.addresses.is_empty() || self.member.consensus.fork().is_some() {
            return Ok(RESYNC_INTERVAL);
        }

        let holds_any = !cluster::queries::floating::held_by(state, &node).is_empty();
        let contact = if holds_any {
            ask_leader(&self.member).await
        } else {
            QuorumContact::Lost
        };
        let state = self.member.state();

        // The probes run together, since they delay the renewal of other addresses.
        let mut probes = Vec::new();
        for own in &mut self.addresses {
            let now = self.started_at.elapsed();
            if own.claim.needs_probe(&state, now) {
                probes.push(own.probe(now));
            }
        }
        join_all(probes).await;

        let mut steps = Vec::new();
        for own in &mut self.addresses {
            let obstacle = own.port.check().await.err().map(|error| error.to_string());
            let now = self.started_at.elapsed();
            let work = own.claim.plan(&state, obstacle, contact, now);
            own.execute(&node, work, now).await;

            let step = own
                .claim
                .report(&state, self.signals.is_leaving.load(Ordering::Relaxed));
            steps.extend(step.map(|step| (own.port.settings().address, step)));
        }

        for (address, step) in steps {
            self.report(address, step)?;
        }

        let is_expiring = holds_any && contact != QuorumContact::Current;
        Ok(if is_expiring {
            POLL_INTERVAL
        } else {
            RENEW_INTERVAL
        })
    }
}

impl ClaimedAddress {
    async fn probe(&mut self, now: Duration) {
        let address = self.port.settings().address;
        let rival = self.port.probe().await.unwrap_or_else(|error| {
            tracing::warn!(subsystem = "ingress", %address, %error, "failed to probe address");
            None
        });

        self.claim.record_probe(rival, now);
    }

    async fn execute(&mut self, node: &NodeName, work: FloatingWork, now: Duration) {
        let address = self.port.settings().address;
        self.announcing
            .take_if(|(turn, _)| Some(*turn) != work.announce);

        // No retry is needed, since the lease runs out.
        if work.release
            && let Err(error) = self.port.release().await
        {
            tracing::warn!(subsystem = "ingress", %address, %error, "failed to remove address");
        }
        if let Some(lifetime) = work.lease
            && let Err(error) = self.port.hold(lifetime).await
        {
            self.claim.record_refusal(error.to_string(), now);
            return;
        }
        let Some(turn) = work.announce else {
            return;
        };

        let (_, attempt) = self.announcing.get_or_insert_with(|| {
            let port = Arc::clone(&self.port);
            let node = node.clone();
            (turn, Box::pin(async move { port.announce(&node).await }))
        });
        let Ok(outcome) = timeout(ANNOUNCE_WAIT, attempt).await else {
            return;
        };

        self.announcing = None;
        if let Err(error) = &outcome {
            tracing::warn!(subsystem = "ingress", %address, %error, "failed to announce address");
        }
        self.claim
            .record_announcement(turn, outcome.map_err(|error| error.to_string()), now);
    }
}

async fn ask_leader(member: &LocalMember) -> QuorumContact {
    let asked_at = Instant::now();

    match timeout(READ_TIMEOUT, member.consensus.catch_up()).await {
        // A daemon that has started on a full disk has no leader, yet its reads succeed.
        _ if member.consensus.status().leader.is_none() => QuorumContact::Lost,
        // An answer that has waited for a frozen daemon proves nothing.
        Ok(Ok(())) if asked_at.elapsed() <= READ_TIMEOUT => QuorumContact::Current,
        Err(_) if reaches_leader(member).await => QuorumContact::Slow,
        _ => QuorumContact::Lost,
    }
}

/// Distinguishes a slow read from a partition in which this node only hears the leader.
async fn reaches_leader(member: &LocalMember) -> bool {
    let status = member.consensus.status();
    if status.is_leader() {
        return !status.is_cut_off();
    }

    let state = member.state();
    let Some(leader) = status.leader.and_then(|id| state.member(id)) else {
        return false;
    };
    let probe = member
        .consensus
        .probe_member(&leader.cluster_address, LEADER_PROBE_TIMEOUT);
    probe.await == MemberProbe::Accepted
}

/// Reports that this daemon is stopping, and waits until other nodes have its addresses. Returns at
/// once if none can take them.
pub(crate) async fn hand_over(member: &LocalMember, signals: &Signals) {
    let held = || cluster::queries::floating::held_by(&member.state(), &member.name);
    let before = held();

    // The loop would report this too, but its crash can be the reason for the stop.
    signals.is_leaving.store(true, Ordering::Relaxed);
    for address in cluster::queries::floating::offered_by(&member.state(), &member.name) {
        let step = FloatingStep::Offer(Some(FloatingOffer::Leaving));
        member.report(NodeFinding::Floating(address, step)).await;
    }

    let mut led_at = Instant::now();
    while cluster::queries::floating::is_handing_over(&member.state(), &member.name)
        && led_at.elapsed() < ELECTION_WAIT
    {
        if !member.consensus.status().is_cut_off() {
            led_at = Instant::now();
        }
        sleep(POLL_INTERVAL).await;
    }

    // The loop needs a pass to release an address, or to lengthen its lease.
    let is_kept = cluster::queries::floating::is_kept_for_restart(&member.state(), &member.name);
    if is_kept || held() != before {
        sleep(LINGER + RENEW_INTERVAL).await;
    }
}
