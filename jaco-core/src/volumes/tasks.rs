//! Decides which copies a node makes now.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::snapshots::Retention;
use super::standby::{accepts_writes, is_repairable};
use super::wal_archive;
use crate::access::host_rights::check_shared_network;
use crate::cluster::ClusterState;
use crate::cluster::copy_delays::CopyPurpose;
use crate::cluster::copy_failure::BackupFailure;
use crate::cluster::deployment::{Deployment, Phase, Replica, ReplicaState, RevisionCause};
use crate::cluster::engine::VolumeCheck;
use crate::cluster::queries::lost_volumes::is_missing;
use crate::cluster::queries::volume_users::mounts_volume;
use crate::cluster::volume_copies::{
    CopyEvent, CopyKind, CopyRecord, Transfer, TransferStage, VolumeSnapshot,
};
use crate::cluster::volumes::{InstanceState, VolumeId};
use crate::cluster::wal_archive::WalBase;
use crate::id::{DeploymentName, NodeName, ReplicaId, ServiceName};
use crate::manifest::data_volumes::SINGLE_FILE;
use crate::manifest::spec::{DeploymentSpec, MountSource, ServiceSpec, VolumeSpec};
use crate::manifest::volume_policy::{BackupPolicy, DEFAULT_PAUSE};
use crate::placement::volume_group::VolumeGroup;
use crate::time::Timestamp;

/// A time further than this in the future was recorded by a wrong clock.
const MAX_FUTURE: Duration = Duration::from_secs(3_600);
/// Maximum time from an apply to the first backup, in which a service can set up its data.
const FIRST_BACKUP_AFTER: Duration = Duration::from_secs(600);
/// Maximum interval of a standby copy that was taken without a lease. Only a new copy turns
/// automatic promotion on again.
const UNFENCED_INTERVAL: Duration = Duration::from_secs(60);
/// The longest pause for a standby copy that `jaco.yaml` does not set.
const IMPLIED_PAUSE: Duration = Duration::from_secs(1);

/// Work on some volumes of one deployment.
#[derive(Clone, Debug)]
pub struct CopyTask {
    pub deployment: DeploymentName,
    /// The volumes by compose key.
    pub volumes: BTreeMap<String, VolumeSpec>,
    pub work: CopyWork,
}

/// The kinds of work on volumes.
#[derive(Clone, Debug)]
pub enum CopyWork {
    Backup(BackupRun),
    /// Restores a snapshot into a scratch volume, and checks it.
    Test {
        snapshot: VolumeSnapshot,
        check: Option<VolumeCheck>,
    },
    /// Updates the standby copy.
    Replicate {
        to: NodeName,
        pause: Option<Duration>,
        promote_after: Option<Duration>,
    },
    /// Carries out the current stage of a transfer.
    Stage {
        id: u64,
        transfer: Box<Transfer>,
    },
    /// Removes a volume that has moved to another node.
    RemoveMoved,
    /// Only commits an event.
    Report(CopyEvent),
}

/// The settings of one backup of one or more volumes.
#[derive(Clone, Debug, Default)]
pub struct BackupRun {
    pub pause: Option<Duration>,
    pub rate_limit: Option<u64>,
    /// The commands to run before the copy, each in a replica.
    pub before: Vec<(ReplicaId, Vec<String>)>,
    pub after: Vec<(ReplicaId, Vec<String>)>,
    /// The retention of each volume.
    pub retention: BTreeMap<String, Retention>,
    /// The streams of the volumes whose write-ahead log is archived. The capture sets `sealed_at`.
    pub bases: BTreeMap<String, WalBase>,
}

impl BackupRun {
    fn add_hooks(&mut self, replica: &ReplicaId, policy: &BackupPolicy) {
        if !policy.before.is_empty() {
            self.before.push((replica.clone(), policy.before.clone()));
        }
        if !policy.after.is_empty() {
            self.after.push((replica.clone(), policy.after.clone()));
        }
    }
}

