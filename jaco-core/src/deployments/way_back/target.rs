//! Resolves an order into the release to run and the data to restore.

use std::collections::BTreeSet;

use super::forward::RestoredFiles;
use super::reverts;
use crate::cluster::ClusterState;
use crate::cluster::deployment::{Deployment, Revision, RevisionCause};
use crate::cluster::files::{self, ClusterFile, ClusterFiles, FileVersion, bind};
use crate::cluster::queries::file_users::users;
use crate::cluster::queries::kept_data::keeps_data;
use crate::cluster::releases::ServiceSizes;
use crate::cluster::resizing::ResizedSpec;
use crate::cluster::restore_options::RestoreOptions;
use crate::cluster::update::DataStage;
use crate::cluster::volume_copies::Transfer;
use crate::cluster::way_back::{
    RollbackOrder, RollbackScope, RollbackTarget, SavedFile, SavedRelease,
};
use crate::deployments::decide::deploy::live;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, Identity, ServiceName};
use crate::manifest::host_access::Granted;
use crate::manifest::kept::KeptValue;
use crate::time::Timestamp;
use crate::volumes::undo;

/// The effects of an order.
pub(super) struct ResolvedRollback {
    /// The release to run, unless only volumes are restored.
    pub(super) release: Option<RestoredRelease>,
    pub(super) transfers: Vec<Transfer>,
}

/// The next revision of a deployment that goes back.
pub(super) struct RestoredRelease {
    pub(super) cause: RevisionCause,
    pub(super) files: RestoredFiles,
    pub(super) sizes: ServiceSizes,
    /// The rights with which its files were applied, unless they come from a backup.
    pub(super) granted: Option<Granted>,
    /// The current values that go back, because the order asks for the old ones.
    pub(super) reverted: BTreeSet<KeptValue>,
    /// The secrets and configs of the cluster to set first.
    pub(super) new_files: Vec<SavedFile>,
}

/// Resolves an order against the current state.
///
/// # Errors
///
/// `no_previous_revision`, or `validation_failed` if the release cannot keep its protection.
pub(super) fn resolve(
    state: &ClusterState,
    order: &RollbackOrder,
) -> Result<ResolvedRollback, Error> {
    let name = &order.deployment;
    let has_data = match order.target {
        RollbackTarget::Revision { scope, .. } => scope == RollbackScope::Data,
        _ => true,
    };
    if order.terms.options != RestoreOptions::default() && !has_data {
        let message = "`no_save` and `overwrite` apply only to a rollback with `data`";
        return Err(Error::invalid("data", message));
    }

    let (release, transfers) = match &order.target {
        RollbackTarget::Revision { to, scope } => {
            let deployment = live(state, name)?;
            let (scope, to) = choose(state, deployment, order, *scope, *to)?;
            let transfers = match scope {
                RollbackScope::Data => undo::plan(state, deployment, to, order.terms.options)?,
                _ => Vec::new(),
            };
            let release = of_revision(state, deployment, order, scope, to)?;
            (Some(release), transfers)
        }
        RollbackTarget::Deleted => (Some(of_deleted(state, order)?), Vec::new()),
        RollbackTarget::Backup { transfers, release } => {
            let release = release.as_ref().map(|saved| of_backup(state, order, saved));
            (release.transpose()?, transfers.clone())
        }
    };
    Ok(ResolvedRollback { release, transfers })
}

/// Returns the revision that `jaco rollback` returns to, also if it needs a flag for that.
pub(crate) fn default_target(state: &ClusterState, name: &DeploymentName) -> Option<u64> {
    let order = RollbackOrder::new(name.clone(), RollbackScope::Release, None);
    let release = resolve(state, &order)
        .ok()
        .and_then(|resolved| resolved.release);

    match release.map(|release| release.cause) {
        Some(RevisionCause::Rollback(to)) => Some(to),
        _ => previous_release(state, name).ok(),
    }
}

/// Returns the newest revision of the release that served before the current code.
fn previous_release(state: &ClusterState, name: &DeploymentName) -> Result<u64, Error> {
    let deployment = live(state, name)?;
    let record = deployment.release();

    first_served(deployment, [record.earlier_code, record.predecessor])
}

fn first_served(deployment: &Deployment, releases: [Option<u64>; 2]) -> Result<u64, Error> {
    let first = deployment.revisions.get(&deployment.release().release);
    if first.is_some_and(|first| first.cause == RevisionCause::Restore) {
        let message = format!(
            "the release of \"{0}\" is from a backup, and has replaced a newer one; --to selects \
             any revision of `jaco history {0}`",
            deployment.name
        );
        return Err(no_previous_revision(deployment, message));
    }

    let served = deployment.served_releases();
    let mut releases = releases.into_iter();

    releases
        .find_map(|release| served.get(&release?).copied())
        .ok_or_else(|| {
            let name = &deployment.name;
            let message = format!(
                "no kept release of \"{name}\" served before release {}; --to selects any \
                 revision of `jaco history {name}`",
                deployment.release().release
            );
            no_previous_revision(deployment, message)
        })
}

