use serde::Serialize;

use super::incidents::ProblemKind;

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
    #[serde(untagged)]
    Basic(ProblemKind),
}
