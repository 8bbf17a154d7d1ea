//! Reads a tree back, and compares it with a snapshot.

use std::collections::HashMap;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;

use jaco_core::ports::volume_worker::JobFailure;

use super::pieces::{LastFile, Piece, batches, pieces};
use super::plan::{Source, UnpackPlan};
use crate::failure::{IoContext, JobResult, Warnings, shown};
use crate::format::chunker::is_zero;
use crate::format::id::Id;
use crate::parallel;
use crate::tree::{Entry, Stat, attributes, walk};

/// Fails unless a tree has exactly the planned entries. Differences in extended attributes are
/// warnings, since not every file system can store all of them.
///
/// The contents of files from an earlier tree are not read again.
pub(super) fn verify(root: &Path, plan: &UnpackPlan<'_>, warnings: &Warnings) -> JobResult<()> {
    verify_metadata(root, plan)?;

    parallel::for_each(plan.entries.iter(), |entry| {
        verify_attributes(root, entry, warnings)
    })?;
    parallel::for_each(batches(plan.new_files().flat_map(pieces)), |batch| {
        verify_contents(root, &batch)
    })
}

fn verify_metadata(root: &Path, plan: &UnpackPlan<'_>) -> JobResult<()> {
    let mut expected = plan.iter().enumerate();
    let mut first_names = HashMap::new();
    walk(root, |path, stat| {
        let (position, (entry, source)) = match expected.next() {
            Some(next @ (_, (entry, _))) if entry.path == path => next,
            Some((_, (entry, _))) if entry.path < path => return Err(missing(entry)),
            _ => return Err(differs(&path, "is not in the snapshot")),
        };

        if let Some(property) = difference(&stat, &entry.stat) {
            return Err(differs(&path, &format!("has another {property}")));
        }
        if stat.is_symlink() {
            let target = fs::read_link(root.join(&path)).or_cannot("read", &path)?;
            if target.as_os_str() != entry.target.as_os_str() {
                return Err(differs(&path, "has another target"));
            }
        }

        let first_name = match stat.links {
            0 | 1 => position,
            _ => *first_names.entry(stat.identity()).or_insert(position),
        };
        match source {
            Source::Link(first) if first == first_name => Ok(()),
            Source::New | Source::Earlier(_) if position == first_name => Ok(()),
            _ => Err(differs(&path, "has other hard links")),
        }
    })?;

    expected
        .next()
        .map_or(Ok(()), |(_, (entry, _))| Err(missing(entry)))
}

/// Returns the name of the first property that differs.
fn difference(found: &Stat, wanted: &Stat) -> Option<&'static str> {
    let comparisons = [
        ("type", found.kind() == wanted.kind()),
        ("mode", found.mode == wanted.mode || found.is_symlink()),
        ("owner", found.uid == wanted.uid),
        ("group", found.gid == wanted.gid),
        ("size", found.size == wanted.size),
        ("device number", found.device == wanted.device),
        (
            "modification time",
            found.modified.represents(wanted.modified),
        ),
    ];
    let different = comparisons.into_iter().find(|(_, is_equal)| !is_equal);
    different.map(|(property, _)| property)
}

fn verify_attributes(root: &Path, entry: &Entry, warnings: &Warnings) -> JobResult<()> {
    let found = attributes::of_path(&root.join(&entry.path)).or_cannot("read", &entry.path)?;

    for wanted in entry
        .attributes
        .iter()
        .filter(|wanted| !found.contains(wanted))
    {
        warnings.add(format!(
            "the attribute {:?} of {} could not be restored",
            wanted.name,
            shown(&entry.path)
        ));
    }
    for extra in found {
        if !entry
            .attributes
            .iter()
            .any(|wanted| wanted.name == extra.name)
        {
            warnings.add(format!(
                "{} has the attribute {:?}, which is not in the snapshot",
                shown(&entry.path),
                extra.name
            ));
        }
    }
    Ok(())
}

fn verify_contents<'a>(root: &'a Path, batch: &[Piece<'a>]) -> JobResult<()> {
    let mut files = LastFile::for_reading(root);
    let mut data = Vec::new();
    for piece in batch {
        data.resize(piece.chunk.length as usize, 0);
        let read = files
            .get(piece.path)?
            .read_exact_at(&mut data, piece.offset);
        read.or_cannot("read", piece.path)?;

        let is_equal = if piece.is_hole() {
            is_zero(&data)
        } else {
            Id::of(&data) == piece.chunk.id
        };
        if !is_equal {
            return Err(differs(piece.path, "has other contents"));
        }
    }
    Ok(())
}

fn missing(entry: &Entry) -> JobFailure {
    differs(&entry.path, "is missing")
}

fn differs(path: &Path, how: &str) -> JobFailure {
    let path = shown(path);
    JobFailure::other(format!(
        "the restored files differ from the snapshot: {path} {how}"
    ))
}
