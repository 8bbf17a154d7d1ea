use super::audit::EventType;

macro_rules! event_kinds {
    ($($variant:ident = $name:literal,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum EventKind {
            Basic(EventType),
            $($variant,)*
        }

        impl EventKind {
            pub(crate) fn all() -> impl Iterator<Item = Self> {
                let basic = EventType::ALL.iter().copied().map(Self::Basic);

                basic.chain([$(Self::$variant,)*])
            }

            pub(crate) fn as_str(self) -> &'static str {
                match self {
                    Self::Basic(kind) => kind.as_str(),
                    $(Self::$variant => $name,)*
                }
            }
        }
    };
}

event_kinds! {
    Scale = "scale",
    Restart = "restart",
    ImageUpdate = "image_update",
    FileUpdate = "file_update",
    RolloutPromoted = "rollout_promoted",
    ApiExpose = "api_expose",
    ApiHide = "api_hide",
    ApiRoutesSet = "api_routes_set",
    ApiRoutesRemove = "api_routes_remove",
    ConsoleLinkIssue = "console_link_issue",
    ConsoleLogin = "console_login",
    ConsoleLogout = "console_logout",
    CallRefused = "call_refused",
    HistorySet = "history_set",
    DnsManage = "dns_manage",
    DnsUnmanage = "dns_unmanage",
    DnsAdopt = "dns_adopt",
    DnsRelease = "dns_release",
    SourceAdd = "source_add",
    SourceApprove = "source_approve",
    SourceSync = "source_sync",
    SourcePause = "source_pause",
    SourceResume = "source_resume",
    SourceRemove = "source_remove",
    VariablesSet = "variables_set",
    SecretRemove = "secret_remove",
    ConfigRemove = "config_remove",
    VolumeMissing = "volume_missing",
    VolumeForget = "volume_forget",
    VolumeAdopt = "volume_adopt",
    NodeMove = "node_move",
    VolumeFound = "volume_found",
    VolumeBackupsExpired = "volume_backups_expired",
}

impl EventKind {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        Self::all().find(|kind| kind.as_str() == name)
    }
}

impl From<EventType> for EventKind {
    fn from(kind: EventType) -> Self {
        Self::Basic(kind)
    }
}

impl EventKind {
    pub(crate) fn is_limited(self) -> bool {
        matches!(
            self,
            Self::CallRefused | Self::ConsoleLinkIssue | Self::ConsoleLogin | Self::ConsoleLogout
        )
    }
}
