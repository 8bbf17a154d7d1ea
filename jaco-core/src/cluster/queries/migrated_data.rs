//! Compares the migrations of a release with [those of the data](crate::cluster::migrations).

use crate::cluster::deployment::{Deployment, RevisionCause};
use crate::cluster::migrations::{MigrationMark, MigrationMarks, MigrationVersion};
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, ServiceName};
use crate::manifest::spec::{DeploymentSpec, ServiceKind};

impl ClusterState {
    /// Returns the marks that a snapshot of a volume carries if it begins now.
    pub fn migration_marks(&self, deployment: &DeploymentName, volume: &str) -> MigrationMarks {
        let marks = self
            .deployments
            .get(deployment)
            .and_then(|deployment| deployment.migrated.volumes.get(volume));

        marks.cloned().unwrap_or_default()
    }

    /// Returns true if a job has run on its volumes, and only its record was lost in a deletion or
    /// with a cluster. A seed would otherwise write its rows twice.
    pub(crate) fn has_outlived_job(&self, deployment: &Deployment, job: &ServiceName) -> bool {
        let revision = deployment.revision();
        let is_back = matches!(revision.cause, RevisionCause::Undelete(_))
            || self.epoch.restored_from.is_some() && self.epoch.began_at > Some(revision.at);
        let service = revision.spec.services.get(job);

        is_back
            && service.is_some_and(|service| service.kind == ServiceKind::Job)
            && revision.spec.migrated_volumes(job).next().is_some()
            && deployment.has_migration(job)
    }
}

impl Deployment {
    /// Returns the mark of `owner` on each place that it may change under `spec`.
    fn marks(&self, spec: &DeploymentSpec, owner: &ServiceName) -> Vec<MigrationMark> {
        let volumes = spec.migrated_volumes(owner);
        let mut places = Vec::from_iter(volumes.map(|volume| self.migrated.volumes.get(volume)));
        if places.is_empty() {
            places.push(Some(&self.migrated.external));
        }

        places
            .into_iter()
            .map(|marks| marks.and_then(|marks| marks.get(owner)))
            .map(|mark| mark.copied().unwrap_or_default())
            .collect()
    }

    fn migration_version(&self, owner: &ServiceName) -> MigrationVersion {
        let version = self.release().migrations.get(owner);

        version.copied().unwrap_or_default()
    }

    /// Returns true if the data under `spec` has a version of a migration, or a later one.
    pub(crate) fn has_version(
        &self,
        spec: &DeploymentSpec,
        owner: &ServiceName,
        version: MigrationVersion,
    ) -> bool {
        let marks = self.marks(spec, owner);

        marks.iter().all(|mark| mark.passed >= version)
    }

    /// Returns true if the data has the current release's migration of `owner`, or a later one.
    pub(crate) fn has_migration(&self, owner: &ServiceName) -> bool {
        self.has_version(self.spec(), owner, self.migration_version(owner))
    }

    /// Returns true if the data has one step of the current release's `pre_start`.
    pub(crate) fn has_step(&self, owner: &ServiceName, step: usize) -> bool {
        let version = self.migration_version(owner);
        let marks = self.marks(self.spec(), owner);

        marks.iter().all(|mark| mark.has_step(version, step))
    }

    /// Returns true if a migration must not run, because a later version has changed the data.
    pub(crate) fn is_overtaken(&self, owner: &ServiceName) -> bool {
        let version = self.migration_version(owner);
        let marks = self.marks(self.spec(), owner);

        self.has_migration(owner) && marks.iter().any(|mark| mark.latest() > version)
    }

    /// Returns true if a volume lacks a version that has passed, because it is older or new.
    pub(crate) fn has_lost_migration(&self, owner: &ServiceName) -> bool {
        let latest = self.migrated.external.get(owner);

        latest.is_some_and(|latest| !self.has_version(self.spec(), owner, latest.passed))
    }

    /// Returns true if a job counts as completed when another version of it has ended.
    pub(crate) fn skips_job(&self, name: &ServiceName) -> bool {
        self.is_overtaken(name) || self.is_rolled_back() && self.has_migration(name)
    }
}
