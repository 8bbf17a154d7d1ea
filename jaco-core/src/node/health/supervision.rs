//! Decides when a loop of the daemon is failing or stuck, and when the daemon must restart as a
//! result. See `docs/operations/restarts.md`.
//!
//! Deadlines count calls of [`Supervision::tick`], not wall time, so a suspended process or a clock
//! jump cannot make a healthy loop look stuck.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::backoff::Backoff;
use crate::cluster::node::HostProblem;
use crate::time::Timestamp;

/// The interval between two calls of [`Supervision::tick`].
pub const TICK: Duration = Duration::from_secs(1);
/// The longest time without progress for a pass that does no IO.
pub const COMPUTE_DEADLINE: Duration = Duration::from_secs(30);
/// The longest time without progress for a pass that does IO. One Docker call may take two minutes.
pub const IO_DEADLINE: Duration = Duration::from_secs(180);
/// The longest time without progress for slow work, such as starting a container with hooks.
pub const TASK_DEADLINE: Duration = Duration::from_secs(1_800);

/// The longest delay before a failed pass is retried, unless its loop starts with a longer one.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(5);
/// Time after which a continuously failing loop is reported.
const FAILING_AFTER: Duration = Duration::from_secs(60);
/// Time for which a crash is reported and delays further restarts.
const CRASH_WINDOW: Duration = Duration::from_secs(3_600);
/// The number of consecutive crashes of one loop that restart the daemon immediately.
const IMMEDIATE_RESTARTS: u32 = 2;
/// The back-off between restarts. A bug triggered by the state recurs after every restart, and the
/// delay keeps the ingress and API available so that an operator can change that state.
const RESTART_BACKOFF: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(300));
/// The maximum number of characters of an error in a node's report.
const MAX_ERROR_CHARS: usize = 200;

/// The reason why a loop no longer runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Crash {
    Panicked,
    /// The loop made no progress within its deadline.
    Hung,
    /// The loop returned, although it should run forever.
    Ended,
}

impl Crash {
    /// Returns the name used in logs and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Panicked => "panicked",
            Self::Hung => "hung",
            Self::Ended => "ended",
        }
    }
}

/// The crashes of one loop. Stored on disk, so that the next process can report them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CrashRecord {
    /// All crashes on this node, by cause.
    pub counts: BTreeMap<Crash, u64>,
    last: Crash,
    last_at: Timestamp,
    /// The number of consecutive crashes, each within `CRASH_WINDOW` of the previous one.
    consecutive: u32,
}

impl CrashRecord {
    fn is_recent(&self, now: Timestamp) -> bool {
        // A record from the far future was written with a wrong clock.
        now.since(self.last_at).max(self.last_at.since(now)) < CRASH_WINDOW
    }
}

/// The status of one loop, or of all tasks of one kind.
#[derive(Clone, Debug, Default)]
pub struct LoopStatus {
    /// The number of completed passes, including failed ones.
    pub passes: u64,
    /// The number of failed passes.
    pub errors: u64,
    /// The number of failed passes since the last successful one.
    pub consecutive_errors: u32,
    /// The time at which the last pass ended.
    pub last_run: Option<Timestamp>,
    /// The error of the last pass, if it failed.
    pub last_error: Option<String>,
    failing_for: Duration,
    has_crashed: bool,
    running: BTreeMap<u64, RunningPass>,
}

impl LoopStatus {
    /// Returns the longest time that a running pass has made no progress.
    pub fn stalled_for(&self) -> Duration {
        let times = self.running.values().map(|pass| pass.stalled_for);
        times.max().unwrap_or_default()
    }
}

#[derive(Clone, Debug)]
struct RunningPass {
    subject: String,
    deadline: Duration,
    stalled_for: Duration,
    /// The number of open waits to which the deadline does not apply.
    suspensions: u32,
}

/// The handle of a running pass or task.
#[derive(Clone, Copy, Debug)]
pub struct PassId {
    name: &'static str,
    number: u64,
}

