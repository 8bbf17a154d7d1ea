//! Judges rollouts by the responses that clients get. See `docs/concepts/rollouts.md`.
//!
//! The leader collects samples from every node, outside the log, and passes each plan through
//! [`ResponseJudge::review`]. A new leader starts with no evidence.
//!
//! | verdict | the plan |
//! |---|---|
//! | acceptable, as without any traffic | is unchanged, except for `FINAL_WATCH` |
//! | doubtful | loses the steps that would end the comparison |
//! | worse | is replaced by the service's `failure_action` |

mod before_after;
mod pages;
mod side_by_side;
mod verdict;
mod window;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use self::before_after::{BeforeAfter, UpdatePhase};
pub use self::pages::PageComparison;
use self::pages::PageTrials;
use self::side_by_side::SideBySide;
use self::verdict::ResponseVerdict;
use super::rollout::Update;
use crate::cluster::command::{Command, Step};
use crate::cluster::deployment::{Cause, CauseKind, Deployment};
use crate::cluster::node::{Node, NodeCondition};
use crate::cluster::queries::succession::successor;
use crate::cluster::rollout::RolloutStatus;
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, NodeName, ServiceName};
use crate::ingress::certs::Probed;
use crate::ingress::response_samples::{ResponseSamples, ServiceSample};
use crate::time::Timestamp;

/// The interval at which the leader collects samples during a rollout.
pub const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);

/// The longest time for which one doubt delays a rollout.
const MAX_DELAY: Duration = Duration::from_secs(120);

/// The time for which the routes are watched after the last old replica behind them has stopped.
/// A frontend keeps its connections, so the new version may get no request before that.
const FINAL_WATCH: Duration = Duration::from_secs(2);

/// The number of requests below which a rollout is reported as not judged.
const MIN_REQUESTS: u64 = 10;

/// The leader's evidence about the rollouts in progress.
#[derive(Debug, Default)]
pub struct ResponseJudge {
    trials: BTreeMap<DeploymentName, Trial>,
}

/// The evidence about one revision.
#[derive(Debug)]
struct Trial {
    revision: u64,
    /// True if several services change together.
    is_joint: bool,
    /// The comparisons for each service whose routes have had requests.
    services: BTreeMap<ServiceName, Comparisons>,
    delayed_since: Option<Timestamp>,
    /// The start of the final watch of each service without a route.
    watched_since: BTreeMap<ServiceName, Timestamp>,
    pages: PageTrials,
}

#[derive(Debug)]
struct Comparisons {
    side_by_side: SideBySide,
    before_after: BeforeAfter,
}

/// Returns the nodes to collect samples from, which are none outside of rollouts.
pub fn sampled_nodes(state: &ClusterState) -> Vec<&Arc<Node>> {
    let is_needed = judged(state).next().is_some();

    state
        .nodes
        .values()
        .filter(|node| is_needed && node.condition == NodeCondition::Reachable)
        .collect()
}

fn judged(state: &ClusterState) -> impl Iterator<Item = &Arc<Deployment>> {
    state
        .deployments
        .values()
        .filter(|deployment| deployment.judged_services().next().is_some())
}

impl ResponseJudge {
    /// Adds one sample of each node. Returns true if the scheduler must plan again.
    pub fn record(
        &mut self,
        state: &ClusterState,
        samples: &[ResponseSamples],
        now: Timestamp,
    ) -> bool {
        let mut earlier = std::mem::take(&mut self.trials);
        let mut needs_plan = false;

        for deployment in judged(state) {
            let known = earlier.remove(&deployment.name);
            let mut trial = known.unwrap_or_else(|| Trial::new(deployment));
            trial.follow(deployment);
            trial
                .watched_since
                .retain(|name, _| deployment.is_rolling_out(name));
            needs_plan |= trial.delayed_since.is_some()
                || !trial.watched_since.is_empty()
                || trial.pages.has_held();
            trial.add(state, deployment, samples, now);

            needs_plan |= trial.failure(deployment, now).is_some();
            self.trials.insert(deployment.name.clone(), trial);
        }

        needs_plan || !self.changed_doubts(state).is_empty()
    }

    /// Returns the front pages that `leader` must compare now.
    pub fn due_comparisons(
        &mut self,
        state: &ClusterState,
        leader: &NodeName,
        now: Timestamp,
    ) -> Vec<PageComparison> {
        let mut comparisons = Vec::new();

        for deployment in judged(state) {
            if let Some(trial) = self.trials.get_mut(&deployment.name) {
                trial.follow(deployment);
                comparisons.extend(trial.pages.due(state, leader, deployment, now));
            }
        }
        comparisons
    }

