//! Compares the front pages of two versions during a rollout.
//!
//! With little traffic or under maintenance, a broken version would replace the replicas that work
//! before any response has shown that it does not. A version that hangs has no responses.

use std::collections::BTreeMap;
use std::time::Duration;

use super::verdict::{LASTING, ResponseVerdict};
use crate::cluster::command::Step;
use crate::cluster::deployment::{Deployment, Phase};
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, NodeName, ServiceName};
use crate::ingress::certs::Probed;
use crate::ingress::front_pages::{PageRequest, compared_route, request_to, server_error};
use crate::time::Timestamp;

const INTERVAL: Duration = Duration::from_secs(1);
/// The longest time for which an old replica waits for a comparison.
const MAX_HOLD: Duration = Duration::from_secs(120);

/// The requests for the same page of a replica that has worked, and of its replacement.
#[derive(Debug)]
pub struct PageComparison {
    pub(super) deployment: DeploymentName,
    pub(super) revision: u64,
    service: ServiceName,
    /// False while a new replica has yet to open its port, for which the step has its own limit.
    is_listening: bool,
    pub old: PageRequest,
    pub new: PageRequest,
}

/// The comparisons for the services of one revision.
#[derive(Debug, Default)]
pub(super) struct PageTrials(BTreeMap<ServiceName, PageTrial>);

#[derive(Debug, Default)]
struct PageTrial {
    due_at: Timestamp,
    held_since: Option<Timestamp>,
    failing_since: Option<Timestamp>,
    verdict: Option<ResponseVerdict>,
}

impl PageTrials {
    /// Returns the comparisons that `leader` must make now.
    pub(super) fn due(
        &mut self,
        state: &ClusterState,
        leader: &NodeName,
        deployment: &Deployment,
        now: Timestamp,
    ) -> Vec<PageComparison> {
        let comparisons = deployment.judged_services().filter_map(|service| {
            let trial = self.0.entry(service.clone()).or_default();
            let route = compared_route(deployment, service)
                .filter(|_| trial.verdict.is_none() && now >= trial.due_at)?;
            let new = request_to(state, leader, deployment, route, |replica| {
                deployment.is_up_to_date(replica)
            })?;
            let is_listening = deployment
                .replicas_of(service)
                .filter(|replica| deployment.is_up_to_date(replica))
                .all(|replica| !replica.observed.silent_ports().contains(&route.port));
            let Some(old) = request_to(state, leader, deployment, route, |replica| {
                deployment.is_proven(replica)
            }) else {
                trial.verdict = Some(ResponseVerdict::Acceptable);
                return None;
            };

            trial.due_at = now + INTERVAL;
            Some(PageComparison {
                deployment: deployment.name.clone(),
                revision: deployment.current,
                service: service.clone(),
                is_listening,
                old,
                new,
            })
        });
        comparisons.collect()
    }

    /// Records the answers. A new version is worse only if it keeps failing where the old works.
    pub(super) fn record(
        &mut self,
        comparison: &PageComparison,
        [old, new]: &[Probed; 2],
        now: Timestamp,
    ) {
        let trial = self.0.entry(comparison.service.clone()).or_default();
        let has_worked = matches!(old, Probed::Answered { .. }) && server_error(old).is_none();
        let failure = match (new, server_error(new)) {
            (_, Some(status)) if server_error(old).is_none() => format!("answers {status}"),
            (Probed::Silent(_), _) if has_worked && !comparison.is_listening => return,
            (Probed::Silent(_), _) if has_worked => "does not answer".to_owned(),
            _ => {
                trial.verdict = Some(ResponseVerdict::Acceptable);
                return;
            }
        };

        if now.since(*trial.failing_since.get_or_insert(now)) >= LASTING {
            trial.verdict = Some(ResponseVerdict::Worse(format!(
                "its new replica {failure} at {}, unlike the earlier one; if a new secret or \
                 variable is the cause, deploy a value that works",
                comparison.new.route
            )));
        }
    }

    pub(super) fn verdict(&self, service: &ServiceName) -> Option<ResponseVerdict> {
        self.0.get(service)?.verdict.clone()
    }

    /// Returns true if a step has had to wait.
    pub(super) fn has_held(&self) -> bool {
        self.0.values().any(|trial| trial.held_since.is_some())
    }

    /// Returns true for a step that removes a proven replica before its replacement has answered.
    pub(super) fn holds(&mut self, deployment: &Deployment, step: &Step, now: Timestamp) -> bool {
        let Step::Drain { replica, .. } = step else {
            return false;
        };
        let Some(old) = deployment.replicas.get(replica) else {
            return false;
        };

        let service = &old.service;
        let is_compared = deployment.is_proven(old)
            && deployment.judged_services().any(|judged| judged == service)
            && compared_route(deployment, service).is_some()
            && deployment
                .replicas_of(service)
                .any(|new| new.phase == Phase::Active && deployment.is_up_to_date(new));
        if !is_compared {
            return false;
        }

        let trial = self.0.entry(service.clone()).or_default();
        trial.verdict.is_none() && now.since(*trial.held_since.get_or_insert(now)) < MAX_HOLD
    }
}
