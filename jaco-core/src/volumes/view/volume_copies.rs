//! Views of the backups, standby copies and transfers of volumes, and of their problems.

use std::collections::BTreeMap;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::sync_pair::SyncRow;
use super::wal_archive::WalRow;
use crate::cluster::audit::EventType;
use crate::cluster::copy_delays::CopyPurpose;
use crate::cluster::deployment::Deployment;
use crate::cluster::incidents::{ProblemKind, Topic};
use crate::cluster::queries::lost_volumes;
use crate::cluster::queries::unprotected::{UnprotectedData, left_out, unprotected};
use crate::cluster::queries::volume_users::mounts_volume;
use crate::cluster::state::ClusterState;
use crate::cluster::sync_pair::SyncPair;
use crate::cluster::volume_copies::{
    Arrival, CopyKind, CopyRecord, SnapshotStore, TransferKind, TransferStage, VolumeSnapshot,
};
use crate::cluster::volumes::InstanceState;
use crate::id::{DeploymentName, NodeName, ReplicaId, ServiceName};
use crate::notice::Notice;
use crate::placement::volume_group::VolumeGroup;
use crate::shell::Suggestion;
use crate::time::{Timestamp, format_duration};
pub use crate::volumes::store::SnapshotHistory;
use crate::volumes::store::StoreRequest;
use crate::volumes::tasks::next_backup;
use crate::volumes::transfers::promotion;

/// The time that a standby copy may take beyond two intervals before it is reported.
const STANDBY_SLACK: Duration = Duration::from_secs(120);
/// The time for which the status repeats the warnings of a transfer. The audit log keeps them.
const WARNING_TIME: Duration = Duration::from_secs(3_600);

/// The output of `jaco volume status`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CopyStatus {
    /// The store for backups, if one is set and the caller may see it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store: Option<String>,
    pub volumes: Vec<CopyRow>,
    /// The data that no backup can include, as `<deployment>/<service>:<path>`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_out: Vec<String>,
    /// Notices about the volumes, or about the command that returned this status.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<Notice>,
}

/// The copies of one volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CopyRow {
    pub deployment: DeploymentName,
    /// The volume's key in the compose file.
    pub volume: String,
    /// Its name in Docker and in the store.
    #[serde(default)]
    pub engine_name: String,
    /// The services that mount it.
    #[serde(default)]
    pub services: Vec<ServiceName>,
    /// The node that has the volume, or `None` before its first use.
    pub node: Option<NodeName>,
    /// The newest backup.
    pub backup: Option<VolumeSnapshot>,
    /// The time of the newest backup that passed a test restore.
    pub tested_at: Option<Timestamp>,
    /// `None` if no backups are scheduled.
    pub next_backup_at: Option<Timestamp>,
    /// True from `jaco backup create` until that backup has been tested.
    pub is_requested: bool,
    /// The error of the store, while a running backup retries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store_error: Option<String>,
    /// The archived write-ahead log of a PostgreSQL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wal: Option<WalRow>,
    /// The standby of a PostgreSQL with `standby: sync`. `node` has the primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sync: Option<SyncRow>,
    /// The interval of the standby copy, or `None` if none is configured.
    pub standby_seconds: Option<u64>,
    pub standby_node: Option<NodeName>,
    /// The time of the data in the standby copy.
    pub standby_at: Option<Timestamp>,
    /// The time after the loss of `node` at which the standby copy is promoted automatically.
    pub promote_after_seconds: Option<u64>,
    pub transfer: Option<TransferRow>,
    /// The latest completed transfer.
    pub arrival: Option<Arrival>,
    /// The reason why the latest transfer was abandoned, if it was.
    pub abandoned: Option<String>,
    /// The nodes that keep data from before a promotion or restore.
    pub set_aside_on: Vec<NodeName>,
    /// The latest failure of each kind of copy that is failing.
    pub errors: BTreeMap<CopyKind, String>,
}

/// A transfer in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TransferRow {
    pub kind: TransferKind,
    pub to: NodeName,
    pub stage: TransferStage,
    /// The migration or the scheduled run that must end before it continues.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub awaits: Option<ReplicaId>,
    /// The latest failure. The transfer is retried.
    pub error: Option<String>,
}

