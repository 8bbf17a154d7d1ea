//! The files with the history of usage, one for each hour. All methods block.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use jaco_core::access::Rights;
use jaco_core::health::view::usage_history::{
    RETENTION, SAMPLE_INTERVAL, StoredUsage, UsageHistory, hours,
};
use jaco_core::time::Timestamp;

use crate::ports::FileSystem;

#[derive(Clone)]
pub(crate) struct UsageFiles {
    files: Arc<dyn FileSystem>,
    directory: PathBuf,
}

impl UsageFiles {
    pub(crate) fn new(files: &Arc<dyn FileSystem>, data_dir: &Path) -> Self {
        Self {
            files: Arc::clone(files),
            directory: data_dir.join("usage"),
        }
    }

    /// Adds a sample, and removes the hours that have expired.
    pub(crate) fn append(&self, sample: StoredUsage, now: Timestamp) -> io::Result<()> {
        let kept = hours(RETENTION, now);
        for name in self.files.list(&self.directory) {
            if !name.parse().is_ok_and(|hour: u64| hour >= *kept.start()) {
                self.files.remove(&self.directory.join(name))?;
            }
        }

        let mut samples = self.read_hour(*kept.end());
        samples.push(sample);
        self.files.create_directory(&self.directory)?;
        self.files
            .replace(&self.path(*kept.end()), &serde_json::to_vec(&samples)?)
    }

    pub(crate) fn read(&self, range: Duration, now: Timestamp, rights: &Rights) -> UsageHistory {
        let mut history = UsageHistory::new(range, SAMPLE_INTERVAL);
        for sample in hours(range, now).flat_map(|hour| self.read_hour(hour)) {
            history.add(sample, rights);
        }

        history.is_recorded = true;
        history.begin_at(now - range.min(RETENTION));
        history
    }

    pub(crate) fn remove_all(&self) -> io::Result<()> {
        if self.files.list(&self.directory).is_empty() {
            return Ok(());
        }
        self.files.remove(&self.directory)
    }

    /// A missing or damaged file is a gap in the plots.
    fn read_hour(&self, hour: u64) -> Vec<StoredUsage> {
        let json = self.files.read(&self.path(hour)).unwrap_or_default();

        serde_json::from_slice(&json).unwrap_or_default()
    }

    fn path(&self, hour: u64) -> PathBuf {
        self.directory.join(hour.to_string())
    }
}

#[cfg(test)]
mod tests {
    use jaco_core::health::view::top::Top;

    use super::*;
    use crate::ports::HostFileSystem;

    #[test]
    fn history_keeps_a_week_and_survives_a_damaged_file() {
        let directory = tempfile::tempdir().unwrap();
        let host: Arc<dyn FileSystem> = Arc::new(HostFileSystem);
        let files = UsageFiles::new(&host, directory.path());
        let day = Duration::from_secs(86_400);
        let at = |days| Timestamp(0) + day * days;
        let read = |range| files.read(range, at(20), &Rights::every()).samples.len();

        for days in 10..=20 {
            files
                .append(StoredUsage::of(&Top::default(), at(days)), at(days))
                .unwrap();
        }
        assert_eq!(host.list(&files.directory).len(), 8);
        assert_eq!([read(day), read(Duration::MAX)], [2, 8]);

        host.write(&files.path(19 * 24), b"[{").unwrap();
        assert_eq!(read(RETENTION), 7);
        files.remove_all().unwrap();
        assert_eq!(read(RETENTION), 0);
    }
}
