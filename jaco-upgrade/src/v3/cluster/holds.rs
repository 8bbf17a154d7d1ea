use std::fmt;

use super::deployment::Deployment;
use super::releases::ReleaseEntry;
use super::sources::SourceRecord;
use super::state::ClusterState;
use crate::v3::id::{DeploymentName, Identity, ServiceName};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum AutomaticChange {
    Update,
    Rollback,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OperatorHold {
    Maintenance,
    Stop(ServiceName),
    Rollback,
}

impl Deployment {
    pub(crate) fn ended_update_token(&self, state: &ClusterState) -> Option<Identity> {
        let (name, issued_at) = self.release().applied_with?;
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

        let stopped = record.sizes.into_keys().find(|name| self.is_stopped(name));
        if self.maintenance.is_some() {
            Some(OperatorHold::Maintenance)
        } else {
            stopped
                .map(OperatorHold::Stop)
                .or(record.holds_updates.then_some(OperatorHold::Rollback))
        }
    }
}

impl SourceRecord {
    pub(crate) fn running_commit(
        &self,
        state: &ClusterState,
        name: &DeploymentName,
    ) -> Option<String> {
        let commit = state.deployments.get(name)?.revision().bundle.commit()?;

        (!commit.dirty && self.hold(state, name).is_none()).then_some(commit.id)
    }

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
            Self::Stop(service) => write!(f, "{service} is stopped"),
            Self::Rollback => f.write_str("the deployment was rolled back, and not applied since"),
        }
    }
}
