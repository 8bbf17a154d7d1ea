//! Executes the scheduler's steps. Stale steps are ignored.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{deleted, kept_containers, one_offs, previews, usage};
use crate::access::decide::events::record;
use crate::cluster::addresses::AddressKeeper;
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, Outcome, Step};
use crate::cluster::deployment::{Deployment, Observation, Phase, Replica, ReplicaState};
use crate::cluster::state::ClusterState;
use crate::deployments::rollouts::lifecycle as rollouts;
use crate::deployments::way_back::reverts;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, Identity, NodeName, ReplicaId, ServiceName};
use crate::manifest::spec::{Placement, ServiceSpec};
use crate::network::decide::addresses;
use crate::volumes::decide::records::{
    change_replica, forget_replica, release_unused_subnets, update_node,
};
use crate::volumes::decide::{lineage, mounts, sync_pairs};

/// Executes a plan, skipping deployments that have changed since it was made. Rejects a plan that
/// is stale, a duplicate or from a previous leader; the current leader then plans again.
pub(crate) fn run_plan(state: &mut ClusterState, after: u64, steps: &[Step]) -> Applied {
    if after < state.ground {
        let ground = state.ground;
        let message =
            format!("plan based on index {after} is stale: the state changed at index {ground}");
        return Err(Error::new(ErrorCode::NoLeader, message));
    }
    let is_current = |step: &&Step| {
        let deployment = step.deployment();
        let deployment = deployment.and_then(|name| state.deployments.get(name));
        deployment.is_none_or(|deployment| deployment.ground <= after)
    };
    let current: Vec<&Step> = steps.iter().filter(is_current).collect();
    for step in &current {
        run(state, step);
    }

    for name in BTreeSet::from_iter(current.iter().filter_map(|step| step.deployment())) {
        kept_containers::update(state, name);
    }
    Ok(Outcome::Done)
}

fn run(state: &mut ClusterState, step: &Step) {
    match step {
        Step::Place {
            deployment,
            service,
            revision,
            node,
            volumes,
        } => {
            // A stale step places nothing.
            if place(state, deployment, service, *revision, node).is_some() {
                mounts::record_placement(state, deployment, volumes, node);
            }
        }
        Step::Move {
            deployment,
            replica,
            to,
            load,
        } => usage::move_to(state, deployment, replica, to, load.as_ref()),
        Step::Skip {
            deployment,
            replica,
            reason,
        } => usage::skip(state, deployment, replica, *reason),
        Step::Relocate {
            deployment,
            replica,
            to,
        } => relocate(state, deployment, replica, to),
        Step::Drain {
            deployment,
            replica,
        } => {
            let (index, since) = (state.index, state.clock);
            change_replica(state, deployment, replica, |replica| {
                if replica.phase == Phase::Active {
                    replica.phase = Phase::Draining { index, since };
                }
            });
        }
        Step::EndRollout {
            deployment,
            service,
            started_at,
            status,
            cause,
        } => rollouts::end(
            state,
            deployment,
            service,
            *started_at,
            *status,
            cause.as_ref(),
        ),
        Step::RollBack {
            deployment,
            service,
            started_at,
            cause,
        } => reverts::run(
            state,
            deployment,
            service,
            *started_at,
            cause,
            reverts::RevertTrigger::Failure,
        ),
        Step::Stop {
            deployment,
            replica,
        } => {
            change_replica(state, deployment, replica, |replica| {
                replica.phase = Phase::Stopping;
            });
        }
        Step::Restart {
            deployment,
            replica,
            generation,
        } => {
            let now = state.clock;
            change_replica(state, deployment, replica, |replica| {
                if replica.generation + 1 == *generation {
                    replica.restarts.consecutive = replica.failures() + 1;
                    replica.restarts.total += 1;
                    replica.generation = *generation;
                    replica.restarts.last_at = Some(now);
                }
            });
        }
        Step::Forget {
            deployment,
            replica,
        } => {
            kept_containers::refresh(state, deployment, replica);
            forget_replica(state, deployment, replica);
        }
        Step::DrainTimeout { node } => {
            let result = update_node(state, node, |node| {
                if let Some(drain) = &mut node.drain {
                    drain.timed_out = true;
                }
            });
            // The node may have been removed since the plan was made.
            drop(result);
        }
        Step::Hold {
            deployment,
            service,
            running,
            floor,
        } => rollouts::hold(state, deployment, service, *running, *floor),
        Step::Run {
            deployment,
            service,
            until,
            begins,
        } => one_offs::run_due(state, deployment, service, *until, *begins),
        Step::SwitchOver { deployment, volume } => {
            sync_pairs::request_switchover(state, deployment, volume);
        }
        Step::Finish { deployment } => finish(state, deployment),
    }
}

