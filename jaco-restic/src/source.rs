//! The files of a volume as the input of a snapshot.

use std::fs::File;
use std::io::{Cursor, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustic_core::jiff::Timestamp;
use rustic_core::repofile::{Metadata, Node, NodeType};
use rustic_core::{
    Excludes, LocalSource, LocalSourceFilterOptions, LocalSourceSaveOptions, ReadSource,
    ReadSourceEntry, ReadSourceOpen, RusticResult,
};
use sha2::{Digest, Sha256};

/// The name of the volume's root in a snapshot, and below the worker's directory.
pub(crate) const VOLUME: &str = "volume";
/// The name of the deployment's description in a snapshot.
pub(crate) const DEPLOYMENT: &str = "deployment.json";

/// An upper bound for the resolution of file times.
const TICK: Duration = Duration::from_millis(20);
/// An upper bound for the time until the kernel writes a changed page to disk.
const WRITEBACK: Duration = Duration::from_secs(60);

/// A volume, and the description of its deployment.
pub(crate) struct VolumeSource {
    directory: PathBuf,
    files: LocalSource,
    deployment: Option<String>,
    /// A hash of the metadata of all entries so far.
    seen: Arc<Mutex<Sha256>>,
}

/// The contents of an entry.
pub(crate) enum EntryContents {
    File(<LocalSource as ReadSource>::Open, Box<Metadata>),
    Text(String),
}

impl VolumeSource {
    pub(crate) fn new(directory: &Path, deployment: Option<String>) -> RusticResult<Self> {
        let files = LocalSource::new(
            LocalSourceSaveOptions::default(),
            &Excludes::default(),
            &LocalSourceFilterOptions::default(),
            &[directory],
        )?;
        Ok(Self {
            directory: directory.to_owned(),
            files,
            deployment,
            seen: Arc::default(),
        })
    }

    /// Returns true if every entry is still as the snapshot found it. The snapshot then shows the
    /// volume at one moment, whether or not its containers were really paused.
    pub(crate) fn is_unchanged(&self) -> RusticResult<bool> {
        let mut now = Sha256::new();
        for entry in self.files.entries() {
            let entry = entry?;
            add(&mut now, &entry.path, &entry.node.meta);
        }
        Ok(now.finalize() == self.seen.lock().clone().finalize())
    }
}

fn add(hash: &mut Sha256, path: &Path, metadata: &Metadata) {
    hash.update(path.as_os_str().as_encoded_bytes());
    hash.update(
        metadata
            .ctime
            .unwrap_or_default()
            .as_nanosecond()
            .to_be_bytes(),
    );
    hash.update(metadata.size.to_be_bytes());
}

impl ReadSource for VolumeSource {
    type Open = EntryContents;
    type Iter = Box<dyn Iterator<Item = RusticResult<ReadSourceEntry<EntryContents>>> + Send>;

    fn size(&self) -> RusticResult<Option<u64>> {
        Ok(None)
    }

    fn entries(&self) -> Self::Iter {
        let description = self.deployment.clone().map(|text| {
            let metadata = Metadata {
                mode: Some(0o600),
                size: text.len() as u64,
                // A new time keeps it from being taken over from the previous snapshot.
                mtime: Some(Timestamp::now()),
                ..Metadata::default()
            };
            Ok(ReadSourceEntry {
                path: DEPLOYMENT.into(),
                node: Node::new_node(DEPLOYMENT.as_ref(), NodeType::File, metadata),
                open: Some(EntryContents::Text(text)),
            })
        });
        let (directory, seen) = (self.directory.clone(), Arc::clone(&self.seen));
        let files = self.files.entries().map(move |entry| {
            let ReadSourceEntry { path, node, open } = entry?;
            add(&mut seen.lock(), &path, &node.meta);
            Ok(ReadSourceEntry {
                path: path.strip_prefix(&directory).unwrap_or(&path).to_owned(),
                open: open.map(|it| EntryContents::File(it, Box::new(node.meta.clone()))),
                node,
            })
        });
        Box::new(description.into_iter().chain(files))
    }
}

impl ReadSourceOpen for EntryContents {
    type Reader = Box<dyn Read + Send>;

    fn open(self) -> RusticResult<Self::Reader> {
        match self {
            Self::Text(text) => Ok(Box::new(Cursor::new(text))),
            Self::File(file, metadata) => {
                let file = file.open()?;
                settle(&file, metadata.ctime.unwrap_or_default());
                // The recorded size must be that of the contents, even if the file is changing.
                Ok(Box::new(file.chain(std::io::repeat(0)).take(metadata.size)))
            }
        }
    }
}

/// Ensures that any write which the coming read misses changes the file's time. The next snapshot
/// skips the file if that time is the same.
fn settle(file: &File, changed_at: Timestamp) {
    let age = Timestamp::now().duration_since(changed_at).unsigned_abs();
    if age < TICK {
        std::thread::sleep(TICK);
    }
    // A write through a memory map changes the time only if its page was clean. A failure here is
    // one of the disk, which the read reports.
    if age < WRITEBACK {
        drop(file.sync_data());
    }
}
