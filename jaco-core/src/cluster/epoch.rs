//! The epochs of a cluster. See `docs/adr/0052-lineage.md`.
//!
//! Each recovery and each restore begins a new epoch, because the earlier hosts may continue too.
//! Every backup names its epoch. It belongs to this cluster's history if that epoch is the current
//! one, or an ancestor that had not ended yet.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::time::Timestamp;

/// The time for which former members can reach the control plane, and so learn of their removal.
const FORMER_HOSTS_ADMITTED_FOR: Duration = Duration::from_secs(90 * 86_400);

/// The origin of an epoch.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct EpochRecord {
    pub(crate) began_at: Option<Timestamp>,
    /// The earlier epochs, each with the time at which the next one began.
    pub(crate) ancestors: BTreeMap<String, Timestamp>,
    pub(crate) former_hosts: BTreeSet<IpAddr>,
    /// The epoch and the time of the state that was taken from a store.
    pub(crate) restored_from: Option<(String, Timestamp)>,
    /// The time that this restore was to return to, if it was not the latest.
    pub(crate) returned_to: Option<Timestamp>,
    pub(crate) has_dropped_tokens: bool,
}

impl EpochRecord {
    pub(crate) fn admitted_hosts(&self, now: Timestamp) -> BTreeSet<IpAddr> {
        match self.began_at {
            Some(at) if now.since(at) < FORMER_HOSTS_ADMITTED_FOR => self.former_hosts.clone(),
            _ => BTreeSet::new(),
        }
    }
}
