//! An operator's request to go back. `deployments::way_back` decides it.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::migrations::MigrationVersions;
pub use super::resizing::RollbackScope;
use super::restore_options::RestoreOptions;
use super::rights::Role;
use super::variables::VariablesBasis;
use super::volume_copies::Transfer;
use crate::id::DeploymentName;
use crate::manifest::Bundle;
use crate::manifest::spec::{DeploymentSpec, FileKind};
use crate::time::Timestamp;

/// A request to return a deployment, or some of its volumes, to an earlier state.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RollbackOrder {
    pub deployment: DeploymentName,
    pub target: RollbackTarget,
    pub terms: RollbackTerms,
}

/// The earlier state to return to.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RollbackTarget {
    /// A kept revision. By default, the release that served before the current one, or the latest
    /// whose data was saved.
    Revision {
        to: Option<u64>,
        scope: RollbackScope,
    },
    /// The deployment as it was before its deletion.
    Deleted,
    /// Backups in the store, with the release that wrote them or else under the current one.
    Backup {
        transfers: Vec<Transfer>,
        release: Option<SavedRelease>,
    },
}

/// The conditions of a return, and the safeguards that it does without.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RollbackTerms {
    /// If true, the old secrets, variables, access rules and backup settings come back too.
    pub takes_old_values: bool,
    pub options: RestoreOptions,
    /// The services whose losses are accepted.
    pub accepted: BTreeSet<String>,
    /// The revision that must be current.
    pub if_revision: Option<u64>,
    /// The ID that its plan must still have.
    pub if_plan: Option<String>,
}

/// A release from a backup. A majority of the members must already have its blobs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SavedRelease {
    pub bundle: Arc<Bundle>,
    /// The spec with its exact images, and with the sizes of its files.
    pub spec: Arc<DeploymentSpec>,
    /// The time of the backup.
    pub at: Timestamp,
    pub migrations: MigrationVersions,
    /// The secrets and configs of the cluster that it used.
    pub files: Vec<SavedFile>,
    /// The stored variables, for a deployment that the cluster does not know, or on request.
    pub variables: Option<SavedVariables>,
}

/// A secret or config of the cluster, as a backup has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedFile {
    pub kind: FileKind,
    pub name: String,
    pub hash: String,
    pub size: u64,
}

/// The blob of a backup's variables, to which those of `basis` have been added.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedVariables {
    pub basis: VariablesBasis,
    pub hash: String,
    pub size: u64,
}

impl RollbackOrder {
    /// Creates an order for a kept revision, with the default terms.
    pub fn new(deployment: DeploymentName, scope: RollbackScope, to: Option<u64>) -> Self {
        Self::of(deployment, RollbackTarget::Revision { to, scope })
    }

    /// Creates an order with the default terms.
    pub fn of(deployment: DeploymentName, target: RollbackTarget) -> Self {
        Self {
            deployment,
            target,
            terms: RollbackTerms::default(),
        }
    }

    /// Returns the role that the order needs. `operate` changes only code, and no data or value.
    pub(crate) fn role(&self) -> Role {
        let is_code_only = matches!(
            self.target,
            RollbackTarget::Revision {
                scope: RollbackScope::Release | RollbackScope::Revision,
                ..
            }
        );

        if is_code_only && !self.terms.takes_old_values && self.terms.accepted.is_empty() {
            Role::Operate
        } else {
            Role::Deploy
        }
    }

    /// Returns true if it replaces data that a migration may be using.
    pub(crate) fn replaces_live_data(&self) -> bool {
        match &self.target {
            RollbackTarget::Revision { scope, .. } => *scope == RollbackScope::Data,
            RollbackTarget::Deleted => false,
            // The data on a lost node is out of a migration's reach already.
            RollbackTarget::Backup { transfers, release } => {
                release.is_some() || transfers.iter().any(Transfer::is_in_place)
            }
        }
    }

    /// Returns the release that it takes from a backup.
    pub(crate) fn saved_release(&self) -> Option<&SavedRelease> {
        match &self.target {
            RollbackTarget::Backup { release, .. } => release.as_ref(),
            _ => None,
        }
    }
}
