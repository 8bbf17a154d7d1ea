//! The helpers that work on volumes: workers and checks.

use std::time::Duration;

use async_trait::async_trait;
use bollard::models::{ContainerCreateBody, Mount};
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::node::containers::labels::{
    CLUSTER_LABEL, ContainerRole, SCRATCH_LABEL, blank_labels,
};
use jaco_core::ports::RuntimeError;
use jaco_core::ports::volume_copies::{VolumeCheck, VolumeHelpers, VolumeWorker, WorkerMounts};
use jaco_core::ports::volume_store::VolumeStore;
use jaco_core::ports::volume_worker::wire::PREPARED_TREE;

use super::error::detect_full_disk;
use super::helper_set::DockerHelpers;
use super::idle_helper::{mount, remove};
use super::launch::{confined, local_error, unique_name};
use super::worker::ContainerWorker;
use super::worker_container::home_of;
use super::{guard_folder, roles};

/// The memory limit of a check, in bytes.
const CHECK_MEMORY: i64 = 1 << 30;
/// The CPU weight of a check, a quarter of that of other containers.
const CHECK_CPU_SHARES: i64 = 256;

#[async_trait]
impl VolumeHelpers for DockerHelpers {
    async fn worker(&self, wanted: &WorkerMounts) -> Result<Box<dyn VolumeWorker>, RuntimeError> {
        let (stream, container) = self.start_worker(wanted).await.map_err(detect_full_disk)?;
        Ok(Box::new(ContainerWorker { stream, container }))
    }

    fn scratch(&self, volume: &VolumeSpec) -> VolumeSpec {
        // It keeps the deployment's label, so that no other deployment can mount it.
        let mut labels = volume.labels.clone();
        labels.remove(CLUSTER_LABEL);
        labels.insert(SCRATCH_LABEL.to_owned(), String::new());
        VolumeSpec {
            engine_name: unique_name("scratch"),
            labels,
            ..VolumeSpec::default()
        }
    }

    async fn check(
        &self,
        volume: &str,
        check: &VolumeCheck,
    ) -> Result<(i64, String), RuntimeError> {
        let mounts = check.mounts.iter().map(|(target, subpath)| {
            let mut mount = mount(volume, target);
            (mount.volume_options.get_or_insert_default().subpath).clone_from(subpath);
            mount
        });
        self.run_confined(check, mounts.collect(), Vec::new()).await
    }

    async fn derive_volume(
        &self,
        volume: &str,
        command: &VolumeCheck,
        source: &str,
        source_path: &str,
    ) -> Result<(i64, String), RuntimeError> {
        let mut mounts = vec![mount(source, source_path)];
        let mut binds = Vec::new();
        for (target, subpath) in &command.mounts {
            if command.uses_prepared_tree {
                // Only the short form sets the label that SELinux requires.
                let tree = home_of(self.engine(), volume).await?.join(PREPARED_TREE);
                binds.push(format!("{}:{target}:z", tree.display()));
                continue;
            }

            let mut output = mount(volume, target);
            let options = output.volume_options.get_or_insert_default();
            options.subpath.clone_from(subpath);
            // The volume gets the owner and mode of the image's folder, as at a first start.
            options.no_copy = Some(false);
            mounts.push(output);
        }

        self.run_confined(command, mounts, binds).await
    }

    async fn is_in_use(&self, volume: &str) -> Result<bool, RuntimeError> {
        let filters = [
            ("volume", volume),
            ("status", "running"),
            ("status", "paused"),
            ("status", "restarting"),
        ];
        let users = roles::list(self.engine(), ContainerRole::Replica, &filters).await?;
        Ok(!users.is_empty())
    }

    async fn discard(&self, volume: &str) -> Result<(), RuntimeError> {
        let filters = [("volume", volume)];
        for helper in roles::list(self.engine(), ContainerRole::Helper, &filters).await? {
            remove(self.engine(), &helper.id.unwrap_or_default()).await?;
        }
        self.runtime.remove_volume(volume).await
    }

    fn uptime(&self) -> Result<Duration, RuntimeError> {
        guard_folder::uptime().map_err(|error| local_error(&error))
    }
}

impl DockerHelpers {
    /// Runs a command without a network. Returns its exit code and the end of its output.
    async fn run_confined(
        &self,
        check: &VolumeCheck,
        mounts: Vec<Mount>,
        binds: Vec<String>,
    ) -> Result<(i64, String), RuntimeError> {
        let environment = check.environment.iter();
        let body = ContainerCreateBody {
            image: Some(check.image.clone()),
            entrypoint: Some(check.command.clone()),
            labels: Some(blank_labels().into_iter().collect()),
            user: check.user.clone(),
            env: Some(
                environment
                    .map(|(name, value)| format!("{name}={value}"))
                    .collect(),
            ),
            ..Default::default()
        };
        let mut host = confined(mounts);
        host.binds = Some(binds);
        host.memory = Some(CHECK_MEMORY);
        host.cpu_shares = Some(CHECK_CPU_SHARES);
        host.cap_drop = Some(vec!["NET_RAW".to_owned(), "MKNOD".to_owned()]);
        let container = self
            .launcher
            .start_temporary(unique_name("check"), body, host)
            .await?;
        let ended = container.ended().await;
        container.remove().await;
        Ok(ended?)
    }
}
