//! Fast hashes of the blocks in chunks, which show during a pause what has changed.
//!
//! The hash is GMAC with a random key that no container can read. It is several times faster
//! than SHA-256, and no container can construct a collision.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use aws_lc_rs::aead::{AES_128_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use parking_lot::Mutex;

use crate::format::crypto::random;
use crate::format::id::Id;
use crate::tree::Entry;

/// The size of a block, which is that of a database's page.
const BLOCK_BYTES: usize = 8 << 10;
/// Maximum number of chunks that have hashes. They cover about 200 GB, and take 250 MB.
const MAX_CHUNKS: usize = 500_000;

pub(crate) struct BlockHashes {
    key: LessSafeKey,
    by_chunk: Mutex<HashMap<Id, Arc<[u64]>>>,
}

impl BlockHashes {
    pub(super) fn new() -> Self {
        Self::with_key(&random())
    }

    pub(crate) fn with_key(key: &[u8; 16]) -> Self {
        let key = UnboundKey::new(&AES_128_GCM, key);

        Self {
            key: LessSafeKey::new(key.expect("the key has the right length")),
            by_chunk: Mutex::default(),
        }
    }

    pub(super) fn record(&self, id: Id, chunk: &[u8]) {
        let hashes = chunk.chunks(BLOCK_BYTES).map(|block| self.hash(block));
        let hashes = hashes.collect();

        let mut by_chunk = self.by_chunk.lock();
        if by_chunk.len() < MAX_CHUNKS {
            by_chunk.insert(id, hashes);
        }
    }

    /// Returns true if the blocks of a file have hashes.
    pub(super) fn covers(&self, entry: &Entry) -> bool {
        let by_chunk = self.by_chunk.lock();
        let mut chunks = entry.chunks.iter();
        chunks.len() > 0 && chunks.all(|chunk| by_chunk.contains_key(&chunk.id))
    }

    /// Returns the blocks in which `data` differs from a chunk of the same length, or `None` if
    /// that chunk has no hashes.
    pub(super) fn differences(&self, id: Id, data: &[u8]) -> Option<Vec<Range<usize>>> {
        let hashes = Arc::clone(self.by_chunk.lock().get(&id)?);

        let blocks = data.chunks(BLOCK_BYTES).zip(hashes.iter()).enumerate();
        let changed = blocks.filter(|(_, (block, hash))| self.hash(block) != **hash);
        let ranges = changed.map(|(number, (block, _))| {
            let start = number * BLOCK_BYTES;
            start..start + block.len()
        });
        Some(ranges.collect())
    }

    pub(crate) fn hash(&self, block: &[u8]) -> u64 {
        // Nothing is encrypted and no tag is revealed, so the nonce can be constant.
        let nonce = Nonce::assume_unique_for_key([0; NONCE_LEN]);
        let tag = self
            .key
            .seal_in_place_separate_tag(nonce, Aad::from(block), &mut []);
        let tag = tag.expect("a block is shorter than the cipher's limit");

        let start = tag.as_ref().first_chunk().expect("a tag has 16 bytes");
        u64::from_le_bytes(*start)
    }
}
