use super::state::ClusterState;
use crate::v3::id::NodeName;
use crate::v3::release::Version;

pub(crate) const FORMAT_2: u32 = 2;

pub(crate) const FORMAT_2_SINCE: Version = Version::new(0, 2, 0);

const FORMAT_3: u32 = 3;

pub(super) const FORMAT_3_SINCE: Version = Version::new(0, 3, 0);

impl ClusterState {
    pub(crate) fn has_format_2(&self) -> bool {
        self.format >= FORMAT_2
    }

    pub(crate) fn supports_format_2(&self) -> bool {
        self.has_format_2() || self.has_only_members_since(FORMAT_2_SINCE)
    }

    pub(crate) fn has_format_3(&self) -> bool {
        self.format >= FORMAT_3
    }

    pub(crate) fn supports_format_3(&self) -> bool {
        self.has_format_3()
            || self.format == FORMAT_2 && self.has_only_members_since(FORMAT_3_SINCE)
    }

    pub(super) fn enter_format_3(&mut self) -> bool {
        if self.supports_format_3() {
            self.format = self.format.max(FORMAT_3);
        }

        self.has_format_3()
    }

    pub(super) fn has_only_members_since(&self, needed: Version) -> bool {
        self.member_versions()
            .all(|(_, version)| version >= Some(needed))
    }

    pub(crate) fn member_versions(&self) -> impl Iterator<Item = (&NodeName, Option<Version>)> {
        self.nodes.iter().map(|(name, node)| {
            let report = node.report.as_ref();
            (name, report.and_then(|report| report.version.parse().ok()))
        })
    }
}
