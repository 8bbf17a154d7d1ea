use std::time::Duration;

use super::group::VolumeGroup;
use crate::v3::cluster::ClusterState;
use crate::v3::cluster::volume_copies::StandbyCopy;
use crate::v3::time::Timestamp;

const AGE_SLACK: Duration = Duration::from_secs(300);

impl VolumeGroup<'_> {
    pub fn standby_interval(&self) -> Option<Duration> {
        self.policies().filter_map(|policy| policy.standby).min()
    }

    pub fn standby_copies<'s>(&self, state: &'s ClusterState) -> Option<Vec<&'s StandbyCopy>> {
        let copies: Vec<&StandbyCopy> = self
            .records(state)
            .map(|record| record?.standby.as_ref())
            .collect::<Option<_>>()?;
        let first = *copies.first()?;
        let is_same =
            |copy: &&StandbyCopy| copy.node == first.node && copy.snapshot.at == first.snapshot.at;
        copies.iter().all(is_same).then_some(copies)
    }

    pub(crate) fn has_recent_standby(&self, state: &ClusterState, lost_at: Timestamp) -> bool {
        let copies = self.standby_copies(state).unwrap_or_default();
        let max_age = self.standby_interval().unwrap_or_default() * 3 + AGE_SLACK;

        let first = copies.first();
        first.is_some_and(|copy| lost_at.since(copy.snapshot.at) <= max_age)
    }
}
