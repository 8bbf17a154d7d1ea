//! Predicts the effect of a change by running the real planner on a copy of the state, assuming
//! that every node carries out its part.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::command::{Applied, Observed, Outcome};
use crate::cluster::consensus::ConsensusStatus;
use crate::cluster::deployment::{Deployment, Observation, Phase, Replica, ReplicaState};
use crate::cluster::node::NodeCondition;
use crate::cluster::queries::expected_revision;
use crate::cluster::queries::stranded::is_stranded;
use crate::cluster::sync_pair::{StandbyLogin, SyncEvent, SyncPhase};
use crate::cluster::update::UpdateRecord;
use crate::cluster::volume_copies::{CopyEvent, CopyStep};
use crate::cluster::{ClusterState, Command};
use crate::deployments::view::changes::{Change, changes};
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, NodeName, ReplicaId, ServiceName};
use crate::log::decide::decide_trusted;
use crate::manifest::bounds;
use crate::manifest::spec::DeploymentSpec;
use crate::node::containers::replacement;
use crate::notice::Notice;
use crate::scheduler::order::stage_notices;
use crate::scheduler::{Planner, decide, explain};
use crate::time::Timestamp;
use crate::volumes::view::volume_copies;

/// Maximum number of planning rounds, after which the forecast is returned incomplete.
const MAX_ROUNDS: usize = 1_000;
/// Maximum number of replicas in a forecast deployment. Any reader can request a forecast, and its
/// cost is quadratic: each round of 1,000 replicas scans all earlier ones.
const MAX_REPLICAS: u64 = 20_000;

/// The scenario to forecast: a change, the loss of a node, or a change followed by the loss.
#[derive(Clone, Debug, Default)]
pub struct Scenario {
    /// A [`Command::Apply`] and the identity that applies it.
    pub change: Option<Command>,
    /// The node that is assumed to fail.
    pub loss: Option<NodeName>,
}

/// The predicted outcome of a scenario.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Forecast {
    /// The deployment that would change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deployment: Option<DeploymentName>,
    /// The revision that would be current afterwards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<Change>,
    /// Notices about the change for the operator.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<Notice>,
    /// The node that would be lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeName>,
    /// New replicas, and where they would run.
    pub placed: Vec<Placed>,
    /// Replicas that would be stopped.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub removed: Vec<ReplicaId>,
    /// Replicas that would wait for the lost node, because it holds their data.
    pub waiting: Vec<ReplicaId>,
    /// Services that would be left with too few replicas, and the reasons.
    pub short: Vec<Shortfall>,
    /// The outlook for each volume of the lost node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<String>,
    /// The number for `--if-revision`, which is 0 for a new deployment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current_revision: Option<u64>,
    /// The names of the variables that each existing service would gain, lose or see changed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub changed_variables: BTreeMap<ServiceName, BTreeSet<String>>,
    /// The effect of the lost node on the clients of each domain.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clients: Vec<String>,
}

impl Forecast {
    /// Compares `spec` with the current revision.
    fn compare(&mut self, state: &ClusterState, spec: &DeploymentSpec) {
        self.current_revision = Some(expected_revision::current(state, &spec.name));
        let Some(current) = state
            .deployments
            .get(&spec.name)
            .filter(|current| !current.deleting)
        else {
            return;
        };

        for (service, planned) in &spec.services {
            let Some(running) = current.spec().services.get(service) else {
                continue;
            };
            let old = &running.container.environment;
            let new = &planned.container.environment;

            let names = old.keys().chain(new.keys());
            for name in names.filter(|name| old.get(*name) != new.get(*name)) {
                self.changed_variables
                    .entry(service.clone())
                    .or_default()
                    .insert(name.clone());
            }
        }
    }
}

/// A replica that would be placed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Placed {
    pub replica: ReplicaId,
    pub node: NodeName,
}

