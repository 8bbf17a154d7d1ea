use crate::v3::cluster::incident_kind::IncidentKind;
use crate::v3::cluster::incidents::{ProblemKind, Topic};

pub(super) const MARKED: [IncidentKind; 19] = [
    IncidentKind::StoreConflict,
    IncidentKind::ImageUnprotected,
    IncidentKind::ServiceDown,
    IncidentKind::ChangeStuck,
    IncidentKind::FloatingDown,
    IncidentKind::FloatingUnprotected,
    IncidentKind::DnsFailing,
    IncidentKind::DnsConflict,
    IncidentKind::DomainAtLostNode,
    IncidentKind::DomainAtOneNode,
    IncidentKind::RouteFailing,
    IncidentKind::ImageOutdated,
    IncidentKind::ImageUnchecked,
    IncidentKind::SourceFailing,
    IncidentKind::SourceDrift,
    IncidentKind::VolumeLost,
    IncidentKind::BackupNewer,
    IncidentKind::LoginServerMissing,
    IncidentKind::RecordUnreadable,
];

enum SubjectMark {
    Prefix(&'static str),
    Suffix(&'static str),
    Separator(&'static str),
}

impl IncidentKind {
    fn stored(self) -> (ProblemKind, SubjectMark) {
        use ProblemKind::{DataSetAside, ReplicaGivenUp, RolloutFailed};
        use SubjectMark::{Prefix, Separator, Suffix};

        match self {
            Self::Basic(kind) => (kind, Prefix("")),
            Self::FloatingDown => (ProblemKind::PortClosed, Prefix("floating address ")),
            Self::FloatingUnprotected => (ProblemKind::StandbyOld, Prefix("floating address ")),
            Self::RouteFailing => (ReplicaGivenUp, Prefix("route ")),
            Self::ImageOutdated => (RolloutFailed, Prefix("outdated ")),
            Self::ImageUnchecked => (RolloutFailed, Prefix("unchecked ")),
            Self::SourceFailing => (RolloutFailed, Prefix("source of ")),
            Self::SourceDrift => (RolloutFailed, Prefix("drift of ")),
            Self::DnsFailing => (ProblemKind::PortClosed, Prefix("zone ")),
            Self::DnsConflict => (ProblemKind::PortClosed, Prefix("records of ")),
            Self::DomainAtLostNode => (ProblemKind::PortClosed, Prefix("domains of ")),
            Self::DomainAtOneNode => (ProblemKind::HostLimit, Prefix("domains of ")),
            Self::VolumeLost => (ReplicaGivenUp, Separator("/volume ")),
            Self::BackupNewer => (DataSetAside, Suffix(" backup")),
            Self::LoginServerMissing => (ReplicaGivenUp, Suffix(" forward_auth")),
            Self::RecordUnreadable => (RolloutFailed, Prefix("record of ")),
            Self::ImageUnprotected => (ProblemKind::StandbyOld, Prefix("images of ")),
            Self::StoreConflict => (DataSetAside, Prefix("saved state")),
            Self::ServiceDown => (ReplicaGivenUp, Prefix("outage of ")),
            Self::ChangeStuck => (RolloutFailed, Prefix("change of ")),
        }
    }

    fn subject_in(self, topic: &Topic) -> Option<String> {
        let (kind, mark) = self.stored();
        if kind != topic.kind {
            return None;
        }

        match mark {
            SubjectMark::Prefix(prefix) => topic.subject.strip_prefix(prefix).map(str::to_owned),
            SubjectMark::Suffix(suffix) => topic.subject.strip_suffix(suffix).map(str::to_owned),
            SubjectMark::Separator(separator) => {
                let (deployment, volume) = topic.subject.split_once(separator)?;
                Some(format!("{deployment}/{volume}"))
            }
        }
    }
}

impl Topic {
    pub(crate) fn exact(&self) -> (IncidentKind, String) {
        // Try suffixes first, since a deployment with a login server can be named `route`.
        MARKED
            .into_iter()
            .rev()
            .find_map(|kind| Some((kind, kind.subject_in(self)?)))
            .unwrap_or_else(|| (IncidentKind::Basic(self.kind), self.subject.clone()))
    }
}
