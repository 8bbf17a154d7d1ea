//! Cuts files into chunks at places that depend on their contents, so that an insertion changes
//! only the chunks around it.
//!
//! A chunk ends where the low bits of the Rabin fingerprint of its last 64 bytes are zero.

use std::io::{self, Read};
use std::sync::LazyLock;

use super::id::Id;
use super::polynomial::{DEGREE, remainder};

/// The sizes of chunks are a quarter of restic's, since databases change single pages of large
/// files.
pub(crate) const MIN_CHUNK: usize = 128 << 10;
pub(super) const MAX_CHUNK: usize = 2 << 20;
/// The mean distance between the places at which a chunk can end.
pub(super) const CUT_DISTANCE: usize = 256 << 10;

const WINDOW: usize = 64;
/// Each step of a fingerprint waits for the previous one, so several stretches are scanned at once.
const LANES: usize = 4;
const LANE_BYTES: usize = 4 << 10;
/// The bytes that are read at a time.
const READ_BYTES: usize = 2 * MAX_CHUNK;

/// The ID of the chunks into which a long run of zeros is cut.
pub(crate) static ZERO_CHUNK: LazyLock<Id> = LazyLock::new(|| Id::of(&vec![0; MIN_CHUNK]));

/// The tables for the polynomial of one repository.
pub(crate) struct Chunker {
    /// The share of a byte in the fingerprint when it has just left the window.
    leaving: [u64; 256],
    /// The value that reduces a fingerprint, by the bits that exceed the degree.
    reduction: [u64; 256],
}

impl Chunker {
    pub(super) fn new(polynomial: u64) -> Self {
        let shift = |value: u64, _| remainder(u128::from(value) << 8, polynomial);

        Self {
            leaving: std::array::from_fn(|byte| (0..WINDOW).fold(byte as u64, shift)),
            reduction: std::array::from_fn(|excess| {
                let excess = (excess as u64) << DEGREE;
                remainder(excess.into(), polynomial) | excess
            }),
        }
    }

    /// Returns the chunks of `input`, which has about `size` bytes.
    pub(crate) fn chunks<R: Read>(&self, input: R, size: u64) -> Chunks<'_, R> {
        Chunks {
            chunker: self,
            input: Some(input),
            buffer: Vec::with_capacity((size as usize).min(READ_BYTES + MAX_CHUNK)),
            start: 0,
        }
    }

    /// Returns the length of the first chunk of `data`.
    fn cut(&self, data: &[u8]) -> usize {
        let end = data.len().min(MAX_CHUNK);

        let mut start = MIN_CHUNK;
        while start < end {
            let stop = end.min(start + LANES * LANE_BYTES);
            let stretch = &data[start - WINDOW..stop];
            let may_have_cut = stretch.try_into().map_or(true, |full| self.has_cut(full));
            if may_have_cut && let Some(offset) = self.find_cut(stretch) {
                return start + offset;
            }
            start = stop;
        }
        end
    }

    /// Returns the first place to cut, counted from the end of the stretch's first window.
    fn find_cut(&self, stretch: &[u8]) -> Option<usize> {
        let mut fingerprint = self.fingerprint(&stretch[..WINDOW]);
        let mut steps = stretch.iter().zip(&stretch[WINDOW..]);
        steps.position(|(&old, &new)| {
            let is_found = is_cut(fingerprint);
            fingerprint = self.slide(fingerprint, old, new);
            is_found
        })
    }

    /// Returns true if [`Self::find_cut`] would succeed, in a fraction of its time.
    fn has_cut(&self, stretch: &[u8; WINDOW + LANES * LANE_BYTES]) -> bool {
        let first = |lane: usize| self.fingerprint(&stretch[lane * LANE_BYTES..][..WINDOW]);
        let mut fingerprints: [u64; LANES] = std::array::from_fn(first);

        for offset in 0..LANE_BYTES {
            for (lane, fingerprint) in fingerprints.iter_mut().enumerate() {
                if is_cut(*fingerprint) {
                    return true;
                }
                let old = lane * LANE_BYTES + offset;
                *fingerprint = self.slide(*fingerprint, stretch[old], stretch[old + WINDOW]);
            }
        }
        false
    }

    fn fingerprint(&self, window: &[u8]) -> u64 {
        let append = |fingerprint, &byte| self.slide(fingerprint, 0, byte);
        window.iter().fold(0, append)
    }

    #[inline]
    fn slide(&self, fingerprint: u64, old: u8, new: u8) -> u64 {
        let excess = (fingerprint >> (DEGREE - 8)) as u8;
        let shifted = fingerprint << 8 | u64::from(new);
        shifted ^ self.leaving[usize::from(old)] ^ self.reduction[usize::from(excess)]
    }
}

#[inline]
fn is_cut(fingerprint: u64) -> bool {
    fingerprint.is_multiple_of(CUT_DISTANCE as u64)
}

/// The chunks of a file.
pub(crate) struct Chunks<'a, R> {
    chunker: &'a Chunker,
    /// `None` once its end is reached.
    input: Option<R>,
    buffer: Vec<u8>,
    /// The start of the next chunk in the buffer.
    start: usize,
}

impl<R: Read> Chunks<'_, R> {
    fn fill(&mut self) -> io::Result<()> {
        let is_short = self.buffer.len() - self.start < MAX_CHUNK;
        let Some(mut input) = self.input.take_if(|_| is_short) else {
            return Ok(());
        };

        self.buffer.drain(..std::mem::take(&mut self.start));
        let mut limited = input.by_ref().take(READ_BYTES as u64);
        if limited.read_to_end(&mut self.buffer)? == READ_BYTES {
            self.input = Some(input);
        }
        Ok(())
    }
}

impl<R: Read> Iterator for Chunks<'_, R> {
    type Item = io::Result<Vec<u8>>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Err(error) = self.fill() {
            return Some(Err(error));
        }

        let rest = &self.buffer[self.start..];
        let chunk = &rest[..self.chunker.cut(rest)];
        self.start += chunk.len();
        (!chunk.is_empty()).then(|| Ok(chunk.to_vec()))
    }
}

/// Returns true if all bytes are zero.
pub(crate) fn is_zero(data: &[u8]) -> bool {
    static ZEROS: [u8; 4096] = [0; 4096];

    let mut blocks = data.chunks(ZEROS.len());
    blocks.all(|block| *block == ZEROS[..block.len()])
}