/// A service that would have too few replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Shortfall {
    pub deployment: DeploymentName,
    pub service: ServiceName,
    pub reason: String,
}

/// Predicts the outcome of a scenario at `now`.
///
/// # Errors
///
/// `node_not_found`, or the error with which the change would be rejected.
pub fn predict(
    state: &ClusterState,
    scenario: &Scenario,
    now: Timestamp,
) -> Result<Forecast, Error> {
    if let Some(node) = &scenario.loss {
        state.node(node)?;
    }
    if let Some(Command::Apply { spec, .. }) = &scenario.change {
        check_size(state, spec)?;
    }
    let mut dry_run = DryRun {
        state: state.clone(),
        now,
    };
    dry_run.skip_waits();
    dry_run.run_until_converged();
    let before = dry_run.state.clone();
    let mut forecast = Forecast {
        node: scenario.loss.clone(),
        ..Forecast::default()
    };
    if let Some(command) = &scenario.change {
        if let Command::Apply { spec, .. } = command {
            forecast.notices = stage_notices(state, spec);
            forecast.notices.extend(lock_notice(state, &spec.name));
            forecast.compare(state, spec);
        }
        let outcome = dry_run.commit(command.clone())?;
        if let Outcome::Revision {
            deployment,
            revision,
            ..
        } = outcome
        {
            let spec = |state: &ClusterState| -> Option<Arc<DeploymentSpec>> {
                let deployment = state.deployments.get(&deployment);
                Some(Arc::clone(deployment.filter(|d| !d.deleting)?.spec()))
            };
            let new = spec(&dry_run.state);
            let old = spec(&before);
            forecast.changes = new.map_or_else(Vec::new, |new| changes(old.as_deref(), &new));
            forecast.deployment = Some(deployment);
            forecast.revision = Some(revision);
        }
        dry_run.skip_waits();
        dry_run.run_until_converged();
    }
    if let Some(node) = scenario.loss.clone() {
        forecast.volumes = volume_copies::after_loss(&dry_run.state, &node, now);
        let condition = NodeCondition::Unreachable;
        dry_run.apply_command(Command::NodeCondition { node, condition });
        dry_run.run_until_converged();
    }
    let after = &dry_run.state;
    let lost = |replica: &&Arc<Replica>| Some(&replica.node) == scenario.loss.as_ref();
    let new = after.replicas().filter(|r| before.replica(&r.id).is_err());
    let gone = before.replicas().filter(|r| after.replica(&r.id).is_err());
    let id = |replica: &Arc<Replica>| replica.id.clone();
    forecast.placed = new.map(placed).collect();
    forecast.removed = gone.filter(|r| !lost(r)).map(id).collect();
    let waiting = after.replicas().filter(lost).filter(|replica| {
        let deployment = &after.deployments[&replica.deployment];
        !replica.has_completed() && !is_stranded(after, deployment, replica)
    });
    forecast.waiting = waiting.map(id).collect();
    forecast.short = short(after);
    forecast.notices.extend(replaced_in_place(&before, after));
    Ok(forecast)
}

impl Forecast {
    /// Corrects the outlook for the loss of a node that the majority depends on. Without a leader,
    /// nothing is placed and no standby copy is promoted.
    pub(crate) fn account_for_majority(
        &mut self,
        state: &ClusterState,
        consensus: &ConsensusStatus,
    ) {
        let Some(lost) = &self.node else {
            return;
        };
        let voters = consensus.voters.iter().filter_map(|id| state.member(*id));
        let left = voters
            .filter(|node| node.name != *lost && node.condition != NodeCondition::Unreachable);
        if left.count() > consensus.voters.len() / 2 {
            return;
        }

        let reason =
            format!("without {lost}, the cluster has no majority, and replaces no replica");
        let affected: BTreeSet<(&DeploymentName, &ServiceName)> = state
            .replicas()
            .filter(|replica| {
                replica.node == *lost && !replica.has_completed() && !replica.service.is_one_off()
            })
            .map(|replica| (&replica.deployment, &replica.service))
            .collect();
        let short = affected.into_iter().map(|(deployment, service)| Shortfall {
            deployment: deployment.clone(),
            service: service.clone(),
            reason: reason.clone(),
        });
        self.short = short.collect();
        self.placed.clear();

        if state.nodes.len() == 1 {
            return;
        }
        self.notices.push(Notice::MajorityWouldBeLost {
            reason: reason.to_string(),
        });
        for volume in &mut self.volumes {
            volume.insert_str(0, "after `jaco cluster recover`, ");
        }
        for volume in volume_copies::leased(state) {
            self.notices.push(Notice::LeaseWouldExpire {
                volume: volume.to_string(),
            });
        }
    }
}

