//! Carries out one task of the copy driver, and commits its result.

use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::volume_copies::{
    CopyEvent, CopyStep, SnapshotIds, StandbyCopy, Transfer, TransferKind, TransferStage,
    VolumeSnapshot,
};
use jaco_core::id::{DeploymentName, NodeName};
use jaco_core::node::containers::owned;
use jaco_core::node::intervals::{COPY_INTERVAL, COPY_TIMEOUT, LOCK_INTERVAL};
use jaco_core::ports::volume_copies::{VolumeCheck, WorkerMounts, WorkerStep};
use jaco_core::volumes::snapshots::{Retention, SavedDeployment};
use jaco_core::volumes::tasks::{BackupRun, CopyTask, CopyWork};

use super::capture::{CopySession, Writers};
use super::commands::check_exit;
use super::copier::Copier;
use crate::daemon::services::snapshot_store::{CopyError, DeploymentRepositories};

/// The result of a task. An obsolete one ends with `Ok`, since its result no longer matters.
type CopyResult = Result<(), CopyError>;

impl Copier {
    pub(super) async fn run(self: Arc<Self>, task: CopyTask) {
        self.volumes.cleaned_up().await;
        let Err(error) = self.carry_out(&task).await else {
            return;
        };
        let volumes = task.names().collect::<Vec<_>>().join(", ");
        tracing::warn!(subsystem = "runtime", volumes, %error, "failed to copy volume");
        match task.failure(error.to_string()) {
            Some(event) => drop(self.commit(&task, event).await),
            None => tokio::time::sleep(COPY_INTERVAL).await,
        }
    }

    async fn carry_out(&self, task: &CopyTask) -> CopyResult {
        match &task.work {
            CopyWork::Backup(run) => self.back_up(task, run).await,
            CopyWork::Test { snapshot, check } => self.test(task, snapshot, check.as_ref()).await,
            CopyWork::Replicate {
                to,
                pause,
                promote_after,
            } => {
                let replicated = self.replicate(task, to, *pause, *promote_after);
                self.while_wanted(task, replicated).await
            }
            CopyWork::Stage { id, transfer } => {
                self.while_wanted(task, self.stage(task, *id, transfer))
                    .await
            }
            CopyWork::RemoveMoved => {
                for volume in task.names().map(str::to_owned).collect::<Vec<_>>() {
                    self.helpers.discard(&volume).await?;
                    self.commit(task, CopyEvent::MovedRemoved { volume }).await;
                }
                Ok(())
            }
            CopyWork::Report(event) => {
                self.commit(task, event.clone()).await;
                Ok(())
            }
        }
    }

    /// Runs `work` until it ends, times out or becomes obsolete.
    async fn while_wanted(
        &self,
        task: &CopyTask,
        work: impl Future<Output = CopyResult>,
    ) -> CopyResult {
        let obsolete = async {
            loop {
                let state = self.member.state();
                if task.is_obsolete(&state) {
                    return;
                }
                let changed = self.member.consensus.applied_after(state.index);
                drop(state);
                changed.await;
            }
        };
        tokio::select! {
            biased;
            () = obsolete => Ok(()),
            done = tokio::time::timeout(COPY_TIMEOUT, Box::pin(work)) => {
                done.unwrap_or_else(|_| Err(CopyError::Failed("timed out".to_owned())))
            }
        }
    }

    pub(super) fn report(&self, deployment: &DeploymentName, event: CopyEvent) -> Command {
        Command::VolumeCopies(CopyStep::Report {
            node: self.member.name.clone(),
            deployment: deployment.clone(),
            event,
        })
    }

    /// Commits an event. Returns false if the state has changed so that it no longer applies.
    async fn commit(&self, task: &CopyTask, event: CopyEvent) -> bool {
        let command = self.report(&task.deployment, event);
        let is_accepted = self.member.write_with_retry(command).await;
        if !is_accepted {
            tokio::time::sleep(COPY_INTERVAL).await;
        }
        is_accepted
    }

