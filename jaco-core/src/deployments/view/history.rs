//! The history of a deployment with the commit, the hooks and the outcome of each revision.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::ClusterState;
use crate::cluster::deployment::{DeployLock, Deployment, Revision, RevisionCause};
use crate::cluster::update::HookRun;
use crate::deployments::way_back::target::default_target;
use crate::error::Error;
use crate::id::{DeploymentName, Identity, ReplicaId, ServiceName};
use crate::images::PinnedImage;
use crate::manifest::annotations::{ReleaseEdit, SourceCommit};
use crate::manifest::output::host_access;
use crate::time::Timestamp;

/// The output of `jaco history`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct History {
    pub deployment: DeploymentName,
    /// The kept revisions, newest first.
    pub revisions: Vec<RevisionRow>,
    /// The commits by revision. A scale or rollback has the commit of the files that it uses.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub commits: BTreeMap<u64, SourceCommit>,
    /// The revisions that were rolled back automatically, or by `jaco rollout abort`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub failed: BTreeSet<u64>,
    /// The other revisions that were replaced at a canary, or before their hooks had passed.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unfinished: BTreeSet<u64>,
    /// The revisions in which a service has access to its host.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub with_host_access: BTreeSet<u64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hooks: Vec<HookRow>,
    /// The release of each revision: the number of the revision that applied its files.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub releases: BTreeMap<u64, u64>,
    /// The only input that an apply has changed, by revision: `variables` or `image`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub inputs: BTreeMap<u64, String>,
    /// The releases that have served.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub served: BTreeSet<u64>,
    /// The revision that `jaco rollback` returns to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<u64>,
    /// The number of replicas that each stopped service had.
    #[serde(default)]
    pub stopped: BTreeMap<ServiceName, u32>,
    /// The lock of `jaco lock`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock: Option<DeployLock>,
}

impl History {
    /// Checks that no operator has rolled back or stopped anything since `earlier` was read.
    ///
    /// # Errors
    ///
    /// `validation_failed`, because a deploy that began before that decision would undo it.
    pub fn require_no_decision_since(&self, earlier: &Self) -> Result<(), Error> {
        let rollback = self.revisions_since(earlier).find(|row| {
            let [old, new] = [row.revision - 1, row.revision].map(|of| self.releases.get(&of));
            new.is_some_and(|new| *new < row.revision) && old != new
        });
        let were_stopped = &earlier.stopped;
        let mut stopped = self.stopped.keys();

        let decision = if let Some(row) = rollback {
            format!("{} has rolled {} back", row.identity, self.deployment)
        } else if let Some(service) = stopped.find(|name| !were_stopped.contains_key(*name)) {
            format!("{service} was stopped")
        } else {
            return Ok(());
        };

        let message = format!("{decision} during the build; deploy again to override that");
        Err(Error::invalid("deployment", message))
    }

    /// Returns the revision with the newest files that an operator has deployed since `earlier` was
    /// read, unless they have failed.
    pub fn release_since(&self, earlier: &Self) -> Option<&RevisionRow> {
        self.revisions_since(earlier)
            .filter(|row| self.releases.get(&row.revision) == Some(&row.revision))
            .filter(|row| !self.inputs.contains_key(&row.revision))
            .filter(|row| !self.failed.contains(&row.revision))
            .max_by_key(|row| row.revision)
    }

    /// Returns the number of the current revision.
    pub fn current_revision(&self) -> u64 {
        let current = self.revisions.iter().find(|row| row.current);

        current.map_or(0, |row| row.revision)
    }

    /// Returns the commit of the current revision.
    pub fn current_commit(&self) -> Option<&SourceCommit> {
        self.commits.get(&self.current_revision())
    }

    /// Returns the commit of the current revision, unless a deploy of `own` would keep it.
    pub fn commit_replaced_by(&self, own: &SourceCommit) -> Option<&SourceCommit> {
        self.current_commit()
            .filter(|running| !running.has_same_id(own))
    }

    /// Returns true if `own` was first deployed before the commit that runs.
    pub fn has_superseded(&self, own: &SourceCommit) -> bool {
        let first = |commit: &SourceCommit| {
            let mut known = self.commits.values();
            known.position(|known| known.has_same_id(commit))
        };

        first(own).is_some_and(|own| Some(own) < self.current_commit().and_then(first))
    }

    /// Returns the revisions that operators have created since `earlier` was read.
    fn revisions_since<'a>(
        &'a self,
        earlier: &Self,
    ) -> impl Iterator<Item = &'a RevisionRow> + use<'a> {
        let known = earlier.releases.keys().next_back().copied().unwrap_or(0);

        self.revisions
            .iter()
            .filter(move |row| row.revision > known && row.identity != Identity::system())
    }
}