    /// Adds the answers of the old and the new replica.
    pub fn record_comparison(
        &mut self,
        comparison: &PageComparison,
        answers: &[Probed; 2],
        now: Timestamp,
    ) {
        if let Some(trial) = self.trials.get_mut(&comparison.deployment)
            && trial.revision == comparison.revision
        {
            trial.pages.record(comparison, answers, now);
        }
    }

    /// Returns the commands that record which canaries are in doubt, for clients that wait.
    pub fn changed_doubts(&self, state: &ClusterState) -> Vec<Command> {
        let changes = judged(state).filter_map(|deployment| {
            let trial = self.trials.get(&deployment.name)?;
            let record = deployment.update();
            let canaries = || {
                deployment
                    .judged_services()
                    .filter(|name| record.canaries.contains_key(*name))
                    .cloned()
            };
            let doubted: BTreeSet<ServiceName> = canaries()
                .filter(|name| trial.verdict(name) != ResponseVerdict::Acceptable)
                .collect();
            let untried: BTreeSet<ServiceName> = canaries()
                .filter(|name| trial.side_by_side(name).is_some_and(SideBySide::is_untried))
                .collect();

            let is_changed = trial.revision == deployment.current
                && (doubted != record.doubted || untried != record.untried);
            is_changed.then(|| Command::DoubtCanaries {
                deployment: deployment.name.clone(),
                revision: trial.revision,
                doubted,
                untried,
            })
        });

        changes.collect()
    }

    /// Returns the steps to commit in place of a plan.
    pub fn review(
        &mut self,
        state: &ClusterState,
        mut steps: Vec<Step>,
        now: Timestamp,
    ) -> Vec<Step> {
        for (name, trial) in &mut self.trials {
            let Some(deployment) = state.deployments.get(name) else {
                continue;
            };
            trial.follow(deployment);

            if let Some(failure) = trial.failure(deployment, now) {
                steps.retain(|step| step.deployment() != Some(name));
                steps.push(failure);
                continue;
            }

            steps.retain(|step| {
                step.deployment() != Some(name) || !trial.delays(deployment, step, now)
            });
            for step in steps
                .iter_mut()
                .filter(|step| step.deployment() == Some(name))
            {
                if let Step::EndRollout {
                    service,
                    status: RolloutStatus::Completed,
                    cause,
                    ..
                } = step
                {
                    *cause = trial.summary(deployment, service).map(Cause::plain);
                }
            }
        }

        steps
    }
}

impl Trial {
    fn new(deployment: &Deployment) -> Self {
        Self {
            revision: deployment.current,
            is_joint: deployment.rollouts.len() > 1,
            services: BTreeMap::new(),
            delayed_since: None,
            watched_since: BTreeMap::new(),
            pages: PageTrials::default(),
        }
    }

    /// Continues with a revision that has arrived during the trial. One with the same versions,
    /// such as a scale, keeps the evidence. Any keeps the baseline, or the errors of a bad update
    /// would become the usual ones.
    fn follow(&mut self, deployment: &Deployment) {
        if self.revision == deployment.current {
            return;
        }

        let spec = deployment.spec();
        let is_same = deployment.revisions.get(&self.revision).is_some_and(|old| {
            let mut names = spec.services.keys().chain(old.spec.services.keys());
            spec.routes == old.spec.routes
                && !names.any(|name| spec.changes_service(&old.spec, name))
        });

        let mut services = std::mem::take(&mut self.services);
        for comparisons in services.values_mut() {
            comparisons.side_by_side = SideBySide::default();
            if !is_same {
                comparisons.before_after.restart();
            }
        }
        *self = Self {
            services,
            ..Self::new(deployment)
        };
    }

