//! Carries out the stages of moves, promotions and restores.
//!
//! The data of a volume is replaced only in [`Copier::load`], by a tree that has been verified, and
//! after every volume of the transfer has such a tree.

use std::collections::BTreeMap;

use jaco_core::cluster::volume_copies::{
    CopyEvent, CopyFinding, CopyKind, SnapshotIds, Transfer, TransferKind, TransferStage,
};
use jaco_core::cluster::wal_archive::WalReplay;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::node::containers::labels::VOLUME_LABEL;
use jaco_core::node::health::intervals::LOCK_INTERVAL;
use jaco_core::ports::volume_copies::WorkerMounts;
use jaco_core::ports::volume_worker::WorkerJob;
use jaco_core::shell::Suggestion;
use jaco_core::volumes::OwnedVolume;
use jaco_core::volumes::presence::mark_created;
use jaco_core::volumes::restores::newer_standby;
use jaco_core::volumes::tasks::CopyTask;

use super::capture::{CopySession, Writers, snapshot_ids};
use super::copier::Copier;
use super::scrub::ScratchVolumes;
use super::wal_replay::ReplayPlace;
use super::work::{CopyResult, volume_ids};
use crate::services::copy_error::CopyError;

/// The ID of a prepared tree while a log is being replayed on it.
const REPLAYING: &str = "replaying";

/// A snapshot that a volume gets.
struct SnapshotLoad {
    volume: String,
    /// The name of the snapshot's repository, under which the worker also finds the volume.
    source: String,
    snapshot: String,
    overwrites: bool,
    /// The write-ahead log to replay, with the volume that has written it.
    replay: Option<(OwnedVolume, WalReplay)>,
}

impl SnapshotLoad {
    /// Returns the ID of a tree on which the log has been replayed, if that happens before the
    /// switch. Otherwise there is no data to protect, or no room for it.
    fn replayed_id(&self, id: u64, transfer: &Transfer) -> Option<String> {
        let (_, replay) = self.replay.as_ref()?;

        (transfer.is_in_place() && !self.overwrites)
            .then(|| format!("{}-{id}-{}", self.snapshot, replay.until.0))
    }
}

impl Copier {
    pub(super) async fn stage(&self, task: &CopyTask, id: u64, transfer: &Transfer) -> CopyResult {
        let inputs = self.scrub_inputs(task, transfer);
        let outputs = self.scrub_outputs(task, transfer);
        let stage = self.run_stage(task, id, transfer, &inputs, &outputs);
        let mut done = self.while_wanted(task, stage).await;

        for scratch in inputs.values().chain(outputs.values()) {
            let discarded = self.discard_scratch(&scratch.engine_name).await;
            done = done.and(discarded);
        }
        done
    }

    async fn run_stage(
        &self,
        task: &CopyTask,
        id: u64,
        transfer: &Transfer,
        inputs: &ScratchVolumes,
        outputs: &ScratchVolumes,
    ) -> CopyResult {
        let _slot = match transfer.stage {
            _ if let Some(parent) = task.deployment.parent() => {
                Some(self.slots.previews.acquire(&parent).await)
            }
            TransferStage::Sending | TransferStage::Loading => {
                Some(self.slots.transfers.acquire(&task.deployment).await)
            }
            TransferStage::Replicating | TransferStage::Stopping | TransferStage::Finishing => None,
        };

        if transfer.stage >= TransferStage::Stopping {
            for volume in task.names() {
                // The state does not show the containers of a node that was considered lost.
                while self.helpers.is_in_use(volume).await? {
                    tokio::time::sleep(LOCK_INTERVAL).await;
                }
            }
        }

        let snapshots = match (transfer.stage, transfer.kind) {
            (TransferStage::Loading | TransferStage::Finishing, _) => {
                let loaded = self.load(task, id, transfer, inputs).await;
                if matches!(loaded, Err(CopyError::Damaged(_))) && transfer.is_in_place() {
                    self.request_test(task, transfer).await;
                }
                loaded.map_err(|error| with_advice(error, transfer))?;
                self.scrub_preview(task, id, transfer, inputs).await?;
                transfer.snapshots.clone()
            }
            (_, TransferKind::Move) => self.send(task, transfer).await?,
            (TransferStage::Sending, _) => {
                self.store_scrubbed(task, transfer, inputs, outputs).await?
            }
            _ => self.save(task, transfer, id).await.map_err(|error| {
                CopyError::Failed(format!(
                    "cannot save the current data: {error}; to restore without saving it, pass \
                     --no-save"
                ))
            })?,
        };

        let event = CopyEvent::StageEnded {
            transfer: id,
            stage: transfer.stage,
            outcome: Ok(snapshots),
        };
        self.commit(task, event).await;
        Ok(())
    }