impl CopyTask {
    /// Returns the Docker names of the volumes.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.volumes
            .values()
            .map(|volume| volume.engine_name.as_str())
    }

    /// Returns true if two tasks must not run at the same time. A long backup does not hold up the
    /// standby copy of its volume, since they write to different repositories.
    pub fn conflicts_with(&self, other: &Self) -> bool {
        let is_standby = |task: &Self| match &task.work {
            CopyWork::Backup(_) | CopyWork::Test { .. } => Some(false),
            CopyWork::Replicate { .. } => Some(true),
            CopyWork::Report(CopyEvent::Failed { kind, .. }) => Some(*kind == CopyKind::Standby),
            CopyWork::Stage { .. } | CopyWork::RemoveMoved | CopyWork::Report(_) => None,
        };
        let are_independent = is_standby(self)
            .zip(is_standby(other))
            .is_some_and(|(a, b)| a != b);

        !are_independent
            && self.deployment == other.deployment
            && self
                .names()
                .any(|name| other.names().any(|other| name == other))
    }

    /// Returns true if a change of the state has made the running task pointless or harmful.
    pub fn is_obsolete(&self, state: &ClusterState) -> bool {
        let copies = &state.volume_copies;
        let mut names = self.names();
        match &self.work {
            CopyWork::Stage { id, transfer } => copies.transfers.get(id).is_none_or(|now| {
                (now.stage, &now.snapshots, &now.replays)
                    != (transfer.stage, &transfer.snapshots, &transfer.replays)
            }),
            CopyWork::Backup(_) | CopyWork::Test { .. } if !self.has_backups(state) => true,
            CopyWork::Replicate { to, .. }
                if state.is_lost(to)
                    || !self
                        .names()
                        .all(|name| accepts_writes(state, to, &self.deployment, name)) =>
            {
                true
            }
            _ => names.any(|name| copies.transfer(&self.deployment, name).is_some()),
        }
    }

    /// Returns true if the task would copy from a node that no longer has the current data.
    pub fn has_stale_source(&self, state: &ClusterState, node: &NodeName) -> bool {
        let deployment = &self.deployment;
        let is_held = |name| state.holders(deployment, name).any(|holder| holder == node);
        let is_lost = |name| is_missing(state, deployment, name);

        matches!(self.work, CopyWork::Backup(_) | CopyWork::Replicate { .. })
            && (!self.names().any(is_held) || self.names().any(is_lost))
    }

    fn has_backups(&self, state: &ClusterState) -> bool {
        state
            .lasting_deployment(&self.deployment)
            .is_some_and(|deployment| {
                let mut keys = self.volumes.keys();
                keys.all(|key| state.backup_policy(deployment.spec(), key).is_some())
            })
    }

    /// Returns the replicas on a node that can write to the volumes.
    pub fn writers(&self, state: &ClusterState, node: &NodeName) -> Vec<ReplicaId> {
        let Some(deployment) = state.deployments.get(&self.deployment) else {
            return Vec::new();
        };

        let writes = |replica: &Replica| {
            let spec = deployment.spec_of(replica);
            let service = deployment.service_of(replica).into_iter();

            service
                .flat_map(ServiceSpec::volume_mounts)
                .filter(|mount| !mount.read_only)
                .filter_map(|mount| spec.volumes.get(mount.key))
                .any(|volume| self.names().any(|name| name == volume.engine_name))
        };

        let here = deployment
            .replicas
            .values()
            .filter(|replica| replica.node == *node);
        let writers = here.filter(|replica| !replica.is_stopped() && writes(replica));
        writers.map(|replica| replica.id.clone()).collect()
    }

    /// Returns the purpose under which the delays of the task are recorded, if they are.
    pub fn purpose(&self) -> Option<CopyPurpose> {
        match self.work {
            CopyWork::Backup(_) => Some(CopyPurpose::Backup),
            CopyWork::Replicate { .. } => Some(CopyPurpose::Standby),
            CopyWork::Stage { .. } => Some(CopyPurpose::Transfer),
            CopyWork::Test { .. } | CopyWork::RemoveMoved | CopyWork::Report(_) => None,
        }
    }

    /// Returns the event that records a failure of the task, unless it is simply tried again.
    pub fn failure(&self, reason: String) -> Option<CopyEvent> {
        let kind = match &self.work {
            CopyWork::Backup(_) => CopyKind::Backup,
            CopyWork::Test { .. } => CopyKind::Test,
            CopyWork::Replicate { .. } => CopyKind::Standby,
            CopyWork::Stage { id, transfer } => {
                return Some(CopyEvent::StageEnded {
                    transfer: *id,
                    stage: transfer.stage,
                    outcome: Err(reason),
                });
            }
            CopyWork::RemoveMoved | CopyWork::Report(_) => return None,
        };
        Some(failed(self.names(), kind, reason))
    }
}