/// The output of `jaco backup store`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoreReceipt {
    pub destination: String,
    pub password: String,
    /// True if the password is a new one.
    #[serde(default)]
    pub is_new: bool,
    /// The minimum age of backups, if the command has set it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min_age_seconds: Option<u64>,
    /// The consequences of leaving the former store.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<Notice>,
}

impl StoreReceipt {
    /// Creates the receipt for a request that has succeeded.
    pub fn new(request: &StoreRequest, password: String) -> Self {
        Self {
            destination: request.destination.to_string(),
            password,
            is_new: request.is_new,
            min_age_seconds: request.min_age.map(|age| age.as_secs()),
            notices: Vec::new(),
        }
    }

    /// Adds a notice if the snapshots of updates stay in the store that the cluster had `before`.
    #[must_use]
    pub fn after(mut self, before: &ClusterState) -> Self {
        let names: Vec<&str> = before
            .deployments
            .values()
            .filter(|deployment| deployment.undo_points().next().is_some())
            .map(|deployment| deployment.name.as_str())
            .collect();

        if let Some(old) = &before.volume_copies.store
            && old.destination.to_string() != self.destination
            && !names.is_empty()
        {
            self.notices.push(Notice::SnapshotsInOldStore {
                names: names.join(", "),
                store: old.destination.to_string(),
            });
        }
        self
    }
}

impl CopyRow {
    /// Returns the name as operators type it.
    pub fn name(&self) -> String {
        format!("{}/{}", self.deployment, self.volume)
    }

    /// Returns true if copies are configured, or there is something else to report.
    pub fn is_notable(&self) -> bool {
        self.next_backup_at.is_some()
            || self.standby_seconds.is_some()
            || self.sync.is_some()
            || self.transfer.is_some()
            || !self.set_aside_on.is_empty()
    }
}

/// Returns the copies of all volumes, or of those of one deployment.
pub fn status(state: &ClusterState, only: Option<&DeploymentName>) -> CopyStatus {
    let deployments = state.deployments.values();
    let shown = deployments.filter(|it| only.is_none_or(|name| *name == it.name));
    let shown: Vec<_> = shown.collect();
    let store = state.volume_copies.store.as_ref();
    CopyStatus {
        store: store.and_then(SnapshotStore::location),
        volumes: shown.iter().flat_map(|it| rows(state, it)).collect(),
        left_out: shown
            .iter()
            .flat_map(|deployment| left_out(deployment.spec()))
            .map(|data| data.name)
            .collect(),
        notices: shown
            .iter()
            .flat_map(|deployment| notices(state, deployment))
            .collect(),
    }
}

/// Returns what the rows of a deployment cannot show: lost volumes, and data without a backup.
fn notices(state: &ClusterState, deployment: &Deployment) -> Vec<Notice> {
    let lost = lost_volumes::all(state, deployment).map(|(volume, node)| {
        let (problem, advice) = lost_volumes::describe(state, deployment, volume, node);
        Notice::Problem { problem, advice }
    });
    let unprotected = unprotected(state, deployment.spec());

    lost.chain(inexact_transfers(state, &deployment.name))
        .chain(unprotected.iter().map(UnprotectedData::notice))
        .collect()
}

/// Returns the warnings of a deployment's recent transfers.
fn inexact_transfers(state: &ClusterState, deployment: &DeploymentName) -> Vec<Notice> {
    let events = state.audit.iter().rev();
    let recent = events.take_while(|event| state.clock.since(event.at) < WARNING_TIME);

    let warnings = recent.filter_map(|event| {
        let field = |key: &str| event.payload.get(key);
        let is_own =
            event.kind == EventType::VolumeTransfer && field("deployment")? == deployment.as_str();

        let (volume, warning) = (field("volumes")?, field("warning")?);
        is_own.then(|| Notice::InexactCopy {
            deployment: deployment.clone(),
            volume: volume.to_string(),
            warning: warning.to_string(),
        })
    });
    warnings.collect()
}

/// Returns the copies of a deployment's volumes.
pub fn rows(state: &ClusterState, deployment: &Deployment) -> Vec<CopyRow> {
    let groups = VolumeGroup::all(deployment.spec());
    let rows = groups.iter().flat_map(|group| {
        (group.volumes.keys()).map(move |key| row(state, deployment, group, key))
    });
    let mut rows: Vec<CopyRow> = rows.collect();
    rows.sort_by(|a, b| a.volume.cmp(&b.volume));
    rows
}

