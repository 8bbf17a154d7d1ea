//! Notices the first write to the copy of a bind, so that the cluster has it before the node can be
//! lost. One worker watches all copies of the node, and runs only while there are any.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::node::containers::bind_copies::{BindCopies, WATCH_INTERVAL};
use jaco_core::node::health::intervals::RESYNC_INTERVAL;
use jaco_core::ports::RuntimeError;
use jaco_core::ports::volume_copies::VolumeWorker;
use jaco_core::ports::volume_worker::WorkerJob;

use crate::services::single_job;
use crate::services::volumes::VolumeService;
use crate::supervisor::{LoopSpec, Reads, Reconciler, without_deadline};

pub(super) struct BindWatchLoop {
    volumes: Arc<VolumeService>,
    /// The worker, with the volumes that it mounts.
    watcher: Option<(Box<dyn VolumeWorker>, BTreeSet<String>)>,
    /// The stamp that each volume had before its last check.
    stamps: BTreeMap<String, u64>,
}

impl BindWatchLoop {
    pub(super) fn new(volumes: &Arc<VolumeService>) -> Self {
        Self {
            volumes: Arc::clone(volumes),
            watcher: None,
            stamps: BTreeMap::new(),
        }
    }
}

#[async_trait]
impl Reconciler for BindWatchLoop {
    const SPEC: LoopSpec = LoopSpec {
        reads: Reads::CurrentState,
        min_interval: WATCH_INTERVAL,
        waits_for_upgrade: true,
        ..LoopSpec::new("bind_watch", "runtime")
    };
    type Error = RuntimeError;

    async fn reconcile(&mut self, _: &Arc<ClusterState>) -> Result<Duration, RuntimeError> {
        let binds = &self.volumes.binds;
        let wanted = binds.record.read(BindCopies::watched);
        self.stamps.retain(|volume, _| wanted.contains_key(volume));

        if let Some((outdated, _)) = self
            .watcher
            .take_if(|(_, mounted)| !wanted.keys().eq(&*mounted))
        {
            outdated.close().await;
        }
        if wanted.is_empty() {
            return Ok(RESYNC_INTERVAL);
        }

        without_deadline(self.volumes.cleaned_up()).await;
        let (mut worker, mounted) = match self.watcher.take() {
            Some(watcher) => watcher,
            None => without_deadline(binds.start_watcher()).await?,
        };

        // A worker that fails is dropped, and the next pass starts another.
        for volume in &mounted {
            let stamp = single_job::on_mounted(&mut *worker, volume, WorkerJob::Stamp)
                .await?
                .stamp;
            if self.stamps.insert(volume.clone(), stamp) != Some(stamp) {
                without_deadline(binds.check_now(volume)).await;
            }
        }

        self.watcher = Some((worker, mounted));
        Ok(WATCH_INTERVAL)
    }
}
