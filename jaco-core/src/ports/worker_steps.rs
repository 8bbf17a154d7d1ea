//! The steps of the worker that copies volumes, and its calls to the files of a repository.

use serde::{Deserialize, Serialize};

use crate::cluster::volume_copies::VolumeSnapshot;
use crate::time::Timestamp;

/// An operation on the files of a store. Paths start with `<deployment>/<volume>`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileCall {
    /// Lists the files below a folder, at any depth. A missing folder is empty.
    List(String),
    /// Lists the folders in a folder, or at the top of the store if the path is empty.
    Folders(String),
    /// Reads a file, or the given offset and length of it.
    Read(String, Option<(u64, u32)>),
    /// Writes a file durably, and either completely or not at all.
    Write(String),
    /// Removes a file if it exists.
    Remove(String),
}

impl FileCall {
    /// Returns the path, unless it could lead out of the store.
    pub fn path(&self) -> Option<&str> {
        let (Self::List(path)
        | Self::Folders(path)
        | Self::Read(path, _)
        | Self::Write(path)
        | Self::Remove(path)) = self;
        let is_plain = |name: &str| {
            name.starts_with(|c: char| c.is_ascii_alphanumeric())
                && (name.chars()).all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c))
        };
        let is_top = matches!(self, Self::Folders(_)) && path.is_empty();
        (is_top || path.split('/').all(is_plain)).then_some(path)
    }

    /// Returns the deployment and the volume of the repository that the path is in.
    pub fn repository(&self) -> Option<(&str, &str)> {
        let mut names = self.path()?.split('/');
        names.next().zip(names.next())
    }

    /// Returns true if the call changes a file.
    pub fn is_change(&self) -> bool {
        matches!(self, Self::Write(_) | Self::Remove(_))
    }
}

/// One step of a worker, on the repository and the mount of one volume.
#[derive(Clone, Serialize, Deserialize)]
pub struct WorkerRequest {
    pub deployment: String,
    pub volume: String,
    /// The password from which the repository's key is derived.
    pub password: String,
    /// True for the store. Other programs can open its repositories, and several nodes may write.
    pub is_shared: bool,
    pub step: WorkerStep,
}

/// The steps of a worker.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WorkerStep {
    /// Uploads what has changed, and prepares a snapshot that is not visible yet.
    Capture {
        /// If true, fails unless the files stay unchanged throughout.
        is_still: bool,
        at: Timestamp,
        origin: String,
        is_replaced: bool,
        /// The contents of `deployment.json`.
        deployment: Option<String>,
    },
    /// Makes the last prepared snapshot visible, and returns it.
    Commit,
    /// Returns all snapshots.
    List,
    /// Removes snapshots, and the data that only they used.
    Forget(Vec<String>),
    /// Makes the volume equal to a snapshot.
    Restore {
        id: String,
        /// Ignored, since equal sizes and times do not prove equal contents.
        trusts_times: bool,
    },
    /// Reads the volume back, and fails unless it is equal to a snapshot.
    Compare(String),
    /// Returns `deployment.json` of a snapshot.
    Deployment(String),
}

/// The result of a worker's step.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct WorkerReply {
    pub snapshots: Vec<VolumeSnapshot>,
    pub deployment: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_stay_inside_the_store() {
        let call = |path: &str| FileCall::Write(path.to_owned());
        assert_eq!(
            call("shop/db/data/ab/ab12").repository(),
            Some(("shop", "db"))
        );
        for path in [
            "",
            "/etc",
            "shop/../raft",
            "shop//db",
            "shop/.db",
            "shop/db/a b",
        ] {
            assert_eq!(call(path).path(), None, "{path}");
        }
    }
}
