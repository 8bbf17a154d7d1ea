//! Backs up volumes to the store, and tests the backups.

use jaco_core::cluster::volume_copies::{CopyEvent, CopyFinding, VolumeSnapshot};
use jaco_core::cluster::wal_archive::WalEvent;
use jaco_core::id::DeploymentName;
use jaco_core::manifest::volume_policy::DEFAULT_WAL_WINDOW;
use jaco_core::node::health::intervals::LOCK_INTERVAL;
use jaco_core::ports::volume_copies::{VolumeCheck, WorkerMounts};
use jaco_core::ports::volume_worker::WorkerJob;
use jaco_core::volumes::backups::{self, ExpectedRepository};
use jaco_core::volumes::snapshots::{Retention, SavedDeployment, revision_of_data};
use jaco_core::volumes::store::TestResult;
use jaco_core::volumes::tasks::{BackupRun, CopyTask};
use jaco_core::volumes::wal_archive::recovery::WalRetention;
use jaco_core::volumes::{OwnedVolume, undo};

use super::capture::{CopySession, TakenSnapshots};
use super::commands::{check_exit, timed_out};
use super::copier::Copier;
use super::work::{CopyResult, check_exact, volume_ids};
use crate::services::copy_error::CopyError;
use crate::services::snapshot_store::DeploymentRepositories;
use crate::services::store_files::StoreFiles;

impl Copier {
    pub(super) async fn back_up(&self, task: &CopyTask, run: &BackupRun) -> CopyResult {
        let limit = backups::command_timeout(&self.member.state(), task);
        let mut needs_after = false;

        let backup = async {
            let index = self.member.state().index;
            let store = self.in_store(task)?;
            self.require_present(task).await?;
            let history = self.check_repositories(task, &store).await?;

            for command in &run.before {
                self.require_ended("before", command)?;
            }

            // `after` must run even if `before` fails or the backup is cancelled.
            needs_after = true;
            self.run_commands(&task.deployment, "before", &run.before, limit)
                .await?;

            let slot = self.slots.backups.acquire(&task.deployment).await;
            let mut session = self.session(task, &self.mounts(task, false), store).await?;
            self.pin_repositories(&mut session).await?;
            session.repositories.rate_limit = run.rate_limit;
            session.deployment = Some(self.describe(&task.deployment).await?);
            let taken = session.capture_generation(run.pause).await?;

            let _own_share = slot.into_own_share();
            needs_after = false;
            let after = self
                .run_commands(&task.deployment, "after", &run.after, limit)
                .await;
            let mut outcome = after.and(history);

            let snapshots = taken.clone();
            if self
                .commit(task, CopyEvent::BackedUp { snapshots, index })
                .await
            {
                // A database that stayed locked, or lost backups, matter more.
                outcome = outcome.and(self.conclude(&mut session, run, &taken).await);
            }
            outcome.and(check_exact(&session))
        };

        let done = self.while_wanted(task, backup).await;
        if needs_after {
            // The failure of the backup is the one to report.
            drop(
                self.run_commands(&task.deployment, "after", &run.after, limit)
                    .await,
            );
        }
        done
    }

    /// Writes the receipts of backups that the cluster has recorded, and removes the expired ones.
    async fn conclude(
        &self,
        session: &mut CopySession<'_>,
        run: &BackupRun,
        taken: &TakenSnapshots,
    ) -> CopyResult {
        for (volume, snapshot) in taken {
            let bytes = snapshot.bytes;
            let added_bytes = snapshot.added_bytes;
            tracing::info!(
                subsystem = "runtime",
                volume,
                bytes,
                added_bytes,
                "volume backed up"
            );

            let id = (session.task.deployment.clone(), volume.clone());
            self.store.states()?.write_receipt(&id, snapshot).await?;

            self.expire(session, volume, snapshot, &run.retention[volume])
                .await
                .map_err(|error| {
                    CopyError::Failed(format!("cannot remove old snapshots: {error}"))
                })?;
        }
        Ok(())
    }

