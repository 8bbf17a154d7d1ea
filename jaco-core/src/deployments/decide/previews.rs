//! Opens, closes and expires previews.

use std::sync::Arc;

use super::deploy;
use crate::access::entry::EntryCaller;
use crate::cluster;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::previews::{PreviewOpening, PreviewRecord};
use crate::cluster::queries::previews::BLOCKED_FOR;
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorKind};
use crate::id::{DeploymentName, Identity};
use crate::manifest::Bundle;
use crate::manifest::spec::DeploymentSpec;
use crate::volumes::decide::transfers;

/// Maximum number of rehearsals and opened backups of one deployment at a time.
const MAX_REHEARSALS: usize = 2;
/// Maximum number of closed previews that are remembered for one deployment.
const MAX_CLOSED: usize = 256;
/// Previews leave one in this many subnets of the pool free for other deployments.
const SUBNET_RESERVE_DIVISOR: usize = 4;

/// Creates or updates a preview, and restarts its lifetime.
pub(crate) fn apply(
    state: &mut ClusterState,
    caller: &EntryCaller,
    bundle: &Arc<Bundle>,
    spec: &Arc<DeploymentSpec>,
    opening: &PreviewOpening,
) -> Applied {
    let name = &spec.name;
    let is_outdated = match cluster::queries::previews::instance(state, name) {
        Some(instance) => instance != opening.instance || opening.is_new,
        None => {
            check_name(state, name, bundle.facts.reopens)?;
            check_count(state, name)?;
            !opening.is_new
        }
    };
    let terms = cluster::queries::previews::current_terms(state, name);
    if is_outdated
        || terms != opening.terms
        || cluster::queries::previews::has_outdated_terms(state, name)
    {
        return Err(refused(format!("{name} has just changed; try again"))
            .of_kind(ErrorKind::PreviewChanged));
    }

    for transfer in &opening.transfers {
        transfers::begin(state, &caller.identity, transfer)?;
    }
    let record = PreviewRecord::Open {
        instance: opening.instance,
        applied_at: state.clock,
        terms,
    };
    state.previews.insert(name.clone(), record);

    let subnets = state.subnets.len();
    let outcome = deploy::apply(state, caller, bundle, spec)?;
    if state.subnets.len() > subnets {
        check_subnets(state)?;
    }
    Ok(outcome)
}

fn check_name(state: &ClusterState, name: &DeploymentName, reopens: bool) -> Result<(), Error> {
    if let Some(PreviewRecord::Closed { at }) = state.previews.get(name).cloned()
        && state.clock < at + BLOCKED_FOR
        && !reopens
    {
        return Err(refused(format!(
            "{name} was closed at {at}; pass --reopen to create it again within an hour"
        )));
    }
    if state.deployments.contains_key(name) {
        return Err(refused(format!("{name} is still being removed; try again")));
    }

    Ok(())
}

fn check_count(state: &ClusterState, name: &DeploymentName) -> Result<(), Error> {
    let max = match cluster::queries::previews::policy(state, name) {
        Some(policy) => policy.max,
        None if name.is_rehearsal() => MAX_REHEARSALS,
        None => 0,
    };
    let siblings = state.deployments.keys().filter(|other| {
        other.parent() == name.parent() && other.is_rehearsal() == name.is_rehearsal()
    });
    if siblings.count() < max {
        return Ok(());
    }

    Err(refused(format!(
        "{name} would exceed the limit of {max}; see `jaco preview list`, and remove one with \
         `jaco preview down`"
    )))
}

fn check_subnets(state: &ClusterState) -> Result<(), Error> {
    let pools = state.cluster.iter().map(|cluster| cluster.ipam_pool);
    let all = pools.flat_map(|pool| pool.subnets()).count();
    let reserve = all / SUBNET_RESERVE_DIVISOR;
    if state.subnets.len() + reserve <= all {
        return Ok(());
    }

    Err(refused(format!(
        "the last {reserve} subnets of the cluster are not for previews; remove another preview"
    )))
}

/// Deletes a preview. Its name is blocked even if it does not exist, since its first build may
/// still be running.
pub(crate) fn close(state: &mut ClusterState, by: &Identity, name: &DeploymentName) -> Applied {
    let parent = name.check_preview()?;

    if cluster::queries::previews::instance(state, name).is_some() {
        deploy::delete(state, by, name)?;
    } else {
        state.deployment(&parent)?;
    }

    state
        .previews
        .insert(name.clone(), PreviewRecord::Closed { at: state.clock });
    drop_surplus(state, &parent);
    Ok(Outcome::Done)
}

fn drop_surplus(state: &mut ClusterState, parent: &DeploymentName) {
    let closed: Vec<_> = state
        .previews
        .iter()
        .filter(|(name, _)| name.parent().as_ref() == Some(parent))
        .filter_map(|(name, record)| match record {
            PreviewRecord::Closed { at } => Some((*at, name.clone())),
            _ => None,
        })
        .collect();

    if let Some((_, oldest)) = closed.iter().min().filter(|_| closed.len() > MAX_CLOSED) {
        state.previews.remove(oldest);
    }
}

pub(crate) fn expire(state: &mut ClusterState) -> Applied {
    for (name, record) in state.previews.clone() {
        if state.clock < record.ends_at(state, &name) {
            continue;
        }

        state.previews.remove(&name);
        if matches!(record, PreviewRecord::Open { .. }) {
            if let Some(reason) = cluster::queries::previews::data_failure(state, &name) {
                let at = state.clock;
                state
                    .previews
                    .insert(name.clone(), PreviewRecord::Failed { at, reason });
            }
            deploy::delete(state, &Identity::system(), &name)?;
        }
    }

    Ok(Outcome::Done)
}

/// Deletes the previews of a deleted deployment, which may be back before they would expire.
pub(crate) fn end_with_parent(
    state: &mut ClusterState,
    parent: &DeploymentName,
) -> Result<(), Error> {
    for (name, record) in state.previews.clone() {
        if matches!(record, PreviewRecord::Open { .. }) && name.parent().as_ref() == Some(parent) {
            state.previews.remove(&name);
            deploy::delete(state, &Identity::system(), &name)?;
        }
    }

    Ok(())
}

/// Deletes all previews of a restored cluster, which has none of their volumes.
pub(crate) fn end_all(state: &mut ClusterState) -> Result<(), Error> {
    for (name, record) in state.previews.clone() {
        state.previews.remove(&name);
        if matches!(record, PreviewRecord::Open { .. }) {
            deploy::delete(state, &Identity::system(), &name)?;
        }
    }

    Ok(())
}

/// Drops all records of the volumes of a deleted preview. Each node then removes its own.
pub(super) fn forget_volumes(state: &mut ClusterState, name: &DeploymentName) {
    state.volumes.remove(name);
    state.lineage.remove(name);

    let copies = &mut state.volume_copies;
    copies.records.remove(name);
    for (id, transfer) in copies.transfers.clone() {
        if transfer.deployment == *name {
            copies.transfers.remove(&id);
        }
    }
}

fn refused(message: String) -> Error {
    Error::invalid("preview", message)
}