fn row(
    state: &ClusterState,
    deployment: &Deployment,
    group: &VolumeGroup<'_>,
    key: &str,
) -> CopyRow {
    let (copies, name) = (&state.volume_copies, &group.volumes[key].engine_name);
    let none = CopyRecord::default();
    let record = copies.record(&deployment.name, name).unwrap_or(&none);
    let policy = state.backup_policy(group.spec, key);
    let node = group.holder(state);
    let standby = record.standby.as_ref();
    let promote_after = group
        .promote_after()
        .zip(standby.and_then(|it| it.fenced_after));
    let volume = state.volume(&deployment.name, name).into_iter();
    let aside = volume.flat_map(|volume| volume.nodes_in(InstanceState::SetAside));
    let errors = record.failures.iter().filter(|(kind, _)| match kind {
        CopyKind::Standby => group.standby_interval(state).is_some(),
        CopyKind::Backup => policy.is_some(),
        // The test of an earlier backup does not apply to a requested one.
        CopyKind::Test => policy.is_some() && record.requested <= record.answered,
    });
    let is_blocked =
        policy.is_some() && record.requested.is_some() && group.has_missing_volume(state);
    let blocked =
        is_blocked.then(|| (CopyKind::Backup, "its service has lost a volume".to_owned()));

    CopyRow {
        deployment: deployment.name.clone(),
        volume: key.to_owned(),
        engine_name: name.to_owned(),
        services: group
            .spec
            .mounting(key)
            .map(|(name, _)| name.clone())
            .collect(),
        node: node.cloned(),
        backup: record.backup.clone(),
        tested_at: record.tested.as_ref().map(|it| it.at),
        next_backup_at: policy
            .and_then(|it| next_backup(deployment, it, Some(record), state.clock)),
        is_requested: policy.is_some() && record.requested.is_some(),
        store_error: copies
            .retried_error(&deployment.name, name, CopyPurpose::Backup)
            .cloned(),
        wal: WalRow::of(state, &record.wal, node)
            .filter(|_| state.wal_window(group.spec, key).is_some()),
        sync: SyncRow::of(state, deployment, name),
        standby_seconds: group.standby_interval(state).map(|it| it.as_secs()),
        standby_node: standby.map(|it| it.node.clone()),
        standby_at: standby.map(|it| it.snapshot.at),
        promote_after_seconds: promote_after.map(|(now, then)| now.max(then).as_secs()),
        transfer: (copies.transfer(&deployment.name, name)).map(|(_, it)| TransferRow {
            kind: it.kind,
            to: it.to.clone(),
            stage: it.stage,
            awaits: it.awaited_work(state).cloned(),
            error: copies.last_error(it).cloned(),
        }),
        arrival: record.arrival.clone(),
        abandoned: record.abandoned.as_ref().map(|(_, it)| it.clone()),
        set_aside_on: aside.cloned().collect(),
        errors: errors
            .map(|(kind, it)| (*kind, it.reason.clone()))
            .chain(blocked)
            .collect(),
    }
}

