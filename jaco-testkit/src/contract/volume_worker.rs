//! The `VolumeWorker` part of the contract for volumes, with the daemon's sequences of jobs.
//!
//! A real worker is a container, so all checks share two: the source takes snapshots of one volume,
//! and the target restores them into another.

use jaco_core::cluster::volume_copies::VolumeSnapshot;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::ports::volume_copies::{FileCall, VolumeWorker, WorkerMounts};
use jaco_core::ports::volume_worker::SnapshotLabel;
use jaco_core::ports::volume_worker::{
    JobFailure, JobFailureKind, JobOutcome, JobRequest, WorkerJob,
};
use jaco_core::time::Timestamp;

use super::volume_world::{DEPLOYMENT, MOUNT, World, read_only, writable};

const PASSWORD: &str = "password";
const ORIGIN: &str = "origin";
const DESCRIPTION: &str = r#"{"deployment":"contract"}"#;
const EARLIER: Timestamp = Timestamp(1_700_000_000_000);
const LATER: Timestamp = Timestamp(1_700_000_060_000);
/// The size from which the real worker's `Recheck` leaves a changed file to `Freeze`.
const LARGE_FILE_BYTES: usize = 1 << 20;

/// A worker on one volume.
struct Session<'a> {
    world: &'a World<'a>,
    worker: Box<dyn VolumeWorker>,
    volume: String,
    password: &'static str,
}

/// Runs all checks with an existing volume as the source.
pub(super) async fn suite(world: &World<'_>, volume: &VolumeSpec) {
    let mut source = Session::start(world, &read_only(volume)).await;
    let mut target = Session::start(world, &writable(&world.volume("target"))).await;

    required_repository_is_not_created(&mut target).await;
    failed_job_drops_the_draft(&mut source).await;
    only_committed_snapshots_are_listed(&mut source).await;
    wrong_password_is_reported(&mut source).await;
    draft_needs_no_freeze(&mut source, &mut target).await;
    switch_needs_the_prepared_snapshot(&mut source, &mut target).await;
    overwrite_needs_a_writable_mount(&mut source, &mut target).await;
    damaged_snapshot_changes_no_data(&mut source, &mut target).await;
    snapshot_has_the_frozen_data(&mut source, &mut target).await;
    recheck_finds_a_write_after_freeze(&mut source).await;
    discard_ends_the_worker(&mut target).await;

    source.worker.close().await;
    target.worker.close().await;
}

async fn required_repository_is_not_created(session: &mut Session<'_>) {
    assert!(session.step(WorkerJob::List).await.is_empty());

    for job in [
        WorkerJob::RequireRepository,
        draft(true),
        WorkerJob::Forget(Vec::new()),
    ] {
        session.fails(job, JobFailureKind::NoRepository).await;
    }
}

async fn failed_job_drops_the_draft(source: &mut Session<'_>) {
    source.run(draft(true)).await;

    let unsealed_commit = WorkerJob::Commit;
    for job in [
        unsealed_commit,
        WorkerJob::Recheck,
        WorkerJob::Freeze,
        seal(),
    ] {
        source.fails(job, JobFailureKind::Other).await;
    }
}

async fn only_committed_snapshots_are_listed(source: &mut Session<'_>) {
    source.write("orders");
    source.run(draft(false)).await;
    source.run(seal()).await;
    assert!(source.step(WorkerJob::List).await.is_empty());

    let later = source.commit().await;
    assert_eq!((later.at, later.origin.as_str()), (LATER, ORIGIN));
    assert_eq!(later.bytes, ("orders".len() + DESCRIPTION.len()) as u64);
    let describe = WorkerJob::Deployment(later.id.clone());
    assert_eq!(source.run(describe).await.deployment, DESCRIPTION);

    source.step(capture(false)).await;
    let earlier = source.commit().await;
    assert!(earlier.is_replaced && !later.is_replaced);
    assert_eq!(
        source.step(WorkerJob::List).await,
        [earlier.clone(), later.clone()]
    );

    for _ in 0..2 {
        source.step(WorkerJob::Forget(vec![later.id.clone()])).await;
    }
    source.run(WorkerJob::Verify(earlier.id.clone())).await;
    assert_eq!(source.step(WorkerJob::List).await, [earlier]);

    // The kind of failure depends on the store.
    assert!(source.perform(WorkerJob::Verify(later.id)).await.is_err());
}