    /// Fails if a backup would go to the wrong disk, or displace those of an earlier volume. The
    /// inner error is a loss of earlier backups, which must not keep the next one from being taken.
    async fn check_repositories(
        &self,
        task: &CopyTask,
        store: &DeploymentRepositories,
    ) -> Result<CopyResult, CopyError> {
        let files = StoreFiles(store);
        let state = self.member.state();
        let mut history = Ok(());

        for id in volume_ids(task) {
            let expected = ExpectedRepository::of(&state, &id);
            if !files.has_repository(&id).await? {
                files.require_mounted(&self.member).await?;
                if expected == ExpectedRepository::Existing && !files.has_snapshots(&id).await? {
                    let loss = "it was stored, but all earlier backups are missing from the store";
                    history = Err(CopyError::Failed(loss.to_owned()));
                }
            } else if expected == ExpectedRepository::Unused && files.has_snapshots(&id).await? {
                let spec = state.deployment(&task.deployment)?.spec();
                return Err(CopyError::Failed(
                    backups::earlier_backups(spec, &id.1).to_string(),
                ));
            }

            self.volumes
                .presence
                .compare_with_store(&self.store, &id)
                .await?;
        }
        Ok(history)
    }

    /// Keeps a worker from creating repositories in a store that is unmounted under it.
    pub(super) async fn pin_repositories(&self, session: &mut CopySession<'_>) -> CopyResult {
        let store = session.repositories.clone();
        let files = StoreFiles(&store);

        for id in volume_ids(session.task) {
            if files.has_repository(&id).await? {
                session.perform(&id.1, WorkerJob::RequireRepository).await?;
            } else {
                files.require_mounted(&self.member).await?;
            }
        }
        Ok(())
    }

    /// Returns the deployment with all its files, as JSON.
    pub(super) async fn describe(&self, name: &DeploymentName) -> Result<String, CopyError> {
        let state = self.member.state();
        let revision = revision_of_data(state.deployment(name)?);
        let unread = |error| CopyError::Failed(format!("a file of {name}: {error}"));

        // Large binds are in the store once, with the saved states.
        let packs = revision.spec.packs();
        let mut contents = revision.spec.contents.clone();
        contents.retain(|hash, _| !packs.contains(hash));
        self.blobs.fill(&mut contents).await.map_err(unread)?;
        let mut saved = SavedDeployment::of_revision(revision, &contents);

        if let Some(blob) = state.variables.get(name) {
            saved.variables =
                serde_json::from_slice(&self.blobs.get(&blob.hash).await.map_err(unread)?)?;
        }
        Ok(serde_json::to_string(&saved)?)
    }

    /// Removes the backups of a volume that have expired since `new` was taken.
    async fn expire(
        &self,
        session: &mut CopySession<'_>,
        volume: &str,
        new: &VolumeSnapshot,
        retention: &Retention,
    ) -> CopyResult {
        let id = (session.task.deployment.clone(), volume.to_owned());
        let store = session.repositories.clone();
        let files = StoreFiles(&store);

        let settings = files.settings().await?.unwrap_or_default();
        let mut all = session.perform(volume, WorkerJob::List).await?.snapshots;
        let deployment = self.member.state().deployments.get(&id.0).cloned();
        let expired = undo::expired(deployment.as_deref(), retention, &settings, &all, new);

        if backups::is_notable_removal(&self.member.state(), &id, expired.len()) {
            let finding = CopyFinding::BackupsRemoved(expired.len());
            self.member.report_finding(&id, &finding).await;
        }

        session
            .perform(volume, WorkerJob::Forget(expired.clone()))
            .await?;
        for snapshot in &expired {
            files.set_verdict(&id, snapshot, None).await?;
        }

        if all.iter().any(|snapshot| snapshot.wal.is_some()) {
            all.retain(|snapshot| !expired.contains(&snapshot.id));
            self.expire_wal(session.task, &id, &all, new).await?;
        }
        Ok(())
    }

    /// Removes the write-ahead log that the remaining backups of a volume no longer need.
    async fn expire_wal(
        &self,
        task: &CopyTask,
        id: &OwnedVolume,
        remaining: &[VolumeSnapshot],
        new: &VolumeSnapshot,
    ) -> CopyResult {
        let state = self.member.state();
        let spec = state.deployment(&id.0)?.spec();
        let mut keys = task.volumes.iter();
        let window = keys
            .find(|(_, volume)| volume.engine_name == id.1)
            .and_then(|(key, _)| state.wal_window(spec, key));

        let window = window.unwrap_or(DEFAULT_WAL_WINDOW);
        let retention = WalRetention::new(&state, remaining, window, new.at);
        let stream = new.wal.as_ref().map(|base| base.stream.to_string());
        if let Some(since) = stream.and_then(|stream| retention.since(&stream)) {
            self.commit_wal(task, &id.1, WalEvent::Trimmed(since)).await;
        }
        self.store.wal(id)?.expire(&retention).await
    }

