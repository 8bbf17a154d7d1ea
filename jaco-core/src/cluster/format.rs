//! The formats of the replicated state. See `docs/adr/0031-growing-without-breaks.md`.
//!
//! All members must get the same state from the same log, whatever their version. A new rule for an
//! existing command therefore applies only from a certain format on, and the state moves to that
//! format only when every member has reported a version that supports it. Older versions refuse to
//! open such a state.
//!
//! In format 2, services keep their addresses, an apply retries failed replicas, jobs and
//! dependents can be restarted, and volumes that are missing or were on a removed node are recorded
//! as lost. A node without Docker can be failed over, and `scale` and `rollback` grant no new
//! rights.
//!
//! In format 3, links to the console are audited, and a session expires with its token. An
//! unreadable record of an update stays until an apply or a rollback replaces it. A changed route
//! has a rollout, every update runs each `verify`, hooks can time out, and doubts about a canary
//! are recorded. An update outlasts a scale or restart, and a stop outlasts an automatic rollback.
//! Logouts, expiries and refused calls are audited, a token can revoke its sessions and links, an
//! abort records its author, and an outage is notified beyond a receiver's burst. The nodes of host
//! data are recorded, and replicas with data pass their identity on. Each revision records its
//! release, each step the time at which it passed, and a deleted deployment is kept for a week.
//! Volumes have generations, members can change their address, and a state can come from a store.
//! The label `jaco.public-address` can hold a list of IPv4 and IPv6 addresses.
//! The outcome of a write is kept for ten minutes. A volume's own node ends its standby copy.

use super::state::{ClusterState, STATE_FORMAT};
use crate::id::NodeName;
use crate::release::Version;

/// The format that version 0.2 introduced.
pub(crate) const FORMAT_2: u32 = 2;

/// The first version that supports [`FORMAT_2`].
pub(crate) const FORMAT_2_SINCE: Version = Version::new(0, 2, 0);

/// The format that version 0.3 introduced.
const FORMAT_3: u32 = 3;

/// The first version that supports [`FORMAT_3`].
pub(super) const FORMAT_3_SINCE: Version = Version::new(0, 3, 0);

/// The newest format that this version supports.
pub const NEWEST_FORMAT: u32 = FORMAT_3;

/// Returns true if this version can open a state of `format`.
pub fn is_supported(format: u32) -> bool {
    (STATE_FORMAT..=NEWEST_FORMAT).contains(&format)
}

impl ClusterState {
    /// Returns true if the rules of format 2 apply.
    pub(crate) fn has_format_2(&self) -> bool {
        self.format >= FORMAT_2
    }

    /// Returns true if the rules of format 2 apply, or will from the next command that has any.
    pub(crate) fn supports_format_2(&self) -> bool {
        self.has_format_2() || self.has_only_members_since(FORMAT_2_SINCE)
    }

    /// Returns true if no node can return to a version without format 3.
    pub(crate) fn has_format_3(&self) -> bool {
        self.format >= FORMAT_3
    }

    /// Returns true if every member can apply the operations that need format 3.
    pub(crate) fn may_enter_format_3(&self) -> bool {
        self.has_format_3() || self.has_only_members_since(FORMAT_3_SINCE)
    }

    /// Returns true if the rules of format 3 apply, or will as soon as one makes a difference.
    pub(crate) fn supports_format_3(&self) -> bool {
        self.has_format_3()
            || self.format == FORMAT_2 && self.has_only_members_since(FORMAT_3_SINCE)
    }

    /// Returns true if the rules of format 3 apply, and moves to it if every member supports it.
    ///
    /// No data needs a migration, so each rule calls this where it would make a difference. Until
    /// then, a node can still return to version 0.2.
    pub(super) fn enter_format_3(&mut self) -> bool {
        if self.supports_format_3() {
            self.format = self.format.max(FORMAT_3);
        }

        self.has_format_3()
    }

    /// Returns the first version that opens this state, or `None` if every version does.
    pub(super) fn format_since(&self) -> Option<Version> {
        match self.format {
            FORMAT_3.. => Some(FORMAT_3_SINCE),
            FORMAT_2 => Some(FORMAT_2_SINCE),
            _ => None,
        }
    }

    /// Returns true if every member, up or down, has reported at least this version.
    pub(super) fn has_only_members_since(&self, needed: Version) -> bool {
        self.member_versions()
            .all(|(_, version)| version >= Some(needed))
    }

    /// Returns each member, up or down, with the version that it last reported, if it is known.
    pub(crate) fn member_versions(&self) -> impl Iterator<Item = (&NodeName, Option<Version>)> {
        self.nodes.iter().map(|(name, node)| {
            let report = node.report.as_ref();
            (name, report.and_then(|report| report.version.parse().ok()))
        })
    }
}
