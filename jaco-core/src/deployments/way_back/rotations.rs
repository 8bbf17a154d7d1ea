//! Finds the secrets and variables that differ from those with which restored data was written.
//!
//! A database keeps its password in its files. Restored data therefore accepts the old password
//! again, and turns away the clients that have the new one.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::forward::RestoredFiles;
use super::logins::{files, has_other_login};
use super::target::ResolvedRollback;
use crate::cluster::ClusterState;
use crate::cluster::deployment::{Deployment, RevisionCause};
use crate::cluster::files::bind_secrets;
use crate::cluster::volume_copies::Transfer;
use crate::cluster::way_back::RollbackOrder;
use crate::deployments::losses::Loss;
use crate::id::ServiceName;
use crate::manifest::managed_volumes::of_service;

/// Returns the services whose secrets or variables differ from those of the data that they get.
pub(super) fn affected_services(
    state: &ClusterState,
    order: &RollbackOrder,
    resolved: &ResolvedRollback,
) -> BTreeSet<ServiceName> {
    let running = state.deployments.get(&order.deployment);
    let services = running
        .filter(|running| !running.deleting)
        .and_then(|running| {
            foreign_services(state, running, &resolved.transfers)
                .or_else(|| rotated_services(state, running, order, resolved))
        });

    services.into_iter().flatten().collect()
}

/// Returns the services whose secrets or variables have changed since the restored data.
pub(super) fn rotated_services(
    state: &ClusterState,
    running: &Deployment,
    order: &RollbackOrder,
    resolved: &ResolvedRollback,
) -> Option<Vec<ServiceName>> {
    let cause = resolved.release.as_ref().map(|release| &release.cause);
    let own = resolved
        .transfers
        .iter()
        .filter(|transfer| transfer.origin.is_none());
    let at = own.filter_map(|transfer| transfer.data_at).min()?;

    let revisions = || running.revisions.values();

    // The snapshot before an update is taken after the update's revision was created.
    let saved_by = running.undo_points().find(|point| {
        let mut snapshots = point.data.snapshots.values();
        snapshots.any(|snapshot| snapshot.at == at)
    });
    let written_by = match (cause, saved_by) {
        (Some(RevisionCause::Rollback(to)), _) => running.revisions.get(to),
        (_, Some(point)) => running.revisions.get(&point.data.base),
        _ => revisions()
            .rfind(|revision| revision.at <= at)
            .or_else(|| revisions().next()),
    };
    let (bundle, saved) = match order.saved_release() {
        Some(saved) => (&saved.bundle, &saved.spec),
        None => written_by.map(|revision| (&revision.bundle, &revision.spec))?,
    };

    let renewed = match &resolved.release {
        Some(release) => Arc::clone(&release.files.spec),
        None => {
            let mut files = RestoredFiles::new(bundle, saved);
            files.protect(running, at).ok()?;
            bind_secrets(&state.files, &files.spec)
        }
    };

    let mut rotated = Vec::new();
    for (name, service) in &renewed.services {
        if renewed.changes_service(saved, name) {
            rotated.push(name.clone());
        }

        // PostgreSQL also has the logins of its clients, which its own settings do not show.
        let before = saved.services.get(name);
        if before.is_some_and(|before| has_other_login(before, service)) {
            let used = renewed.used_by_migration(name).into_iter();
            let databases =
                used.filter(|used| renewed.postgres_data(&renewed.services[*used]).is_some());
            rotated.extend(databases.cloned());
        }
    }
    Some(rotated)
}

/// Returns the services whose secrets or variables differ from those in the deployment whose
/// backups they get.
fn foreign_services(
    state: &ClusterState,
    running: &Deployment,
    transfers: &[Transfer],
) -> Option<Vec<ServiceName>> {
    let origin = transfers
        .iter()
        .find_map(|transfer| transfer.origin.as_ref())?;
    let source = &state.deployments.get(origin)?.spec().services;

    let services = running.spec().services.iter();
    let differing = services.filter(|(name, own)| {
        source.get(*name).is_none_or(|other| {
            own.container.environment != other.container.environment || !files(own).eq(files(other))
        })
    });
    Some(differing.map(|(name, _)| name.clone()).collect())
}

/// Returns a loss for each of these services that is a database, and gets other data.
pub(super) fn old_passwords(
    running: &Deployment,
    transfers: &[Transfer],
    rotated: &BTreeSet<ServiceName>,
) -> Vec<Loss> {
    let spec = running.spec();
    let is_restored = |volume: &str| {
        transfers
            .iter()
            .any(|transfer| transfer.snapshots.contains_key(volume))
    };

    rotated
        .iter()
        .filter(|name| {
            spec.services.get(*name).is_some_and(|service| {
                service.container.is_database() && of_service(spec, service).any(is_restored)
            })
        })
        .map(|service| Loss::OldPassword {
            service: service.clone(),
        })
        .collect()
}