    fn add(
        &mut self,
        state: &ClusterState,
        deployment: &Deployment,
        samples: &[ResponseSamples],
        now: Timestamp,
    ) {
        let mut sums: BTreeMap<&ServiceName, ServiceSample> = BTreeMap::new();
        for (service, sample) in samples.iter().flat_map(|samples| samples.of(deployment)) {
            sums.entry(service).or_default().add(sample);
            self.services
                .entry(service.clone())
                .or_insert_with(|| Comparisons {
                    side_by_side: SideBySide::default(),
                    before_after: BeforeAfter::new(state, deployment, service),
                });
        }

        // No response counts during the restart of a database, so the final watch follows it.
        let phase = UpdatePhase::of(state, deployment);
        let is_restarting = deployment
            .rollouts
            .values()
            .any(|rollout| rollout.restarts && rollout.is_moving());
        if is_restarting && phase == UpdatePhase::Unsettled {
            self.watched_since
                .values_mut()
                .for_each(|since| *since = now);
        }

        for (service, comparisons) in &mut self.services {
            let sum = sums.remove(service).unwrap_or_default();
            comparisons.side_by_side.add(&sum, now);
            comparisons.before_after.add(phase, &sum, now);
        }

        // A doubt early in a long canary must not use up the time for a later one.
        if deployment
            .judged_services()
            .all(|name| self.verdict(name) == ResponseVerdict::Acceptable)
        {
            self.delayed_since = None;
        }
    }

    fn side_by_side(&self, service: &ServiceName) -> Option<&SideBySide> {
        Some(&self.services.get(service)?.side_by_side)
            .filter(|comparison| comparison.has_requests())
    }

    /// Returns the fallback for a service: its own routes, or else the worst of those that it may
    /// be behind.
    fn before_after(&self, service: &ServiceName) -> Option<&BeforeAfter> {
        let others = self
            .services
            .values()
            .filter(|other| !other.side_by_side.has_requests());
        let worst = || others.max_by_key(|other| other.before_after.verdict());

        Some(&self.services.get(service).or_else(worst)?.before_after)
    }

    fn verdict(&self, service: &ServiceName) -> ResponseVerdict {
        let own = self
            .side_by_side(service)
            .map(SideBySide::verdict)
            .or_else(|| self.before_after(service).map(BeforeAfter::verdict));

        // Both versions of a frontend fail alike if the API that changes with it is broken.
        let joint = self.services.values().filter(|_| self.is_joint);
        joint
            .map(|comparisons| comparisons.before_after.verdict())
            .chain(own)
            .chain(self.pages.verdict(service))
            .max()
            .unwrap_or(ResponseVerdict::Acceptable)
    }

    fn failure(&self, deployment: &Deployment, now: Timestamp) -> Option<Step> {
        deployment.judged_services().find_map(|name| {
            let ResponseVerdict::Worse(reason) = self.verdict(name) else {
                return None;
            };

            let mut cause = Cause::plain(reason);
            cause.kind = Some(CauseKind::FailedResponses);
            cause.details.insert("service".to_owned(), name.to_string());
            Update::of(deployment, name, &deployment.spec().services[name], now)
                .fail(deployment, cause)
        })
    }

    /// Returns true for a step that must wait until a doubt is settled.
    fn delays(&mut self, deployment: &Deployment, step: &Step, now: Timestamp) -> bool {
        let service = match step {
            Step::EndRollout {
                service, status, ..
            } if *status != RolloutStatus::Paused => Some(service),
            Step::Drain { replica, .. } => deployment
                .replicas
                .get(replica)
                .filter(|replica| !deployment.is_up_to_date(replica))
                .and_then(|replica| successor(deployment, replica)),
            _ => None,
        };
        let is_doubted = deployment
            .judged_services()
            .any(|name| service == Some(name) && self.verdict(name) == ResponseVerdict::Doubtful);

        self.is_in_final_watch(deployment, step, now)
            || self.pages.holds(deployment, step, now)
            || is_doubted && now.since(*self.delayed_since.get_or_insert(now)) < MAX_DELAY
    }

    fn is_in_final_watch(&mut self, deployment: &Deployment, step: &Step, now: Timestamp) -> bool {
        let Step::EndRollout {
            service,
            status: RolloutStatus::Completed,
            ..
        } = step
        else {
            return false;
        };
        if self.services.is_empty()
            || deployment.is_routed(service)
            || deployment.judged_services().all(|name| name != service)
        {
            return false;
        }

        let since = *self.watched_since.entry(service.clone()).or_insert(now);
        (since..since + FINAL_WATCH).contains(&now)
    }

    /// Describes the evidence about a rollout that completes, unless there is none.
    fn summary(&self, deployment: &Deployment, service: &ServiceName) -> Option<String> {
        deployment.judged_services().find(|name| *name == service)?;

        let (requests, summary) = if let Some(comparison) = self.side_by_side(service) {
            (comparison.new.requests, comparison.summary())
        } else {
            let comparison = self.before_after(service)?;
            (
                comparison.after.requests.min(comparison.before().requests),
                comparison.summary(),
            )
        };

        Some(if requests < MIN_REQUESTS {
            format!("too few requests to judge: {summary}")
        } else {
            summary
        })
    }
}
