//! Cuts a write-ahead log into pieces, and selects those of a replay.
//!
//! A stream has a folder for each day. Its first piece begins at the start of a segment, so the
//! earlier days can be removed. Pieces begin at a page, and therefore overlap.

use std::fmt;
use std::time::Duration;

use crate::cluster::wal_archive::WalStream;
use crate::time::Timestamp;

/// The size of a page of the log.
pub const PAGE_BYTES: u64 = 8_192;
/// Maximum size of a piece.
pub const MAX_PIECE_BYTES: u64 = 8 << 20;
/// The interval at which an idle database repeats its last page, as proof that nothing is missing.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);
/// The offset at which the header of a page has that page's position.
const ADDRESS_OFFSET: usize = 8;
const NOTE_PREFIX: &str = "note-";

/// A range of the log inside one segment. The name of its file has all of these fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WalPiece {
    /// All commits that were acknowledged before this time are below `head`.
    pub at: Timestamp,
    pub start: u64,
    pub end: u64,
    /// The position up to which the server had flushed its log.
    pub head: u64,
}

/// The pieces and notes of some days of a stream, oldest first.
#[derive(Clone, Debug, Default)]
pub struct WalFiles {
    pieces: Vec<WalPiece>,
    notes: Vec<Timestamp>,
}

/// The log that a replay gets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WalRange {
    /// The start of the first segment.
    pub start: u64,
    /// The position at which the replay ends.
    pub end: u64,
    /// The pieces in order. Each ends after the one before it, and leaves no gap.
    pub pieces: Vec<WalPiece>,
    /// They have all commits that were acknowledged before this time.
    pub complete_at: Timestamp,
}

/// Returns the name of the folder for the files of a time.
pub fn day(at: Timestamp) -> String {
    format!("{at:.10}")
}

/// Returns the file name of a note.
pub fn note_name(at: Timestamp) -> String {
    format!("{NOTE_PREFIX}{}", at.0)
}

/// Returns the pieces that extend a stream from `last` to `head`. Without new bytes, there is one
/// only if `is_forced`, or once a minute.
pub fn next(
    stream: &WalStream,
    last: Option<WalPiece>,
    (head, at): (u64, Timestamp),
    is_forced: bool,
) -> Vec<WalPiece> {
    let resume = last
        .map_or(head, |last| last.end)
        .min(head.saturating_sub(1));
    let mut start = match last.filter(|last| day(last.at) == day(at)) {
        None => stream.segment_start(resume),
        Some(last) if last.end == head && at < last.at + IDLE_INTERVAL && !is_forced => head,
        Some(_) => resume - resume % PAGE_BYTES,
    };

    let unit = stream.segment_bytes.min(MAX_PIECE_BYTES);
    let mut pieces = Vec::new();
    while start < head {
        let end = head.min((start - start % unit).saturating_add(unit));
        pieces.push(WalPiece {
            at,
            start,
            end,
            head,
        });
        start = end;
    }
    pieces
}

impl WalPiece {
    fn parse(name: &str) -> Option<Self> {
        let (at, positions) = name.split_once('-')?;
        let mut positions = positions.split('-');
        let mut position = || u64::from_str_radix(positions.next()?, 16).ok();

        let piece = Self {
            at: Timestamp(at.parse().ok()?),
            start: position()?,
            end: position()?,
            head: position()?,
        };
        (piece.start < piece.end).then_some(piece)
    }

    /// Returns its size in bytes.
    pub fn bytes(&self) -> u64 {
        self.end - self.start
    }

    /// Returns true if these are its bytes. PostgreSQL reuses the files of old segments, whose
    /// pages then have other positions. The pages after a switch of the segment are empty.
    pub fn matches(&self, bytes: &[u8]) -> bool {
        let positions = (self.start..).step_by(PAGE_BYTES as usize);
        let mut pages = bytes.chunks(PAGE_BYTES as usize).zip(positions);

        bytes.len() as u64 == self.bytes()
            && pages.all(|(page, position)| {
                let address = page.get(ADDRESS_OFFSET..).and_then(<[u8]>::first_chunk);
                address.is_some_and(|bytes| [0, position].contains(&u64::from_ne_bytes(*bytes)))
            })
    }
}

/// Writes the name of its file.
impl fmt::Display for WalPiece {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            at,
            start,
            end,
            head,
        } = self;

        write!(f, "{}-{start:X}-{end:X}-{head:X}", at.0)
    }
}

impl WalFiles {
    /// Adds the files of a day, by their names.
    pub fn add(&mut self, names: &[String]) {
        for name in names {
            let note = name.strip_prefix(NOTE_PREFIX);
            self.notes
                .extend(note.and_then(|at| at.parse().ok()).map(Timestamp));
            self.pieces.extend(WalPiece::parse(name));
        }
        self.pieces.sort_unstable();
        self.notes.sort_unstable();
    }

    /// Returns the piece that was written last.
    pub fn last(&self) -> Option<WalPiece> {
        self.pieces.last().copied()
    }

    /// Returns true if a piece is from `at` or earlier.
    pub fn begins_by(&self, at: Timestamp) -> bool {
        self.pieces.first().is_some_and(|first| first.at <= at)
    }

    /// Returns true if a piece has the last commits from before `at`.
    pub fn reaches(&self, at: Timestamp) -> bool {
        let mut pieces = self.pieces.iter().rev();
        pieces.any(|piece| piece.at >= at && piece.end == piece.head)
    }

    /// Returns the time of the note that applies at `at`.
    pub fn note(&self, at: Timestamp) -> Option<Timestamp> {
        self.notes.iter().copied().rfind(|note| *note <= at)
    }

    /// Returns the time after which a piece or a note is missing, from `since` on.
    pub fn first_gap(&self, stream: &WalStream, since: Timestamp) -> Option<Timestamp> {
        let range = self.range(stream, since, Timestamp(u64::MAX));
        let Some(range) = range.filter(|_| self.note(since).is_some()) else {
            return Some(since);
        };

        let is_followed = self.reaches(range.complete_at + Duration::from_millis(1));
        is_followed.then_some(range.complete_at.max(since))
    }

    /// Returns the log from a backup to `until`, or to the first gap or the end before that.
    pub fn range(
        &self,
        stream: &WalStream,
        base_at: Timestamp,
        until: Timestamp,
    ) -> Option<WalRange> {
        // The last round before the backup may have ended after it, but has begun inside it.
        let round = self.pieces.iter().rfind(|piece| piece.at <= base_at)?.at;
        let first = self.pieces.iter().find(|piece| piece.at == round)?;
        let start = stream.segment_start(first.start);

        let mut pieces = Vec::new();
        let mut reached = start;
        let mut complete = None;
        for piece in &self.pieces {
            if piece.start > reached {
                break;
            }
            if piece.end > reached {
                reached = piece.end;
                pieces.push(*piece);
            }
            if piece.end == piece.head {
                complete = Some((piece.at, pieces.len()));
                if piece.at >= until {
                    break;
                }
            }
        }

        let (complete_at, count) = complete?;
        pieces.truncate(count);
        Some(WalRange {
            start,
            end: pieces.last().map_or(start, |last| last.end),
            pieces,
            complete_at,
        })
    }
}

impl WalRange {
    /// Returns a position that the replay must reach. The server flushes its log up to
    /// the end of a record or of a page, and only in the first case is the last record complete.
    pub fn last_record_end(&self) -> u64 {
        let mut ends = self.pieces.iter().map(|piece| piece.end.min(self.end));
        ends.rfind(|end| !end.is_multiple_of(PAGE_BYTES))
            .unwrap_or_default()
    }
}
