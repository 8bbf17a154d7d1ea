//! The check of a deployment's front pages after it has gone back.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::id::ServiceName;

/// The status of each front page that fails, by the domain and path of its route.
pub type PageFailures = BTreeMap<String, u16>;

/// A check that has not passed yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PageCheck {
    /// The log index from which answers count.
    pub(crate) basis: u64,
    /// The pages that keep failing. Empty until the leader has a result.
    pub(crate) failures: PageFailures,
    /// The services whose secrets or variables are newer than their restored data.
    pub(crate) rotated: BTreeSet<ServiceName>,
    /// True if only the pages of stopped services remain. The next revision checks those.
    pub(crate) is_deferred: bool,
}

impl PageCheck {
    pub(crate) fn new(basis: u64, rotated: BTreeSet<ServiceName>) -> Self {
        Self {
            basis,
            failures: PageFailures::new(),
            rotated,
            is_deferred: false,
        }
    }
}