    /// Withdraws the test of each latest backup that a restore could not read. The next test then
    /// records its verdict, and repairs the repository.
    async fn request_test(&self, task: &CopyTask, transfer: &Transfer) {
        let state = self.member.state();

        for (volume, snapshot) in &transfer.snapshots {
            let record = state.volume_copies.record(&task.deployment, volume);
            let latest = record.and_then(|record| record.backup.as_ref());
            if latest.is_some_and(|backup| backup.id == *snapshot) {
                let event = CopyEvent::Failed {
                    volumes: [volume.clone()].into(),
                    kind: CopyKind::Test,
                    reason: "a restore has found damaged data".to_owned(),
                };
                self.commit(task, event).await;
            }
        }
    }

    /// Copies the volumes of a move to their new node.
    async fn send(&self, task: &CopyTask, transfer: &Transfer) -> Result<SnapshotIds, CopyError> {
        self.require_present(task).await?;
        let repositories = self.on_node(task, &transfer.to)?;
        let mut session = self
            .session(task, &self.mounts(task, false), repositories)
            .await?;

        if transfer.stage == TransferStage::Sending {
            let sent = session.capture(Writers::Running { pause: None }).await?;
            return Ok(snapshot_ids(sent));
        }

        session.worker.set_urgent(true).await;
        let sent = session.capture(Writers::Stopped).await?;
        self.report_warnings(task, &session.warnings).await;
        Ok(snapshot_ids(sent))
    }

    /// Stores the data that a restore is about to replace, and reads it back.
    async fn save(
        &self,
        task: &CopyTask,
        transfer: &Transfer,
        id: u64,
    ) -> Result<SnapshotIds, CopyError> {
        let presence = &self.volumes.presence;
        let mut task = task.clone();

        for (key, volume) in task.volumes.clone() {
            let owned = (task.deployment.clone(), volume.engine_name.clone());
            let has_no_data =
                presence.is_absent(&owned).await? || presence.was_created(&owned.1, id).await?;
            let skips_save = transfer.options.skips_save;

            // The loss may have been unknown when the restore was planned.
            let state = self.member.state();
            if has_no_data
                && !skips_save
                && let Some(deployment) = state.deployments.get(&task.deployment)
                && let Some(problem) = newer_standby(&state, deployment.spec(), transfer)
            {
                return Err(CopyError::Failed(problem));
            }

            if has_no_data || skips_save {
                task.volumes.remove(&key);
            }
        }
        if task.volumes.is_empty() {
            return Ok(SnapshotIds::new());
        }

        let store = self.in_store(&task)?;
        let mounts = self.mounts(&task, true);
        let mut session = self.session(&task, &mounts, store).await?;
        self.pin_repositories(&mut session).await?;
        session.is_replaced = true;
        session.worker.set_urgent(true).await;

        let saved = match session.capture_verified().await {
            // The snapshot refers to damaged data of earlier ones.
            Err(CopyError::Damaged(_)) => {
                for volume in task.names() {
                    session.perform(volume, WorkerJob::Repair).await?;
                }
                session.capture_verified().await?
            }
            saved => saved?,
        };
        self.idle_workers.keep(id, session.worker, mounts);
        Ok(saved)
    }

