//! The disk of a fake engine. Each volume holds one string of bytes.

use std::collections::BTreeMap;
use std::sync::Arc;

use jaco_core::manifest::host_access::Granted;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::ports::{Clock, RuntimeError};
use jaco_core::time::Timestamp;
use jaco_core::volumes::ownership::is_own;
use parking_lot::Mutex;

/// The volumes of one engine, by name.
pub struct FakeVolumes {
    clock: Arc<dyn Clock>,
    pub(super) by_name: Mutex<BTreeMap<String, FakeVolume>>,
}

#[derive(Default)]
pub(super) struct FakeVolume {
    pub(super) labels: BTreeMap<String, String>,
    pub(super) data: Vec<u8>,
    pub(super) modified_at: Timestamp,
    pub(super) mark: Option<Timestamp>,
    pub(super) prepared: Option<PreparedData>,
    /// Each worker that mounts the volume holds a weak reference.
    pub(super) mount: Arc<()>,
}

/// A snapshot that is unpacked next to a volume.
pub(super) struct PreparedData {
    pub(super) snapshot: String,
    /// `None` once it has become the volume's data.
    pub(super) data: Option<Vec<u8>>,
}

impl FakeVolumes {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            by_name: Mutex::default(),
        }
    }

    /// Returns the names of all volumes.
    pub fn names(&self) -> Vec<String> {
        self.by_name.lock().keys().cloned().collect()
    }

    /// Returns the data of a volume, if that exists.
    pub fn data(&self, name: &str) -> Option<Vec<u8>> {
        self.by_name
            .lock()
            .get(name)
            .map(|volume| volume.data.clone())
    }

    /// Replaces the data of a volume. A missing one is created without labels.
    pub fn set_data(&self, name: &str, data: Vec<u8>) {
        let mut volumes = self.by_name.lock();
        let volume = volumes.entry(name.to_owned()).or_default();
        volume.data = data;
        volume.modified_at = self.clock.now();
    }

    /// Returns the generation that is marked next to a volume.
    pub fn mark(&self, name: &str) -> Option<Timestamp> {
        self.by_name.lock().get(name)?.mark
    }

    /// Replaces that mark, as an old disk does.
    pub fn set_mark(&self, name: &str, mark: Option<Timestamp>) {
        let _ = self.with(name, |volume| volume.mark = mark);
    }

    /// Removes a volume without going through the engine.
    pub fn destroy(&self, name: &str) {
        self.by_name.lock().remove(name);
    }

    /// Calls `change` with a volume, which must exist.
    pub(super) fn with<T>(
        &self,
        name: &str,
        change: impl FnOnce(&mut FakeVolume) -> T,
    ) -> Result<T, RuntimeError> {
        let changed = self.by_name.lock().get_mut(name).map(change);
        changed.ok_or_else(|| RuntimeError::Refused(format!("no such volume: {name}")))
    }

    /// Creates a volume if it is missing, and checks its owner otherwise.
    pub(super) fn ensure(&self, spec: &VolumeSpec, granted: Granted) -> Result<(), RuntimeError> {
        let mut volumes = self.by_name.lock();
        let name = spec.engine_name.clone();
        match volumes.get(&name) {
            Some(volume) if spec.external || is_own(spec, &volume.labels, granted) => Ok(()),
            Some(_) => Err(RuntimeError::VolumeNotOwned(name)),
            None if spec.external => Err(RuntimeError::ExternalVolumeMissing(name)),
            None => {
                let volume = FakeVolume {
                    labels: spec.labels.clone(),
                    modified_at: self.clock.now(),
                    ..FakeVolume::default()
                };
                volumes.insert(name, volume);
                Ok(())
            }
        }
    }
}
