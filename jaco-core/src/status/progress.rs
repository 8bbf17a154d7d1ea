//! The progress of a rollout, as `jaco deploy` shows it.
//!
//! A terminal redraws one line per service. A log gets a line only when a service starts to change,
//! fails or is ready:
//!
//! ```text
//!   web: 1 pending, 3 running (0 s)
//!   web: 3 running (14 s)
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::overview::Status;
use super::replica::ReplicaRow;
use super::verdict::{ConditionKind, Verdict};
use crate::cluster::deployment::ReplicaState;
use crate::cluster::rollout::RolloutStatus;
use crate::id::ServiceName;
use crate::time::format_duration;

/// The latest line of each service.
#[derive(Debug, Default)]
pub struct RolloutProgress {
    services: BTreeMap<ServiceName, ServiceLine>,
    shown_delays: BTreeSet<String>,
}

#[derive(Debug)]
struct ServiceLine {
    milestone: Milestone,
    /// The number of replicas in each state, such as `1 pending, 3 running`.
    counts: String,
    /// The time of the last change, counted from the start of the wait.
    changed_after: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Milestone {
    Changing,
    Failed,
    Ready,
}

impl RolloutProgress {
    /// Records a status, and returns the lines of the services that have reached a milestone.
    pub fn update(&mut self, status: &Status, elapsed: Duration) -> Vec<String> {
        let mut replicas: BTreeMap<&ServiceName, Vec<&ReplicaRow>> = BTreeMap::new();
        for row in status.replicas.iter().filter(|row| !row.one_off) {
            replicas.entry(&row.service).or_default().push(row);
        }
        self.services
            .retain(|service, _| replicas.contains_key(service));

        let mut reached = Vec::new();
        for (service, rows) in replicas {
            let known = self.services.get(service);
            let before = known.map(|line| line.milestone);
            let milestone = match (before, milestone(status, service, &rows)) {
                // A replica in a crash loop would otherwise add two lines for each restart.
                (Some(Milestone::Failed), Milestone::Changing) => Milestone::Failed,
                (_, milestone) => milestone,
            };
            let counts = counts(&rows);
            if known.is_some_and(|line| line.milestone == milestone && line.counts == counts) {
                continue;
            }

            let line = ServiceLine {
                milestone,
                counts,
                changed_after: elapsed,
            };
            if before != Some(milestone) {
                reached.push(line.format(service));
            }
            self.services.insert(service.clone(), line);
        }

        reached
    }

    /// Returns a line for each new reason to keep waiting although all replicas run.
    pub fn new_delays(&mut self, verdicts: &[Verdict]) -> Vec<String> {
        use ConditionKind::{AwaitsJob, CanaryInDoubt, PortClosed, RouteFailing};

        verdicts
            .iter()
            .flat_map(|verdict| &verdict.conditions)
            .filter(|condition| {
                matches!(
                    condition.kind,
                    AwaitsJob | CanaryInDoubt | PortClosed | RouteFailing
                )
            })
            .map(|condition| format!("  {}; waiting", condition.sentence()))
            .filter(|line| self.shown_delays.insert(line.clone()))
            .collect()
    }

    /// Returns the current line of every service.
    pub fn lines(&self) -> Vec<String> {
        self.services
            .iter()
            .map(|(service, line)| line.format(service))
            .collect()
    }
}

impl ServiceLine {
    fn format(&self, service: &ServiceName) -> String {
        let elapsed = format_duration(Duration::from_secs(self.changed_after.as_secs()));

        format!("  {service}: {} ({elapsed})", self.counts)
    }
}

fn milestone(status: &Status, service: &ServiceName, rows: &[&ReplicaRow]) -> Milestone {
    let is_rolling = status
        .deployments
        .iter()
        .any(|deployment| deployment.rollouts.get(service) == Some(&RolloutStatus::InProgress));
    let has_failed = |row: &&ReplicaRow| row.counts() && row.state == ReplicaState::Failed;
    let is_ready =
        |row: &&ReplicaRow| matches!(row.state, ReplicaState::Running | ReplicaState::Completed);

    if rows.iter().any(has_failed) {
        Milestone::Failed
    } else if !is_rolling && rows.iter().all(is_ready) {
        Milestone::Ready
    } else {
        Milestone::Changing
    }
}

fn counts(rows: &[&ReplicaRow]) -> String {
    let mut states: BTreeMap<&str, usize> = BTreeMap::new();
    for row in rows {
        *states.entry(row.state.as_str()).or_default() += 1;
    }

    let counts: Vec<String> = states
        .iter()
        .map(|(state, count)| format!("{count} {state}"))
        .collect();
    counts.join(", ")
}