    /// Unpacks and verifies the snapshots. In the last stage, also makes them the volumes.
    async fn load(
        &self,
        task: &CopyTask,
        id: u64,
        transfer: &Transfer,
        inputs: &ScratchVolumes,
    ) -> CopyResult {
        let mut mounts = self.mounts(task, true);
        for volume in mounts.volumes.values_mut() {
            mark_created(volume, id);
        }
        self.claim(task, &mounts, id, transfer).await?;

        // With `scrub_from`, a scratch volume gets the snapshot in place of the preview's.
        mounts.volumes.extend(inputs.clone());

        // The worker finds a volume under the name of the repository that it reads.
        let loads = loads(transfer);
        for load in &loads {
            let volume = mounts.volumes.remove(&load.volume);
            mounts
                .volumes
                .extend(volume.map(|volume| (load.source.clone(), volume)));
        }

        let repositories = match transfer.kind {
            TransferKind::Restore => self.in_store(task)?,
            TransferKind::Move | TransferKind::Promotion => self.on_node(task, &transfer.to)?,
        };
        let mut session = self.session(task, &mounts, repositories).await?;
        let is_last = transfer.stage == TransferStage::Finishing;
        if is_last {
            session.worker.set_urgent(true).await;
        }

        // Verify every snapshot before any volume is replaced.
        for load in &loads {
            if let Some(replayed) = load.replayed_id(id, transfer) {
                let volume = &mounts.volumes[&load.source];
                self.prepare_replayed(&mut session, load, volume, &replayed)
                    .await?;
                continue;
            }
            if let Some((source, replay)) = load.replay.as_ref().filter(|_| !is_last) {
                self.verify_wal(source, replay).await?;
            }

            let snapshot = load.snapshot.clone();
            let job = match (load.overwrites, is_last) {
                (false, _) => WorkerJob::Prepare(snapshot),
                (true, false) => {
                    session
                        .perform(&load.source, WorkerJob::RequireRemovable)
                        .await?;
                    WorkerJob::Verify(snapshot)
                }
                // `Overwrite` verifies the snapshot again by itself.
                (true, true) => continue,
            };
            session.perform(&load.source, job).await?;
        }

        if is_last {
            for load in &loads {
                let replayed = load.replayed_id(id, transfer);
                let job = if load.overwrites {
                    WorkerJob::Overwrite(load.snapshot.clone())
                } else {
                    WorkerJob::Switch(replayed.as_ref().unwrap_or(&load.snapshot).clone())
                };
                session.perform(&load.source, job).await?;

                if let (Some((source, replay)), None) = (&load.replay, replayed) {
                    let place = ReplayPlace::Volume(&mounts.volumes[&load.source]);
                    self.replay_wal(source, replay, place).await?;
                }
            }

            for id in &volume_ids(task) {
                self.volumes.mark_replaced(id)?;
            }
        }

        self.report_warnings(task, &session.warnings).await;

        // The disk of a missing volume can return, and this worker would not see it.
        if !is_last && !task.names().any(|name| self.locks.is_incoming(name)) {
            self.idle_workers.keep(id, session.worker, mounts);
        }
        Ok(())
    }

    /// Prepares a snapshot and replays its log on that tree, which then has the ID `replayed`.
    async fn prepare_replayed(
        &self,
        session: &mut CopySession<'_>,
        load: &SnapshotLoad,
        volume: &VolumeSpec,
        replayed: &str,
    ) -> CopyResult {
        let relabel = |from: &str, to: &str| WorkerJob::Relabel {
            from: from.to_owned(),
            to: to.to_owned(),
        };

        // An earlier stage or attempt may have done all of this.
        let found = session
            .perform(&load.source, relabel(replayed, replayed))
            .await;
        let (Err(_), Some((source, replay))) = (found, &load.replay) else {
            return Ok(());
        };

        let prepare = WorkerJob::Prepare(load.snapshot.clone());
        session.perform(&load.source, prepare).await?;
        session
            .perform(&load.source, relabel(&load.snapshot, REPLAYING))
            .await?;
        self.replay_wal(source, replay, ReplayPlace::PreparedTree(volume))
            .await?;
        session
            .perform(&load.source, relabel(REPLAYING, replayed))
            .await?;
        Ok(())
    }

    /// Records what must be removed if the transfer is abandoned: the volumes that it creates, and
    /// the trees that it unpacks.
    async fn claim(
        &self,
        task: &CopyTask,
        mounts: &WorkerMounts,
        id: u64,
        transfer: &Transfer,
    ) -> CopyResult {
        let deployment = &task.deployment;
        let presence = &self.volumes.presence;

        for (name, volume) in &mounts.volumes {
            let owned = (deployment.clone(), name.clone());
            let earlier = self
                .locks
                .incoming
                .read(|incoming| Some(incoming.get(name)?.1));
            if let Some(earlier) = earlier.filter(|earlier| *earlier != id)
                && presence.was_created(name, earlier).await?
            {
                self.discard(&owned).await?;
            }

            let mut exists =
                !presence.is_absent(&owned).await? && !presence.was_created(name, id).await?;
            if exists && presence.lacks_directory(&owned).await? {
                // No worker can mount it.
                self.discard(&owned).await?;
                exists = false;
            }

            if exists && transfer.is_in_place() {
                if earlier.is_some() {
                    self.keep_returned(task, id, transfer, name).await?;
                }
            } else {
                if exists {
                    self.remove_empty(&owned, volume, transfer).await?;
                }
                let record = (deployment.clone(), id);
                self.locks
                    .incoming
                    .update(|incoming| incoming.insert(name.clone(), record))?;
            }

            let record = (deployment.clone(), volume.clone());
            self.locks
                .prepared
                .update(|prepared| prepared.insert(name.clone(), record))?;
        }
        Ok(())
    }

