//! Removes damaged files from a repository, and keeps the intact blobs in them.

use super::folder::FileKind;
use super::index::{Index, Pack, PackState};
use super::{BlobWriter, Repository};
use crate::failure::{JobResult, unless_damaged};
use crate::format::id::Id;
use crate::format::pack::PackedBlob;
use crate::parallel;

/// Checks the hash of every file, and removes the damaged ones. Returns their number, including
/// that of missing packs.
pub(crate) fn repair(repository: &mut Repository) -> JobResult<u64> {
    let mut count = u64::from(repository.config.is_none());
    for kind in [FileKind::Snapshot, FileKind::Key] {
        for (id, _) in repository.folder.list(kind)? {
            if !is_intact(repository, kind, id)? {
                repository.folder.remove(kind, id)?;
                count += 1;
            }
        }
    }
    repository.make_writable()?;

    let mut index = Index::load(repository)?;
    let damaged = parallel::map(index.packs(), |pack| {
        Ok((!is_intact(repository, FileKind::Pack, pack.id)?).then_some(pack.id))
    })?;
    let damaged: Vec<Id> = damaged.into_iter().flatten().collect();
    index.set_state(&damaged, PackState::Damaged);

    heal(repository, &mut index)?;
    index.save(repository)?;
    Ok(count + index.lost_files + damaged.len() as u64)
}

/// Deletes the packs that count as damaged, after copying their intact blobs to new packs.
pub(crate) fn heal(repository: &Repository, index: &mut Index) -> JobResult<()> {
    let suspects = index
        .packs()
        .filter(|pack| pack.state == PackState::Damaged);
    let mut intact = Vec::new();
    let mut damaged = Vec::new();
    for pack in suspects {
        // A wrong size or a failed read may have been a passing fault of the store.
        if !pack.blobs.is_empty() && is_intact(repository, FileKind::Pack, pack.id)? {
            intact.push(pack.id);
        } else {
            damaged.push(pack.id);
        }
    }

    index.set_state(&intact, PackState::Live);
    copy_blobs(repository, index, &damaged, |index, _, blob| {
        !index.has(blob.kind, blob.id)
    })?;
    index.delete(repository, &damaged)
}

/// Copies the wanted blobs of packs to new ones. Leaves out damaged blobs, which would otherwise be
/// hidden in a pack with a correct hash.
pub(super) fn copy_blobs(
    repository: &Repository,
    index: &mut Index,
    packs: &[Id],
    is_wanted: impl Fn(&Index, &Pack, &PackedBlob) -> bool + Sync,
) -> JobResult<()> {
    let copied = BlobWriter::run(repository, index, |writer, index| {
        let sources = index.packs().filter(|pack| packs.contains(&pack.id));
        parallel::for_each(sources, |pack| {
            let bytes = unless_damaged(repository.folder.read(FileKind::Pack, pack.id))?;
            let bytes = bytes.unwrap_or_default();

            for blob in pack
                .blobs
                .iter()
                .filter(|blob| is_wanted(index, pack, blob))
            {
                if let Some(sealed) = bytes.get(blob.range())
                    && repository.key.decrypt(sealed).is_some()
                {
                    writer.append(*blob, sealed)?;
                }
            }
            Ok(())
        })
    });
    copied.map(drop)
}

fn is_intact(repository: &Repository, kind: FileKind, id: Id) -> JobResult<bool> {
    let bytes = unless_damaged(repository.folder.read(kind, id))?;
    Ok(bytes.is_some_and(|bytes| Id::of(&bytes) == id))
}