/// Rejects a deployment that would take too long to forecast.
fn check_size(state: &ClusterState, spec: &DeploymentSpec) -> Result<(), Error> {
    let replicas = bounds::replicas(spec, state.nodes.len());
    if replicas > MAX_REPLICAS {
        let message = format!(
            "the deployment has {replicas} replicas, and a plan covers at most {MAX_REPLICAS}; use \
             `jaco deploy --dry-run`"
        );
        return Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "replicas"));
    }
    Ok(())
}

/// Returns a notice for each replica that keeps its id and gets a new container.
fn replaced_in_place(before: &ClusterState, after: &ClusterState) -> Vec<Notice> {
    after
        .replicas()
        .filter(|replica| {
            let old = before.replica(&replica.id);
            old.is_ok_and(|old| old.spec_hash != replica.spec_hash)
        })
        .map(|replica| Notice::ContainerWouldChange {
            replica: replica.id.to_string(),
            node: replica.node.clone(),
        })
        .collect()
}

fn short(state: &ClusterState) -> Vec<Shortfall> {
    let services = state.deployments.values().flat_map(|deployment| {
        let services = deployment.spec().services.iter();
        services.map(move |(name, spec)| (deployment, name, spec))
    });
    let short = services.filter_map(|(deployment, service, spec)| {
        let cause = explain::pending(state, deployment, service, spec)?;
        Some(Shortfall {
            deployment: deployment.name.clone(),
            service: service.clone(),
            reason: cause.message,
        })
    });
    short.collect()
}

fn lock_notice(state: &ClusterState, name: &DeploymentName) -> Option<Notice> {
    let lock = state.deployments.get(name)?.lock.as_ref()?;

    Some(Notice::Condition {
        problem: format!("{name} is {lock}"),
    })
}

fn placed(replica: &Arc<Replica>) -> Placed {
    Placed {
        replica: replica.id.clone(),
        node: replica.node.clone(),
    }
}

/// A private copy of the state on which the scenario is simulated.
struct DryRun {
    state: ClusterState,
    now: Timestamp,
}

impl DryRun {
    fn commit(&mut self, command: Command) -> Applied {
        decide_trusted(&mut self.state, self.now, command)
    }

    fn apply_command(&mut self, command: Command) {
        // Ignore rejections, which change nothing in the real cluster either.
        drop(self.commit(command));
    }

    /// Disables scheduled runs, hooks, snapshots and canaries, which would keep the simulation from
    /// ever converging.
    fn skip_waits(&mut self) {
        let names: Vec<_> = self.state.deployments.keys().cloned().collect();
        for name in names {
            if let Some(deployment) = self.state.deployments.get_mut(&name) {
                let deployment = Arc::make_mut(deployment);
                deployment.scheduled.clear();
                deployment.change_update(deployment.current, |record| {
                    *record = UpdateRecord::default();
                });
            }
        }
    }

