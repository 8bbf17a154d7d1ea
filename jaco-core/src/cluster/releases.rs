//! Separates releases from operations. See `docs/adr/0051-releases-and-operations.md`.
//!
//! A release is files, variables and images. It has the number of the revision that applied it.
//! Scales, stops, restarts and new secrets are operations: each makes a revision of the same
//! release.
//!
//! Invariant (`tests/cluster/releases.rs`): a predecessor has served, so following predecessors
//! never leads to a release that failed or that an operator has left.
//!
//! | revision | cause | release | predecessor |
//! |---|---|---|---|
//! | 1 | apply | 1 | none |
//! | 2 | apply | 2 | 1 |
//! | 3 | scale | 2 | 1 |
//! | 4 | apply, which fails | 4 | 2 |
//! | 5 | rollback to 3 | 2 | 1 |

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::migrations::MigrationVersions;
use crate::id::{Identity, ServiceName};
use crate::manifest::spec::{DeploymentSpec, ServiceSpec};
use crate::time::Timestamp;

/// The services that an operator has scaled or stopped.
pub(crate) type ServiceSizes = BTreeMap<ServiceName, ServiceSize>;

/// The relation of one revision to the releases of its deployment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ReleaseRecord {
    pub(crate) release: u64,
    /// The first release with these files. New variables and moved tags keep it.
    pub(crate) files: u64,
    /// The release that served before this one.
    pub(crate) predecessor: Option<u64>,
    /// The same, without the releases that differ from this one only in variables.
    pub(crate) earlier_code: Option<u64>,
    pub(crate) entry: ReleaseEntry,
    /// The outcome of the release, up to the time at which this revision was replaced.
    pub(crate) outcome: ReleaseOutcome,
    pub(crate) sizes: ServiceSizes,
    /// The version of each job, and of each service with `pre_start`.
    pub(crate) migrations: MigrationVersions,
    /// The image that each service with data has run on since the last healthy revision.
    pub(crate) upgraded: BTreeMap<ServiceName, String>,
    /// True from an operator's return to other files until the next apply.
    pub(crate) holds_updates: bool,
    /// The name and the time of issue of the token that applied files with watched tags.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) applied_with: Option<(Identity, Timestamp)>,
}

/// The parts of a new revision's record that do not follow from its cause.
#[derive(Default)]
pub(crate) struct ReleaseOverrides {
    pub(crate) sizes: Option<ServiceSizes>,
    /// The versions of a release from a backup. New ones would count as later than all others.
    pub(crate) migrations: MigrationVersions,
}

impl From<Option<ServiceSizes>> for ReleaseOverrides {
    fn from(sizes: Option<ServiceSizes>) -> Self {
        Self {
            sizes,
            ..Self::default()
        }
    }
}

/// The way in which a release became the current one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ReleaseEntry {
    #[default]
    Applied,
    /// An update has failed, or was aborted.
    Reverted,
    /// An operator has run `jaco rollback`.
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
    /// The number of replicas in the files.
    pub(crate) declared: u32,
    /// The number before the latest scale, to which `jaco start` returns.
    pub(crate) before: u32,
}

impl ReleaseRecord {
    pub(crate) fn has_served(&self) -> bool {
        self.outcome == ReleaseOutcome::Served
    }

    /// Returns true if only variables have changed since the predecessor.
    pub(crate) fn has_same_code(&self) -> bool {
        self.earlier_code != self.predecessor
    }

    pub(crate) fn last_served(&self) -> Option<u64> {
        self.has_served()
            .then_some(self.release)
            .or(self.predecessor)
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

/// Returns the services of `new` that differ from `old` in more than the cluster's secrets.
pub(super) fn changed_versions<'a>(
    old: &DeploymentSpec,
    new: &'a DeploymentSpec,
) -> impl Iterator<Item = &'a ServiceName> {
    new.services
        .iter()
        .filter(|(name, service)| {
            old.services.get(*name).map(ServiceSpec::hash_of_files) != Some(service.hash_of_files())
        })
        .map(|(name, _)| name)
}