/// Replaces a replica that fails only on its node with one on another node. The old container
/// serves no traffic, so it is stopped without draining.
fn relocate(state: &mut ClusterState, name: &DeploymentName, id: &ReplicaId, to: &NodeName) {
    let Some(deployment) = state.deployments.get(name) else {
        return;
    };
    let (Some(old), revision) = (deployment.replicas.get(id).cloned(), deployment.current) else {
        return;
    };
    if old.phase != Phase::Active || old.is_serving() || old.node == *to {
        return;
    }
    let Some(new) = place(state, name, &old.service, revision, to) else {
        return;
    };
    change_replica(state, name, &new, |replica| {
        replica.fled_from = Some(old.node.clone());
    });
    change_replica(state, name, id, |replica| replica.phase = Phase::Stopping);
    let reason = format!("failed only on {}", old.node);
    let payload: &[(&str, &dyn std::fmt::Display)] = &[
        ("replica", id),
        ("from", &old.node),
        ("to", to),
        ("reason", &reason),
    ];
    let system = Identity::new("system");
    record(state, &system, EventType::RebalanceMoved, payload);
}

/// Creates a replica and returns its id, or `None` if the step is stale.
fn place(
    state: &mut ClusterState,
    name: &DeploymentName,
    service: &ServiceName,
    revision: u64,
    node: &NodeName,
) -> Option<ReplicaId> {
    let deployment = state.deployments.get(name)?;
    if deployment.deleting || !state.nodes.contains_key(node) {
        return None;
    }
    // The previous version heals while an update holds the next one back.
    let previous = deployment.previous_version(service);
    let (wanted, of) = match previous {
        Some((spec, of)) if of.number == revision && deployment.rollouts.contains_key(service) => {
            (spec, revision)
        }
        _ => deployment.next(service)?,
    };
    if of != revision {
        return None;
    }
    let wanted = wanted.clone();
    let kept = kept_containers::next_on(state, deployment, service, node)
        .filter(|kept| kept.spec_hash == wanted.spec_hash);
    let mut deployment = Arc::clone(deployment);
    let changed = Arc::make_mut(&mut deployment);
    let (id, number, generation) = match &kept {
        Some(kept) => {
            changed.kept_containers.remove(&kept.id);
            (kept.id.clone(), kept.number, kept.generation + 1)
        }
        None => next_id(changed, service, &wanted, node)?,
    };
    if deployment.replicas.contains_key(&id) {
        return None;
    }
    let networks = wanted.networks.keys().cloned();
    let keeper = AddressKeeper {
        deployment: name.clone(),
        service: service.clone(),
        node: node.clone(),
    };
    let inherited = match &kept {
        Some(kept) => kept.addresses.clone(),
        None => lineage::addresses(state, name, service, node),
    };
    // If another step took the free address that the plan saw, the next plan reports the shortage.
    let addresses = addresses::allocate(state, &keeper, networks, &inherited, &id).ok()?;

    // A late report about the last run of a kept container must not pass for this one.
    let mut observed = Observation {
        generation: kept.map_or(0, |_| generation),
        ..Observation::default()
    };

    // The record of a job can be gone, as after a deletion, while the data has its work.
    if deployment.spec().is_migration_job(service) && deployment.skips_job(service)
        || state.has_outlived_job(&deployment, service)
    {
        observed.generation = generation;
        observed.state = ReplicaState::Completed;
    }

    let replica = Replica {
        generation,
        addresses,
        observed,
        ..Replica::placed(
            (id.clone(), number),
            (name, revision),
            (service, &wanted),
            node,
            state.clock,
        )
    };
    lineage::inherit(state, &replica);
    Arc::make_mut(&mut deployment)
        .replicas
        .insert(id.clone(), Arc::new(replica));
    state.deployments.insert(name.clone(), deployment);
    Some(id)
}

/// Returns the id, number and generation of a service's next replica, or `None` for a one-off
/// container that is already placed.
fn next_id(
    deployment: &mut Deployment,
    service: &ServiceName,
    wanted: &ServiceSpec,
    node: &NodeName,
) -> Option<(ReplicaId, u64, u64)> {
    let name = &deployment.name;
    if let Some(one_off) = deployment.one_offs.get_mut(service) {
        let one_off = Arc::make_mut(one_off);
        let is_new = !std::mem::replace(&mut one_off.is_placed, true);
        return is_new.then(|| (one_off.replica.clone(), one_off.number, 1));
    }
    let counter = deployment.counters.entry(service.clone()).or_default();
    if wanted.placement == Placement::Global {
        let id = ReplicaId::new(format!("{name}-{service}-{node}"));
        return Some((id, 0, *counter + 1));
    }
    *counter += 1;
    let id = ReplicaId::new(format!("{name}-{service}-{counter}"));
    Some((id, *counter, 1))
}

fn finish(state: &mut ClusterState, name: &DeploymentName) {
    let done = |deployment: &Arc<Deployment>| deployment.deleting && deployment.replicas.is_empty();
    if state.deployments.get(name).is_some_and(done)
        && let Some(deployment) = state.deployments.remove(name)
    {
        deleted::keep(state, Arc::unwrap_or_clone(deployment));
        release_unused_subnets(state, name);

        if name.is_preview() {
            previews::forget_volumes(state, name);
        }
    }
}