fn failed<'a>(names: impl Iterator<Item = &'a str>, kind: CopyKind, reason: String) -> CopyEvent {
    CopyEvent::Failed {
        volumes: names.map(str::to_owned).collect(),
        kind,
        reason,
    }
}

/// Returns the tasks that are due on a node, most urgent first.
pub fn due(state: &ClusterState, node: &NodeName, now: Timestamp) -> Vec<CopyTask> {
    let mut tasks: Vec<CopyTask> = stages(state, node, now).collect();
    tasks.extend(clean_ups(state, node));

    for deployment in state.deployments.values() {
        for group in VolumeGroup::protected(state, deployment) {
            let is_settled = !group.is_in_transfer(state) && !group.has_missing_volume(state);
            if is_settled && group.holder(state) == Some(node) {
                if group.is_ready_on(state, node) {
                    tasks.extend(standby(state, &group, now));
                }
                if !state.is_drill() {
                    tasks.extend(backup(state, deployment, &group, node, now));
                    tasks.extend(tests(state, &group, now));
                }
            }
        }
    }
    tasks
}

fn may_retry(failure: Option<&BackupFailure>, now: Timestamp) -> bool {
    failure.is_none_or(|failure| {
        failure.next_attempt_at <= now || failure.next_attempt_at > now + MAX_FUTURE
    })
}

fn stages<'a>(
    state: &'a ClusterState,
    node: &'a NodeName,
    now: Timestamp,
) -> impl Iterator<Item = CopyTask> {
    let transfers = state.volume_copies.transfers.iter();
    let ready = transfers.filter(move |(_, transfer)| {
        transfer.actor() == Some(node)
            && may_retry(transfer.failure.as_ref(), now)
            && transfer.awaited_work(state).is_none()
            && !awaits_scrub(state, transfer)
            && (transfer.stage != TransferStage::Stopping || have_stopped(state, transfer, node))
    });

    ready.map(|(id, transfer)| CopyTask {
        deployment: transfer.deployment.clone(),
        volumes: transfer.volumes.clone(),
        work: CopyWork::Stage {
            id: *id,
            transfer: Box::new(transfer.clone()),
        },
    })
}

/// Returns true while another volume of the same refresh is scrubbed, which may still fail.
fn awaits_scrub(state: &ClusterState, transfer: &Transfer) -> bool {
    let mut transfers = state.volume_copies.transfers.values();

    transfer.stage != TransferStage::Sending
        && transfers.any(|other| {
            other.stage == TransferStage::Sending && other.is_of_same_refresh(transfer)
        })
}

/// Returns true if the containers that a transfer stops are gone. Active replicas were placed
/// since, and wait for the volumes.
fn have_stopped(state: &ClusterState, transfer: &Transfer, node: &NodeName) -> bool {
    let is_stopping = |deployment: &Deployment| {
        // The release that `jaco rollback --data` undoes may write through the network.
        let is_undo = deployment.is_restoring();
        let may_write = |replica: &Replica| {
            is_undo && !deployment.is_up_to_date(replica) && !state.is_lost(&replica.node)
                || transfer
                    .names()
                    .any(|name| mounts_volume(deployment, replica, name))
        };

        let mut replicas = deployment.replicas.values();
        replicas.any(|replica| {
            replica.phase != Phase::Active && !replica.is_stopped() && may_write(replica)
        })
    };

    let deployment = state.deployments.get(&transfer.deployment);
    !state.is_lost(node) && !deployment.is_some_and(|deployment| is_stopping(deployment))
}