/// Returns the scope and the revision of a rollback, also if the operator has named no revision.
fn choose(
    state: &ClusterState,
    deployment: &Deployment,
    order: &RollbackOrder,
    scope: RollbackScope,
    to: Option<u64>,
) -> Result<(RollbackScope, u64), Error> {
    let record = deployment.release();

    Ok(match (scope, to) {
        (_, Some(to)) => (scope, to),
        (RollbackScope::Data, None) => {
            let base = undo::target(deployment, None)?.base;
            let restored = deployment.release_of(base).release;

            if let Some(skipped) = record.earlier_code.filter(|previous| *previous > restored) {
                let reason = format!("the data of release {skipped} was not saved");
                return Err(choose_snapshot(deployment, &reason));
            }
            (scope, base)
        }
        // Then a release that differs only in its variables is a way back too.
        _ if order.terms.takes_old_values => (
            RollbackScope::Release,
            first_served(deployment, [record.predecessor, record.earlier_code])?,
        ),
        _ => (
            RollbackScope::Release,
            previous_release(state, &deployment.name)?,
        ),
    })
}

fn of_revision(
    state: &ClusterState,
    deployment: &Deployment,
    order: &RollbackOrder,
    scope: RollbackScope,
    to: u64,
) -> Result<RestoredRelease, Error> {
    let name = &deployment.name;
    let target = deployment.revisions.get(&to);
    let target = target.filter(|_| to != deployment.current).ok_or_else(|| {
        let message = format!("deployment \"{name}\" has no earlier revision {to}");
        no_previous_revision(deployment, message)
    })?;

    let mut resized = scope.resize(deployment, target);
    if !order.terms.takes_old_values {
        resized = resized.with_stops_of(deployment);
    }

    let databases = match scope {
        RollbackScope::Data => Vec::new(),
        _ => served_databases(state, deployment),
    };
    let mut release = RestoredRelease::of(target, RevisionCause::Rollback(to), resized);
    release.keep(&state.files, deployment, order, target.at, databases)?;

    // Success would suggest that something has been undone.
    let is_same_release = deployment.release_of(to).release == deployment.release().release;
    let kept = &release.files.kept;
    let is_default = matches!(order.target, RollbackTarget::Revision { to: None, .. });
    let is_chosen_data = scope == RollbackScope::Data && !is_default;
    if !is_chosen_data
        && !is_same_release
        && !kept.is_empty()
        && release.files.spec == *deployment.spec()
    {
        let kept = Vec::from_iter(kept.iter().map(ToString::to_string)).join(", ");
        if scope == RollbackScope::Data {
            let reason = format!("the last update changed only what a rollback keeps: {kept}");
            return Err(choose_snapshot(deployment, &reason));
        }

        let earlier = first_served(deployment, [target.release.earlier_code, None]).ok();
        if let Some(earlier) = earlier.filter(|earlier| is_default && *earlier < to) {
            return of_revision(state, deployment, order, scope, earlier);
        }

        let mut values = release.files.kept.iter();
        let flag = if values.any(|value| matches!(value, KeptValue::Image(_))) {
            "--data to take that back with its data, or else --old-values"
        } else {
            "--old-values to take that back"
        };
        let message = format!(
            "revision {to} differs only in what a rollback keeps: {kept}; name one with other code \
             in --to, or pass {flag}"
        );
        return Err(no_previous_revision(deployment, message));
    }
    Ok(release)
}

/// Returns the error for a data rollback whose newest snapshot does not undo the last update.
fn choose_snapshot(deployment: &Deployment, reason: &str) -> Error {
    let choices = deployment.undo_points().map(|point| {
        let DataStage { base, revision, .. } = point.data;
        format!("`--to {base}` for the data from before revision {revision}")
    });

    let message = format!("{reason}; pass {}", Vec::from_iter(choices).join(", or "));
    no_previous_revision(deployment, message)
}

fn of_deleted(state: &ClusterState, order: &RollbackOrder) -> Result<RestoredRelease, Error> {
    let deployment = state.deleted(&order.deployment)?;
    let target = deployment.revision_to_undelete();
    let resized = RollbackScope::Release.resize(&deployment, target);

    let name = &deployment.name;
    let databases = reverts::upgraded_databases(&deployment, &target.spec).map_err(|database| {
        let message = format!(
            "{name} was deleted during an update of {database}, which cannot go back; apply its \
             files instead"
        );
        Error::invalid("deployment", message)
    })?;

    let mut release = RestoredRelease::of(target, RevisionCause::Undelete(target.number), resized);
    release.keep(&state.files, &deployment, order, target.at, databases)?;
    Ok(release)
}

