//! Derives the release of each revision, and finds the releases of a deployment.

use std::collections::BTreeMap;

use crate::cluster::deployment::{Deployment, Revision, RevisionCause};
use crate::cluster::releases::{
    ReleaseEntry, ReleaseOutcome, ReleaseRecord, changed_versions, resize,
};
use crate::id::{Identity, ServiceName};
use crate::manifest::annotations::ReleaseEdit;
use crate::manifest::spec::ServiceKind;

impl ReleaseRecord {
    fn after_update(&self, old: &Revision, new: &Revision) -> Self {
        let edit = new.edit();
        let has_same_files = old.bundle.has_same_files(&new.bundle);
        let is_same = has_same_files && changed_versions(&old.spec, &new.spec).next().is_none();

        let mut record = Self {
            entry: ReleaseEntry::Applied,
            holds_updates: self.holds_updates && edit == Some(ReleaseEdit::Variables),
            ..self.clone()
        };
        if edit.is_none() {
            record.sizes.clear();
        }
        if is_same {
            return record;
        }

        record.release = new.number;
        record.predecessor = self.last_served();
        record.outcome = ReleaseOutcome::Unproven;

        if !has_same_files && edit != Some(ReleaseEdit::Variables) {
            record.files = new.number;
        }
        if edit != Some(ReleaseEdit::Variables) {
            record.earlier_code = record.predecessor;
            for name in changed_versions(&old.spec, &new.spec) {
                record.migrations.remove(name);
            }
        }
        record
    }

    fn after_return(&self, target: &Self, new: &Revision) -> Self {
        let is_automatic = new.identity == Identity::system();
        let is_forward = target.release > self.release;
        let mut record = target.clone();

        record.entry = match new.cause {
            RevisionCause::Undelete(_) => ReleaseEntry::Applied,
            _ if is_automatic => ReleaseEntry::Reverted,
            _ => ReleaseEntry::RolledBack,
        };
        if is_automatic {
            record.upgraded.clone_from(&self.upgraded);
        } else {
            record.upgraded.clear();
            record.holds_updates = self.holds_updates || target.files != self.files;
        }
        if !target.has_served() {
            record.outcome = ReleaseOutcome::Unproven;
        }

        if is_forward && !is_automatic {
            record.predecessor = self.last_served();
            record.earlier_code = record.predecessor;
        }
        record
    }

    fn after_operation(&self, old: &Revision, new: &Revision) -> Self {
        let mut record = self.clone();

        for (name, service) in &new.spec.services {
            if let Some(before) = old.spec.services.get(name) {
                resize(&mut record.sizes, name, before.size(), service.size());
            }
        }
        record
    }
}

impl Revision {
    /// Returns the input that this revision has changed, if it is only one.
    pub(crate) fn edit(&self) -> Option<ReleaseEdit> {
        match self.cause {
            RevisionCause::ImageUpdate => Some(ReleaseEdit::Image),
            RevisionCause::Apply => self.bundle.facts.edit,
            _ => None,
        }
    }
}

impl Deployment {
    /// Returns the record of the current revision.
    pub(crate) fn release(&self) -> &ReleaseRecord {
        &self.revision().release
    }

    /// Returns the record of a revision, or an empty one if it is no longer kept.
    pub(crate) fn release_of(&self, number: u64) -> ReleaseRecord {
        self.revisions
            .get(&number)
            .map(|revision| revision.release.clone())
            .unwrap_or_default()
    }

    /// Returns the record of each kept revision.
    pub(crate) fn releases(&self) -> BTreeMap<u64, ReleaseRecord> {
        let revisions = self.revisions.values();
        revisions
            .map(|revision| (revision.number, revision.release.clone()))
            .collect()
    }

    /// Changes the record of a revision's release.
    pub(crate) fn change_release(&mut self, number: u64, change: impl FnOnce(&mut ReleaseRecord)) {
        self.change_revision(number, |revision| change(&mut revision.release));
    }