/// A pass that has missed its deadline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OverduePass {
    /// The name of its loop.
    pub name: &'static str,
    /// The replica, domain or receiver that a task works on. Empty for a loop.
    pub subject: String,
}

/// The status of all loops of one daemon.
#[derive(Debug, Default)]
pub struct Supervision {
    loops: BTreeMap<&'static str, LoopStatus>,
    crashes: BTreeMap<String, CrashRecord>,
    passes_begun: u64,
    restart_in: Option<Duration>,
}

impl Supervision {
    /// Creates the supervisor with the crashes that earlier processes recorded.
    pub fn new(crashes: BTreeMap<String, CrashRecord>) -> Self {
        Self {
            crashes,
            ..Self::default()
        }
    }

    /// Returns the status of each loop that has started.
    pub fn loops(&self) -> &BTreeMap<&'static str, LoopStatus> {
        &self.loops
    }

    /// Returns the crashes by loop, including those of earlier processes.
    pub fn crashes(&self) -> &BTreeMap<String, CrashRecord> {
        &self.crashes
    }

    /// Records the start of a pass.
    pub fn begin(&mut self, name: &'static str, subject: String, deadline: Duration) -> PassId {
        self.passes_begun += 1;
        let number = self.passes_begun;
        let pass = RunningPass {
            subject,
            deadline,
            stalled_for: Duration::ZERO,
            suspensions: 0,
        };
        self.loops
            .entry(name)
            .or_default()
            .running
            .insert(number, pass);
        PassId { name, number }
    }

    /// Restarts the deadline of a pass.
    pub fn progress(&mut self, id: PassId) {
        self.update(id, |_| {});
    }

    /// Stops the deadline of a pass until [`Self::resume`]. Calls may nest.
    pub fn suspend(&mut self, id: PassId) {
        self.update(id, |pass| pass.suspensions += 1);
    }

    /// Ends a suspension started by [`Self::suspend`].
    pub fn resume(&mut self, id: PassId) {
        self.update(id, |pass| {
            pass.suspensions = pass.suspensions.saturating_sub(1);
        });
    }

    fn update(&mut self, id: PassId, change: impl FnOnce(&mut RunningPass)) {
        let status = self.loops.entry(id.name).or_default();
        if let Some(pass) = status.running.get_mut(&id.number) {
            pass.stalled_for = Duration::ZERO;
            change(pass);
        }
    }

    /// Removes a pass that has completed or was cancelled.
    pub fn end(&mut self, id: PassId) {
        self.loops
            .entry(id.name)
            .or_default()
            .running
            .remove(&id.number);
    }

    /// Records the result of a pass. Returns true if it differs from the previous result.
    pub fn record(&mut self, name: &'static str, error: Option<String>, now: Timestamp) -> bool {
        let status = self.loops.entry(name).or_default();
        status.passes += 1;
        status.last_run = Some(now);
        if error.is_some() {
            status.errors += 1;
            status.consecutive_errors = status.consecutive_errors.saturating_add(1);
        } else {
            status.consecutive_errors = 0;
            status.failing_for = Duration::ZERO;
        }
        std::mem::replace(&mut status.last_error, error) != status.last_error
    }

    /// Returns the delay before a failing loop runs again.
    pub fn retry_delay(&self, name: &str, first: Duration) -> Duration {
        let errors = self
            .loops
            .get(name)
            .map_or(0, |status| status.consecutive_errors);
        Backoff::new(first, MAX_RETRY_DELAY.max(first)).delay(errors)
    }

    /// Advances time by one [`TICK`]. Returns an overdue pass of each loop that has not crashed.
    pub fn tick(&mut self) -> Vec<OverduePass> {
        self.restart_in = self.restart_in.map(|left| left.saturating_sub(TICK));
        let mut overdue = Vec::new();
        for (name, status) in &mut self.loops {
            if status.last_error.is_some() {
                status.failing_for += TICK;
            }
            for pass in status
                .running
                .values_mut()
                .filter(|pass| pass.suspensions == 0)
            {
                pass.stalled_for += TICK;
            }
            let late = status
                .running
                .values()
                .find(|pass| pass.stalled_for > pass.deadline);
            if let Some(pass) = late.filter(|_| !status.has_crashed) {
                overdue.push(OverduePass {
                    name,
                    subject: pass.subject.clone(),
                });
            }
        }
        overdue
    }

    /// Records a crash and returns the time until the daemon restarts. Many tasks of one kind that
    /// crash in the same process count once.
    pub fn crash(&mut self, name: &'static str, crash: Crash, now: Timestamp) -> Duration {
        let status = self.loops.entry(name).or_default();
        if std::mem::replace(&mut status.has_crashed, true) {
            return self.restart_in.unwrap_or_default();
        }
        let earlier = self.crashes.remove(name);
        let recent = earlier.as_ref().filter(|record| record.is_recent(now));
        let consecutive = recent.map_or(1, |record| record.consecutive.saturating_add(1));
        let mut counts = earlier.map(|record| record.counts).unwrap_or_default();
        *counts.entry(crash).or_default() += 1;
        let record = CrashRecord {
            counts,
            last: crash,
            last_at: now,
            consecutive,
        };
        self.crashes.insert(name.to_owned(), record);
        let delay = match consecutive.saturating_sub(IMMEDIATE_RESTARTS) {
            0 => Duration::ZERO,
            repeated => RESTART_BACKOFF.delay(repeated),
        };
        *self
            .restart_in
            .insert(self.restart_in.map_or(delay, |left| left.min(delay)))
    }

    /// Returns true if the daemon must restart now.
    pub fn is_restart_due(&self) -> bool {
        self.restart_in == Some(Duration::ZERO)
    }

    /// Returns the problems for `jaco doctor`, in the format of `NodeReport::host`.
    ///
    /// Errors are omitted while Docker is down, since several loops fail then and the cause is
    /// reported separately. Panic messages are omitted because they may contain secrets.
    pub fn problems(&self, is_engine_up: bool, now: Timestamp) -> BTreeMap<String, HostProblem> {
        let mut problems = BTreeMap::new();
        let mut add = |name: &str, problem: String| {
            let advice = format!("run `journalctl --unit jaco LOOP={name}` on the node");
            problems.insert(
                format!("loop_{name}"),
                HostProblem::new(format!("the {name} loop {problem}"), advice),
            );
        };
        for (name, record) in self
            .crashes
            .iter()
            .filter(|(_, record)| record.is_recent(now))
        {
            let is_down = self
                .loops
                .get(name.as_str())
                .is_some_and(|status| status.has_crashed);
            let outcome = if is_down { "will restart" } else { "restarted" };
            let (crash, at) = (record.last.as_str(), record.last_at);
            add(name, format!("{crash} at {at}, and jacod {outcome}"));
        }
        for (name, status) in self.loops.iter().filter(|(_, status)| !status.has_crashed) {
            if status
                .running
                .values()
                .any(|pass| pass.stalled_for > pass.deadline / 3)
            {
                add(name, "is stuck".to_owned());
            } else if let Some(error) = &status.last_error
                && status.failing_for >= FAILING_AFTER
                && is_engine_up
            {
                let error: String = error.chars().take(MAX_ERROR_CHARS).collect();
                add(name, format!("keeps failing: {}", error.replace(';', ",")));
            }
        }
        problems
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp(1_800_000_000_000);

    fn wait(supervision: &mut Supervision, time: Duration) -> Vec<OverduePass> {
        (0..time.as_secs())
            .flat_map(|_| supervision.tick())
            .collect()
    }

    fn problems(supervision: &Supervision, now: Timestamp) -> String {
        supervision
            .problems(true, now)
            .into_values()
            .map(|found| format!("{}; {}", found.problem, found.advice))
            .collect()
    }

    fn restarted(supervision: &Supervision) -> Supervision {
        let stored = serde_json::to_string(supervision.crashes()).unwrap();
        Supervision::new(serde_json::from_str(&stored).unwrap())
    }

    #[test]
    fn stuck_pass_is_reported_before_it_is_overdue() {
        let mut supervision = Supervision::default();
        supervision.begin("mesh", String::new(), IO_DEADLINE);
        wait(&mut supervision, IO_DEADLINE / 3);
        assert_eq!(problems(&supervision, NOW), "");
        assert!(wait(&mut supervision, IO_DEADLINE * 2 / 3).is_empty());
        assert!(problems(&supervision, NOW).starts_with("the mesh loop is stuck; "));
        assert_eq!(supervision.tick()[0].name, "mesh");
        supervision.crash("mesh", Crash::Hung, NOW);
        assert!(supervision.is_restart_due() && supervision.tick().is_empty());
    }

    #[test]
    fn progress_and_suspension_postpone_the_deadline() {
        let mut supervision = Supervision::default();
        let pass = supervision.begin("mesh", String::new(), IO_DEADLINE);
        for _ in 0..3 {
            assert!(wait(&mut supervision, IO_DEADLINE).is_empty());
            supervision.progress(pass);
        }
        supervision.suspend(pass);
        supervision.suspend(pass);
        supervision.resume(pass);
        assert!(wait(&mut supervision, TASK_DEADLINE).is_empty());
        supervision.resume(pass);
        assert_eq!(wait(&mut supervision, IO_DEADLINE + TICK).len(), 1);
        supervision.end(pass);
        assert!(supervision.tick().is_empty());
    }

    #[test]
    fn failing_loop_backs_off_without_daemon_restart() {
        let mut supervision = Supervision::default();
        for (is_new, delay) in [(true, 2), (false, 4), (false, 5)] {
            assert_eq!(
                supervision.record("keys", Some("a; b".to_owned()), NOW),
                is_new
            );
            assert_eq!(supervision.retry_delay("keys", TICK * 2).as_secs(), delay);
        }
        assert_eq!(problems(&supervision, NOW), "");
        assert!(wait(&mut supervision, TASK_DEADLINE).is_empty());
        assert!(problems(&supervision, NOW).starts_with("the keys loop keeps failing: a, b; "));
        assert!(supervision.problems(false, NOW).is_empty() && !supervision.is_restart_due());
        assert!(supervision.record("keys", None, NOW));
        assert_eq!(problems(&supervision, NOW), "");
    }

    #[test]
    fn repeated_crashes_delay_the_restart() {
        let mut supervision = Supervision::default();
        for seconds in [0, 0, 5, 10, 20, 40, 80, 160, 300, 300] {
            supervision.crash("dns", Crash::Panicked, NOW);
            let delay = supervision.crash("dns", Crash::Panicked, NOW);
            assert_eq!(
                (delay.as_secs(), supervision.is_restart_due()),
                (seconds, seconds == 0)
            );
            assert!(problems(&supervision, NOW).contains("jacod will restart"));
            wait(&mut supervision, delay);
            assert!(supervision.is_restart_due());
            supervision = restarted(&supervision);
        }
        assert_eq!(supervision.crashes()["dns"].counts[&Crash::Panicked], 10);
        assert!(
            supervision
                .crash("dns", Crash::Hung, NOW + CRASH_WINDOW)
                .is_zero()
        );
    }

    #[test]
    fn crash_is_reported_for_an_hour_despite_clock_skew() {
        let mut supervision = Supervision::default();
        supervision.crash("dns", Crash::Panicked, NOW);
        let supervision = restarted(&supervision);
        assert!(problems(&supervision, NOW).contains("jacod restarted"));
        for now in [NOW + CRASH_WINDOW, Timestamp(0)] {
            assert_eq!(problems(&supervision, now), "");
        }
    }
}
