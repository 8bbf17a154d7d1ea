//! The settings of a service that [`ServiceSpec`] has no field for, since its shape is fixed. See
//! `docs/adr/0031-growing-without-breaks.md`.
//!
//! They are stored in the spec as JSON, under a reserved label. A change to them is therefore a
//! revision that can be compared and rolled back. The label is added after the spec hash is
//! computed, and never reaches a container.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::spec::ServiceSpec;
use crate::id::ServiceName;

/// The key in `container.labels` that holds the settings.
pub(crate) const EXTRAS_LABEL: &str = "jaco.extras";

/// The settings that were added to services after version 0.1.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ServiceExtras {
    /// The services of one group are replaced one at a time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// True if all replicas use the same volumes, on one node.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub shares_volumes: bool,
    /// The dependencies after whose replacement this service is restarted.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub restarts_with: BTreeSet<ServiceName>,
    /// The `backup.timeout` of the volumes that this service mounts, by key.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub backup_timeouts: BTreeMap<String, Duration>,
}

impl ServiceSpec {
    /// Returns the settings that have no field of their own.
    pub fn extras(&self) -> ServiceExtras {
        let stored = self.container.labels.get(EXTRAS_LABEL);
        let decoded = stored.and_then(|json| serde_json::from_str(json).ok());
        decoded.unwrap_or_default()
    }

    /// Replaces the settings that have no field of their own. The spec hash does not change.
    pub fn set_extras(&mut self, extras: &ServiceExtras) {
        let labels = &mut self.container.labels;
        if *extras == ServiceExtras::default() {
            labels.remove(EXTRAS_LABEL);
            return;
        }

        let json = serde_json::to_string(extras).expect("plain data can be serialized");
        labels.insert(EXTRAS_LABEL.to_owned(), json);
    }
}
