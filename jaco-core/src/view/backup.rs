//! The schedule of backups, and what came of it.

use serde::{Deserialize, Serialize};

use crate::cluster::backup::schedule::{BackupAttempts, BackupSchedule, Rhythm};
use crate::cluster::state::ClusterState;
use crate::id::{Identity, NodeName};
use crate::node::blocks;
use crate::time::Timestamp;

/// `jaco backup schedule`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduledBackups {
    /// Absent when there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<ScheduleRow>,
    /// What each member did last.
    pub members: Vec<MemberBackup>,
}

/// The schedule itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleRow {
    pub destination: String,
    /// Absent for one that follows a cron expression.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub every_seconds: Option<u64>,
    /// In UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cron: Option<String>,
    pub keep: u32,
    pub updated_at: Timestamp,
    pub by: Identity,
}

/// The newest backup of a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberBackup {
    pub node: NodeName,
    /// Absent until the first one was restored for a test.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub taken_at: Option<Timestamp>,
    /// When the next one is due, or is tried again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
}

/// The schedule with every member that has a part in it.
pub fn scheduled(state: &ClusterState) -> ScheduledBackups {
    let Some(schedule) = &state.backup_schedule else {
        return ScheduledBackups::default();
    };
    let (every_seconds, cron) = match &schedule.plan.rhythm {
        Rhythm::Every(seconds) => (Some(*seconds), None),
        Rhythm::Cron(cron) => (None, Some(cron.clone())),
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

/// Returns a warning for the URL of a store that is reached without TLS outside a private network.
pub fn cleartext_warning(endpoint: &str) -> Option<String> {
    let authority = endpoint.strip_prefix("http://")?.split('/').next()?;
    let host = match authority.strip_prefix('[') {
        Some(rest) => rest.split(']').next()?,
        None => authority.split(':').next()?,
    };
    let is_private = match host.parse() {
        Ok(address) => blocks::private().any(|block| block.contains(address)),
        Err(_) => {
            let suffixes = [".internal", ".local", ".localhost", ".home.arpa"];
            !host.contains('.') || suffixes.iter().any(|suffix| host.ends_with(suffix))
        }
    };
    (!is_private).then(|| {
        format!(
            "Warning: requests to {host} are not encrypted. Backups are, but an eavesdropper can \
             replay each request for an hour. Use an https:// endpoint."
        )
    })
}