/// Returns a sentence for each volume of a node, about what its loss at `now` would mean.
pub fn after_loss(state: &ClusterState, node: &NodeName, now: Timestamp) -> Vec<String> {
    let mut lines = Vec::new();
    for deployment in state.deployments.values() {
        for group in VolumeGroup::all(deployment.spec()) {
            if group.holder(state) != Some(node) {
                continue;
            }
            let standby = promotion(state, &group).ok();
            let lost_at = state
                .nodes
                .get(node)
                .and_then(|node| node.unreachable_since);
            let is_recent = group.has_recent_standby(state, lost_at.unwrap_or(now));

            for key in group.volumes.keys() {
                let row = row(state, deployment, &group, key);
                let name = row.name();
                let age = |at: Timestamp| format_duration(now.since(at));
                let standby = standby.as_ref().and_then(|it| Some((&it.to, it.data_at?)));
                let volume = &group.volumes[key].engine_name;
                let record = state.volume_copies.record(&deployment.name, volume);
                let backup_at = record.and_then(CopyRecord::restorable_at);
                let delay = row.promote_after_seconds.filter(|_| is_recent);
                let pair = deployment.sync_pairs.get(volume);
                let takes_over =
                    pair.is_some_and(|pair| pair.is_synchronous() && pair.is_standby_up(state));

                // A standby that has stopped with its primary is newer than the archived log.
                let has_stopped = row
                    .sync
                    .as_ref()
                    .is_some_and(|sync| sync.obstacle.is_none());
                let has_newest_commits = row.wal.as_ref().is_some_and(WalRow::is_current)
                    && !(has_stopped && standby.is_some());

                let fate = match (standby, backup_at) {
                    (Some((to, _)), _) if takes_over => {
                        format!("continues on {to} within seconds, with every commit")
                    }
                    (Some((to, at)), _) if let Some(seconds) = delay => format!(
                        "continues on {to} after {}, from a copy that is {} old",
                        format_duration(Duration::from_secs(seconds)),
                        age(row.backup.as_ref().map_or(at, |backup| at.max(backup.at)))
                    ),
                    _ if has_newest_commits => format!(
                        "can be restored up to its last seconds, with {restore}",
                        restore = Suggestion::new("jaco backup restore").arg(&name)
                    ),
                    (Some((to, at)), _) if backup_at <= Some(at) => format!(
                        "continues on {to} with {promote}, from a copy that is {} old",
                        age(at),
                        promote = Suggestion::new("jaco volume promote").arg(&name)
                    ),
                    (_, Some(at)) => format!(
                        "can be restored from a backup that is {} old, with {restore}",
                        age(at),
                        restore = Suggestion::new("jaco backup restore").arg(&name)
                    ),
                    (_, None) => "has no standby copy and no backup".to_owned(),
                };
                lines.push(format!("volume {name} {fate}"));
            }
        }

        for key in uncopied_volumes(state, deployment, node) {
            let name = &deployment.name;
            lines.push(format!(
                "volume {name}/{key} has no standby copy and no backup"
            ));
        }
    }
    lines
}

/// Returns the keys of the volumes in use on a node that cannot have copies, because each replica
/// or node has its own.
fn uncopied_volumes<'a>(
    state: &'a ClusterState,
    deployment: &'a Deployment,
    node: &NodeName,
) -> Vec<&'a str> {
    let is_in_use = |volume: &str| {
        let mut replicas = deployment.replicas.values();
        replicas.any(|replica| replica.node == *node && mounts_volume(deployment, replica, volume))
    };
    let has_line = |volume: &str| {
        VolumeGroup::of(deployment, volume).is_some_and(|group| group.holder(state) == Some(node))
    };

    state
        .managed_volumes(&deployment.name)
        .filter(|(name, _)| state.holds(&deployment.name, name, node) && is_in_use(name))
        .filter(|(name, _)| !has_line(name) && !lost_volumes::has_driver(deployment, name))
        .map(|(_, volume)| volume.key.as_str())
        .collect()
}

/// Returns the topic, description and advice for each problem of a deployment's volumes.
pub(crate) fn problems(
    state: &ClusterState,
    deployment: &Deployment,
) -> Vec<(Topic, String, String)> {
    let mut problems = Vec::new();
    for data in unprotected(state, deployment.spec()) {
        let topic = Topic::of(ProblemKind::BackupOld, &data.name);
        problems.push((topic, data.problem, data.advice));
    }

    for row in rows(state, deployment) {
        let name = row.name();
        if let Some((problem, advice)) = row.wal.as_ref().and_then(|wal| wal.problem(&name)) {
            let topic = Topic::of(ProblemKind::BackupFailing, &format!("{name} (log)"));
            problems.push((topic, problem, advice));
        }

        let mut report = |kind, problem: String, advice: &str| {
            problems.push((Topic::of(kind, &name), problem, advice.to_owned()));
        };
        let retried = "fix the cause; JACO retries automatically";
        let age = |at: Timestamp| format_duration(state.clock.since(at));
        let mut errors = row.errors.iter();
        if let Some((kind, reason)) = errors.find(|(kind, _)| **kind != CopyKind::Standby) {
            let problem = format!(
                "the {} of volume {name} is failing: {reason}",
                kind.as_str()
            );
            report(ProblemKind::BackupFailing, problem, retried);
        } else if is_backup_overdue(state, deployment, &row) {
            let problem = match &row.backup {
                Some(it) => format!("the last backup of volume {name} is {} old", age(it.at)),
                None => format!("volume {name} has no backup"),
            };
            let advice = format!(
                "run {create} to take one now",
                create = Suggestion::new("jaco backup create").arg(&name)
            );
            report(ProblemKind::BackupOld, problem, &advice);
        }
        let allowed = row
            .standby_seconds
            .map(|it| Duration::from_secs(it) * 2 + STANDBY_SLACK);
        let is_old = |at: &Timestamp| allowed.is_some_and(|it| state.clock.since(*at) > it);
        if let Some(reason) = row.sync.as_ref().and_then(|sync| sync.obstacle.as_ref()) {
            let problem = format!("volume {name} has one copy, and cannot fail over: {reason}");
            report(
                ProblemKind::StandbyOld,
                problem,
                "wait, or fix the cause; JACO retries automatically",
            );
        } else if let Some(reason) = row.errors.get(&CopyKind::Standby) {
            let problem = format!("the standby copy of volume {name} is failing: {reason}");
            report(ProblemKind::StandbyOld, problem, retried);
        } else if let Some(at) = row.standby_at.filter(is_old) {
            let problem = format!("the standby copy of volume {name} is {} old", age(at));
            let advice = format!(
                "if its node is lost, run {promote}",
                promote = Suggestion::new("jaco volume promote").arg(&name)
            );
            report(ProblemKind::StandbyOld, problem, &advice);
        } else if is_unguarded(state, deployment, &row) {
            let problem = format!("volume {name} would not be promoted automatically");
            let advice = "its node has no working guard; see `journalctl --unit jaco` there";
            report(ProblemKind::StandbyOld, problem, advice);
        }
        if let Some((problem, advice)) = set_aside(state, deployment, &row) {
            report(ProblemKind::DataSetAside, problem, &advice);
        }
    }
    problems
}

