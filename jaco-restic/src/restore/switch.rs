//! Replaces a volume's data with the prepared tree. Every step can be repeated after a crash.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use jaco_core::ports::volume_worker::wire::PREPARED_TREE;
use jaco_core::ports::volume_worker::{JobFailure, JobFailureKind};
use rustix::fs::{AtFlags, CWD, utimensat};

use super::flush::flush;
use super::place::{Phase, PreparedRecord, VolumePlace, exchange, inode, names_in, sync_directory};
use super::unpack::set_metadata;
use crate::failure::{IoContext, JobResult, Warnings};
use crate::tree::{Entry, Stat, attributes};

impl VolumePlace {
    /// Replaces the volume's data with the tree that is prepared for a snapshot.
    pub(crate) fn switch(&self, snapshot: &str, warnings: &Warnings) -> JobResult<()> {
        let record = self.record()?.filter(|record| record.snapshot == snapshot);
        let record = record.ok_or_else(|| not_prepared(snapshot))?;

        if record.is_in_volume {
            self.move_into_volume(record)
        } else {
            self.exchange_with_volume(&record, warnings)
        }
    }

    /// Changes the ID of the prepared tree, and lets containers reach that tree.
    pub(crate) fn relabel(&self, from: &str, to: &str) -> JobResult<()> {
        let record = self.record()?.filter(|record| record.snapshot == from);
        let mut record = record.ok_or_else(|| not_prepared(from))?;

        // A container could replace a tree inside the volume with a link to a path of the host.
        if record.is_in_volume {
            let message = "no log can be replayed next to this volume, since its directory cannot \
                           be replaced in one step";
            return Err(JobFailure::new(JobFailureKind::NoRoom, message));
        }

        // An engine with `userns-remap` resolves the source of a mount as the containers' root.
        if self.prepared_tree(&record).is_some() {
            fs::set_permissions(self.stage(false).directory, Permissions::from_mode(0o711))
                .or_cannot("open", Path::new(PREPARED_TREE))?;
        }
        to.clone_into(&mut record.snapshot);
        self.write_record(&record)
    }

    fn exchange_with_volume(&self, record: &PreparedRecord, warnings: &Warnings) -> JobResult<()> {
        let root = Path::new("");
        if inode(&self.data) != Some(record.inode) {
            exchange(&self.require_tree(record)?, &self.data).or_cannot("replace", root)?;
        }

        // XFS sets the time of a directory that is exchanged with one of another parent.
        let stage = self.stage(false);
        if stage.directory.exists() {
            self.restore_root_time(record)?;
        }

        // The old data may go only once the exchange is on disk.
        sync_directory(&self.home).or_cannot("replace", root)?;
        if let Err(failure) = stage.remove() {
            warnings.add(format!("the volume's old data remains on disk: {failure}"));
        }
        Ok(())
    }

    /// Moves the entries of the tree into the volume one by one.
    fn move_into_volume(&self, mut record: PreparedRecord) -> JobResult<()> {
        if record.phase == Phase::Prepared {
            self.require_tree(&record)?;
            self.remove_data()?;
            flush(&self.data)?;

            record.phase = Phase::Moving;
            self.write_record(&record)?;
        }

        if record.phase == Phase::Moving {
            let root = Path::new("");
            let stage = self.stage(true);
            if inode(&stage.tree()) == Some(record.inode) {
                self.take_over(&stage.tree()).or_cannot("fill", root)?;
                flush(&self.data)?;
            }
            stage.remove()?;

            self.restore_root_time(&record)?;
            flush(&self.data)?;

            record.phase = Phase::Moved;
            self.write_record(&record)?;
        }
        Ok(())
    }

    /// Gives the volume's root the entries and the metadata of `tree`.
    fn take_over(&self, tree: &Path) -> io::Result<()> {
        for name in names_in(tree)? {
            fs::rename(tree.join(&name), self.data.join(&name))?;
        }

        let mut root = Entry::new(PathBuf::new(), Stat::new(&fs::metadata(tree)?, 0));
        root.attributes = attributes::of_path(tree)?;
        attributes::clear(&self.data);
        set_metadata(&self.data, &root)
    }

    fn restore_root_time(&self, record: &PreparedRecord) -> JobResult<()> {
        let times = record.modified.to_timestamps();
        let set = utimensat(CWD, &self.data, &times, AtFlags::empty());
        set.or_cannot("set the time of", Path::new(""))
    }

    fn require_tree(&self, record: &PreparedRecord) -> JobResult<PathBuf> {
        let tree = self.prepared_tree(record);
        tree.ok_or_else(|| not_prepared(&record.snapshot))
    }
}

fn not_prepared(snapshot: &str) -> JobFailure {
    let message = format!("snapshot {snapshot:.8} is not prepared on this node");
    JobFailure::new(JobFailureKind::NotPrepared, message)
}
