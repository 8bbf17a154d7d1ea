use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::deployment::Revision;
use super::resizing::RollbackScope;
use super::update_action::RollbackRisks;
use crate::v3::manifest::Bundle;
use crate::v3::manifest::spec::DeploymentSpec;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RollbackTarget {
    Revision(u64),
    Release(u64),
    Data(u64, RollbackRisks),
}

pub(crate) struct RenewedFiles {
    pub(crate) bundle: Arc<Bundle>,
    pub(crate) spec: Arc<DeploymentSpec>,
}

impl RollbackTarget {
    pub(crate) fn revision(self) -> u64 {
        match self {
            Self::Revision(to) | Self::Release(to) | Self::Data(to, _) => to,
        }
    }

    pub(crate) fn scope(self) -> RollbackScope {
        match self {
            Self::Revision(_) => RollbackScope::Revision,
            Self::Release(_) => RollbackScope::Release,
            Self::Data(..) => RollbackScope::Data,
        }
    }
}

impl RenewedFiles {
    pub(crate) fn put_into(&self, revision: &mut Revision) {
        Arc::make_mut(&mut revision.bundle).take_files_of(&self.bundle);
        revision.spec = Arc::clone(&self.spec);
    }
}