/// Returns the removal of moved volumes, and of standby copies that are no longer configured.
fn clean_ups(state: &ClusterState, node: &NodeName) -> Vec<CopyTask> {
    let mut tasks = Vec::new();
    for deployment in state.volumes.keys() {
        for (volume, _) in state.managed_volumes(deployment) {
            let volume = &volume.to_owned();
            let record = state.volume_copies.record(deployment, volume);
            let is_held = state.holds(deployment, volume, node);
            let has_standby = || {
                let mut groups = state
                    .deployments
                    .get(deployment)
                    .into_iter()
                    .flat_map(|deployment| VolumeGroup::protected(state, deployment));
                groups.any(|group| {
                    group.standby_interval(state).is_some()
                        && group.names().any(|name| name == volume)
                })
            };
            let may_end_standby = record
                .and_then(|record| record.standby.as_ref())
                .is_some_and(|copy| {
                    // Only the volume's node can see that the copy is not the last one.
                    is_held
                        && is_repairable(state, &copy.node, &(deployment.clone(), volume.clone()))
                });

            let work = if state.instance(deployment, volume, node) == Some(InstanceState::Moved) {
                CopyWork::RemoveMoved
            } else if may_end_standby && !has_standby() {
                let volume = volume.clone();
                CopyWork::Report(CopyEvent::StandbyEnded { volume })
            } else {
                continue;
            };

            let spec = VolumeSpec {
                engine_name: volume.clone(),
                ..VolumeSpec::default()
            };
            tasks.push(CopyTask {
                deployment: deployment.clone(),
                volumes: BTreeMap::from([(volume.clone(), spec)]),
                work,
            });
        }
    }
    tasks
}

/// Returns the longest pause that one of the volumes allows.
fn pause<'a>(spec: &DeploymentSpec, keys: impl Iterator<Item = &'a str>) -> Option<Duration> {
    let mut policies = keys.filter_map(|key| spec.policy(key)).peekable();
    match policies.peek() {
        Some(_) => policies.filter_map(|policy| policy.pause).max(),
        None => Some(DEFAULT_PAUSE),
    }
}

/// Returns the longest pause for a standby copy. One that the files do not ask for must not be
/// noticed, and fails instead.
fn standby_pause(group: &VolumeGroup<'_>) -> Option<Duration> {
    let limit = pause(group.spec, group.volumes.keys().copied())?;
    let is_implied = group.policies().all(|policy| policy.is_standby_implied);

    Some(if is_implied && limit == DEFAULT_PAUSE {
        IMPLIED_PAUSE
    } else {
        limit
    })
}

/// Returns the longest pause for the export of a volume. Only `--live` does without one.
pub fn export_pause(state: &ClusterState, id: &VolumeId) -> Duration {
    let own = state
        .deployments
        .get(&id.deployment)
        .and_then(|deployment| {
            let spec = deployment.spec();
            let mut volumes = spec.volumes.iter();
            let (key, _) = volumes.find(|(_, volume)| volume.engine_name == id.volume)?;
            spec.policy(key)?.pause
        });
    own.unwrap_or(DEFAULT_PAUSE)
}

fn standby(state: &ClusterState, group: &VolumeGroup<'_>, now: Timestamp) -> Option<CopyTask> {
    let interval = group.standby_interval(state)?;
    let mut records = group.records(state).flatten();
    if !records.all(|record| may_retry(record.failures.get(&CopyKind::Standby), now)) {
        return None;
    }

    let target = group.standby_node(state);
    if let Some(copy) = group
        .standby_copies(state)
        .and_then(|copies| copies.first().copied())
    {
        let at = copy.snapshot.at;
        let interval = match copy.fenced_after {
            None if group.promote_after().is_some() => interval.min(UNFENCED_INTERVAL),
            _ => interval,
        };
        let is_fresh = at <= now && now < at + interval;
        if is_fresh && target == Ok(&copy.node) && !is_standby_damaged(state, group) {
            return None;
        }
    }

    let work = match target {
        Ok(to) if state.is_lost(to) => CopyWork::Report(failed(
            group.names(),
            CopyKind::Standby,
            format!("{to} is down"),
        )),
        Ok(to) => CopyWork::Replicate {
            to: to.clone(),
            pause: standby_pause(group),
            promote_after: group.promote_after(),
        },
        Err(reason) => CopyWork::Report(failed(group.names(), CopyKind::Standby, reason)),
    };

    Some(CopyTask {
        deployment: group.spec.name.clone(),
        volumes: group.owned(),
        work,
    })
}

