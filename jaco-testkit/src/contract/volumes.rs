//! The contract of `VolumeStore`, `VolumeHelpers` and their workers.

use async_trait::async_trait;
use jaco_core::id::ClusterId;
use jaco_core::manifest::spec::{Mount, MountSource, VolumeSpec};
use jaco_core::node::containers::labels::DEPLOYMENT_LABEL;
use jaco_core::ports::container_runtime::ContainerStatus;
use jaco_core::ports::volume_copies::{FileCall, RepositoryFiles};
use jaco_core::ports::volume_store::LocalVolume;
use jaco_core::ports::volume_worker::{JobRequest, WorkerJob};
use jaco_core::ports::{BackupStoreError, RuntimeError};
use parking_lot::Mutex;

use super::archives::archive;
use super::container_world::request;
use super::volume_worker;
pub use super::volume_world::World;
use super::volume_world::{DEPLOYMENT, MOUNT, read_only, writable};
use super::wait::until;

/// Runs all checks of the contract.
pub async fn suite(world: &World<'_>) {
    let volume = world.volume("data");
    missing_volume_is_not_created(world, &volume).await;
    new_volume_is_empty_and_listed(world, &volume).await;
    other_deployment_is_rejected(world, &volume).await;
    archive_fills_another_volume(world, &volume).await;
    container_keeps_its_volume(world, &volume).await;
    volume_worker::suite(world, &volume).await;
    close_all_removes_only_scratch_volumes(world, &volume).await;

    assert_eq!(world.store.remove_volume(&volume.engine_name).await, Ok(()));
    assert_eq!(
        world.store.list(&world.containers.cluster).await,
        Ok(Vec::new())
    );
}

async fn missing_volume_is_not_created(world: &World<'_>, volume: &VolumeSpec) {
    let name = &volume.engine_name;
    assert_eq!(world.store.remove_volume(name).await, Ok(()));
    assert_eq!(world.helpers.discard(name).await, Ok(()));

    assert!(world.store.empty_since(name).await.is_err());
    assert!(world.helpers.worker(&read_only(volume)).await.is_err());
    assert_eq!(world.store.labels(name).await, Ok(None));
}

async fn new_volume_is_empty_and_listed(world: &World<'_>, volume: &VolumeSpec) {
    let store = world.store;
    let name = &volume.engine_name;
    assert_eq!(store.is_empty(volume).await, Ok(true));
    assert_eq!(store.labels(name).await, Ok(Some(volume.labels.clone())));
    assert_eq!(store.own_disk(name).await, Ok(None));

    let listed = LocalVolume {
        name: name.clone(),
        deployment: DEPLOYMENT.into(),
        key: "data".to_owned(),
    };
    assert_eq!(
        store.list(&world.containers.cluster).await,
        Ok(vec![listed])
    );
    assert_eq!(store.list(&ClusterId::from("other")).await, Ok(Vec::new()));
    assert_eq!(store.unlabelled().await, Ok(Vec::new()));
}

async fn other_deployment_is_rejected(world: &World<'_>, volume: &VolumeSpec) {
    let mut foreign = volume.clone();
    foreign
        .labels
        .insert(DEPLOYMENT_LABEL.to_owned(), "other".to_owned());

    let expected = Some(RuntimeError::VolumeNotOwned(volume.engine_name.clone()));
    assert_eq!(world.store.is_empty(&foreign).await.err(), expected);
    for mounts in [read_only(&foreign), writable(&foreign)] {
        assert_eq!(world.helpers.worker(&mounts).await.err(), expected);
    }
}

async fn archive_fills_another_volume(world: &World<'_>, volume: &VolumeSpec) {
    let store = world.store;
    (world.set_data)(&volume.engine_name, "orders");
    assert_eq!(store.is_empty(volume).await, Ok(false));
    let output = JobOutput::default();
    let worker = world.helpers.worker(&read_only(volume)).await;
    let mut worker = worker.expect("the volume exists");
    let request = JobRequest::new(DEPLOYMENT, MOUNT, "", WorkerJob::ExportVolume);
    assert_eq!(worker.perform(&request, &output).await.err(), None);
    worker.close().await;
    let chunks = [Ok(output.0.into_inner())];

    let copy = world.volume("copy");
    let name = &copy.engine_name;
    assert_eq!(store.is_empty(&copy).await, Ok(true));
    assert!(store.fill(name, archive(&[])).await.is_err());

    assert_eq!(store.fill(name, archive(&chunks)).await, Ok(()));
    assert_eq!((world.data)(name), "orders");
    assert_eq!(store.remove_volume(name).await, Ok(()));
}

async fn container_keeps_its_volume(world: &World<'_>, volume: &VolumeSpec) {
    let World {
        runtime,
        store,
        helpers,
        containers,
        ..
    } = world;
    let mut writer = request(containers, "contract-writer", &containers.running);
    writer.volumes.insert("data".to_owned(), volume.clone());
    writer.spec.mounts.push(Mount {
        target: "/data".to_owned(),
        source: MountSource::Volume {
            key: "data".to_owned(),
            nocopy: true,
            subpath: None,
        },
        read_only: false,
    });
    let id = runtime.start(&writer).await.expect("it starts");
    assert!(helpers.discard(&volume.engine_name).await.is_err());

    for (pause, status) in [
        (true, ContainerStatus::Paused),
        (false, ContainerStatus::Running),
    ] {
        for _ in 0..2 {
            assert_eq!(store.pause(&writer.name, pause).await, Ok(()));
        }
        until("the container changes its status", async || {
            let seen = runtime.observe(&containers.cluster).await.ok()?;
            (seen.first()?.status == status).then_some(())
        })
        .await;
        assert_eq!(helpers.is_in_use(&volume.engine_name).await, Ok(true));
    }

    runtime.remove(&id).await.expect("it is removed");
    assert_eq!(helpers.is_in_use(&volume.engine_name).await, Ok(false));
    assert_eq!(store.pause(&writer.name, true).await, Ok(()));
}

async fn close_all_removes_only_scratch_volumes(world: &World<'_>, volume: &VolumeSpec) {
    let store = world.store;
    let listed = store.list(&world.containers.cluster).await;
    let scratch = world.helpers.scratch(volume);
    assert_ne!(scratch, world.helpers.scratch(volume));

    let worker = world.helpers.worker(&writable(&scratch)).await;
    let worker = worker.expect("the worker starts");
    assert_eq!(store.list(&world.containers.cluster).await, listed);

    assert_eq!(store.close_all().await, Ok(()));
    assert_eq!(store.labels(&scratch.engine_name).await, Ok(None));
    assert_eq!(store.list(&world.containers.cluster).await, listed);
    worker.close().await;
}

/// The bytes that a job has written.
#[derive(Default)]
struct JobOutput(Mutex<Vec<u8>>);

#[async_trait]
impl RepositoryFiles for JobOutput {
    async fn call(&self, _: &FileCall, data: Vec<u8>) -> Result<Vec<u8>, BackupStoreError> {
        self.0.lock().extend(data);
        Ok(Vec::new())
    }
}
