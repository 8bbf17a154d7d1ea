use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::deployment::{Deployment, Revision, RevisionCause};
use crate::v3::id::{Identity, ServiceName, SpecHash};
use crate::v3::manifest::annotations::ReleaseEdit;
use crate::v3::manifest::spec::{DeploymentSpec, ServiceKind, ServiceSpec};
use crate::v3::time::Timestamp;

pub(crate) type ServiceSizes = BTreeMap<ServiceName, ServiceSize>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ReleaseRecord {
    pub(crate) release: u64,
    pub(crate) files: u64,
    pub(crate) predecessor: Option<u64>,
    pub(crate) earlier_code: Option<u64>,
    pub(crate) entry: ReleaseEntry,
    pub(crate) outcome: ReleaseOutcome,
    pub(crate) sizes: ServiceSizes,
    pub(crate) overtaken: BTreeSet<ServiceName>,
    pub(crate) lacks_jobs: bool,
    pub(crate) jobs_passed_at: BTreeMap<ServiceName, Timestamp>,
    pub(crate) upgraded: BTreeMap<ServiceName, String>,
    pub(crate) holds_updates: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) applied_with: Option<(Identity, Timestamp)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ReleaseEntry {
    #[default]
    Applied,
    Reverted,
    RolledBack,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ReleaseOutcome {
    #[default]
    Unproven,
    Served,
    Failed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ServiceSize {
    pub(crate) declared: u32,
    pub(crate) before: u32,
}

impl ReleaseRecord {
    pub(crate) fn has_served(&self) -> bool {
        self.outcome == ReleaseOutcome::Served
    }

    pub(crate) fn has_same_code(&self) -> bool {
        self.earlier_code != self.predecessor
    }

    fn last_served(&self) -> Option<u64> {
        self.has_served()
            .then_some(self.release)
            .or(self.predecessor)
    }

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
        record.lacks_jobs = false;
        if !has_same_files && edit != Some(ReleaseEdit::Variables) {
            record.files = new.number;
        }
        if edit != Some(ReleaseEdit::Variables) {
            record.earlier_code = record.predecessor;
            for name in changed_versions(&old.spec, &new.spec) {
                record.overtaken.remove(name);
            }
        }
        record
    }

    fn after_return(&self, target: &Self, old: &Revision, new: &Revision) -> Self {
        let is_automatic = new.identity == Identity::system();
        let is_forward = target.release > self.release;
        let mut record = target.clone();

        record.entry = match new.cause() {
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
            record.lacks_jobs |= !target.has_served();
        }
        if record.lacks_jobs {
            record.overtaken.clear();
            return record;
        }

        let migrates = |name: &&ServiceName| {
            let service = &new.spec.services[*name];
            service.kind == ServiceKind::Job || !service.extras().pre_start.is_empty()
        };
        let changed = changed_versions(&old.spec, &new.spec).filter(migrates);
        record
            .overtaken
            .extend(changed.chain(&self.overtaken).cloned());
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

pub(super) fn resize(sizes: &mut ServiceSizes, name: &ServiceName, before: u32, after: u32) {
    let declared = sizes.get(name).map_or(before, |size| size.declared);

    // A service with 0 in its files must also be able to start again.
    if after == declared && after > 0 {
        sizes.remove(name);
    } else if after != before {
        sizes.insert(name.clone(), ServiceSize { declared, before });
    }
}

pub(super) fn changed_versions<'a>(
    old: &DeploymentSpec,
    new: &'a DeploymentSpec,
) -> impl Iterator<Item = &'a ServiceName> {
    fn version(service: &ServiceSpec) -> &SpecHash {
        service.manifest_hash.as_ref().unwrap_or(&service.spec_hash)
    }

    new.services
        .iter()
        .filter(|(name, service)| old.services.get(*name).map(version) != Some(version(service)))
        .map(|(name, _)| name)
}

impl Revision {
    pub(crate) fn edit(&self) -> Option<ReleaseEdit> {
        match self.cause() {
            RevisionCause::ImageUpdate => Some(ReleaseEdit::Image),
            RevisionCause::Apply => self.bundle.edit(),
            _ => None,
        }
    }
}

impl Deployment {
    pub(crate) fn release(&self) -> ReleaseRecord {
        self.release_of(self.current)
    }

    pub(crate) fn release_of(&self, number: u64) -> ReleaseRecord {
        self.revisions
            .get(&number)
            .and_then(|revision| revision.stored_release())
            .or_else(|| self.releases().remove(&number))
            .unwrap_or_default()
    }

    pub(crate) fn releases(&self) -> BTreeMap<u64, ReleaseRecord> {
        let mut records = BTreeMap::new();

        for (&number, revision) in &self.revisions {
            let record = revision.stored_release().unwrap_or_else(|| {
                let mut record = self.next_release(&records, revision);
                if !record.has_served() {
                    record.outcome = self.presumed_outcome(revision);
                }
                record
            });
            records.insert(number, record);
        }
        records
    }

    pub(super) fn next_release(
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

        match new.cause() {
            Rollback(to) | Undelete(to)
                if let Some((_, target)) = earlier.range(..=to).next_back() =>
            {
                last.after_return(target, old, new)
            }
            Scale { .. } | Restart(_) | NewFile { .. } => last.after_operation(old, new),
            _ => last.after_update(old, new),
        }
    }

    fn presumed_outcome(&self, revision: &Revision) -> ReleaseOutcome {
        let number = revision.number;
        let is_reverted = self.revisions.range(number + 1..).any(|(_, later)| {
            later.identity == Identity::system()
                && matches!(later.cause(), RevisionCause::Rollback(to) if to < number)
        });

        if is_reverted {
            ReleaseOutcome::Failed
        } else if revision.was_accepted() && Some(number) <= self.ran_whole {
            ReleaseOutcome::Served
        } else {
            ReleaseOutcome::Unproven
        }
    }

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

    pub(super) fn is_serving_release(&self) -> bool {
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

    pub(super) fn is_settled(&self) -> bool {
        self.revision().was_accepted()
            && !self.rollouts.keys().any(|name| self.has_open_rollout(name))
            && self
                .spec()
                .migration_jobs()
                .all(|name| self.completed_job(name).is_some())
    }

    pub(crate) fn declared_replicas(&self, name: &ServiceName) -> Option<u32> {
        let running = self.spec().services.get(name)?.replicas;

        Some(
            self.release()
                .sizes
                .get(name)
                .map_or(running, |size| size.declared),
        )
    }

    pub(crate) fn is_stopped(&self, name: &ServiceName) -> bool {
        let service = self.spec().services.get(name);

        service.is_some_and(|service| service.size() == 0) && self.declared_replicas(name) > Some(0)
    }

    pub(super) fn is_all_stopped(&self) -> bool {
        let services = &self.spec().services;

        services.keys().any(|name| self.is_stopped(name))
            && services
                .values()
                .all(|service| service.replicas == 0 || service.kind == ServiceKind::Job)
    }

    pub(crate) fn skips_job(&self, name: &ServiceName) -> bool {
        self.is_overtaken(name) || self.is_rollback_on_newer_data()
    }

    pub(super) fn is_rollback_on_newer_data(&self) -> bool {
        self.is_rolled_back()
            && !self
                .revision()
                .stored_release()
                .is_some_and(|record| record.lacks_jobs)
    }

    pub(super) fn is_overtaken(&self, name: &ServiceName) -> bool {
        self.revision()
            .stored_release()
            .is_some_and(|record| record.overtaken.contains(name))
    }

    pub(super) fn is_between_releases(&self) -> bool {
        self.ran_whole
            .is_some_and(|healthy| self.release_of(healthy).release != self.release().release)
    }

    pub fn has_failed(&self, revision: u64) -> bool {
        let next = self.revisions.get(&(revision + 1));
        let record = || self.revisions.get(&revision)?.stored_release();

        next.is_some_and(|next| next.identity == Identity::system() && next.is_rollback())
            || revision < self.current
                && record().is_some_and(|record| record.outcome == ReleaseOutcome::Failed)
    }
}
