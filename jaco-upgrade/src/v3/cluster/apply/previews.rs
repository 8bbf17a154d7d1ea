use std::sync::Arc;

use super::{deploy, transfers};
use crate::v3::access::entry::EntryCaller;
use crate::v3::cluster::command::{Applied, Outcome};
use crate::v3::cluster::lineage::LineageRecord;
use crate::v3::cluster::previews::{self, BLOCKED_FOR, PreviewRecord};
use crate::v3::cluster::state::ClusterState;
use crate::v3::error::Error;
use crate::v3::id::{DeploymentName, Identity};
use crate::v3::manifest::Bundle;
use crate::v3::manifest::spec::DeploymentSpec;

const MAX_REHEARSALS: usize = 2;
const MAX_CLOSED: usize = 256;
const SUBNET_RESERVE_DIVISOR: usize = 4;

pub(super) fn apply(
    state: &mut ClusterState,
    caller: &EntryCaller,
    bundle: &Bundle,
    spec: &Arc<DeploymentSpec>,
) -> Applied {
    let name = &spec.name;
    let mut bundle = bundle.clone();
    let opening = bundle
        .take_preview_opening()?
        .ok_or_else(|| refused(format!("{name} is a preview; use `jaco preview up`")))?;

    let is_outdated = match previews::instance(state, name) {
        Some(instance) => instance != opening.instance || opening.is_new,
        None => {
            check_name(state, name, bundle.reopens_preview())?;
            check_count(state, name)?;
            !opening.is_new
        }
    };
    let terms = previews::current_terms(state, name);
    if is_outdated || terms != opening.terms || previews::has_outdated_terms(state, name) {
        return Err(refused(format!("{name} has just changed; try again")));
    }

    for transfer in &opening.transfers {
        transfers::begin(state, &caller.identity, transfer)?;
    }
    let record = PreviewRecord::Open {
        instance: opening.instance,
        applied_at: state.clock,
        terms,
    };
    state.store_record(name.as_str(), &record);

    let subnets = state.subnets.len();
    let outcome = deploy::apply(state, caller, &Arc::new(bundle), spec)?;
    if state.subnets.len() > subnets {
        check_subnets(state)?;
    }
    Ok(outcome)
}

fn check_name(state: &ClusterState, name: &DeploymentName, reopens: bool) -> Result<(), Error> {
    if let Some(PreviewRecord::Closed { at }) = state.record::<PreviewRecord>(name.as_str())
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
    let max = match previews::policy(state, name) {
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

pub(super) fn close(state: &mut ClusterState, by: &Identity, name: &DeploymentName) -> Applied {
    let parent = name.check_preview()?;

    // A preview also runs without an instance, if its record is unreadable.
    let is_open = previews::instance(state, name).is_some()
        || deploy::live(state, name).is_ok() && state.enter_format_3();
    if is_open {
        deploy::delete(state, by, name)?;
    } else {
        state.deployment(&parent)?;
    }

    state.store_record(name.as_str(), &PreviewRecord::Closed { at: state.clock });
    drop_surplus(state, &parent);
    Ok(Outcome::Done)
}

fn drop_surplus(state: &mut ClusterState, parent: &DeploymentName) {
    let closed: Vec<_> = state
        .records::<PreviewRecord>()
        .into_iter()
        .filter(|(name, _)| DeploymentName::new(name).parent().as_ref() == Some(parent))
        .filter_map(|(name, record)| match record {
            PreviewRecord::Closed { at } => Some((at, name)),
            _ => None,
        })
        .collect();

    if let Some((_, oldest)) = closed.iter().min().filter(|_| closed.len() > MAX_CLOSED) {
        state.remove_record::<PreviewRecord>(oldest);
    }
}

pub(super) fn expire(state: &mut ClusterState) -> Applied {
    for (key, record) in state.records::<PreviewRecord>() {
        let name = DeploymentName::new(&key);
        if state.clock < record.ends_at(state, &name) {
            continue;
        }

        state.remove_record::<PreviewRecord>(&key);
        if matches!(record, PreviewRecord::Open { .. }) {
            if let Some(reason) = previews::data_failure(state, &name) {
                let at = state.clock;
                state.store_record(&key, &PreviewRecord::Failed { at, reason });
            }
            deploy::delete(state, &Identity::system(), &name)?;
        }
    }

    Ok(Outcome::Done)
}

pub(super) fn end_with_parent(
    state: &mut ClusterState,
    parent: &DeploymentName,
) -> Result<(), Error> {
    for (key, record) in state.records::<PreviewRecord>() {
        let name = DeploymentName::new(&key);

        if matches!(record, PreviewRecord::Open { .. })
            && name.parent().as_ref() == Some(parent)
            && state.enter_format_3()
        {
            state.remove_record::<PreviewRecord>(&key);
            deploy::delete(state, &Identity::system(), &name)?;
        }
    }

    Ok(())
}

pub(super) fn forget_volumes(state: &mut ClusterState, name: &DeploymentName) {
    state.volumes.remove(name);
    state.remove_record::<LineageRecord>(name.as_str());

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