fn of_backup(
    state: &ClusterState,
    order: &RollbackOrder,
    saved: &SavedRelease,
) -> Result<RestoredRelease, Error> {
    let name = &order.deployment;
    let known = state.deployments.get(name).cloned();
    let known = known.or_else(|| state.deleted(name).ok());

    let mut resized = ResizedSpec::new(&saved.spec);
    if let Some(deployment) = &known {
        resized = resized.with_sizes_of(deployment, |_, _| true);
    }

    let mut release = RestoredRelease {
        cause: RevisionCause::Restore,
        files: RestoredFiles::new(&saved.bundle, &resized.spec),
        sizes: resized.sizes,
        granted: None,
        reverted: BTreeSet::new(),
        new_files: Vec::new(),
    };

    let mut cluster_files = state.files.clone();
    for file in &saved.files {
        let key = files::key(file.kind, &file.name);
        let newest = state.files.get(&key).and_then(ClusterFile::newest);
        let is_own = || {
            let users = users(state, file.kind, &file.name);
            users.iter().all(|user| user == name)
        };

        // If the cluster knows the deployment and lacks its secret, a person has removed that.
        let is_set = match newest {
            Some(newest) => order.terms.takes_old_values && newest.hash != file.hash && is_own(),
            None => order.terms.takes_old_values || known.is_none(),
        };
        if is_set {
            cluster_files.insert(key, as_only_version(file));
            release.new_files.push(file.clone());
            if newest.is_some() {
                release
                    .reverted
                    .insert(KeptValue::Secret(file.name.clone()));
            }
        }
    }

    match &known {
        Some(deployment) => {
            release.keep(&cluster_files, deployment, order, saved.at, Vec::new())?;
        }
        None => release.bind(&cluster_files)?,
    }
    Ok(release)
}

impl RestoredRelease {
    fn of(target: &Revision, cause: RevisionCause, resized: ResizedSpec) -> Self {
        Self {
            cause,
            files: RestoredFiles::new(&target.bundle, &resized.spec),
            sizes: resized.sizes,
            granted: Some(target.granted),
            reverted: BTreeSet::new(),
            new_files: Vec::new(),
        }
    }

    /// Takes the current protection of `deployment`, or else records what goes back.
    fn keep(
        &mut self,
        cluster_files: &ClusterFiles,
        deployment: &Deployment,
        order: &RollbackOrder,
        since: Timestamp,
        databases: Vec<ServiceName>,
    ) -> Result<(), Error> {
        let mut protected = self.files.clone();
        let outcome = protected.protect(deployment, since);

        if order.terms.takes_old_values {
            self.reverted.extend(protected.kept);
            self.bind(cluster_files)?;
        } else {
            outcome?;
            self.files = protected;
            self.bind(cluster_files)?;

            let kept = self.files.keep_images(deployment.spec(), databases);
            kept.map_err(|database| {
                KeptValue::Image(database.to_string()).refusal(
                    "its other settings have changed too, and only --data brings back data that \
                     the old image can read",
                )
            })?;
        }

        let stopped = self.files.spec.services.iter().filter(|(name, service)| {
            service.size() == 0 && self.sizes.contains_key(*name) && deployment.is_stopped(name)
        });
        let stopped = Vec::from_iter(stopped.map(|(name, _)| KeptValue::Stop(name.to_string())));
        self.files.kept.extend(stopped);
        Ok(())
    }

    fn bind(&mut self, cluster_files: &ClusterFiles) -> Result<(), Error> {
        let bound = bind(cluster_files, &self.files.spec)?;
        self.files.take_bound(bound);
        Ok(())
    }
}

/// Returns the well-known databases whose current image has run on their data.
fn served_databases(state: &ClusterState, deployment: &Deployment) -> Vec<ServiceName> {
    let record = deployment.release();
    let has_served = record.has_served() || deployment.is_serving_release();

    let services = deployment.spec().services.iter();
    services
        .filter(|(name, service)| {
            deployment.name.is_ordinary()
                && service.container.is_database()
                && keeps_data(state, &deployment.name, service)
                && (has_served || record.upgraded.contains_key(*name))
        })
        .map(|(name, _)| name.clone())
        .collect()
}

fn as_only_version(file: &SavedFile) -> ClusterFile {
    let version = FileVersion {
        version: 0,
        hash: file.hash.clone(),
        size: file.size,
        at: Timestamp::default(),
        by: Identity::system(),
    };

    ClusterFile {
        kind: file.kind,
        name: file.name.clone(),
        versions: vec![version],
    }
}

fn no_previous_revision(deployment: &Deployment, message: String) -> Error {
    let kept: Vec<String> = deployment.revisions.keys().map(u64::to_string).collect();
    Error::new(ErrorCode::NoPreviousRevision, message).with("revisions", kept.join(", "))
}