    /// Returns the record of a revision, given those of all earlier ones.
    pub(crate) fn next_release(
        &self,
        earlier: &BTreeMap<u64, ReleaseRecord>,
        new: &Revision,
    ) -> ReleaseRecord {
        use RevisionCause::{NewFile, Restart, Rollback, Scale, Undelete};

        let Some((number, last)) = earlier.last_key_value() else {
            return ReleaseRecord {
                release: new.number,
                files: new.number,
                ..ReleaseRecord::default()
            };
        };
        let old = &self.revisions[number];

        match new.cause {
            Rollback(to) | Undelete(to)
                if let Some((_, target)) = earlier.range(..=to).next_back() =>
            {
                last.after_return(target, new)
            }
            Scale { .. } | Restart(_) | NewFile { .. } => last.after_operation(old, new),
            _ => last.after_update(old, new),
        }
    }

    /// Returns the newest revision of each release that has served, by release.
    pub(crate) fn served_releases(&self) -> BTreeMap<u64, u64> {
        let mut records = self.releases();
        records.retain(|number, record| {
            record.has_served() || *number == self.current && self.is_serving_release()
        });

        // A revision whose hooks have passed goes before a later one whose hooks have not.
        let mut served = Vec::from_iter(records);
        served.sort_by_key(|(number, _)| self.revisions[number].was_accepted());
        served
            .into_iter()
            .map(|(number, record)| (record.release, number))
            .collect()
    }

    /// Returns true if the current revision has passed its stages and rollouts, and runs.
    pub(crate) fn is_serving_release(&self) -> bool {
        let routes = &self.spec().routes;
        let is_up = |name| {
            self.replicas_of(name)
                .any(|replica| replica.is_serving() && self.is_up_to_date(replica))
        };

        if self.ran_whole == Some(self.current) {
            // A stopped service counts as healthy, whatever its image would do.
            return !routes.iter().any(|route| self.is_stopped(&route.service))
                && !self.is_all_stopped();
        }
        self.is_settled() && !routes.is_empty() && routes.iter().all(|route| is_up(&route.service))
    }

    /// Returns true if the current revision has no stage or rollout left, and no migration job.
    pub(crate) fn is_settled(&self) -> bool {
        let mut jobs = self.spec().migration_jobs();

        self.revision().was_accepted()
            && !self.rollouts.keys().any(|name| self.has_open_rollout(name))
            && jobs.all(|name| self.completed_job(name).is_some())
    }

    /// Returns the number of replicas that the files of the current release ask for.
    pub(crate) fn declared_replicas(&self, name: &ServiceName) -> Option<u32> {
        let running = self.spec().services.get(name)?.replicas;

        Some(
            self.release()
                .sizes
                .get(name)
                .map_or(running, |size| size.declared),
        )
    }

    /// Returns true if a service is scaled to zero, although its files ask for replicas or runs.
    pub(crate) fn is_stopped(&self, name: &ServiceName) -> bool {
        let service = self.spec().services.get(name);

        service.is_some_and(|service| service.size() == 0) && self.declared_replicas(name) > Some(0)
    }

    pub(crate) fn is_all_stopped(&self) -> bool {
        let services = &self.spec().services;

        services.keys().any(|name| self.is_stopped(name))
            && services
                .values()
                .all(|service| service.replicas == 0 || service.kind == ServiceKind::Job)
    }

    /// Returns true if the current release is not the last healthy one.
    pub(crate) fn is_between_releases(&self) -> bool {
        self.ran_whole
            .is_some_and(|healthy| self.release_of(healthy).release != self.release().release)
    }

    /// Returns true while an update of more than variables may still fail and go back.
    pub(crate) fn is_trying_new_code(&self) -> bool {
        let record = self.release();

        record.entry == ReleaseEntry::Applied
            && self.rollouts.keys().any(|name| self.is_rolling_out(name))
            && self
                .ran_whole
                .is_some_and(|healthy| self.release_of(healthy).earlier_code != record.earlier_code)
    }

    /// Returns true if `revision` was rolled back automatically.
    pub fn has_failed(&self, revision: u64) -> bool {
        let next = self.revisions.get(&(revision + 1));

        next.is_some_and(|next| next.identity == Identity::system() && next.is_rollback())
            || revision < self.current
                && self.release_of(revision).outcome == ReleaseOutcome::Failed
    }
}
