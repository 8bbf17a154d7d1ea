//! Checks an order to go back, and commits its release and its transfers in one entry.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::plan;
use super::rotations::{affected_services, old_passwords};
use super::target::{ResolvedRollback, RestoredRelease, resolve};
use crate::access::Role;
use crate::access::entry::EntryCaller;
use crate::cluster::ClusterState;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::deployment::{Deployment, RevisionCause};
use crate::cluster::queries::expected_revision;
use crate::cluster::releases::ReleaseOverrides;
use crate::cluster::update::DataStage;
use crate::cluster::volume_copies::Transfer;
use crate::cluster::way_back::{RollbackOrder, RollbackTarget};
use crate::deployments::decide::deploy::{self, audit_privileged, create_revision, live};
use crate::deployments::decide::{deleted, files, releases, source_drift, variables};
use crate::deployments::losses::{Loss, check_accepted, of_rollback, wider_access};
use crate::deployments::{postgres, rules};
use crate::error::{Error, ErrorCode, ErrorKind};
use crate::id::ServiceName;
use crate::ingress::decide::page_checks;
use crate::manifest::bundle::AcceptedLosses;
use crate::status::variables::changed_since_deletion;
use crate::volumes::decide::records::retire_replica;
use crate::volumes::decide::{compose_origin, hooks, transfers, update_data};

pub(crate) fn run(
    state: &mut ClusterState,
    caller: &EntryCaller,
    order: &RollbackOrder,
) -> Applied {
    let name = &order.deployment;
    if let Some(expected) = order.terms.if_revision {
        expected_revision::compare(name, expected_revision::current(state, name), expected)?;
    }

    let resolved = resolve(state, order)?;
    let rotated = affected_services(state, order, &resolved);
    check(state, caller, order, &resolved, &rotated)?;

    // The transfers come first, so that no container starts before its data is there.
    for transfer in &resolved.transfers {
        transfers::begin(state, &caller.identity, transfer)?;
    }

    let outcome = match resolved.release {
        Some(release) => restore_release(state, caller, order, release, &resolved.transfers)?,
        None => Outcome::Done,
    };

    page_checks::begin(state, name, rotated);
    Ok(outcome)
}

fn check(
    state: &ClusterState,
    caller: &EntryCaller,
    order: &RollbackOrder,
    resolved: &ResolvedRollback,
    rotated: &BTreeSet<ServiceName>,
) -> Result<(), Error> {
    let name = &order.deployment;

    if let Some(shown) = &order.terms.if_plan
        && *shown != plan::id(state, name, resolved)
    {
        let message =
            format!("{name} or its backups have changed since the plan; look at it again");
        return Err(Error::invalid("if_plan", message).of_kind(ErrorKind::RevisionChanged));
    }

    let mut origins = resolved
        .transfers
        .iter()
        .flat_map(|transfer| &transfer.origin);
    if let Some(origin) = origins.find(|origin| !caller.rights.has(Role::Deploy, Some(origin))) {
        let message = format!("the backups of {origin} need a token that may deploy it");
        return Err(Error::new(ErrorCode::PermissionDenied, message).with("right", "deploy"));
    }

    if let Some(RestoredRelease { files, .. }) = &resolved.release {
        // The cluster may have changed since that release: hosts removed, ports and domains taken.
        rules::check_revision(state, &files.spec, &caller.rights)?;
        deploy::check(state, &files.spec, caller)?;
        deploy::may_use_files(state, caller, &files.spec)?;

        if let Ok(running) = live(state, name)
            && name.is_ordinary()
            && resolved.transfers.is_empty()
        {
            postgres::check_return(running, &files.spec)?;
        }
    }

    let accepted = AcceptedLosses {
        subjects: order.terms.accepted.clone(),
        data: false,
    };
    check_accepted(&accepted, &losses(state, order, resolved, rotated))
}

