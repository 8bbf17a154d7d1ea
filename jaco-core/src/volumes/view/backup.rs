//! Views of the backup schedule and its results.

use http::Uri;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cidr;
use crate::cluster::backup::schedule::{BackupAttempts, BackupSchedule, Recurrence};
use crate::cluster::state::ClusterState;
use crate::id::{Identity, NodeName};
use crate::notice::Notice;
use crate::time::Timestamp;

/// The output of `jaco backup schedule`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScheduledBackups {
    /// `None` if no schedule is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<ScheduleRow>,
    /// The latest result of each member.
    pub members: Vec<MemberBackup>,
}

/// The settings of the backup schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScheduleRow {
    pub destination: String,
    /// The interval, or `None` if the schedule uses a cron expression.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub every_seconds: Option<u64>,
    /// The cron expression, in UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cron: Option<String>,
    pub keep: u32,
    pub updated_at: Timestamp,
    pub by: Identity,
}

/// The newest backup of a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberBackup {
    pub node: NodeName,
    /// The file name, or `None` until the first backup has passed its test restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub taken_at: Option<Timestamp>,
    /// The time of the next backup or retry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
}

/// Returns the schedule with the status of each member that takes backups.
pub fn scheduled(state: &ClusterState) -> ScheduledBackups {
    let Some(schedule) = &state.backup_schedule else {
        return ScheduledBackups::default();
    };
    let (every_seconds, cron) = match &schedule.plan.rhythm {
        Recurrence::Every(seconds) => (Some(*seconds), None),
        Recurrence::Cron(cron) => (None, Some(cron.clone())),
    };
    let is_shared = schedule.plan.destination.is_shared();
    let nodes = state.nodes.keys();
    let nodes = nodes.filter(|node| !is_shared || schedule.members.contains_key(*node));
    let members = nodes.map(|node| {
        let own = schedule.members.get(node).cloned().unwrap_or_default();
        member(schedule, node, own, state.clock)
    });
    ScheduledBackups {
        schedule: Some(ScheduleRow {
            destination: schedule.plan.destination.to_string(),
            every_seconds,
            cron,
            keep: schedule.plan.keep,
            updated_at: schedule.set_at,
            by: schedule.by.clone(),
        }),
        members: members.collect(),
    }
}

fn member(
    schedule: &BackupSchedule,
    node: &NodeName,
    own: BackupAttempts,
    now: Timestamp,
) -> MemberBackup {
    let (last, failure) = (own.last, own.failure);
    let taken_at = last.as_ref().map(|last| last.at);
    let next_at = match &failure {
        Some(failure) => Some(failure.next_attempt_at),
        None => schedule.next(taken_at, now),
    };
    let surplus = last.as_ref().and_then(|last| last.surplus.clone());
    MemberBackup {
        node: node.clone(),
        taken_at,
        next_at,
        last_error: failure.map(|failure| failure.reason).or(surplus),
        bytes: last.as_ref().map(|last| last.bytes),
        file: last.map(|last| last.name),
    }
}

/// Returns a warning if an object store outside a private network is reached without TLS.
pub fn cleartext_warning(endpoint: &str) -> Option<Notice> {
    let url: Uri = endpoint.parse().ok()?;
    let host = url.host().filter(|_| url.scheme_str() == Some("http"))?;
    let host = host.trim_matches(['[', ']']);
    let is_private = match host.parse() {
        Ok(address) => cidr::private().any(|block| block.contains(address)),
        Err(_) => {
            let suffixes = [".internal", ".local", ".localhost", ".home.arpa"];
            !host.contains('.') || suffixes.iter().any(|suffix| host.ends_with(suffix))
        }
    };
    (!is_private).then(|| Notice::StoreWithoutTls {
        host: host.to_string(),
    })
}
