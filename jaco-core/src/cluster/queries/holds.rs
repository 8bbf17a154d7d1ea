//! The one gate for automatic changes: the decisions of an operator that each of them respects.

use std::fmt;

use crate::cluster::deployment::Deployment;
use crate::cluster::releases::ReleaseEntry;
use crate::cluster::sources::SourceRecord;
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, Identity, ServiceName};

/// A change that no operator has asked for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum AutomaticChange {
    /// A commit, or an image whose tag has moved.
    Update,
    /// The return from a failed rollout. It keeps stops and maintenance, so it need not wait.
    Rollback,
}

/// The decision that holds an automatic change back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OperatorHold {
    Maintenance,
    Lock,
    Stop(ServiceName),
    Rollback,
}

impl Deployment {
    /// Returns the token that set up the image updates, if it has expired or was revoked.
    pub(crate) fn ended_update_token(&self, state: &ClusterState) -> Option<Identity> {
        let (name, issued_at) = self.release().applied_with.clone()?;
        let is_valid = state
            .active_token(&name)
            .is_some_and(|(_, token)| token.issued_at == issued_at);

        (!is_valid).then_some(name)
    }

    pub(crate) fn hold_on(&self, change: AutomaticChange) -> Option<OperatorHold> {
        let record = self.release();

        if change == AutomaticChange::Rollback {
            // A restore that has failed without a change is a refused command, not a decision.
            let stands = record.entry == ReleaseEntry::RolledBack
                && self.is_between_releases()
                && self.update().open_data_stage().is_none();
            return stands.then_some(OperatorHold::Rollback);
        }

        let stopped = record
            .sizes
            .keys()
            .find(|name| self.is_stopped(name))
            .cloned();
        if self.lock.is_some() {
            Some(OperatorHold::Lock)
        } else if self.maintenance.is_some() {
            Some(OperatorHold::Maintenance)
        } else {
            stopped
                .map(OperatorHold::Stop)
                .or(record.holds_updates.then_some(OperatorHold::Rollback))
        }
    }
}

impl SourceRecord {
    /// Returns the commit whose unchanged files run. An apply by hand does not overtake that one.
    pub(crate) fn running_commit(
        &self,
        state: &ClusterState,
        name: &DeploymentName,
    ) -> Option<String> {
        let commit = state
            .deployments
            .get(name)?
            .revision()
            .bundle
            .facts
            .commit
            .clone()?;

        (!commit.dirty && self.hold(state, name).is_none()).then_some(commit.id)
    }

    /// Returns the hold on new commits, unless an operator has asked for a sync. A rollback pauses
    /// the source instead.
    pub(crate) fn hold(&self, state: &ClusterState, name: &DeploymentName) -> Option<OperatorHold> {
        state
            .deployments
            .get(name)
            .filter(|deployment| !deployment.deleting && !self.is_forced)?
            .hold_on(AutomaticChange::Update)
            .filter(|hold| *hold != OperatorHold::Rollback)
    }
}

impl fmt::Display for OperatorHold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Maintenance => f.write_str("the deployment is under maintenance"),
            Self::Lock => f.write_str("the deployment is locked"),
            Self::Stop(service) => write!(f, "{service} is stopped"),
            Self::Rollback => f.write_str("the deployment was rolled back, and not applied since"),
        }
    }
}