/// A revision in the output of `jaco history`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RevisionRow {
    pub revision: u64,
    pub current: bool,
    pub at: Timestamp,
    pub identity: Identity,
    pub cause: RevisionCause,
    /// The image of each service.
    #[serde(default)]
    pub images: BTreeMap<ServiceName, PinnedImage>,
}

/// A step of `pre_start`, or a `verify`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HookRow {
    pub revision: u64,
    pub service: ServiceName,
    /// The key that defines it: `pre_start` or `verify`.
    pub kind: String,
    /// The target for `jaco logs`.
    pub replica: ReplicaId,
    pub passed: bool,
    /// The reason why it failed, if it has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

/// Returns the kept revisions of a deployment.
///
/// # Errors
///
/// `deployment_not_found`.
pub fn history(state: &ClusterState, name: &DeploymentName) -> Result<History, Error> {
    let deployment = state.deployment(name).map_err(|mut error| {
        if state.deleted(name).is_ok() {
            error.message +=
                &format!("; it was deleted, and `jaco undelete {name}` brings it back");
        }
        error
    })?;

    let services = &deployment.spec().services;
    let mut sizes = deployment.release().sizes.clone();
    sizes.retain(|name, _| {
        services
            .get(name)
            .is_some_and(|service| service.replicas == 0)
    });

    let mut answer = History {
        deployment: name.clone(),
        revisions: deployment
            .revisions
            .values()
            .rev()
            .map(|revision| row(deployment, revision))
            .collect(),
        commits: BTreeMap::new(),
        inputs: BTreeMap::new(),
        failed: BTreeSet::new(),
        unfinished: BTreeSet::new(),
        with_host_access: BTreeSet::new(),
        hooks: hooks(deployment),
        releases: deployment
            .releases()
            .into_iter()
            .map(|(number, record)| (number, record.release))
            .collect(),
        served: deployment.served_releases().into_keys().collect(),
        previous: default_target(state, name),
        lock: deployment.lock.clone(),
        stopped: sizes
            .into_iter()
            .map(|(name, size)| (name, size.before))
            .collect(),
    };

    for (&number, revision) in &deployment.revisions {
        let commit = revision.bundle.facts.commit.clone();
        answer.commits.extend(commit.map(|commit| (number, commit)));
        if !host_access(&revision.spec).is_empty() {
            answer.with_host_access.insert(number);
        }

        let input = match revision
            .edit()
            .filter(|_| revision.cause == RevisionCause::Apply)
        {
            Some(ReleaseEdit::Variables) => Some("variables"),
            Some(ReleaseEdit::Image) => Some("image"),
            Some(ReleaseEdit::Commit) | None => None,
        };
        answer
            .inputs
            .extend(input.map(|input| (number, input.to_owned())));

        if deployment.has_failed(number) {
            answer.failed.insert(number);
        } else if number != deployment.current && !revision.was_accepted() {
            answer.unfinished.insert(number);
        }
    }

    Ok(answer)
}

fn row(deployment: &Deployment, revision: &Revision) -> RevisionRow {
    let services = revision.spec.services.iter();

    RevisionRow {
        revision: revision.number,
        current: revision.number == deployment.current,
        at: revision.at,
        identity: revision
            .update
            .aborted_by
            .clone()
            .unwrap_or_else(|| revision.identity.clone()),
        cause: revision.cause.clone(),
        images: services
            .map(|(name, service)| (name.clone(), service.container.pinned()))
            .collect(),
    }
}

/// Lists each hook under the first revision that has it. A later one, such as a scale, can inherit
/// the hook and record its outcome.
fn hooks(deployment: &Deployment) -> Vec<HookRow> {
    let mut runs: BTreeMap<u64, (u64, HookRun)> = BTreeMap::new();

    for revision in deployment.revisions.values() {
        for run in &revision.update.hooks {
            let first = runs.get(&run.number).map(|(first, _)| *first);
            runs.insert(run.number, (first.unwrap_or(revision.number), run.clone()));
        }
    }

    // A hook that was unnecessary has the number 0, and no container.
    runs.remove(&0);

    runs.into_values()
        .map(|(revision, run)| HookRow {
            revision,
            kind: run.kind.as_str().to_owned(),
            replica: run.replica(&deployment.name),
            passed: run.has_passed(),
            failure: run.outcome.and_then(Result::err),
            service: run.service,
        })
        .collect()
}
