//! The kinds of incident, under the names that receivers see.

use serde::Serialize;

use super::incidents::ProblemKind;

/// The kind of an incident. See `docs/operations/notifications.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum IncidentKind {
    RouteFailing,
    FloatingDown,
    FloatingUnprotected,
    ImageOutdated,
    ImageUnchecked,
    SourceFailing,
    SourceDrift,
    VolumeLost,
    BackupNewer,
    DnsFailing,
    DnsConflict,
    DomainAtLostNode,
    DomainAtOneNode,
    LoginServerMissing,
    RecordUnreadable,
    ServiceDown,
    ChangeStuck,
    ImageUnprotected,
    StoreConflict,
    /// A kind that has its own variant of [`ProblemKind`].
    #[serde(untagged)]
    Basic(ProblemKind),
}
