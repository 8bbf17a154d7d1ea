//! The type of invariant violations, and the invariant that every scheduler step must keep.

use jaco_core::cluster::ClusterState;
use jaco_core::cluster::deployment::{Phase, Replica, ReplicaState};
use jaco_core::manifest::spec::{Placement, ServiceKind};

/// The description of a violated invariant.
pub(super) type Broken = String;

macro_rules! hold {
    ($holds:expr, $($why:tt)+) => {
        if !$holds {
            return Err(format!($($why)+));
        }
    };
}
pub(super) use hold;

/// Checks that a scheduler step leaves the desired number of serving replicas, minus those being
/// replaced.
pub(super) fn check_floor(before: &ClusterState, after: &ClusterState) -> Result<(), Broken> {
    let serves = |r: &Replica| {
        r.phase == Phase::Active
            && r.observed.generation == r.generation
            && r.observed.state == ReplicaState::Running
    };
    for (name, was) in &before.deployments {
        let Some(now) = after.deployments.get(name).filter(|d| !d.deleting) else {
            continue;
        };
        // A deployment's only service can have been renamed; replicas of the old name count too.
        let is_single = now.spec().services.len() == 1;
        for (service, spec) in &now.spec().services {
            let belongs = |r: &&std::sync::Arc<Replica>| is_single || r.service == *service;
            let taken = was.replicas.values().filter(belongs);
            let taken = taken.filter(|r| {
                let left = now.replicas.get(&r.id);
                serves(r) && left.is_some_and(|left| left.phase != Phase::Active)
            });
            let serving = now.replicas.values().filter(belongs);
            let serving = serving.filter(|r| serves(r)).count();
            let floor = match spec.update.parallelism {
                0 => 0,
                some => spec.replicas.saturating_sub(some) as usize,
            };
            let free = spec.placement == Placement::Global || spec.kind == ServiceKind::Job;
            hold!(
                free || taken.count() == 0 || serving >= floor,
                "{name}/{service} falls to {serving} of {floor}"
            );
        }
    }
    Ok(())
}