async fn wrong_password_is_reported(source: &mut Session<'_>) {
    source.password = "wrong";
    for job in [draft(true), WorkerJob::List, WorkerJob::RequireRepository] {
        source.fails(job, JobFailureKind::WrongPassword).await;
    }

    source.password = PASSWORD;
    source.run(WorkerJob::RequireRepository).await;
}

async fn draft_needs_no_freeze(source: &mut Session<'_>, target: &mut Session<'_>) {
    source.write("drafted");
    source.run(draft(true)).await;
    assert!(!source.recheck().await);

    source.write("after the check");
    source.run(seal()).await;
    assert_eq!(target.restore(source.commit().await.id).await, "drafted");
}

async fn switch_needs_the_prepared_snapshot(source: &mut Session<'_>, target: &mut Session<'_>) {
    let first = source.snapshot_of("running").await;
    let second = source.snapshot_of("now stopped").await;
    let switch = WorkerJob::Switch(second.clone());
    target.write("old");

    target.run(WorkerJob::Prepare(first)).await;
    target
        .fails(switch.clone(), JobFailureKind::NotPrepared)
        .await;
    for _ in 0..2 {
        target.run(WorkerJob::Prepare(second.clone())).await;
    }
    assert_eq!(target.data(), "old");

    target.run(switch.clone()).await;
    assert_eq!(target.data(), "now stopped");

    // A switch that is repeated after a crash must not undo later writes.
    target.write("newer");
    target.run(switch.clone()).await;
    target.run(WorkerJob::DropPrepared).await;
    target.fails(switch, JobFailureKind::NotPrepared).await;
    assert_eq!(target.data(), "newer");
}

async fn overwrite_needs_a_writable_mount(source: &mut Session<'_>, target: &mut Session<'_>) {
    let id = source.snapshot_of("replacement").await;
    let compare = WorkerJob::Compare(id.clone());
    assert!(target.perform(compare.clone()).await.is_err());

    target.run(WorkerJob::RequireRemovable).await;
    target.run(WorkerJob::Verify(id.clone())).await;
    target.run(WorkerJob::Overwrite(id.clone())).await;
    target.run(compare).await;
    assert_eq!(target.data(), "replacement");

    source.write("live");
    source
        .fails(WorkerJob::Overwrite(id), JobFailureKind::Other)
        .await;
    assert_eq!(source.data(), "live");
}

async fn damaged_snapshot_changes_no_data(source: &mut Session<'_>, target: &mut Session<'_>) {
    let intact = source.step(WorkerJob::List).await;
    let id = source.snapshot_of("soon damaged").await;
    let call = FileCall::Write(format!("{DEPLOYMENT}/{MOUNT}/snapshots/{id}"));
    let written = source.world.repositories.call(&call, vec![0; 100]).await;
    written.expect("the store is writable");

    target.write("kept");
    for job in [WorkerJob::Verify, WorkerJob::Prepare, WorkerJob::Overwrite] {
        target.fails(job(id.clone()), JobFailureKind::Damaged).await;
    }
    assert_eq!(target.data(), "kept");

    for count in [1, 0] {
        assert_eq!(source.step(WorkerJob::List).await.len(), intact.len());
        assert_eq!(source.run(WorkerJob::Repair).await.damaged_files, count);
    }
}

async fn snapshot_has_the_frozen_data(source: &mut Session<'_>, target: &mut Session<'_>) {
    for (padding, writes_until_pause) in [(0, false), (0, true), (LARGE_FILE_BYTES, false)] {
        let padded = |text: &str| " ".repeat(padding) + text;
        source.write(&padded("draft"));
        source.run(draft(true)).await;

        source.write(&padded("changed"));
        assert!(source.recheck().await);
        if writes_until_pause {
            source.write(&padded("changed again"));
        }

        let frozen = source.data();
        source.run(WorkerJob::Freeze).await;
        assert!(!source.recheck().await);

        source.write("after the pause");
        source.run(seal()).await;
        let restored = target.restore(source.commit().await.id).await;
        assert_eq!(
            (restored.len(), restored.trim()),
            (frozen.len(), frozen.trim())
        );
    }
}

