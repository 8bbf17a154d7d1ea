//! Carries out one task of the copy driver, and commits its result.

use std::sync::{Arc, Weak};

use jaco_core::cluster::volume_copies::CopyEvent;
use jaco_core::id::NodeName;
use jaco_core::node::containers::owned;
use jaco_core::node::health::intervals::{COPY_INTERVAL, COPY_TIMEOUT, RESYNC_INTERVAL};
use jaco_core::ports::volume_copies::{VolumeWorker, WorkerMounts};
use jaco_core::volumes::OwnedVolume;
use jaco_core::volumes::ownership::granted;
use jaco_core::volumes::tasks::{CopyTask, CopyWork};

use super::capture::CopySession;
use super::copier::Copier;
use crate::services::copy_error::CopyError;
use crate::services::copy_watch::CopyWatch;
use crate::services::snapshot_store::DeploymentRepositories;

/// The result of a task. An obsolete one ends with `Ok`, since its result no longer matters.
pub(super) type CopyResult = Result<(), CopyError>;

/// Returns the volumes of a task.
pub(super) fn volume_ids(task: &CopyTask) -> Vec<OwnedVolume> {
    task.names()
        .map(|name| (task.deployment.clone(), name.to_owned()))
        .collect()
}

/// Fails with the first warning of a session, whose snapshots are stored nevertheless.
pub(super) fn check_exact(session: &CopySession<'_>) -> CopyResult {
    match session.warnings.values().flatten().next() {
        Some(warning) => Err(CopyError::Failed(format!(
            "it was stored, but is not exact: {warning}"
        ))),
        None => Ok(()),
    }
}

