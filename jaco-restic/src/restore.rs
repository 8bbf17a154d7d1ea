//! Restores a snapshot into a volume, and compares the two.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use rustic_core::repofile::Node;
use rustic_core::{
    IndexedFullStatus, LocalDestination, LsOptions, Repository, RestoreOptions, RusticResult,
};

use crate::source::VOLUME;
use crate::{AnyResult, warnings};

/// The volume in a snapshot.
pub(crate) struct SnapshotTree {
    repository: Repository<IndexedFullStatus>,
    root: Node,
    options: LsOptions,
}

impl SnapshotTree {
    pub(crate) fn new(repository: Repository<IndexedFullStatus>, id: &str) -> AnyResult<Self> {
        let root = repository.node_from_snapshot_path(id, |_| true)?;
        let options = LsOptions::default();
        Ok(Self {
            repository,
            root,
            options,
        })
    }

    fn entries(&self) -> RusticResult<impl Iterator<Item = RusticResult<(PathBuf, Node)>>> {
        let all = self.repository.ls(&self.root, &self.options)?;
        Ok(all.filter(|it| {
            it.as_ref()
                .map_or(true, |(path, _)| path.starts_with(VOLUME))
        }))
    }

    /// Makes the volume below `directory` equal to the snapshot, and writes it to disk. Files that
    /// are equal already stay as they are.
    pub(crate) fn restore(&self, directory: &Path, trusts_times: bool) -> AnyResult<()> {
        // The library cannot replace an existing hard link.
        for entry in self.entries()? {
            let (path, node) = entry?;
            if node.is_file() && node.meta.links > 1 && is_inside(directory, &path) {
                drop(fs::remove_file(directory.join(path)));
            }
        }
        let options = RestoreOptions::default()
            .delete(true)
            .numeric_id(true)
            .verify_existing(!trusts_times);
        let destination = destination(directory)?;
        let repository = &self.repository;
        let plan = repository.prepare_restore(&options, self.entries()?, &destination, false)?;
        repository.restore(plan, &options, self.entries()?, &destination)?;
        warnings::check()?;
        Ok(nix::unistd::syncfs(File::open(directory.join(VOLUME))?)?)
    }

    /// Fails unless the volume has exactly the snapshot's files, with the hashes that their
    /// contents had when the snapshot was taken.
    pub(crate) fn compare(&self, directory: &Path) -> AnyResult<()> {
        let options = RestoreOptions::default().verify_existing(true).delete(true);
        let (destination, entries) = (destination(directory)?, self.entries()?);
        let plan = (self.repository).prepare_restore(&options, entries, &destination, true)?;
        let (files, folders) = (plan.stats.files, plan.stats.dirs);
        match files.restore + files.modify + folders.restore + folders.additional {
            0 => warnings::check(),
            count => Err(format!("{count} restored files differ from the backup").into()),
        }
    }
}

/// Returns true if no symbolic link leads to the parent of `path`.
fn is_inside(directory: &Path, path: &Path) -> bool {
    let mut parents = path.ancestors().skip(1);
    parents.all(|it| fs::symlink_metadata(directory.join(it)).is_ok_and(|it| it.is_dir()))
}

fn destination(directory: &Path) -> RusticResult<LocalDestination> {
    LocalDestination::new(&directory.to_string_lossy(), false, false)
}