fn is_standby_damaged(state: &ClusterState, group: &VolumeGroup<'_>) -> bool {
    let records = group.records(state).flatten();
    let mut failures = records.filter_map(|record| record.failures.get(&CopyKind::Standby));
    failures.any(|failure| failure.is_damage)
}

/// Returns the time of a volume's next scheduled backup.
pub fn next_backup(
    deployment: &Deployment,
    policy: &BackupPolicy,
    record: Option<&CopyRecord>,
    now: Timestamp,
) -> Option<Timestamp> {
    let backup = record.and_then(|record| record.backup.as_ref());
    let last = backup.map_or_else(|| deployed_at(deployment), |backup| backup.at);
    if last > now + MAX_FUTURE {
        return Some(now);
    }

    let first = backup.is_none().then(|| last + FIRST_BACKUP_AFTER);
    policy.schedule.next(last).into_iter().chain(first).min()
}

/// Returns the time of the newest revision that is not an operation.
fn deployed_at(deployment: &Deployment) -> Timestamp {
    use RevisionCause::{NewFile, Restart, Scale};

    deployment
        .revisions
        .values()
        .rfind(|revision| !matches!(revision.cause, Scale { .. } | Restart(_) | NewFile { .. }))
        .unwrap_or(deployment.revision())
        .at
}

/// Returns the key, backup policy and record of each volume of a group that is backed up.
fn backed_up<'a>(
    state: &'a ClusterState,
    group: &'a VolumeGroup<'a>,
) -> impl Iterator<Item = (&'a str, &'a BackupPolicy, Option<&'a CopyRecord>)> {
    let keys = group.volumes.keys().zip(group.records(state));
    keys.filter_map(|(key, record)| {
        let policy = state.backup_policy(group.spec, key)?;
        Some((*key, policy, record))
    })
}

/// Returns true if a backup is requested or scheduled.
fn is_backup_due(
    deployment: &Deployment,
    policy: &BackupPolicy,
    record: Option<&CopyRecord>,
    now: Timestamp,
) -> bool {
    let is_requested = record.is_some_and(|record| record.requested > record.answered);
    let is_scheduled = next_backup(deployment, policy, record, now).is_some_and(|at| at <= now);

    is_requested || is_scheduled
}