    /// Alternates between planning and simulating the nodes until nothing is left to do.
    fn run_until_converged(&mut self) {
        let mut planner = Planner::default();
        for _ in 0..MAX_ROUNDS {
            if self.simulate_pairs() {
                self.simulate_nodes();
                continue;
            }

            let steps = decide(&mut planner, &self.state, self.now);
            if steps.is_empty() {
                let Some(due) = planner.due(self.now) else {
                    return;
                };
                self.now = due;
            } else {
                let after = self.state.index;
                self.apply_command(Command::Schedule { after, steps });
            }
            self.simulate_nodes();
        }
    }

    /// Simulates the nodes of each pair taking its next step without a failure. Returns true if
    /// there was one.
    fn simulate_pairs(&mut self) -> bool {
        let index = self.state.index;

        for (name, deployment) in &self.state.deployments.clone() {
            for (volume, pair) in &deployment.sync_pairs {
                let (reporter, event) = match pair.phase {
                    SyncPhase::Resting | SyncPhase::Synchronous => continue,
                    SyncPhase::Ending => (&pair.primary, SyncEvent::Ended),
                    SyncPhase::Preparing => {
                        (&pair.primary, SyncEvent::Prepared(StandbyLogin::default()))
                    }
                    SyncPhase::Copying => (&pair.primary, SyncEvent::CaughtUp),
                    SyncPhase::Joining => (&pair.primary, SyncEvent::Confirmed),
                    SyncPhase::Checkpointing => (&pair.primary, SyncEvent::Checkpointed),
                    SyncPhase::SwitchingOver | SyncPhase::FailingOver => {
                        (&pair.replica, SyncEvent::Promoted)
                    }
                };

                if let Some(reporter) = reporter
                    .as_ref()
                    .filter(|own| !self.state.is_lost(&own.node))
                {
                    self.apply_command(Command::VolumeCopies(CopyStep::Report {
                        node: reporter.node.clone(),
                        deployment: name.clone(),
                        event: CopyEvent::Sync {
                            volume: volume.clone(),
                            attempt: pair.attempt,
                            event,
                        },
                    }));
                }
            }
        }
        self.state.index != index
    }

    /// Simulates every reachable node converging on the state.
    fn simulate_nodes(&mut self) {
        let live = self.state.nodes.values();
        let live = live.filter(|node| node.condition == NodeCondition::Reachable);
        let live: Vec<NodeName> = live.map(|node| node.name.clone()).collect();
        let mut seen: BTreeMap<NodeName, Vec<Observed>> = BTreeMap::new();
        for replica in self.state.replicas_and_standbys() {
            let observed = seen.entry(replica.node.clone()).or_default();
            let deployment = &self.state.deployments[&replica.deployment];
            observed.extend(expected_observation(deployment, replica));
        }
        for node in live {
            let index = self.state.index;
            let observations = seen.remove(&node).unwrap_or_default();
            let name = node.clone();
            let in_use = BTreeSet::new();
            self.apply_command(Command::Published {
                node: name,
                index,
                in_use,
            });
            let name = node.clone();
            self.apply_command(Command::Swept { node: name, index });
            self.apply_command(Command::Observe { node, observations });
        }
    }
}

/// Returns what a node would report about a replica after converging. Failed replicas stay failed.
fn expected_observation(deployment: &Deployment, replica: &Replica) -> Option<Observed> {
    let replacement = replacement::fetched(deployment, replica);
    let (state, before) = match (replica.phase, replica.state()) {
        (Phase::Stopping, _) => (ReplicaState::Stopped, Observation::default()),
        (_, ReplicaState::Pending | ReplicaState::Pulling | ReplicaState::Starting) => {
            (ReplicaState::Running, Observation::default())
        }
        _ if replacement != replica.observed.replacement => {
            (replica.observed.state, replica.observed.clone())
        }
        _ => return None,
    };
    Some(Observed {
        deployment: replica.deployment.clone(),
        replica: replica.id.clone(),
        observation: Observation {
            generation: replica.generation,
            state,
            replacement,
            ..before
        },
        last_lines: Vec::new(),
        is_crash: false,
    })
}
