//! The loop that runs every reconciler: wait, take a snapshot, reconcile, record the result and
//! back off.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::OptionFuture;
use jaco_core::cluster::ClusterState;
use jaco_core::node::health::supervision::IO_DEADLINE;
use tokio::time::{Instant, sleep};

use super::monitor::Supervisor;
use crate::member::LocalMember;

const UPGRADE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A loop that brings one part of the host or the cluster in line with the replicated state.
#[async_trait]
pub(crate) trait Reconciler: Send + 'static {
    const SPEC: LoopSpec;

    /// The reason why a pass failed. It appears in the journal and in `jaco doctor`.
    type Error: Display + Send;

    /// Runs once, before the first pass and before the state is current.
    async fn prepare(&mut self) {}

    /// Waits for an additional event that triggers a pass. Must be cancel-safe.
    async fn woken(&mut self) {
        std::future::pending::<()>().await;
    }

    /// Runs one pass and returns the maximum time until the next one.
    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, Self::Error>;
}

/// The name and schedule of a reconciler.
pub(crate) struct LoopSpec {
    /// The name used in metrics, the journal and `jaco doctor`.
    pub(crate) name: &'static str,
    /// The `subsystem` field of its log lines.
    pub(crate) subsystem: &'static str,
    pub(crate) wake: Wake,
    pub(crate) reads: Reads,
    /// The delay after each wake-up, which batches changes.
    pub(crate) debounce: Duration,
    /// The minimum time between the starts of two passes.
    pub(crate) min_interval: Duration,
    /// The delay after the first failed pass.
    pub(crate) retry_after: Duration,
    /// The maximum time that a pass may run without progress.
    pub(crate) deadline: Duration,
    /// True if the loop waits for the end of an upgrade, during which its commands are refused.
    pub(crate) waits_for_upgrade: bool,
    /// False if the loop must run until a removed node restarts.
    pub(crate) is_halted_at_removal: bool,
}

/// The events that start a pass, in addition to [`Reconciler::woken`].
#[derive(PartialEq, Eq)]
pub(crate) enum Wake {
    Timer,
    TimerOrStateChange,
    /// Also the election of this member, which the state does not show.
    TimerStateChangeOrElection,
}

/// The state that the first pass requires.
#[derive(PartialEq, Eq)]
pub(crate) enum Reads {
    /// The local state, even if it is stale. The loop works without a leader.
    LocalState,
    /// A state that includes everything committed before the daemon started. Required by loops that
    /// remove anything.
    CurrentState,
}

impl LoopSpec {
    /// Returns a spec with the default schedule.
    pub(crate) const fn new(name: &'static str, subsystem: &'static str) -> Self {
        Self {
            name,
            subsystem,
            wake: Wake::TimerOrStateChange,
            reads: Reads::LocalState,
            debounce: Duration::ZERO,
            min_interval: Duration::ZERO,
            retry_after: Duration::from_secs(1),
            deadline: IO_DEADLINE,
            waits_for_upgrade: false,
            is_halted_at_removal: true,
        }
    }
}

impl Supervisor {
    /// Runs a reconciler until the daemon stops.
    pub(crate) fn spawn_loop<R: Reconciler>(self: &Arc<Self>, member: &LocalMember, reconciler: R) {
        let this = Arc::clone(self);
        let work = Box::pin(Arc::clone(self).run(member.clone(), reconciler));

        self.spawn_forever(R::SPEC.name, async move {
            if R::SPEC.is_halted_at_removal {
                this.unless_halted(work).await;
            } else {
                work.await;
            }
        });
    }

    async fn run<R: Reconciler>(self: Arc<Self>, member: LocalMember, mut reconciler: R) {
        let spec @ LoopSpec { name, deadline, .. } = R::SPEC;
        self.with_deadline(name, String::new(), deadline, reconciler.prepare())
            .await;
        if spec.reads == Reads::CurrentState {
            member.caught_up().await;
        }

        loop {
            let began = Instant::now();
            let state = member.state();
            if spec.waits_for_upgrade && member.consensus.status().awaits_upgrade {
                member
                    .changed_after(state.index, UPGRADE_CHECK_INTERVAL)
                    .await;
                continue;
            }

            let elected = (spec.wake == Wake::TimerStateChangeOrElection).then(|| {
                let status = member.consensus.status();
                let led_term = if status.is_leader() { status.term } else { 0 };
                member.consensus.elected_after(led_term)
            });

            let pass = reconciler.reconcile(&state);
            let result = self
                .with_deadline(name, String::new(), deadline, pass)
                .await;
            self.report(&spec, result.as_ref().err().map(ToString::to_string));

            let (timeout, min_interval) = match result {
                Ok(timeout) => (timeout, spec.min_interval),
                // Frequent state changes must not make a failing loop spin.
                Err(_) => (
                    self.status().retry_delay(name, spec.retry_after),
                    spec.retry_after,
                ),
            };

            let changed = member.consensus.applied_after(state.index);
            // An idle loop must not keep an old snapshot in memory.
            drop(state);
            tokio::select! {
                biased;
                // First, so that frequent changes cannot starve it.
                () = reconciler.woken() => {}
                () = sleep(timeout) => {}
                () = changed, if spec.wake != Wake::Timer => {}
                Some(()) = OptionFuture::from(elected) => {}
                () = self.faults.requested(name) => {}
            }

            let pause = min_interval
                .saturating_sub(began.elapsed())
                .max(spec.debounce);
            if !pause.is_zero() {
                sleep(pause).await;
            }
        }
    }

    /// Records the result of a pass, and logs it unless it repeats the previous one.
    fn report(&self, spec: &LoopSpec, error: Option<String>) {
        let LoopSpec {
            name, subsystem, ..
        } = *spec;
        if !self.record(name, error.clone()) {
            return;
        }

        match error {
            Some(error) => tracing::warn!(subsystem, "loop" = name, error, "loop failed; retrying"),
            None => tracing::info!(subsystem, "loop" = name, "loop recovered"),
        }
    }
}
