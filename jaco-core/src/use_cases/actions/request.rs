//! The actions, their plans and their receipts, as the API carries them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::steps::ActionStep;
use crate::access::Role;
use crate::id::{DeploymentName, NodeName, ServiceName};

/// A change that a person asks for.
#[derive(Clone, Deserialize)]
#[serde(untagged, expecting = "an action on a deployment or a node")]
pub enum PlannedAction {
    OnDeployment {
        deployment: DeploymentName,
        #[serde(flatten)]
        change: DeploymentAction,
    },
    /// Drains a node, or lets it accept replicas again.
    Drain { node: NodeName, drain: bool },
}

/// A change of one deployment.
#[derive(Clone, Deserialize)]
#[serde(tag = "action", rename_all = "snake_case")]
pub enum DeploymentAction {
    /// Restarts one service, or all.
    Restart {
        service: Option<ServiceName>,
    },
    Scale {
        service: ServiceName,
        replicas: u32,
    },
    /// Returns to a revision, or only to its release.
    Rollback {
        to: u64,
        release: bool,
    },
    ApplyVariables,
    /// Deploys the head of the source's branch.
    Deploy,
    Approve {
        commit: String,
    },
    /// Without an image, takes the latest of the current tag.
    UpdateImage {
        service: ServiceName,
        image: Option<String>,
    },
    BackUp {
        volume: String,
    },
    Restore {
        volume: String,
        snapshot: String,
    },
    /// Starts a private copy of a service on a backup.
    OpenBackup {
        service: ServiceName,
        snapshot: String,
    },
    RunJob {
        service: ServiceName,
    },
    /// Without a message, ends the maintenance.
    Maintenance {
        message: Option<String>,
    },
    Promote {
        revision: u64,
    },
    Abort {
        revision: u64,
    },
    /// Without a value, removes the variable.
    Variable {
        name: String,
        value: Option<String>,
    },
    ClosePreview,
    PauseSource,
    ResumeSource,
}

impl DeploymentAction {
    pub(super) fn role(&self) -> Role {
        match self {
            Self::Restart { .. }
            | Self::Scale { .. }
            | Self::Rollback { .. }
            | Self::Maintenance { .. } => Role::Operate,
            _ => Role::Deploy,
        }
    }
}

/// The effects of an action.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ActionPlan {
    /// The value that confirms this plan.
    pub id: String,
    /// Empty if nothing would change.
    pub steps: Vec<ActionStep>,
    /// The losses and risks.
    pub cautions: Vec<String>,
    pub notices: Vec<String>,
}

/// The receipt of an action.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ActionReceipt {
    /// The deployment that has got a revision, which may be a new copy.
    pub deployment: Option<DeploymentName>,
    pub revision: Option<u64>,
}
