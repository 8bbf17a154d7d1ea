//! A file system in memory that can lose what was not synced.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;

use jaco_daemon::ports::{FileOwnership, FileSystem};
use parking_lot::Mutex;

/// Files by path. Directories exist implicitly. As with a journal, the sync of one directory
/// makes all earlier changes of names durable.
#[derive(Default)]
pub struct FakeFileSystem(Mutex<FileNames>);

#[derive(Default)]
struct FileNames {
    current: BTreeMap<String, Arc<Mutex<FileContents>>>,
    synced: BTreeMap<String, Arc<Mutex<FileContents>>>,
}

#[derive(Default)]
struct FileContents {
    current: Vec<u8>,
    synced: Vec<u8>,
}

impl FakeFileSystem {
    /// Drops the contents that were not synced. New names may have reached the disk without them.
    pub fn lose_power(&self, keeps_names: bool) {
        let names = &mut *self.0.lock();
        if keeps_names {
            names.synced.clone_from(&names.current);
        } else {
            names.current.clone_from(&names.synced);
        }

        for file in names.current.values() {
            let contents = &mut *file.lock();
            contents.current.clone_from(&contents.synced);
        }
    }
}

impl FileNames {
    /// Returns the name of the file at `root`, or those of all files below it.
    fn tree(&self, root: &str) -> Vec<String> {
        let later = self
            .current
            .range::<str, _>((Bound::Included(root), Bound::Unbounded));
        later
            .map(|(name, _)| name)
            .take_while(|name| name.starts_with(root))
            .filter(|name| name.len() == root.len() || name[root.len()..].starts_with('/'))
            .cloned()
            .collect()
    }
}

fn text(path: &Path) -> &str {
    path.to_str()
        .expect("paths of tests are UTF-8")
        .trim_end_matches('/')
}

impl FileSystem for FakeFileSystem {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let names = self.0.lock();
        let file = names
            .current
            .get(text(path))
            .ok_or(io::ErrorKind::NotFound)?;
        Ok(file.lock().current.clone())
    }

    fn list(&self, directory: &Path) -> Vec<String> {
        let root = text(directory);
        let tree = self.0.lock().tree(root);
        let names: BTreeSet<&str> = tree
            .iter()
            .filter_map(|name| name[root.len()..].split('/').nth(1))
            .collect();
        names.into_iter().map(str::to_owned).collect()
    }

    fn ownership(&self, path: &Path) -> Option<FileOwnership> {
        let exists = self.0.lock().current.contains_key(text(path));
        exists.then(|| FileOwnership::new(0, 0o600))
    }

    fn create_directory(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn restrict(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let mut names = self.0.lock();
        let file = names.current.entry(text(path).to_owned()).or_default();
        file.lock().current = bytes.to_vec();
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut names = self.0.lock();
        let tree = names.tree(text(from));
        if tree.is_empty() {
            return Err(io::ErrorKind::NotFound.into());
        }

        for name in tree {
            let file = names.current.remove(&name).expect("it was just listed");
            names
                .current
                .insert(name.replacen(text(from), text(to), 1), file);
        }
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut names = self.0.lock();
        for name in names.tree(text(path)) {
            names.current.remove(&name);
        }
        Ok(())
    }

    fn sync(&self, path: &Path) -> io::Result<()> {
        let names = &mut *self.0.lock();
        if let Some(file) = names.current.get(text(path)) {
            let contents = &mut *file.lock();
            contents.synced.clone_from(&contents.current);
        } else {
            names.synced.clone_from(&names.current);
        }
        Ok(())
    }
}