/// Returns one backup of all volumes of a group that are due, or a report of what prevents it.
fn backup(
    state: &ClusterState,
    deployment: &Deployment,
    group: &VolumeGroup<'_>,
    node: &NodeName,
    now: Timestamp,
) -> Option<CopyTask> {
    let due: Vec<_> = backed_up(state, group)
        .filter(|(key, policy, record)| {
            let failure = record.and_then(|record| record.failures.get(&CopyKind::Backup));
            let lacks_base = record.is_some_and(|record| wal_archive::lacks_base(record, now))
                && state.wal_window(group.spec, key).is_some();

            may_retry(failure, now)
                && (lacks_base || is_backup_due(deployment, policy, *record, now))
        })
        .filter(|(key, _, record)| {
            // A request gets an answer even for a volume that turns out not to exist.
            let instance = state.instance(&deployment.name, &group.volumes[key].engine_name, node);
            instance == Some(InstanceState::Ready)
                || record.is_some_and(|record| record.requested > record.answered)
        })
        .collect();
    // No version may work with the data from the middle of a migration. An update also waits for
    // a step on a lost node, so its snapshot must include what that step does.
    let is_awaited = deployment.update().open_data_stage().is_some()
        && deployment.running_steps().next().is_some();
    if !due.is_empty() && (is_awaited || !deployment.running_migrations(state).is_empty()) {
        return None;
    }

    let keys: BTreeSet<&str> = due.iter().map(|(key, ..)| *key).collect();
    let mut volumes = group.owned();
    volumes.retain(|key, _| keys.contains(key.as_str()));

    let mut run = BackupRun {
        pause: pause(group.spec, keys.iter().copied()),
        ..BackupRun::default()
    };

    // Any obstacle fails the backup of all these volumes. The last one found is reported.
    let mut obstacle = state
        .volume_copies
        .require_store()
        .err()
        .map(|error| error.message);
    for (key, policy, record) in due {
        if let Some((lost, _)) = state.loss(&deployment.name, &group.volumes[key].engine_name) {
            obstacle = Some(format!(
                "its data was lost with {lost}; restore a backup, or accept the new contents with \
                 `jaco backup create`"
            ));
        }

        match hook_replica(deployment, key, policy, node) {
            Ok(Some(replica)) => run.add_hooks(&replica, policy),
            Ok(None) => {}
            Err(reason) => obstacle = Some(reason),
        }

        // One worker copies all volumes, so the lowest limit applies.
        run.rate_limit = run.rate_limit.into_iter().chain(policy.rate_limit).min();

        let tested = record.and_then(|record| Some(record.tested.as_ref()?.id.clone()));
        let keep = policy.keep;
        let name = group.volumes[key].engine_name.clone();
        if let Some(stream) = record.and_then(|record| record.wal.stream.clone())
            && state.wal_window(group.spec, key).is_some()
        {
            let base = WalBase {
                stream,
                sealed_at: now,
                is_extra: !is_backup_due(deployment, policy, record, now),
            };
            run.bases.insert(name.clone(), base);
        }
        run.retention
            .insert(name, Retention::Backups { keep, tested });
    }

    let names = volumes.values().map(|volume| volume.engine_name.as_str());
    let work = match obstacle {
        Some(reason) => CopyWork::Report(failed(names, CopyKind::Backup, reason)),
        None => CopyWork::Backup(run),
    };

    (!volumes.is_empty()).then(|| CopyTask {
        deployment: deployment.name.clone(),
        volumes,
        work,
    })
}

/// Returns the service in which the commands of a volume's backup run.
fn hook_service<'a>(
    spec: &'a DeploymentSpec,
    key: &'a str,
    policy: &BackupPolicy,
) -> Option<(&'a ServiceName, &'a ServiceSpec)> {
    let mut services = spec.mounting(key);
    services.find(|(name, _)| policy.service.as_ref().is_none_or(|wanted| wanted == *name))
}

/// Returns the replica that runs `before` and `after`, or `None` if there is nothing to run.
///
/// Its own revision must have these commands: an older container may have privileges that the
/// author of new ones does not have. The same goes for a container whose network it shares.
fn hook_replica(
    deployment: &Deployment,
    key: &str,
    policy: &BackupPolicy,
    node: &NodeName,
) -> Result<Option<ReplicaId>, String> {
    let has_hooks = !(policy.before.is_empty() && policy.after.is_empty());
    let service = hook_service(deployment.spec(), key, policy);
    let Some((name, service)) = service.filter(|(_, service)| has_hooks && service.replicas > 0)
    else {
        return Ok(None);
    };

    // The update may be meant to repair the service. Without a pause, its data must be at rest.
    let can_pause = pause(deployment.spec(), [key].into_iter()).is_some();
    let is_down = deployment
        .replicas_of(name)
        .all(|replica| !replica.is_started() || can_pause && !replica.is_serving());
    if is_down
        && deployment
            .update()
            .data
            .as_ref()
            .is_some_and(|data| data.is_running())
    {
        return Ok(None);
    }

    let had_same_commands = |replica: &Replica| {
        let own = deployment.spec_of(replica).policy(key);
        own.and_then(|own| own.backup.as_ref()).is_some_and(|own| {
            own.before == policy.before
                && own.after == policy.after
                && own.service == policy.service
        })
    };
    let running = deployment.replicas_of(name).find(|replica| {
        replica.node == *node
            && replica.state() == ReplicaState::Running
            && (replica.spec_hash == service.spec_hash || had_same_commands(replica))
    });
    let Some(replica) = running else {
        return Err(format!("{name} is not running, so its commands cannot run"));
    };

    if !deployment.revision().granted.host {
        check_shared_network(deployment, replica).map_err(|error| error.message)?;
    }
    Ok(Some(replica.id.clone()))
}

