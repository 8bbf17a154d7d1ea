//! Requests the front page of each route after a deployment has gone back.
//!
//! Responses show a broken release only if the site has traffic, and an incident often drives the
//! clients away. Restored data may also break a release that has served, as with an old password.
//! So the leader asks a replica itself. Only a server error counts: a replica that does not speak
//! HTTP/1.1 gives no answer, and passes.

use std::collections::BTreeMap;
use std::time::Duration;

use super::verdict::change;
use crate::cluster::command::Command;
use crate::cluster::page_check::PageFailures;
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, NodeName};
use crate::ingress::certs::Probed;
use crate::ingress::front_pages::{PageRequest, requests, server_error};
use crate::time::Timestamp;

/// The interval between the requests of an open check.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time for which a page may fail, while its service starts or reconnects to its database.
const GRACE_PERIOD: Duration = Duration::from_secs(30);
/// The interval between the requests for a page whose failure has been recorded.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The leader's times for the open checks, by deployment and basis.
#[derive(Debug, Default)]
pub struct PageChecker(BTreeMap<(DeploymentName, u64), CheckTimes>);

#[derive(Debug)]
struct CheckTimes {
    began_at: Timestamp,
    due_at: Timestamp,
}

/// The requests for the front pages of one deployment.
#[derive(Debug)]
pub struct PageRound {
    deployment: DeploymentName,
    basis: u64,
    recorded: PageFailures,
    is_final: bool,
    pub requests: Vec<PageRequest>,
}

impl PageChecker {
    /// Returns the requests that `leader` must send now.
    pub fn due(
        &mut self,
        state: &ClusterState,
        leader: &NodeName,
        now: Timestamp,
    ) -> Vec<PageRound> {
        let mut earlier = std::mem::take(&mut self.0);
        let mut rounds = Vec::new();

        for (name, deployment) in &state.deployments {
            let Some(check) = deployment.open_page_check() else {
                continue;
            };
            if state.volume_copies.has_transfer(name) || !change::is_complete(state, deployment) {
                continue;
            }

            let key = (name.clone(), check.basis);
            let mut times = earlier.remove(&key).unwrap_or(CheckTimes {
                began_at: now,
                due_at: now,
            });
            if now >= times.due_at {
                let is_final = now.since(times.began_at) >= GRACE_PERIOD;
                times.due_at = now
                    + if is_final {
                        RECHECK_INTERVAL
                    } else {
                        CHECK_INTERVAL
                    };
                rounds.push(PageRound {
                    deployment: name.clone(),
                    basis: check.basis,
                    recorded: check.failures.clone(),
                    is_final,
                    requests: requests(state, leader, deployment),
                });
            }
            self.0.insert(key, times);
        }
        rounds
    }

    /// Returns true if no check needs further requests.
    pub fn is_idle(&self) -> bool {
        self.0.is_empty()
    }
}

impl PageRound {
    /// Returns the command that records the answers to the requests, unless they decide nothing.
    pub fn conclude(self, answers: &[Probed]) -> Option<Command> {
        let failures: PageFailures = self
            .requests
            .into_iter()
            .zip(answers)
            .filter_map(|(request, answer)| Some((request.route, server_error(answer)?)))
            .collect();

        let is_news = failures.is_empty() || self.is_final && failures != self.recorded;
        is_news.then_some(Command::CheckedPages {
            deployment: self.deployment,
            basis: self.basis,
            failures,
        })
    }
}