    async fn commit_wal(&self, task: &CopyTask, volume: &str, event: WalEvent) {
        let volume = volume.to_owned();
        self.commit(task, CopyEvent::Wal { volume, event }).await;
    }

    /// Restores a snapshot into a scratch volume, checks it, and records the verdict.
    pub(super) async fn test(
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
            let id = (task.deployment.clone(), volume.clone());
            let store = self.in_store(task)?;
            let files = StoreFiles(&store);

            let slot = self.slots.backups.acquire(&task.deployment).await;
            let restore = || {
                let job = WorkerJob::Restore(snapshot.id.clone());
                self.run_test(task, &mounts, &id, snapshot, job)
            };
            match restore().await {
                // Without room for the files, all of the snapshot can still be read and checked.
                Err(CopyError::NoRoom(_)) if check.is_none() => {
                    let verify = WorkerJob::Verify(snapshot.id.clone());
                    self.run_test(task, &WorkerMounts::default(), &id, snapshot, verify)
                        .await?;
                }
                Ok(()) if snapshot.wal.is_some() => {
                    // The backup is of use without its log, so it keeps its own verdict.
                    let failure = self.test_wal(&id, snapshot, &scratch).await.err();
                    let failure = failure.map(|error| error.to_string());
                    if failure.is_some() && check.is_some() {
                        restore().await?;
                    }
                    self.commit_wal(task, &volume, WalEvent::Tested(failure))
                        .await;
                }
                restored => restored?,
            }

            let _own_share = slot.into_own_share();
            if let Some(check) = check {
                let limit = backups::command_timeout(&self.member.state(), task);
                let checked = self.run_check(&task.deployment, &scratch.engine_name, check);
                let verdict = match tokio::time::timeout(limit, checked).await {
                    Ok(ended) => {
                        let (code, output) = ended?;
                        check_exit("check", code, &output)
                    }
                    // A database can hang on damaged files.
                    Err(_) => Err(timed_out("check", limit)),
                };

                if let Err(rejection) = verdict {
                    files
                        .set_verdict(&id, &snapshot.id, Some(TestResult::Failed))
                        .await?;
                    return Err(rejection);
                }
            }

            files
                .set_verdict(&id, &snapshot.id, Some(TestResult::Passed))
                .await?;
            let volume = id.1;
            let snapshot = snapshot.clone();
            self.commit(task, CopyEvent::Tested { volume, snapshot })
                .await;
            Ok(())
        };

        let done = self.while_wanted(task, test).await;

        // The snapshot is not at fault, and the next start of the daemon removes the volume.
        if self.discard_scratch(&scratch.engine_name).await.is_err() {
            let volume = &scratch.engine_name;
            tracing::warn!(
                subsystem = "runtime",
                volume,
                "failed to remove scratch volume"
            );
        }
        done
    }

    /// Removes a scratch volume, which a cancelled task may still be creating.
    pub(super) async fn discard_scratch(&self, volume: &str) -> CopyResult {
        while self.is_creating(volume) {
            tokio::time::sleep(LOCK_INTERVAL).await;
        }
        Ok(self.helpers.discard(volume).await?)
    }

    /// Runs a job that reads a snapshot. If that is damaged, repairs the repository, so that later
    /// backups do not refer to the same damaged data.
    async fn run_test(
        &self,
        task: &CopyTask,
        mounts: &WorkerMounts,
        id: &OwnedVolume,
        snapshot: &VolumeSnapshot,
        job: WorkerJob,
    ) -> CopyResult {
        let store = self.in_store(task)?;
        let files = StoreFiles(&store);
        let mut session = self.session(task, mounts, store.clone()).await?;

        let damage = match session.perform(&id.1, job).await {
            Ok(_) => {
                session.worker.close().await;
                return Ok(());
            }
            Err(CopyError::Damaged(damage)) => damage,
            Err(error) => return Err(error),
        };

        // A repair reads the entire repository, and the test is retried.
        files.require_mounted(&self.member).await?;
        if !files.has_failed(id, &snapshot.id).await? {
            files
                .set_verdict(id, &snapshot.id, Some(TestResult::Failed))
                .await?;
            session.perform(&id.1, WorkerJob::Repair).await?;
        }

        let deployment = &task.deployment;
        Err(CopyError::Failed(format!(
            "{damage}; run `jaco backup create {deployment}` to store the data again"
        )))
    }
}
