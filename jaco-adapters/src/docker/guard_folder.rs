//! The files that the daemon and its guard share. They are in memory, and each is replaced
//! atomically.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use jaco_core::volumes::OwnedVolume;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// The name of the folder in the helpers' directory.
const NAME: &str = "leases";
const LEASES: &str = "leases.json";
const PAUSES: &str = "pauses.json";
/// The uptime at which the guard began its last pass.
const HEARTBEAT: &str = "heartbeat.json";
/// A folder with a file for each container, which is named after its ID and lists its volumes.
const ROSTER: &str = "containers";
/// Exists once the roster includes the containers that are older than the folder.
const ROSTER_IS_FULL: &str = "listed";
/// The extension of the file that marks a container in the roster as killed.
const KILLED: &str = "killed";
/// The time for which a container stays in the roster although a listing lacks it. It may have been
/// created during the listing.
const ROSTER_GRACE: Duration = Duration::from_secs(300);

/// The containers that a copy has paused.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PauseOrder {
    pub(super) containers: Vec<String>,
    /// The uptime at which the guard resumes them.
    pub(super) resume_at: Duration,
}

/// The daemon's record of its guard.
#[derive(Default)]
pub(super) struct GuardLink {
    pub(super) pauses: Mutex<PauseOrder>,
    /// The time at which the engine's containers were last listed. The lock serializes starts.
    pub(super) listed_at: tokio::sync::Mutex<Option<Instant>>,
}

pub(super) fn private_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Returns the time since the host started, which is the clock of all deadlines.
pub(super) fn uptime() -> io::Result<Duration> {
    let text = fs::read_to_string("/proc/uptime")?;
    let seconds = text.split(' ').next().and_then(|word| word.parse().ok());
    let uptime = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    uptime.ok_or(io::ErrorKind::InvalidData.into())
}

/// The path of the shared folder, on the host or in the guard.
#[derive(Clone, Debug)]
pub(super) struct GuardFolder(pub(super) PathBuf);

impl GuardFolder {
    pub(super) fn below(helpers: &Path) -> Self {
        Self(helpers.join(NAME))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }

    pub(super) fn exists(&self) -> bool {
        self.0.exists()
    }

    /// Creates the folder. Returns true unless a guard of this version has used it.
    pub(super) fn create(&self) -> io::Result<bool> {
        private_directory(&self.0.join(ROSTER))?;
        Ok(self.last_pass().is_none())
    }

    pub(super) fn leases(&self) -> Option<Vec<(OwnedVolume, Duration)>> {
        read(&self.0.join(LEASES))
    }

    pub(super) fn set_leases(&self, deadlines: BTreeMap<OwnedVolume, Duration>) -> io::Result<()> {
        write(&self.0.join(LEASES), &Vec::from_iter(deadlines))
    }

    pub(super) fn pauses(&self) -> Option<PauseOrder> {
        read(&self.0.join(PAUSES))
    }

    pub(super) fn set_pauses(&self, order: &PauseOrder) -> io::Result<()> {
        write(&self.0.join(PAUSES), order)
    }

    pub(super) fn last_pass(&self) -> Option<Duration> {
        read(&self.0.join(HEARTBEAT))
    }

    pub(super) fn set_last_pass(&self, at: Duration) -> io::Result<()> {
        write(&self.0.join(HEARTBEAT), &at)
    }

    /// Records a container before it starts, so that the guard finds it without the engine. Does
    /// nothing on a node that has never had a guard.
    pub(super) fn enrol(&self, id: &str, volumes: &[OwnedVolume]) -> io::Result<()> {
        let roster = self.0.join(ROSTER);
        if volumes.is_empty() || !roster.exists() {
            return Ok(());
        }

        if self.was_killed(id) {
            fs::remove_file(roster.join(id).with_extension(KILLED))?;
        }
        write(&roster.join(id), &volumes)
    }

    /// Updates the roster from a listing of the engine.
    pub(super) fn set_roster(&self, listed: &BTreeMap<String, Vec<OwnedVolume>>) -> io::Result<()> {
        for entry in fs::read_dir(self.0.join(ROSTER))?.flatten() {
            let path = entry.path();
            let id = path.file_stem().unwrap_or_default().to_string_lossy();
            let age = entry.metadata().and_then(|metadata| metadata.modified());
            let age = age.ok().and_then(|at| at.elapsed().ok());

            if !listed.contains_key(&*id) && age > Some(ROSTER_GRACE) {
                fs::remove_file(&path)?;
            }
        }

        for (id, volumes) in listed {
            if !self.0.join(ROSTER).join(id).exists() {
                self.enrol(id, volumes)?;
            }
        }
        fs::write(self.0.join(ROSTER_IS_FULL), "")
    }

    pub(super) fn has_full_roster(&self) -> bool {
        self.0.join(ROSTER_IS_FULL).exists()
    }

    /// Returns the IDs of the containers that mount one of the volumes, and belong to its owner.
    pub(super) fn containers_on(&self, volumes: &[OwnedVolume]) -> io::Result<Vec<String>> {
        let entries = match fs::read_dir(self.0.join(ROSTER)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };

        let mut containers = Vec::new();
        for entry in entries {
            let path = entry?.path();
            let mounted: Vec<OwnedVolume> = read(&path).unwrap_or_default();

            if path.extension().is_none() && mounted.iter().any(|volume| volumes.contains(volume)) {
                containers.extend(path.file_name().map(|id| id.to_string_lossy().into_owned()));
            }
        }
        Ok(containers)
    }

    pub(super) fn mark_killed(&self, id: &str) -> io::Result<()> {
        fs::write(self.0.join(ROSTER).join(id).with_extension(KILLED), "")
    }

    pub(super) fn was_killed(&self, id: &str) -> bool {
        self.0.join(ROSTER).join(id).with_extension(KILLED).exists()
    }
}

fn read<T: DeserializeOwned>(path: &Path) -> Option<T> {
    serde_json::from_slice(&fs::read(path).ok()?).ok()
}

fn write(path: &Path, value: &impl Serialize) -> io::Result<()> {
    let partial = path.with_extension(format!("{:?}", std::thread::current().id()));
    fs::write(&partial, serde_json::to_vec(value)?)?;
    fs::rename(partial, path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lease_covers_only_containers_of_its_deployment() {
        let directory = tempfile::tempdir().unwrap();
        let folder = GuardFolder::below(directory.path());
        folder.create().unwrap();

        let of = |deployment: &str| [(deployment.into(), "jaco_shop_db".to_owned())];
        folder.enrol("a1", &of("shop")).unwrap();
        folder.mark_killed("a1").unwrap();

        assert_eq!(folder.containers_on(&of("shop")).unwrap(), ["a1"]);
        assert!(folder.containers_on(&of("blog")).unwrap().is_empty());
    }
}