    fn mounts(&self, task: &CopyTask, is_writable: bool) -> WorkerMounts {
        let volumes = task.volumes.iter().map(|(key, volume)| {
            let volume = owned(&self.member.cluster, &task.deployment, key, volume);
            (volume.engine_name.clone(), volume)
        });
        let state = self.member.state();
        let deployment = state.deployments.get(&task.deployment);
        WorkerMounts {
            volumes: volumes.collect(),
            granted: deployment
                .map(|it| it.revision().granted)
                .unwrap_or_default(),
            is_writable,
        }
    }

    async fn session<'a>(
        &'a self,
        task: &'a CopyTask,
        mounts: &WorkerMounts,
        repositories: DeploymentRepositories,
    ) -> Result<CopySession<'a>, CopyError> {
        Ok(CopySession {
            copier: self,
            task,
            worker: self.helpers.worker(mounts).await?,
            repositories,
            deployment: None,
            is_replaced: false,
            warnings: Default::default(),
        })
    }

    /// Returns the task's repositories on a node, which may be this one.
    fn on_node(
        &self,
        task: &CopyTask,
        node: &NodeName,
    ) -> Result<DeploymentRepositories, CopyError> {
        let files = if *node == self.member.name {
            self.node.repositories()
        } else {
            let dialled = (self.dial)(&self.member.state().node(node)?.cluster_address);
            let remote = dialled.map_err(|error| CopyError::Failed(error.to_string()))?;
            remote.repositories()
        };
        Ok(DeploymentRepositories::on_node(
            &self.member,
            files,
            &task.deployment,
        ))
    }

    /// Returns the deployment with all its files, as JSON.
    async fn describe(&self, name: &DeploymentName) -> Result<String, CopyError> {
        let deployment = Arc::clone(self.member.state().deployment(name)?);
        let mut contents = deployment.spec().contents.clone();
        let filled = self.blobs.fill(&mut contents).await;
        filled.map_err(|error| CopyError::Failed(format!("a file of {name}: {error}")))?;
        Ok(serde_json::to_string(&SavedDeployment::new(
            &deployment,
            &contents,
        ))?)
    }

    async fn back_up(&self, task: &CopyTask, run: &BackupRun) -> CopyResult {
        let mut needs_after = false;
        let backup = async {
            let _slot = self.slots.backups.acquire().await;
            let (index, store) = (
                self.member.state().index,
                self.store.open(&task.deployment)?,
            );
            let mut session = self.session(task, &self.mounts(task, false), store).await?;
            session.repositories.rate_limit = run.rate_limit;
            session.deployment = Some(self.describe(&task.deployment).await?);
            needs_after = true;
            self.run_commands("before", &run.before).await?;
            let snapshots = session
                .capture(Writers::Running { pause: run.pause })
                .await?;
            needs_after = false;
            let after = self.run_commands("after", &run.after).await;
            let taken = snapshots.clone();
            self.commit(task, CopyEvent::BackedUp { snapshots, index })
                .await;
            for ((volume, snapshot), retention) in taken.iter().zip(run.retention.values()) {
                let (bytes, added_bytes) = (snapshot.bytes, snapshot.added_bytes);
                tracing::info!(
                    subsystem = "runtime",
                    volume,
                    bytes,
                    added_bytes,
                    "volume backed up"
                );
                session.expire(volume, snapshot, retention).await?;
            }
            after
        };
        let done = self.while_wanted(task, backup).await;
        if needs_after {
            // The failure of the backup is the one to report.
            drop(self.run_commands("after", &run.after).await);
        }
        done
    }

    async fn test(
        &self,
        task: &CopyTask,
        snapshot: &VolumeSnapshot,
        check: Option<&VolumeCheck>,
    ) -> CopyResult {
        let mut mounts = self.mounts(task, true);
        let Some((volume, spec)) = mounts.volumes.pop_first() else {
            return Ok(());
        };
        let scratch = self.helpers.scratch(&spec);
        mounts.volumes.insert(volume.clone(), scratch.clone());
        let test = async {
            let _slot = self.slots.backups.acquire().await;
            let store = self.store.open(&task.deployment)?;
            let mut session = self.session(task, &mounts, store).await?;
            let (id, trusts_times) = (snapshot.id.clone(), false);
            session
                .run(&volume, WorkerStep::Restore { id, trusts_times })
                .await?;
            session
                .run(&volume, WorkerStep::Compare(snapshot.id.clone()))
                .await?;
            session.worker.close().await;
            if let Some(check) = check {
                let (code, output) = self.helpers.check(&scratch.engine_name, check).await?;
                check_exit("check", code, &output)?;
            }
            let (volume, snapshot) = (volume.clone(), snapshot.clone());
            self.commit(task, CopyEvent::Tested { volume, snapshot })
                .await;
            Ok(())
        };
        let done = self.while_wanted(task, test).await;
        let discarded = self.helpers.discard(&scratch.engine_name).await;
        done.and(discarded.map_err(Into::into))
    }

    async fn replicate(
        &self,
        task: &CopyTask,
        to: &NodeName,
        pause: Option<Duration>,
        promote_after: Option<Duration>,
    ) -> CopyResult {
        let _slot = self.slots.standby.acquire().await;
        let (mounts, repositories) = (self.mounts(task, false), self.on_node(task, to)?);
        let mut session = self.session(task, &mounts, repositories).await?;
        let snapshots = session.capture(Writers::Running { pause }).await?;
        let is_fenced = task.names().all(|it| self.locks.has_lease(it));
        let copies = snapshots.iter().map(|(volume, snapshot)| {
            let copy = StandbyCopy {
                node: to.clone(),
                from: self.member.name.clone(),
                snapshot: snapshot.clone(),
                fenced_after: promote_after.filter(|_| is_fenced),
            };
            (volume.clone(), copy)
        });
        let event = CopyEvent::Replicated(copies.collect());
        // Until the new snapshots are recorded, a promotion would use the old ones.
        if self.commit(task, event).await {
            for (volume, snapshot) in &snapshots {
                session.expire(volume, snapshot, &Retention::Newest).await?;
            }
        }
        Ok(())
    }

    async fn stage(&self, task: &CopyTask, id: u64, transfer: &Transfer) -> CopyResult {
        let repositories = match transfer.kind {
            TransferKind::Restore => self.store.open(&task.deployment)?,
            TransferKind::Move | TransferKind::Promotion => self.on_node(task, &transfer.to)?,
        };
        let is_loading = matches!(
            transfer.stage,
            TransferStage::Loading | TransferStage::Finishing
        );
        let mounts = self.mounts(task, is_loading || transfer.is_in_place());
        if is_loading && !transfer.is_in_place() {
            self.claim(task, &mounts, id).await?;
        }
        if transfer.stage >= TransferStage::Stopping {
            for volume in task.names() {
                // The state does not show the containers of a node that was considered lost.
                while self.helpers.is_in_use(volume).await? {
                    tokio::time::sleep(LOCK_INTERVAL).await;
                }
            }
        }
        let mut session = self.session(task, &mounts, repositories).await?;
        let snapshots: SnapshotIds = if is_loading {
            for (volume, id) in &transfer.snapshots {
                let (id, trusts_times) = (id.clone(), transfer.kind == TransferKind::Move);
                session
                    .run(volume, WorkerStep::Restore { id, trusts_times })
                    .await?;
            }
            transfer.snapshots.clone()
        } else {
            session.is_replaced = transfer.is_in_place();
            let writers = match transfer.stage {
                TransferStage::Sending => Writers::Running { pause: None },
                _ => Writers::Stopped,
            };
            let sent = session.capture(writers).await?.into_iter();
            sent.map(|(volume, it)| (volume, it.id)).collect()
        };
        drop(session);
        let event = CopyEvent::StageEnded {
            transfer: id,
            stage: transfer.stage,
            outcome: Ok(snapshots),
        };
        self.commit(task, event).await;
        Ok(())
    }

    /// Creates the volumes of a transfer, and marks them for removal in case it is abandoned.
    async fn claim(&self, task: &CopyTask, mounts: &WorkerMounts, id: u64) -> CopyResult {
        for (name, volume) in &mounts.volumes {
            if !self.locks.incoming().contains_key(name) && !self.volumes.is_empty(volume).await? {
                let node = &self.member.name;
                return Err(CopyError::Failed(format!(
                    "{node} has other data in volume {name}; remove it with `jaco volume remove \
                     --node {node}`"
                )));
            }
            self.locks
                .set_incoming(name, Some((task.deployment.clone(), id)))?;
        }
        Ok(())
    }
}
