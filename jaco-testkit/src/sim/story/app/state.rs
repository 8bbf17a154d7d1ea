//! The containers that run, the database that they share, and the transcript that they write.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use jaco_core::id::{NodeName, ReplicaId};
use jaco_core::ports::container_runtime::ContainerStatus;
use jaco_core::time::Timestamp;
use jaco_daemon::ports::FileSystem;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::files::RENAMED_VOLUME;
use crate::sim::story::script::checkout::{AppRelease, Checkout};
use crate::sim::story::script::words::{AppRole, FeatureSet, ProjectFeature};
use crate::sim::story::transcript::{DatabaseFile, Inbox, ProcessRecord, RowWrite, Transcript};
use crate::sim::world::host::SimHost;

/// The number of writes that an old disk lacks, which is about half a minute of them.
const FORGOTTEN_WRITES: usize = 30;
/// The file in which a daemon records the generations of its volumes.
const LEDGER: &str = "seen-volumes.json";

pub(crate) struct StoryApp(Mutex<AppState>);

pub(crate) struct AppState {
    pub(crate) transcript: Transcript,
    /// The release in each image, by its name, its digest and its ID.
    pub(crate) images: BTreeMap<String, AppRelease>,
    pub(crate) commits: Vec<Checkout>,
    pub(crate) inbox: Inbox,
    pub(crate) containers: Vec<Arc<LiveContainer>>,
    /// The last time that a container started or ended.
    pub(crate) changed_at: Duration,
    booted_at: Instant,
    /// The disk of the database's host at each of the latest writes, oldest first.
    disk_images: VecDeque<DiskImage>,
}

/// The part of a VM snapshot that concerns the database.
struct DiskImage {
    host: NodeName,
    container: String,
    database: DatabaseFile,
    mark: Option<Timestamp>,
    ledger: Vec<u8>,
}

pub(crate) struct LiveContainer {
    pub(crate) host: Arc<SimHost>,
    pub(crate) id: String,
    pub(crate) name: ReplicaId,
    /// The name of its volume in the engine. A path of the host is kept like a volume.
    pub(crate) volume: String,
    /// Its position in [`Transcript::processes`].
    pub(crate) position: usize,
}

impl StoryApp {
    pub(crate) fn new(features: FeatureSet) -> Self {
        Self(Mutex::new(AppState {
            transcript: Transcript {
                features,
                ..Transcript::default()
            },
            images: BTreeMap::new(),
            commits: Vec::new(),
            inbox: Inbox::default(),
            containers: Vec::new(),
            changed_at: Duration::ZERO,
            booted_at: Instant::now(),
            disk_images: VecDeque::new(),
        }))
    }

    /// Returns the state, after recording the end of the containers that are gone.
    pub(crate) fn lock(&self) -> MutexGuard<'_, AppState> {
        let mut guard = self.0.lock();
        let state = &mut *guard;
        let now = state.now();

        for gone in state
            .containers
            .extract_if(.., |container| !container.is_alive())
        {
            state.transcript.processes[gone.position].ended = now;
            state.changed_at = now;
        }
        guard
    }
}

impl AppState {
    pub(crate) fn now(&self) -> Duration {
        self.booted_at.elapsed()
    }

    pub(crate) fn has(&self, feature: ProjectFeature) -> bool {
        self.transcript.features.contains(&feature)
    }

    pub(crate) fn process(&self, container: &LiveContainer) -> &ProcessRecord {
        &self.transcript.processes[container.position]
    }

    /// Returns the oldest container of a program, in production or in the preview.
    pub(crate) fn find(&self, role: AppRole, is_preview: bool) -> Option<Arc<LiveContainer>> {
        let found = self.containers.iter().find(|container| {
            let process = self.process(container);
            process.role == role && process.is_preview == is_preview
        });
        found.cloned()
    }

    /// Puts back an earlier disk of a host, if the database has run there since. Half of the time,
    /// that is only the disk of Docker.
    pub(crate) fn revert_disk(&self, host: &SimHost) {
        let Some((database, old)) = self.find(AppRole::Db, false).zip(self.disk_images.front())
        else {
            return;
        };

        if self.disk_images.len() > FORGOTTEN_WRITES
            && old.host == host.name
            && old.container == database.id
        {
            store(host, &database.volume, old.database);
            host.machine
                .runtime
                .volumes
                .set_mark(&database.volume, old.mark);
            if self.transcript.writes.len().is_multiple_of(2) {
                return;
            }

            <dyn FileSystem>::replace(&*host.files, &SimHost::data_path(LEDGER), &old.ledger)
                .expect("files in memory can be written");
        }
    }

    /// Adds a row to a database, together with a change of its schema.
    pub(crate) fn write(
        &mut self,
        database: &LiveContainer,
        change: impl FnOnce(&mut DatabaseFile),
    ) {
        let found = database.read();
        let mut left = found;
        change(&mut left);

        if self.process(database).is_preview {
            // If this volume were that of production, its next write would miss its rows.
            left.last_row = None;
        } else {
            left.last_row = Some(self.transcript.writes.len());
            let write = RowWrite {
                at: self.now(),
                is_volume_renamed: database.volume.ends_with(RENAMED_VOLUME),
                found,
                left,
            };
            self.transcript.writes.push(write);

            self.disk_images
                .drain(..self.disk_images.len().saturating_sub(FORGOTTEN_WRITES));
            if let Ok(ledger) = database.host.files.read(&SimHost::data_path(LEDGER)) {
                self.disk_images.push_back(DiskImage {
                    host: database.host.name.clone(),
                    container: database.id.clone(),
                    database: left,
                    mark: database.host.machine.runtime.volumes.mark(&database.volume),
                    ledger,
                });
            }
        }
        store(&database.host, &database.volume, left);
    }
}

impl LiveContainer {
    pub(crate) fn is_alive(&self) -> bool {
        matches!(
            self.host.machine.runtime.status(&self.id),
            Some(ContainerStatus::Running | ContainerStatus::Paused)
        )
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.host.machine.runtime.status(&self.id) == Some(ContainerStatus::Paused)
    }

    pub(crate) fn exit(&self, code: i64) {
        self.host.machine.runtime.exit(self.name.as_str(), code);
    }

    pub(crate) fn read(&self) -> DatabaseFile {
        load(&self.host, &self.volume)
    }
}

pub(super) fn load(host: &SimHost, volume: &str) -> DatabaseFile {
    let bytes = host.machine.runtime.volumes.data(volume);
    serde_json::from_slice(&bytes.unwrap_or_default()).unwrap_or_default()
}

pub(super) fn store(host: &SimHost, volume: &str, file: DatabaseFile) {
    let bytes = serde_json::to_vec(&file).expect("the file is plain data");
    host.machine.runtime.volumes.set_data(volume, bytes);
}

/// Returns the number at the end of a secret or a variable, such as `user:value-7`.
pub(crate) fn number_in(value: &[u8]) -> Option<usize> {
    str::from_utf8(value).ok()?.rsplit('-').next()?.parse().ok()
}
