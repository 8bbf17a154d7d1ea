//! The migrations that data has had.
//!
//! A step of `pre_start` or a job marks the volumes that it may change, when it starts and when it
//! passes. A snapshot carries the marks of its volume, and a restore brings them back. A new or
//! imported volume has none.
//!
//! Invariant: a release starts only on data that has its migrations, or later ones. For example,
//! version 2 of a step has passed, and a backup with the mark of version 1 is restored. The service
//! stops, the step runs again, and the service starts. A rollback to version 1 runs nothing.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::id::ServiceName;
use crate::time::Timestamp;

/// The marks of some data, by the service that has the steps or is the job.
pub type MigrationMarks = BTreeMap<ServiceName, MigrationMark>;

/// The versions of a release's migrations, by the service that has the steps or is the job.
pub type MigrationVersions = BTreeMap<ServiceName, MigrationVersion>;

/// The revision that last changed a migration. A later version includes the work of earlier ones.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub struct MigrationVersion {
    /// Sorts first, because the numbers start again when a deployment or a cluster is re-created.
    pub created_at: Timestamp,
    pub revision: u64,
}

/// The progress of one migration on some data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MigrationMark {
    /// The latest version that has passed completely.
    pub passed: MigrationVersion,
    /// The version that has started last. It may have changed the data even if it failed.
    pub started: MigrationVersion,
    /// The number of steps of `started` that have passed.
    pub steps: usize,
}

/// The marks of all data of a deployment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MigratedData {
    /// The marks of each volume, by its Docker name.
    pub volumes: BTreeMap<String, MigrationMarks>,
    /// The marks of data that no restore replaces, such as a database outside the cluster.
    pub external: MigrationMarks,
}

impl MigrationMark {
    /// Records that a version has started, and that `steps` of its `total` steps have passed.
    pub(crate) fn advance(&mut self, version: MigrationVersion, steps: usize, total: usize) {
        let earlier = if self.started == version {
            self.steps
        } else {
            0
        };
        (self.started, self.steps) = (version, steps.max(earlier));

        if steps >= total {
            self.passed = self.passed.max(version);
        }
    }

    /// Returns the latest version that may have changed the data.
    pub(crate) fn latest(self) -> MigrationVersion {
        self.started.max(self.passed)
    }

    pub(crate) fn has_step(self, version: MigrationVersion, step: usize) -> bool {
        self.passed >= version || self.started == version && step < self.steps
    }
}