/// Returns the problem and the advice if another node keeps data of a volume.
fn set_aside(
    state: &ClusterState,
    deployment: &Deployment,
    row: &CopyRow,
) -> Option<(String, String)> {
    let node = row.set_aside_on.first()?;
    let name = row.name();
    let volume = &deployment.spec().volumes[&row.volume].engine_name;

    let problem = match &row.arrival {
        Some(arrival) => {
            let from = arrival
                .data_at
                .map_or_else(String::new, |at| format!(" from {at}"));

            format!(
                "volume {name} continued from a copy{from}; {node} keeps other data, which may be \
                 newer"
            )
        }
        None => format!("{node} keeps other data of volume {name}"),
    };

    let advice = if lost_volumes::all(state, deployment).any(|(lost, _)| lost == volume) {
        format!(
            "it may be the last copy; use it with {adopt}",
            adopt = Suggestion::new("jaco volume adopt")
                .arg(&name)
                .option("--node", node)
        )
    } else {
        format!(
            "save it with {export}, then run {remove}",
            export = Suggestion::new("jaco backup export")
                .arg(&name)
                .literal("<file>")
                .option("--node", node),
            remove = Suggestion::new("jaco volume remove")
                .arg(&name)
                .option("--node", node)
        )
    };
    Some((problem, advice))
}

/// Returns true if `promote_after` has no effect, although it was set before the last copy.
fn is_unguarded(state: &ClusterState, deployment: &Deployment, row: &CopyRow) -> bool {
    let policy = deployment.spec().policy(&row.volume);

    policy.is_some_and(|policy| policy.promote_after.is_some())
        && row.promote_after_seconds.is_none()
        && row
            .standby_at
            .is_some_and(|at| at > deployment.revision().at)
        && row.node.as_ref().is_some_and(|node| !state.is_lost(node))
}

/// Returns the volumes whose containers are killed while the cluster has no majority.
pub(crate) fn leased(state: &ClusterState) -> Vec<String> {
    let deployments = state.deployments.values();
    let groups = deployments.flat_map(|deployment| VolumeGroup::protected(state, deployment));

    let mut leased = Vec::new();
    for group in groups.filter(|group| {
        group.promote_after().is_some() || group.sync_pair(state).is_some_and(SyncPair::is_awaited)
    }) {
        let keys = group.volumes.keys();
        leased.extend(keys.map(|key| format!("{}/{key}", group.spec.name)));
    }
    leased
}

/// Returns true if a scheduled backup has been missed entirely.
fn is_backup_overdue(state: &ClusterState, deployment: &Deployment, row: &CopyRow) -> bool {
    let policy = state.backup_policy(deployment.spec(), &row.volume);
    let second = (policy.zip(row.next_backup_at)).and_then(|(it, due)| it.schedule.next(due));
    second.is_some_and(|at| at <= state.clock)
}
