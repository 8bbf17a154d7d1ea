use std::collections::BTreeMap;

use super::file_keys::FileKey;
use super::names::API_DEPLOYMENT;
use crate::v3::cluster::audit::{Event, EventType};
use crate::v3::cluster::deployment::RevisionCause;
use crate::v3::cluster::event_kind::EventKind;
use crate::v3::id::{DeploymentName, Identity, IdentityKind};
use crate::v3::images::reference::built_for;

const EXACT_TYPE: &str = "exact_type";
const PROMOTION_PREFIX: &str = "promote ";
const RETENTION_PREFIX: &str = "retention removed ";

impl EventKind {
    pub(crate) fn store(self, payload: &mut BTreeMap<String, String>) -> EventType {
        use EventType::{Apply, ConfigSet, SecretSet, TokenIssue};

        let mut take = |key| payload.remove(key).unwrap_or_default();
        let (stored, marks): (EventType, &[(&str, &str)]) = match self {
            Self::Basic(kind) => (kind, &[]),
            Self::Scale
            | Self::Restart
            | Self::ImageUpdate
            | Self::FileUpdate
            | Self::ApiRoutesSet => (Apply, &[]),
            Self::RolloutPromoted => (
                Apply,
                &[("cause", &format!("{PROMOTION_PREFIX}{}", take("service")))],
            ),
            Self::ApiRoutesRemove => (EventType::Delete, &[]),
            Self::ApiExpose => (ConfigSet, &[("setting", "api")]),
            Self::ApiHide => (ConfigSet, &[("setting", "api"), ("value", "null")]),
            Self::ConsoleLinkIssue => (TokenIssue, &[(EXACT_TYPE, self.as_str())]),
            Self::ConsoleLogin => (TokenIssue, &[]),
            Self::ConsoleLogout => (EventType::TokenRevoke, &[(EXACT_TYPE, self.as_str())]),
            Self::CallRefused => (EventType::LoginFailed, &[(EXACT_TYPE, self.as_str())]),
            Self::HistorySet => (ConfigSet, &[("setting", "history")]),
            Self::DnsManage | Self::DnsUnmanage | Self::DnsAdopt | Self::DnsRelease => {
                (ConfigSet, &[(EXACT_TYPE, self.as_str())])
            }
            Self::SourceAdd => (ConfigSet, &[("setting", "source")]),
            Self::SourceSync => (ConfigSet, &[("setting", "source"), ("value", "sync")]),
            Self::SourcePause => (ConfigSet, &[("setting", "source"), ("value", "pause")]),
            Self::SourceResume => (ConfigSet, &[("setting", "source"), ("value", "resume")]),
            Self::SourceRemove => (ConfigSet, &[("setting", "source"), ("value", "remove")]),
            Self::VariablesSet => (SecretSet, &[]),
            Self::SecretRemove => (SecretSet, &[("removed", "true")]),
            Self::ConfigRemove => (ConfigSet, &[("removed", "true")]),
            Self::VolumeMissing => (EventType::VolumeRemove, &[("outcome", "missing")]),
            // A node would take `VolumeRemove` as the permission to remove the volume.
            Self::VolumeForget | Self::VolumeAdopt | Self::NodeMove | Self::SourceApprove => {
                (ConfigSet, &[(EXACT_TYPE, self.as_str())])
            }
            Self::VolumeFound => (EventType::VolumeRestore, &[("outcome", "found")]),
            Self::VolumeBackupsExpired => (
                EventType::VolumeBackup,
                &[(
                    "outcome",
                    &format!("{RETENTION_PREFIX}{} from the store", take("count")),
                )],
            ),
        };

        for (key, value) in marks {
            payload.insert((*key).to_owned(), (*value).to_owned());
        }
        stored
    }
}

impl Event {
    pub fn details(&self) -> impl Iterator<Item = (&str, &str)> {
        let kind = self.exact_kind();
        let mut marks = BTreeMap::new();
        kind.store(&mut marks);

        self.payload
            .iter()
            .filter(move |(key, value)| marks.get(*key) != Some(value))
            .map(|(key, value)| (key.as_str(), value.as_str()))
            .filter(move |field| match field {
                (EXACT_TYPE, _) | ("deployment", API_DEPLOYMENT) => false,
                ("name", _) => kind != EventKind::VariablesSet,
                _ => true,
            })
    }

    pub(crate) fn deployment(&self) -> Option<DeploymentName> {
        match self.kind {
            EventType::ImagePush => built_for(self.field("image")),
            _ => self.payload.get("deployment").map(DeploymentName::new),
        }
    }

    pub(crate) fn exact_kind(&self) -> EventKind {
        let exact = match self.payload.get(EXACT_TYPE) {
            Some(name) => EventKind::parse(name),
            None => self.kind_by_fields(),
        };

        exact.unwrap_or(EventKind::Basic(self.kind))
    }

    fn kind_by_fields(&self) -> Option<EventKind> {
        let is_api = self.field("deployment") == API_DEPLOYMENT;
        let is_removal = self.payload.contains_key("removed");
        let cause = self.field("cause");
        let outcome = self.field("outcome");
        let name = self.field("name");

        match self.kind {
            EventType::Apply if is_api => Some(EventKind::ApiRoutesSet),
            EventType::Apply if cause.starts_with(PROMOTION_PREFIX) => {
                Some(EventKind::RolloutPromoted)
            }
            EventType::Apply => Some(RevisionCause::of(cause).event()),
            EventType::Delete if is_api => Some(EventKind::ApiRoutesRemove),
            EventType::ConfigSet if is_removal => Some(EventKind::ConfigRemove),
            EventType::ConfigSet => kind_of_setting(self.field("setting"), self.field("value")),
            EventType::SecretSet if is_removal => Some(EventKind::SecretRemove),
            EventType::SecretSet if let FileKey::Variables(_) = FileKey::of(name) => {
                Some(EventKind::VariablesSet)
            }
            EventType::TokenIssue
                if let IdentityKind::Session { .. } = Identity::new(name).kind() =>
            {
                Some(EventKind::ConsoleLogin)
            }
            EventType::VolumeRemove if outcome == "missing" => Some(EventKind::VolumeMissing),
            EventType::VolumeRestore if outcome == "found" => Some(EventKind::VolumeFound),
            EventType::VolumeBackup if outcome.starts_with(RETENTION_PREFIX) => {
                Some(EventKind::VolumeBackupsExpired)
            }
            _ => None,
        }
    }

    fn field(&self, key: &str) -> &str {
        self.payload.get(key).map_or("", String::as_str)
    }
}

fn kind_of_setting(setting: &str, value: &str) -> Option<EventKind> {
    match (setting, value) {
        ("api", "null") => Some(EventKind::ApiHide),
        ("api", _) => Some(EventKind::ApiExpose),
        ("history", _) => Some(EventKind::HistorySet),
        ("source", "sync") => Some(EventKind::SourceSync),
        ("source", "pause") => Some(EventKind::SourcePause),
        ("source", "resume") => Some(EventKind::SourceResume),
        ("source", "remove") => Some(EventKind::SourceRemove),
        ("source", _) => Some(EventKind::SourceAdd),
        _ => None,
    }
}
