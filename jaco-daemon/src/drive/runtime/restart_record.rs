//! Keeps the generations of restarted containers in a file. Restarts also work on a full disk,
//! because losing the file only costs another restart.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use jaco_core::node::containers::restarts::RestartedContainers;
use parking_lot::Mutex;

use crate::ports::FileSystem;

const FILE: &str = "restarted-containers.json";

pub(crate) struct RestartRecord {
    files: Arc<dyn FileSystem>,
    path: PathBuf,
    record: Mutex<RestartedContainers>,
}

impl RestartRecord {
    pub(crate) fn open(files: &Arc<dyn FileSystem>, data_dir: &Path) -> Self {
        let path = data_dir.join(FILE);
        let json = files.read(&path).unwrap_or_default();

        Self {
            files: Arc::clone(files),
            path,
            record: Mutex::new(serde_json::from_slice(&json).unwrap_or_default()),
        }
    }

    pub(super) fn get(&self) -> RestartedContainers {
        self.record.lock().clone()
    }

    pub(super) fn update(&self, change: impl FnOnce(&mut RestartedContainers)) {
        let mut record = self.record.lock();
        let before = record.clone();
        change(&mut record);

        if *record != before
            && let Err(error) = self.files.replace(
                &self.path,
                serde_json::json!(*record).to_string().as_bytes(),
            )
        {
            tracing::warn!(subsystem = "runtime", %error, "failed to write {FILE}");
        }
    }
}