/// Leaves a draft that must be neither sealed nor frozen again.
async fn recheck_finds_a_write_after_freeze(source: &mut Session<'_>) {
    source.run(draft(true)).await;
    source.write("frozen");
    source.run(WorkerJob::Freeze).await;
    assert!(!source.recheck().await);

    // The size changes, because the file's time may still be in the same tick of the clock.
    source.write("written during the pause");
    assert!(source.recheck().await);
}

async fn discard_ends_the_worker(target: &mut Session<'_>) {
    let World { store, helpers, .. } = target.world;
    assert_eq!(helpers.is_in_use(&target.volume).await, Ok(false));
    assert!(store.remove_volume(&target.volume).await.is_err());

    assert_eq!(helpers.discard(&target.volume).await, Ok(()));
    assert_eq!(store.labels(&target.volume).await, Ok(None));
    target
        .fails(WorkerJob::DropPrepared, JobFailureKind::Other)
        .await;
}

impl<'a> Session<'a> {
    async fn start(world: &'a World<'a>, mounts: &WorkerMounts) -> Self {
        Self {
            world,
            worker: world.helpers.worker(mounts).await.expect("it starts"),
            volume: mounts.volumes[MOUNT].engine_name.clone(),
            password: PASSWORD,
        }
    }

    fn write(&self, data: &str) {
        (self.world.set_data)(&self.volume, data);
    }

    fn data(&self) -> String {
        (self.world.data)(&self.volume)
    }

    async fn perform(&mut self, job: WorkerJob) -> Result<JobOutcome, JobFailure> {
        let request = JobRequest::new(DEPLOYMENT, MOUNT, self.password, job);
        self.worker.perform(&request, self.world.repositories).await
    }

    async fn run(&mut self, job: WorkerJob) -> JobOutcome {
        let shown = serde_json::json!(job);
        let outcome = self.perform(job).await;
        outcome.unwrap_or_else(|failure| panic!("{shown} failed: {failure}"))
    }

    async fn fails(&mut self, job: WorkerJob, kind: JobFailureKind) {
        let shown = serde_json::json!(job);
        match self.perform(job).await {
            Ok(_) => panic!("{shown} succeeded, expected {kind:?}"),
            Err(failure) => assert_eq!(failure.kind, kind, "{shown}: {failure}"),
        }
    }

    async fn step(&mut self, step: WorkerJob) -> Vec<VolumeSnapshot> {
        self.run(step).await.snapshots
    }

    async fn recheck(&mut self) -> bool {
        self.run(WorkerJob::Recheck).await.is_changed
    }

    async fn commit(&mut self) -> VolumeSnapshot {
        self.step(WorkerJob::Commit).await.remove(0)
    }

    /// Writes `data`, and returns the ID of a snapshot of it.
    async fn snapshot_of(&mut self, data: &str) -> String {
        self.write(data);
        self.step(capture(true)).await;
        self.commit().await.id
    }

    /// Restores a snapshot, and returns its data.
    async fn restore(&mut self, id: String) -> String {
        let restore = WorkerJob::Restore(id);
        self.step(restore).await;
        self.data()
    }
}

fn draft(precedes_pause: bool) -> WorkerJob {
    WorkerJob::Draft {
        origin: ORIGIN.to_owned(),
        precedes_pause,
    }
}

fn seal() -> WorkerJob {
    WorkerJob::Seal(SnapshotLabel {
        at: LATER,
        is_replaced: false,
        deployment: Some(DESCRIPTION.to_owned()),
        ..SnapshotLabel::default()
    })
}

fn capture(is_still: bool) -> WorkerJob {
    WorkerJob::Capture {
        is_still,
        origin: ORIGIN.to_owned(),
        label: SnapshotLabel {
            at: EARLIER,
            is_replaced: true,
            deployment: None,
            ..SnapshotLabel::default()
        },
    }
}