fn tests(state: &ClusterState, group: &VolumeGroup<'_>, now: Timestamp) -> Vec<CopyTask> {
    let due = backed_up(state, group).filter_map(|(key, policy, record)| {
        let record = record?;
        let snapshot = record.backup.clone()?;

        // Backups start a little late, by varying amounts.
        let spacing = policy.test_every - policy.test_every / 10;
        let is_due = record.tested.as_ref().is_none_or(|tested| {
            let apart = snapshot
                .at
                .since(tested.at)
                .max(tested.at.since(snapshot.at));
            tested.id != snapshot.id && (record.answered.is_some() || apart >= spacing)
        });
        let failure = record.failures.get(&CopyKind::Test);
        if !(is_due || failure.is_some()) || !may_retry(failure, now) {
            return None;
        }

        let check = check(group.spec, key, policy);
        Some(CopyTask {
            deployment: group.spec.name.clone(),
            volumes: BTreeMap::from([(key.to_owned(), group.volumes[key].clone())]),
            work: CopyWork::Test { snapshot, check },
        })
    });
    due.collect()
}

fn check(spec: &DeploymentSpec, key: &str, policy: &BackupPolicy) -> Option<VolumeCheck> {
    let (_, service) = hook_service(spec, key, policy).filter(|_| !policy.check.is_empty())?;

    Some(check_in(service, key, &policy.check))
}

/// Returns the container that runs `command` as a service would, with only one of its volumes.
pub(crate) fn check_in(service: &ServiceSpec, key: &str, command: &[String]) -> VolumeCheck {
    let container = &service.container;
    let mounts = service
        .volume_mounts()
        .filter(|mount| mount.key == key)
        .map(|mount| {
            let declared = container
                .mounts
                .iter()
                .find(|other| other.target == mount.target);
            let subpath = match declared.map(|declared| &declared.source) {
                Some(MountSource::Volume { subpath, .. }) => subpath.clone(),
                Some(MountSource::Files(tree)) => tree.is_file().then(|| SINGLE_FILE.to_owned()),
                _ => None,
            };
            (mount.target.to_owned(), subpath)
        });

    VolumeCheck {
        image: container.reference(),
        command: command.to_vec(),
        user: container.user.clone(),
        environment: container.environment.clone(),
        mounts: mounts.collect(),
        uses_prepared_tree: false,
    }
}

/// The outcome for a volume that a transfer has created on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IncomingVolume {
    /// Its transfer completed, so containers may use it.
    Arrived,
    /// A transfer is still loading it.
    Loading,
    /// Its transfer was abandoned, so it is removed. No container has written to it.
    Abandoned,
}

/// Returns the outcome for a volume that `transfer` has created on `node`, given a current state.
pub fn incoming(
    state: &ClusterState,
    node: &NodeName,
    (deployment, volume): (&DeploymentName, &str),
    transfer: u64,
) -> IncomingVolume {
    let copies = &state.volume_copies;
    let arrival = copies
        .record(deployment, volume)
        .and_then(|record| record.arrival.as_ref());

    if arrival.is_some_and(|arrival| arrival.transfer == transfer) {
        IncomingVolume::Arrived
    } else if copies
        .transfer(deployment, volume)
        .is_some_and(|(_, current)| current.to == *node)
    {
        IncomingVolume::Loading
    } else {
        IncomingVolume::Abandoned
    }
}
