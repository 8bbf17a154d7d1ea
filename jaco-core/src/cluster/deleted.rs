//! The deployments that `jaco undelete` can bring back.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::deployment::Deployment;
use crate::manifest::values::image_reference::Digest;
use crate::time::Timestamp;

const KEPT_FOR: Duration = Duration::from_secs(7 * 86_400);

/// A deployment whose last container is gone.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct DeletionRecord {
    pub(crate) at: Timestamp,
    /// The deployment with its lasting revisions.
    pub(crate) deployment: Arc<Deployment>,
}

impl DeletionRecord {
    /// Returns the images of its revisions that no registry has.
    pub(crate) fn images(&self) -> impl Iterator<Item = String> {
        self.deployment
            .revisions
            .values()
            .flat_map(|revision| revision.spec.services.values())
            .filter(|service| matches!(service.container.digest, Some(Digest::Loaded(_))))
            .map(|service| service.container.reference())
    }

    pub(crate) fn has_expired(&self, now: Timestamp) -> bool {
        now.since(self.at) >= KEPT_FOR
    }
}
