//! Creates the entries of a snapshot in an empty directory.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt, PermissionsExt, lchown, symlink};
use std::path::Path;

use rustix::fs::{AtFlags, CWD, FileType, Mode, mknodat, utimensat};

use super::pieces::{LastFile, Piece, data_batches, data_runs, download};
use super::plan::{Source, UnpackPlan};
use crate::failure::{IoContext, JobResult};
use crate::format::id::Id;
use crate::parallel;
use crate::repository::BlobReader;
use crate::tree::{Entry, attributes};

/// The mode of an entry until its owner is set.
const PRIVATE: u32 = 0o700;

/// Unpacks into `root`, which must have no default ACL. The caller verifies the result.
///
/// Every name is created exclusively before anything is written, so no write can follow a symbolic
/// link or reach an existing file.
pub(super) fn unpack(root: &Path, plan: &UnpackPlan<'_>, reader: BlobReader<'_>) -> JobResult<()> {
    let below_root = plan.created().skip(1);
    let (directories, others): (Vec<_>, Vec<_>) =
        below_root.partition(|entry| entry.stat.is_directory());
    let create = |entry: &Entry| create(root, entry).or_cannot("create", &entry.path);
    directories.into_iter().try_for_each(create)?;
    parallel::for_each(others.into_iter(), create)?;

    for (entry, source) in plan.iter() {
        let original = match source {
            Source::New => continue,
            Source::Link(first) => root.join(&plan.entries[first].path),
            Source::Earlier(path) => plan.earlier_root.join(path),
        };
        fs::hard_link(original, root.join(&entry.path)).or_cannot("create", &entry.path)?;
    }

    parallel::for_each(data_batches(plan.new_files()), |batch| {
        write_batch(root, batch, plan, reader.without_hashing())
    })?;

    let inodes = plan
        .iter()
        .filter(|(_, source)| !matches!(source, Source::Link(_)));
    parallel::for_each(inodes, |(entry, _)| {
        set_metadata(&root.join(&entry.path), entry).or_cannot("set the metadata of", &entry.path)
    })
}

/// Gives `path` the owner, attributes, mode and time of an entry.
pub(crate) fn set_metadata(path: &Path, entry: &Entry) -> io::Result<()> {
    // A change of the owner clears the setuid bit and the capabilities, so it comes first.
    lchown(path, Some(entry.stat.uid), Some(entry.stat.gid))?;
    attributes::set(path, &entry.attributes);
    if !entry.stat.is_symlink() {
        fs::set_permissions(path, Permissions::from_mode(entry.stat.mode))?;
    }

    let times = entry.stat.modified.to_timestamps();
    Ok(utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?)
}

pub(super) fn create_private_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(PRIVATE).create(path)
}

/// Creates an entry. A regular file is one hole of its final size.
pub(crate) fn create(root: &Path, entry: &Entry) -> io::Result<()> {
    let path = root.join(&entry.path);
    match entry.stat.kind() {
        FileType::Directory => create_private_directory(&path),
        FileType::Symlink => symlink(&entry.target, path),
        FileType::RegularFile => {
            let mut options = File::options();
            options.write(true).create_new(true).mode(PRIVATE);
            options.open(path)?.set_len(entry.stat.size)
        }
        kind => {
            let mode = Mode::from_raw_mode(PRIVATE);
            Ok(mknodat(CWD, path, kind, mode, entry.stat.device)?)
        }
    }
}

fn write_batch<'a>(
    root: &'a Path,
    batch: Vec<Piece<'a>>,
    plan: &UnpackPlan<'a>,
    reader: BlobReader<'_>,
) -> JobResult<()> {
    let mut target = LastFile::for_writing(root);
    let mut write = |piece: Piece<'a>, data: &[u8]| {
        let file = target.get(piece.path)?;
        data_runs(piece.offset, data)
            .into_iter()
            .try_for_each(|run| {
                let offset = piece.offset + run.start as u64;
                file.write_all_at(&data[run], offset)
                    .or_cannot("write", piece.path)
            })
    };

    let mut earlier = LastFile::for_reading(plan.earlier_root);
    let mut remote = Vec::new();
    for piece in batch {
        let local = plan.local_chunks.get(&piece.chunk.id);
        match local.and_then(|local| read_local(&mut earlier, local)) {
            Some(data) => write(piece, &data)?,
            None => remote.push(piece),
        }
    }
    download(reader, &remote, write)
}

/// Returns a chunk from the earlier tree, if it is intact there.
fn read_local<'a>(earlier: &mut LastFile<'a>, piece: &Piece<'a>) -> Option<Vec<u8>> {
    let mut data = vec![0; piece.chunk.length as usize];
    let file = earlier.get(piece.path).ok()?;
    file.read_exact_at(&mut data, piece.offset).ok()?;

    (Id::of(&data) == piece.chunk.id).then_some(data)
}