fn losses(
    state: &ClusterState,
    order: &RollbackOrder,
    resolved: &ResolvedRollback,
    rotated: &BTreeSet<ServiceName>,
) -> Vec<Loss> {
    let name = &order.deployment;
    if order.target == RollbackTarget::Deleted
        && let Some(release) = &resolved.release
        && changed_since_deletion(state, name, &release.files.bundle)
    {
        return vec![Loss::ReplacedVariables {
            deployment: name.clone(),
        }];
    }

    let Some(running) = live(state, name).ok().filter(|_| name.is_ordinary()) else {
        return Vec::new();
    };

    let mut losses = old_passwords(running, &resolved.transfers, rotated);

    // `shop-staging` is usually refreshed from `shop`, and not the other way round.
    let mut origins = resolved
        .transfers
        .iter()
        .flat_map(|transfer| &transfer.origin);
    if let Some(origin) = origins.find(|origin| origin.as_str().contains(name.as_str())) {
        losses.push(Loss::OwnData {
            deployment: name.clone(),
            origin: origin.clone(),
        });
    }

    if resolved.release.is_none() {
        let databases = postgres::unconverted(running, &resolved.transfers).into_iter();
        losses.extend(databases.map(|service| Loss::OlderPostgres { service }));
    }
    if let Some(RestoredRelease { files, .. }) = &resolved.release {
        if resolved.transfers.is_empty() {
            losses.extend(of_rollback(state, running, &files.bundle, &files.spec));
        }
        if !order.terms.takes_old_values {
            losses.extend(wider_access(running, &files.spec));
        }
    }
    losses
}

fn restore_release(
    state: &mut ClusterState,
    caller: &EntryCaller,
    order: &RollbackOrder,
    release: RestoredRelease,
    transfers: &[Transfer],
) -> Applied {
    let name = &order.deployment;
    let bundle = &release.files.bundle;
    let spec = &release.files.spec;

    for file in &release.new_files {
        files::store(
            state,
            caller,
            (file.kind, &file.name),
            &file.hash,
            file.size,
        )?;
    }
    if let Some(saved) = order
        .saved_release()
        .and_then(|saved| saved.variables.as_ref())
    {
        variables::replace(state, caller, &saved.basis, &saved.hash, saved.size)?;
    }

    let previous = live(state, name).ok().cloned();
    let mut unfinished = DataStage::default();
    if previous.is_some() && !transfers.is_empty() {
        let deployment = Arc::make_mut(&mut state.deployments[name]);
        unfinished = deployment.take_partial_restore().unwrap_or_default();
    }

    audit_privileged(state, &caller.identity, spec);
    deleted::revive(state, name);
    let is_new = !state.deployments.contains_key(name);

    // The caller has not written the manifests, so they must not gain its rights.
    let granted = caller.granted();
    let granted = release.granted.map_or(granted, |own| granted.and(own));
    let cause = release.cause.clone();
    let saved = order.saved_release();
    let overrides = ReleaseOverrides {
        sizes: Some(release.sizes),
        migrations: saved
            .map(|saved| saved.migrations.clone())
            .unwrap_or_default(),
    };
    let outcome = create_revision(state, caller, cause, bundle, spec, granted, overrides)?;

    if is_new {
        compose_origin::record(state, bundle, spec, None);
    }
    if let Some(previous) = previous.filter(|_| !transfers.is_empty()) {
        await_data(state, &previous, transfers, unfinished);
    }
    Ok(outcome)
}

/// Holds the services of the new revision back until the transfers have ended.
fn await_data(
    state: &mut ClusterState,
    previous: &Deployment,
    transfers: &[Transfer],
    unfinished: DataStage,
) {
    let name = &previous.name;
    // A replica that still waits for its turn would start the version that is being undone.
    let deployment = Arc::clone(&state.deployments[name]);
    for replica in deployment.replicas.values() {
        if !replica.is_started()
            && !replica.service.is_one_off()
            && !deployment.is_up_to_date(replica)
            && replica.observed.container_id.is_none()
        {
            retire_replica(state, replica);
        }
    }

    source_drift::after_data_rollback(state, name);
    if state.deployments[name].revision().cause == RevisionCause::Restore {
        releases::hold_updates(state, name, true);
    }

    let deployment = Arc::make_mut(&mut state.deployments[name]);
    let base = match deployment.revision().cause {
        RevisionCause::Rollback(to) => to,
        _ => deployment.current,
    };

    let mut held = update_data::changed_services(deployment.spec(), previous.spec());
    held.extend(deployment.rollouts.keys().cloned());
    held.extend(unfinished.held);

    let volumes = transfers.iter().flat_map(Transfer::names);
    let stage = DataStage {
        is_restore: true,
        base,
        revision: deployment.current,
        index: state.index,
        pending: volumes.map(str::to_owned).collect(),
        held,
        overwritten: unfinished.overwritten,
        ..DataStage::default()
    };

    deployment.change_update(deployment.current, |record| record.data = Some(stage));
    hooks::verify_restored_data(deployment, base);
}
