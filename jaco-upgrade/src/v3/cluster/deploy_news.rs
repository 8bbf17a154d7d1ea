use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::state::ClusterState;
use crate::v3::id::{DeploymentName, ReceiverName};

pub(crate) type NotifiedReleases = BTreeMap<DeploymentName, u64>;

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DeploySubscribers(pub(crate) BTreeMap<ReceiverName, NotifiedReleases>);

impl DeploySubscribers {
    pub(crate) fn of(state: &ClusterState) -> Self {
        state.record("").unwrap_or_default()
    }

    pub(super) fn change(
        state: &mut ClusterState,
        change: impl FnOnce(&mut BTreeMap<ReceiverName, NotifiedReleases>),
    ) {
        let before = Self::of(state);
        let mut after = before.clone();
        change(&mut after.0);

        if after != before && state.enter_format_3() {
            state.store_record("", &after);
        }
    }
}