    /// Takes back the claim on a missing volume whose disk has returned during its restore.
    async fn keep_returned(
        &self,
        task: &CopyTask,
        id: u64,
        transfer: &Transfer,
        name: &str,
    ) -> CopyResult {
        if transfer.stage == TransferStage::Finishing {
            let mut single = task.clone();
            single
                .volumes
                .retain(|_, volume| volume.engine_name == name);
            self.save(&single, transfer, id).await?;
        }

        self.locks
            .incoming
            .update(|incoming| incoming.remove(name))?;
        Ok(())
    }

    /// Removes a volume that is in the way of a transfer, provided that it is empty.
    async fn remove_empty(
        &self,
        id: &OwnedVolume,
        volume: &VolumeSpec,
        transfer: &Transfer,
    ) -> CopyResult {
        if self.volumes.is_empty(id, volume).await? {
            return self.discard(id).await;
        }

        let node = &self.member.name;
        let key = volume.labels.get(VOLUME_LABEL).unwrap_or(&id.1);
        let target = format!("{}/{key}", id.0);
        if transfer.kind != TransferKind::Move {
            return Err(CopyError::Failed(format!(
                "{node} has other data in volume {target}; run {cancel}, then take that data with \
                 {adopt}, or restore a backup with another --node",
                cancel = Suggestion::new("jaco volume cancel").arg(&target),
                adopt = Suggestion::new("jaco volume adopt")
                    .arg(&target)
                    .option("--node", node)
            )));
        }

        Err(CopyError::Failed(format!(
            "{node} has other data in volume {target}; save it with {export}, then run {remove}",
            export = Suggestion::new("jaco backup export")
                .arg(&target)
                .literal("<file>")
                .option("--node", node),
            remove = Suggestion::new("jaco volume remove")
                .arg(&target)
                .option("--node", node)
        )))
    }

    async fn report_warnings(&self, task: &CopyTask, warnings: &BTreeMap<String, Vec<String>>) {
        for (volume, warnings) in warnings {
            let id = (task.deployment.clone(), volume.clone());
            let finding = CopyFinding::Inexact(warnings.join("; "));
            self.member.report_finding(&id, &finding).await;
        }
    }
}

fn loads(transfer: &Transfer) -> Vec<SnapshotLoad> {
    let parent = transfer.deployment.parent();
    let owner = parent.as_ref().unwrap_or(&transfer.deployment);

    let loads = transfer.volumes.values().filter_map(|volume| {
        let name = &volume.engine_name;
        let source = transfer.sources.get(name).unwrap_or(name);
        let replay = transfer.replays.get(name).cloned();

        Some(SnapshotLoad {
            volume: name.clone(),
            source: source.clone(),
            replay: replay.map(|replay| ((owner.clone(), source.clone()), replay)),
            snapshot: transfer.snapshots.get(name)?.clone(),
            overwrites: transfer.options.overwrites,
        })
    });
    loads.collect()
}

/// Adds the way out to the failures that a retry does not cure.
fn with_advice(error: CopyError, transfer: &Transfer) -> CopyError {
    let advice = match (&error, transfer.kind) {
        (CopyError::NoRoom(_), _) if transfer.is_in_place() => {
            "pass --overwrite to delete the current data first, or free some space on a full disk"
        }
        (CopyError::Failed(_), _) if !transfer.replays.is_empty() => {
            "`jaco backup restore --snapshot <id>` restores a backup without its log"
        }
        (CopyError::Damaged(_), TransferKind::Restore) => {
            "choose another snapshot from `jaco backup list <deployment>`, or, if the store has \
             been replaced since, set the old one again"
        }
        (CopyError::Damaged(_) | CopyError::WrongPassword(_), TransferKind::Promotion) => {
            "the standby copy is damaged: cancel the promotion, and restore a backup"
        }
        _ => return error,
    };
    CopyError::Failed(format!("{error}; {advice}"))
}
