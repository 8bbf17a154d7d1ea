//! The files of a repository, in memory.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use jaco_core::ports::volume_copies::FileCall;
use jaco_core::ports::volume_worker::wire;
use jaco_restic::{CallError, FileCalls};
use parking_lot::Mutex;

/// The folder of the repository in the store.
pub(crate) const REPOSITORY: &str = "shop/db";

type Hook = Box<dyn FnMut(&FileCall) -> Result<(), CallError> + Send>;

#[derive(Default)]
pub(crate) struct MemoryStore {
    pub(crate) files: Mutex<BTreeMap<String, Vec<u8>>>,
    pub(crate) is_shared: bool,
    hook: Mutex<Option<Hook>>,
    traffic: Mutex<Traffic>,
}

/// The bytes of packs that were transferred.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    pub(crate) read: usize,
    pub(crate) written: usize,
}

impl MemoryStore {
    /// Creates a repository like that of a standby copy.
    pub(crate) fn on_node() -> Arc<Self> {
        Arc::default()
    }

    /// Creates a repository like that of backups.
    pub(crate) fn shared() -> Arc<Self> {
        Arc::new(Self {
            is_shared: true,
            ..Self::default()
        })
    }

    /// Runs `hook` before each call, which fails with it.
    pub(crate) fn before_calls(
        &self,
        hook: impl FnMut(&FileCall) -> Result<(), CallError> + Send + 'static,
    ) {
        *self.hook.lock() = Some(Box::new(hook));
    }

    pub(crate) fn remove_hook(&self) {
        *self.hook.lock() = None;
    }

    /// Returns the traffic since the last call.
    pub(crate) fn take_traffic(&self) -> Traffic {
        std::mem::take(&mut self.traffic.lock())
    }

    /// Returns the paths in a folder of the repository, from the smallest file to the largest.
    pub(crate) fn paths(&self, folder: &str) -> Vec<String> {
        let files = self.files.lock();
        let mut paths: Vec<String> = files.keys().cloned().collect();
        paths.retain(|path| path.starts_with(&format!("{REPOSITORY}/{folder}")));
        paths.sort_by_key(|path| files[path].len());
        paths
    }

    pub(crate) fn largest_pack(&self) -> String {
        self.paths("data").pop().unwrap()
    }

    pub(crate) fn size(&self) -> usize {
        self.files.lock().values().map(Vec::len).sum()
    }

    /// Changes one byte in the first half of a file.
    pub(crate) fn corrupt(&self, path: &str) {
        let mut files = self.files.lock();
        let file = files.get_mut(path).unwrap();
        let position = file.len() / 4;
        file[position] ^= 1;
    }

    /// Writes the files below a directory.
    pub(crate) fn export(&self, directory: &Path) {
        for (path, contents) in self.files.lock().iter() {
            let path = directory.join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, contents).unwrap();
        }
    }
}

impl FileCalls for MemoryStore {
    fn call(&self, call: FileCall, data: &[u8]) -> Result<Vec<u8>, CallError> {
        if let Some(hook) = self.hook.lock().as_mut() {
            hook(&call)?;
        }

        let is_pack = call.path().unwrap().contains("/data/");
        let mut files = self.files.lock();
        let answer = match call {
            FileCall::List(folder) | FileCall::Folders(folder) => {
                let below = files.iter().filter(|(path, _)| path.starts_with(&folder));
                let listing: Vec<_> = below.map(|(path, file)| (path, file.len())).collect();
                serde_json::to_vec(&listing).unwrap()
            }
            FileCall::Read(path, range) => {
                let file = files.get(&path).ok_or(CallError::Missing)?;
                let (offset, length) = range.unwrap_or((0, file.len() as u32));
                file[offset as usize..][..length as usize].to_vec()
            }
            FileCall::Write(path) if path.ends_with(wire::STREAM) => {
                files.entry(path).or_default().extend(data);
                Vec::new()
            }
            FileCall::Write(path) => {
                files.insert(path, data.to_vec());
                Vec::new()
            }
            FileCall::Remove(path) => {
                files.remove(&path);
                Vec::new()
            }
        };

        if is_pack {
            let mut traffic = self.traffic.lock();
            traffic.read += answer.len();
            traffic.written += data.len();
        }
        Ok(answer)
    }
}
