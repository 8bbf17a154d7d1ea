//! The audit log. Each event is appended by the command that makes the change.

use std::collections::BTreeMap;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::rows::rows;
use crate::id::{DeploymentName, Identity};
use crate::time::Timestamp;

macro_rules! event_types {
    ($($variant:ident = $name:literal,)*) => {
        /// The type of an audit event. See `docs/reference/states.md`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum EventType {
            $(#[serde(rename = $name)] $variant,)*
        }

        impl EventType {
            /// Every type.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Returns the name in snake_case.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }
    };
}

event_types! {
    ClusterInit = "cluster_init",
    NodeJoin = "node_join",
    NodeRemove = "node_remove",
    NodeLabel = "node_label",
    NodeDrain = "node_drain",
    LeaderElected = "leader_elected",
    Apply = "apply",
    Delete = "delete",
    Rollback = "rollback",
    RolloutCompleted = "rollout_completed",
    RolloutAborted = "rollout_aborted",
    RolloutInvariantHold = "rollout_invariant_hold",
    RebalanceMoved = "rebalance_moved",
    RebalanceSkipped = "rebalance_skipped",
    TokenIssue = "token_issue",
    TokenRevoke = "token_revoke",
    JoinTokenIssue = "join_token_issue",
    LoginFailed = "login_failed",
    SecretsShown = "secrets_shown",
    Exec = "exec",
    Run = "run",
    RunCancel = "run_cancel",
    Lock = "lock",
    Unlock = "unlock",
    SecretSet = "secret_set",
    ConfigSet = "config_set",
    RegistryCredentialUpsert = "registry_credential_upsert",
    RegistryCredentialRemove = "registry_credential_remove",
    NotifyReceiverSet = "notify_receiver_set",
    NotifyReceiverRemove = "notify_receiver_remove",
    VolumeBackup = "volume_backup",
    VolumeRestore = "volume_restore",
    VolumeRemove = "volume_remove",
    CertRenewRequested = "cert_renew_requested",
    SubnetAllocated = "subnet_allocated",
    SubnetReleased = "subnet_released",
    IsolationRulesetReconciled = "isolation_ruleset_reconciled",
    IsolationUnavailable = "isolation_unavailable",
    PrivilegedWorkloadAdmitted = "privileged_workload_admitted",
    CertificateIssued = "certificate_issued",
    CertificateRenewed = "certificate_renewed",
    CertificateFailed = "certificate_failed",
    CaRotated = "ca_rotated",
    StateKeyRotated = "state_key_rotated",
    BackupTaken = "backup_taken",
    BackupScheduleSet = "backup_schedule_set",
    BackupScheduleRemove = "backup_schedule_remove",
    RestoreCompleted = "restore_completed",
    UpgradeSucceeded = "upgrade_succeeded",
    UpgradeFailed = "upgrade_failed",
    ImagePush = "image_push",
    ImagePrune = "image_prune",
    ReplicaCrashed = "replica_crashed",
    Maintenance = "maintenance",
    CertificateImported = "certificate_imported",
    CertificateRemoved = "certificate_removed",
    VolumeStoreSet = "volume_store_set",
    VolumeTransfer = "volume_transfer",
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
    SourceConnect = "source_connect",
    SourceDisconnect = "source_disconnect",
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

impl EventType {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.as_str() == name)
    }

    /// Returns true if even a `read` token can cause it. Such events displace each other.
    pub(crate) fn is_limited(self) -> bool {
        matches!(
            self,
            Self::CallRefused | Self::ConsoleLinkIssue | Self::ConsoleLogin | Self::ConsoleLogout
        )
    }
}

/// An audit event for a committed change. Never contains secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    pub index: u64,
    pub at: Timestamp,
    #[serde(rename = "type")]
    pub kind: EventType,
    pub identity: Identity,
    pub payload: BTreeMap<String, String>,
}

impl Event {
    /// Returns the deployment whose tokens see the event.
    pub(crate) fn deployment(&self) -> Option<DeploymentName> {
        self.payload.get("deployment").map(DeploymentName::new)
    }
}

/// The most recent audit events.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditTrail {
    /// The keys give the order, and make each event a row of its own.
    events: OrdMap<u64, Event>,
}

rows!(AuditTrail { tables: [events] });

impl AuditTrail {
    /// Returns the events, oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Event> + ExactSizeIterator {
        self.events.values()
    }

    /// Returns the newest event.
    pub fn last(&self) -> Option<&Event> {
        self.iter().next_back()
    }

    /// Appends an event, and drops the oldest ones beyond `retention`.
    pub(crate) fn push(&mut self, event: Event, retention: usize) {
        let key = self.events.get_max().map_or(0, |(last, _)| last + 1);
        self.events.insert(key, event);

        while self.events.len() > retention {
            self.remove(0);
        }
    }

    /// Removes the event at a position of [`Self::iter`].
    pub(crate) fn remove(&mut self, position: usize) {
        if let Some(key) = self.events.keys().nth(position).copied() {
            self.events.remove(&key);
        }
    }

    /// Changes the events from the state's index `index` on.
    pub(crate) fn change_since(&mut self, index: u64, change: impl Fn(&mut Event)) {
        let newest = self
            .events
            .iter()
            .rev()
            .take_while(|(_, event)| event.index >= index);

        for key in Vec::from_iter(newest.map(|(key, _)| *key)) {
            change(&mut self.events[&key]);
        }
    }
}

impl FromIterator<Event> for AuditTrail {
    fn from_iter<I: IntoIterator<Item = Event>>(events: I) -> Self {
        Self {
            events: (0_u64..).zip(events).collect(),
        }
    }
}
