//! Removes snapshots, and the data that only they used.

use std::collections::HashSet;

use jiff::{SignedDuration, Timestamp};

use super::folder::FileKind;
use super::index::{Index, Pack, PackState};
use super::repair::{copy_blobs, heal};
use super::trees::parse_tree;
use super::{BlobReader, Repository, parse_snapshot_id};
use crate::failure::{JobResult, damaged, unless_damaged};
use crate::format::config::PACK_BYTES;
use crate::format::id::Id;
use crate::format::pack::{BlobKind, PackedBlob};

/// The unused data that a repository may have before packs are rewritten, in percent of the used.
const MAX_UNUSED_PERCENT: u64 = 15;
/// Number of small packs from which they are merged.
const MAX_SMALL_PACKS: usize = 32;
const SMALL_PACK_BYTES: u64 = PACK_BYTES as u64 / 4;
/// The time for which a shared repository keeps an unused pack. A backup of another node may be
/// about to use it.
const GRACE_PERIOD: SignedDuration = SignedDuration::from_hours(24);

/// The blobs that snapshots refer to.
struct UsedBlobs(HashSet<(BlobKind, Id)>);

impl UsedBlobs {
    /// Returns true if a blob is used, and readers take it from this pack.
    fn needs(&self, index: &Index, pack: &Pack, blob: &PackedBlob) -> bool {
        let place = index.place(blob.kind, blob.id);
        self.0.contains(&(blob.kind, blob.id)) && place.is_some_and(|(best, _)| best.id == pack.id)
    }
}

/// The packs that change, by what happens to them.
#[derive(Default)]
struct PrunePlan {
    /// Retired packs that a snapshot uses after all.
    revived: Vec<Id>,
    /// Packs whose used blobs are copied to new ones.
    rewritten: Vec<Id>,
    unused: Vec<Id>,
    /// Retired packs whose grace period is over.
    expired: Vec<Id>,
}

/// The bytes of the blobs in a pack.
struct PackUsage {
    id: Id,
    used: u64,
    unused: u64,
}

/// Removes the snapshots with `ids`, and then unused and damaged data.
pub(crate) fn prune(repository: &Repository, ids: &[String]) -> JobResult<()> {
    repository.require_unlocked()?;

    for id in ids {
        repository
            .folder
            .remove(FileKind::Snapshot, parse_snapshot_id(id)?)?;
    }

    // A snapshot is written after its index file, so the snapshots must be read first.
    let roots = root_trees(repository)?;
    let mut index = Index::load(repository)?;
    heal(repository, &mut index)?;
    let used = find_used(repository, &index, roots)?;

    let now = Timestamp::now();
    let mut plan = plan(&index, &used, now);
    if !repository.is_shared {
        // This comes before any write, for which the disk may have no room.
        index.delete(repository, &std::mem::take(&mut plan.unused))?;
    }
    copy_blobs(
        repository,
        &mut index,
        &plan.rewritten,
        |index, pack, blob| used.needs(index, pack, blob),
    )?;
    index.set_state(&plan.revived, PackState::Live);

    plan.unused.append(&mut plan.rewritten);
    if repository.is_shared {
        index.set_state(&plan.unused, PackState::Retired(now));
    } else {
        plan.expired.append(&mut plan.unused);
    }
    index.delete(repository, &plan.expired)?;

    index.merge_small_files();
    index.save(repository)
}

/// Returns the root tree of each snapshot. Fails if the store cannot deliver one, since its data
/// would count as unused.
fn root_trees(repository: &Repository) -> JobResult<Vec<Id>> {
    let mut roots = Vec::new();
    for (id, snapshot) in repository.snapshots()? {
        match unless_damaged(snapshot)? {
            Some(snapshot) => roots.push(snapshot.tree),
            None if repository.is_shared => {}
            None => repository.folder.remove(FileKind::Snapshot, id)?,
        }
    }
    Ok(roots)
}

/// Fails if a tree in the store is unreadable. It can be brought back, as from an older version in
/// a bucket, but not once the data that it lists has been deleted.
fn find_used(repository: &Repository, index: &Index, mut level: Vec<Id>) -> JobResult<UsedBlobs> {
    let reader = BlobReader::new(repository, index);
    let mut used = HashSet::new();
    while !level.is_empty() {
        let mut trees = std::mem::take(&mut level);
        trees.retain(|tree| used.insert((BlobKind::Tree, *tree)));

        reader.read_each(BlobKind::Tree, &trees, |_, json| {
            let json = match unless_damaged(json)? {
                Some(json) => json,
                None if repository.is_shared => {
                    return Err(damaged(
                        "an older backup has lost its list of files, so no data is deleted until \
                         that backup expires",
                    ));
                }
                None => return Ok(()),
            };

            for node in parse_tree(&json)? {
                let chunks = node.content.into_iter().flatten();
                used.extend(chunks.map(|id| (BlobKind::Data, id)));
                level.extend(node.subtree);
            }
            Ok(())
        })?;
    }
    Ok(UsedBlobs(used))
}

fn plan(index: &Index, used: &UsedBlobs, now: Timestamp) -> PrunePlan {
    let mut plan = PrunePlan::default();
    let mut kept = Vec::new();
    for pack in index.packs() {
        let usage = usage(index, used, pack);
        match pack.state {
            PackState::Live if usage.used == 0 => plan.unused.push(pack.id),
            PackState::Live => kept.push(usage),
            PackState::Retired(_) if usage.used > 0 => plan.revived.push(pack.id),
            PackState::Retired(since) if now.duration_since(since) > GRACE_PERIOD => {
                plan.expired.push(pack.id);
            }
            PackState::Retired(_) | PackState::Damaged => {}
        }
    }

    plan.rewritten = worth_rewriting(kept);
    plan
}

fn usage(index: &Index, used: &UsedBlobs, pack: &Pack) -> PackUsage {
    let mut usage = PackUsage {
        id: pack.id,
        used: 0,
        unused: 0,
    };
    for blob in &pack.blobs {
        if used.needs(index, pack, blob) {
            usage.used += u64::from(blob.length);
        } else {
            usage.unused += u64::from(blob.length);
        }
    }
    usage
}

/// Returns the emptiest packs until few enough bytes are unused, and the small ones if they are
/// many.
fn worth_rewriting(mut packs: Vec<PackUsage>) -> Vec<Id> {
    let is_small = |pack: &PackUsage| pack.used + pack.unused < SMALL_PACK_BYTES;
    let merges_small = packs.iter().filter(|pack| is_small(pack)).count() > MAX_SMALL_PACKS;

    let used: u64 = packs.iter().map(|pack| pack.used).sum();
    let mut unused: u64 = packs.iter().map(|pack| pack.unused).sum();

    packs.sort_by_key(|pack| pack.used * 1_000 / (pack.used + pack.unused));
    packs.retain(|pack| {
        let is_wasteful = pack.unused > 0 && unused * 100 > used * MAX_UNUSED_PERCENT;
        let is_rewritten = is_wasteful || merges_small && is_small(pack);
        if is_rewritten {
            unused -= pack.unused;
        }
        is_rewritten
    });
    packs.into_iter().map(|pack| pack.id).collect()
}
