//! Reports to the cluster what a running copy waits for.
//!
//! The waits happen deep inside a copy, so they register with a watch that is local to its task.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::{Arc, Weak};
use std::time::Duration;

use jaco_core::cluster::copy_delays::{CopyDelay, CopyPurpose};
use jaco_core::cluster::volume_copies::CopyEvent;
use jaco_core::id::DeploymentName;
use jaco_core::time::{Timestamp, format_duration};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::member::LocalMember;

/// The interval between checks, and the age from which a wait is reported.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The interval at which a transfer with a deadline reports, even without a change.
const RENEW_INTERVAL: Duration = Duration::from_secs(10);
/// The age from which a file call without a response counts as failing.
const SILENCE_LIMIT: Duration = Duration::from_secs(20);
/// Maximum length of a reported error, in characters.
const MAX_ERROR: usize = 500;

tokio::task_local! {
    static WAITS: Mutex<Vec<Weak<CopyWait>>>;
}

/// A file call or a pause, which lasts until this is dropped.
pub(super) struct CopyWait {
    since: Instant,
    delay: Mutex<CopyDelay>,
}

impl CopyWait {
    pub(super) fn for_call() -> Arc<Self> {
        Self::register(None)
    }

    pub(super) fn for_pause(until: Timestamp) -> Arc<Self> {
        Self::register(Some(until))
    }

    pub(super) fn set_error(&self, error: &impl ToString) {
        self.delay.lock().error = Some(format!("{:.MAX_ERROR$}", error.to_string()));
    }

    fn register(paused_until: Option<Timestamp>) -> Arc<Self> {
        let wait = Arc::new(Self {
            since: Instant::now(),
            delay: Mutex::new(CopyDelay {
                error: None,
                paused_until,
            }),
        });

        // The calls of the API have no watch.
        let _ = WAITS.try_with(|waits| waits.lock().push(Arc::downgrade(&wait)));
        wait
    }
}

/// The copy that is watched.
pub(crate) struct CopyWatch<'a> {
    pub(crate) member: &'a LocalMember,
    pub(crate) deployment: &'a DeploymentName,
    pub(crate) volumes: BTreeSet<String>,
    pub(crate) purpose: CopyPurpose,
}

impl CopyWatch<'_> {
    /// Runs `work`, and keeps the cluster's record of its delays current.
    pub(crate) async fn run<T>(self, work: impl Future<Output = T>) -> T {
        let watched = async {
            tokio::select! {
                biased;
                outcome = work => outcome,
                never = self.report_delays() => match never {},
            }
        };
        let outcome = WAITS.scope(Mutex::default(), watched).await;

        self.report(CopyDelay::default(), false).await;
        outcome
    }

    async fn report_delays(&self) -> Infallible {
        let mut renew_at = Instant::now();
        loop {
            sleep(CHECK_INTERVAL).await;

            let is_renewal = renew_at <= Instant::now() && self.has_deadline();
            if is_renewal {
                renew_at = Instant::now() + RENEW_INTERVAL;
            }
            self.report(WAITS.with(current_delay), is_renewal).await;
        }
    }

    fn has_deadline(&self) -> bool {
        let state = self.member.state();
        self.volumes.iter().any(|volume| {
            let transfer = state.volume_copies.transfer(self.deployment, volume);
            transfer.is_some_and(|(_, transfer)| transfer.deadline.is_some())
        })
    }

    async fn report(&self, delay: CopyDelay, is_renewal: bool) {
        let state = self.member.state();
        let is_recorded = self.volumes.iter().all(|volume| {
            let record = state.volume_copies.record(self.deployment, volume);
            let recorded = record.and_then(|record| record.delays.get(&self.purpose));
            recorded.cloned().unwrap_or_default() == delay
        });

        if is_renewal || !is_recorded {
            let event = CopyEvent::Working {
                volumes: self.volumes.clone(),
                purpose: self.purpose,
                delay,
            };
            self.member
                .write(self.member.copy_report(self.deployment, event))
                .await;
        }
    }
}

fn current_delay(waits: &Mutex<Vec<Weak<CopyWait>>>) -> CopyDelay {
    let mut waits = waits.lock();
    waits.retain(|wait| wait.strong_count() > 0);

    let mut current = CopyDelay::default();
    for wait in waits.iter().filter_map(Weak::upgrade) {
        let age = wait.since.elapsed();
        let mut delay = wait.delay.lock().clone();
        if age >= SILENCE_LIMIT && delay == CopyDelay::default() {
            delay.error = Some(format!(
                "no response for {}",
                format_duration(SILENCE_LIMIT)
            ));
        }

        if age >= CHECK_INTERVAL {
            current.error = current.error.or(delay.error);
            current.paused_until = current.paused_until.or(delay.paused_until);
        }
    }
    current
}