impl Copier {
    pub(super) async fn run(self: Arc<Self>, task: CopyTask) {
        self.volumes.cleaned_up().await;
        let work = Box::pin(self.carry_out(&task));
        let outcome = match task.purpose() {
            Some(purpose) => {
                let watch = CopyWatch {
                    member: &self.member,
                    deployment: &task.deployment,
                    volumes: task.names().map(str::to_owned).collect(),
                    purpose,
                };
                watch.run(work).await
            }
            None => work.await,
        };
        let Err(error) = outcome else {
            return;
        };

        let volumes = task.names().collect::<Vec<_>>().join(", ");
        tracing::warn!(subsystem = "runtime", volumes, %error, "failed to copy volume");
        self.volumes.presence.suspect(&volume_ids(&task));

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
            CopyWork::Stage { id, transfer } => self.stage(task, *id, transfer).await,
            CopyWork::RemoveMoved => {
                for id in volume_ids(task) {
                    let _removal = self.volumes.presence.begin_removal(&id)?;
                    self.discard(&id).await?;
                    self.commit(task, CopyEvent::MovedRemoved { volume: id.1 })
                        .await;
                }
                Ok(())
            }
            CopyWork::Report(CopyEvent::StandbyEnded { volume }) => {
                self.while_wanted(task, self.end_standby(task, volume))
                    .await
            }
            CopyWork::Report(event) => {
                self.commit(task, event.clone()).await;
                Ok(())
            }
        }
    }

    /// Ends a standby copy, unless it has data that its volume has lost.
    async fn end_standby(&self, task: &CopyTask, volume: &str) -> CopyResult {
        let id = (task.deployment.clone(), volume.to_owned());

        if self.volumes.presence.is_intact(&id).await? {
            self.commit(task, CopyEvent::StandbyEnded { volume: id.1 })
                .await;
        } else {
            tokio::time::sleep(RESYNC_INTERVAL).await;
        }
        Ok(())
    }

    /// Runs `work` until it ends, times out or becomes obsolete.
    pub(super) async fn while_wanted(
        &self,
        task: &CopyTask,
        work: impl Future<Output = CopyResult>,
    ) -> CopyResult {
        let obsolete = async {
            loop {
                let state = self.member.state();
                if task.is_obsolete(&state) || task.has_stale_source(&state, &self.member.name) {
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

    /// Removes a volume with its helpers, unless it has another owner.
    pub(super) async fn discard(&self, id: &OwnedVolume) -> CopyResult {
        let presence = &self.volumes.presence;
        let _change = presence.begin_change(&id.1);

        if presence.is_owned(id).await? {
            self.helpers.discard(&id.1).await?;
        }
        Ok(())
    }

    /// Fails if a volume has vanished, even if an empty one has taken its name.
    pub(super) async fn require_present(&self, task: &CopyTask) -> CopyResult {
        match self
            .volumes
            .presence
            .first_without_data(&volume_ids(task))
            .await?
        {
            Some(volume) => Err(CopyError::Failed(format!("volume {volume} is missing"))),
            None => Ok(()),
        }
    }

    /// Commits an event. Returns false if the state has changed so that it no longer applies.
    pub(super) async fn commit(&self, task: &CopyTask, event: CopyEvent) -> bool {
        let command = self.member.copy_report(&task.deployment, event);
        let is_accepted = self.member.write_with_retry(command).await;
        if !is_accepted {
            tokio::time::sleep(COPY_INTERVAL).await;
        }
        is_accepted
    }

    pub(super) fn mounts(&self, task: &CopyTask, is_writable: bool) -> WorkerMounts {
        let volumes = task.volumes.iter().map(|(key, volume)| {
            let volume = owned(&self.member.cluster(), &task.deployment, key, volume);
            (volume.engine_name.clone(), volume)
        });

        WorkerMounts {
            volumes: volumes.collect(),
            granted: granted(&self.member.state(), &task.deployment),
            is_writable,
        }
    }

    pub(super) async fn session<'a>(
        &'a self,
        task: &'a CopyTask,
        mounts: &WorkerMounts,
        repositories: DeploymentRepositories,
    ) -> Result<CopySession<'a>, CopyError> {
        let worker = if let CopyWork::Stage { id, .. } = &task.work
            && let Some(idle) = self.idle_workers.take(*id, mounts).await
        {
            idle
        } else {
            self.start_worker(mounts).await?
        };

        Ok(CopySession {
            copier: self,
            task,
            worker,
            repositories,
            deployment: None,
            is_replaced: false,
            warnings: Default::default(),
        })
    }

    /// Starts a worker. Docker creates its volumes even if the task is cancelled, and
    /// the clean-up must not come before that.
    pub(super) async fn start_worker(
        &self,
        mounts: &WorkerMounts,
    ) -> Result<Box<dyn VolumeWorker>, CopyError> {
        if !mounts.is_writable {
            return Ok(self.helpers.worker(mounts).await?);
        }

        let mounts = Arc::new(mounts.clone());
        self.creating.lock().push(Arc::downgrade(&mounts));

        let helpers = Arc::clone(&self.helpers);
        let started = async move { helpers.worker(&mounts).await };
        Ok(self.member.executor.complete(started).await??)
    }

    /// Returns true while the start of a worker may still create a volume.
    pub(super) fn is_creating(&self, name: &str) -> bool {
        let mut creating = self.creating.lock();
        creating.retain(|mounts| mounts.strong_count() > 0);
        creating.iter().filter_map(Weak::upgrade).any(|mounts| {
            mounts
                .volumes
                .values()
                .any(|volume| volume.engine_name == name)
        })
    }

    /// Returns the task's repositories on a node, which may be this one.
    pub(super) fn on_node(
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

    /// Returns the task's repositories in the store.
    pub(super) fn in_store(&self, task: &CopyTask) -> Result<DeploymentRepositories, CopyError> {
        // A preview has no backups of its own, and only reads those of its parent.
        let parent = task.deployment.parent();
        let mut store = self
            .store
            .open(parent.as_ref().unwrap_or(&task.deployment))?;
        store.is_patient = true;
        Ok(store)
    }
}
