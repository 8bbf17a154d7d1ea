//! Finds the position at which a write-ahead log must end, so that its replay stops at a time.
//!
//! PostgreSQL's own `recovery_target_time` stops only at the next commit. By then, a later
//! `DROP DATABASE` has removed its files. The log is therefore cut right after the last commit.
//!
//! This reads only the headers of pages and records, and the times of commits. Their layout is the
//! same in versions 14 to 18 (`xlog_internal.h`, `xlogrecord.h` and `xact.h`).

use super::pieces::{PAGE_BYTES, WalRange};
use crate::time::Timestamp;

/// The flag of a page that begins with the rest of a record.
const CONTINUES_RECORD: u16 = 1;
/// The flag of the first page of a segment.
const HAS_LONG_HEADER: u16 = 2;
const SHORT_HEADER_BYTES: usize = 24;
const LONG_HEADER_BYTES: usize = 40;
const RECORD_HEADER_BYTES: usize = 24;
/// Number of bytes from the start of a commit that include its time.
const PREFIX_BYTES: usize = 48;
const RECORD_ALIGNMENT: usize = 8;
/// The resource manager of transactions, and its operations that commit one.
const TRANSACTIONS: u8 = 1;
const OPERATION_MASK: u8 = 0x70;
const COMMITS: [u8; 2] = [0x00, 0x30];
/// The start of PostgreSQL's times, 2000-01-01, in microseconds since 1970.
const EPOCH_MICROS: i128 = 946_684_800_000_000;

/// A search through the bytes of a log, which begin at a page.
#[derive(Debug)]
pub struct CommitSearch {
    until: Timestamp,
    /// The result so far. The log up to its initial value was written before `until`.
    end: u64,
    has_later_commit: bool,
    /// The bytes that are not a complete page yet, and their position.
    pending: Vec<u8>,
    position: u64,
    /// The first bytes of the record that is being read, unless it began before the search.
    prefix: Option<Vec<u8>>,
    /// The end of the record before it.
    previous_end: u64,
}

impl CommitSearch {
    /// Begins the search for the end of a range, and returns the part of it to read. Returns `None`
    /// if all of the range is to be replayed.
    pub fn begin(range: &WalRange, until: Timestamp) -> Option<(Self, WalRange)> {
        if until >= range.complete_at {
            return None;
        }

        // The last earlier piece may have the start of a commit.
        let last = range.pieces.iter().rposition(|piece| piece.at < until);
        let pieces = range.pieces[last.unwrap_or_default()..].to_vec();
        let start = pieces.first()?.start;

        let search = Self {
            until,
            end: last.map_or(start, |last| range.pieces[last].end),
            has_later_commit: false,
            pending: Vec::new(),
            position: start,
            prefix: None,
            previous_end: start,
        };
        Some((
            search,
            WalRange {
                start,
                pieces,
                ..*range
            },
        ))
    }

    /// Reads the next bytes. Returns false once later ones cannot change the result.
    pub fn read(&mut self, bytes: &[u8]) -> bool {
        let mut pending = std::mem::take(&mut self.pending);
        pending.extend_from_slice(bytes);

        let (pages, rest) = pending.as_chunks::<{ PAGE_BYTES as usize }>();
        for page in pages {
            self.read_page(page);
            self.position += PAGE_BYTES;
        }
        self.pending = rest.to_vec();
        !self.has_later_commit
    }

    /// Returns the end of the log to replay.
    pub fn finish(mut self) -> u64 {
        let page = std::mem::take(&mut self.pending);

        self.read_page(&page);
        self.end
    }

    /// Returns `None` at the end of the page's records.
    fn read_page(&mut self, page: &[u8]) -> Option<()> {
        let flags = u16::from_ne_bytes(field(page, 2)?);
        let mut offset = match flags & HAS_LONG_HEADER {
            0 => SHORT_HEADER_BYTES,
            _ => LONG_HEADER_BYTES,
        };
        let mut continued = (flags & CONTINUES_RECORD != 0).then_some(field(page, 16)?);

        while !self.has_later_commit {
            // After a crash, a new record can take the place of the rest of the last one.
            if continued.is_none() {
                self.prefix = Some(Vec::new());
            }
            let length = continued.take().or_else(|| field(page, offset))?;
            let length = usize::try_from(u32::from_ne_bytes(length)).ok()?;

            let rest = page.get(offset..).filter(|_| length > 0)?;
            if let Some(prefix) = &mut self.prefix {
                prefix.extend(rest.iter().take(length.min(PREFIX_BYTES - prefix.len())));
            }
            rest.get(..length)?;

            offset += length.next_multiple_of(RECORD_ALIGNMENT);
            self.end_record(self.position + offset as u64);
        }
        Some(())
    }

    fn end_record(&mut self, end: u64) {
        match self.prefix.take().as_deref().and_then(commit_micros) {
            Some(at) if at <= i128::from(self.until.0) * 1_000 => self.end = self.end.max(end),
            Some(_) => {
                self.has_later_commit = true;
                self.end = self.end.min(self.previous_end);
            }
            None => {}
        }
        self.previous_end = end;
    }
}

/// Returns the time of a record that is a commit, in microseconds since 1970.
fn commit_micros(record: &[u8]) -> Option<i128> {
    let [info, manager] = field(record, 16)?;
    if manager != TRANSACTIONS || !COMMITS.contains(&(info & OPERATION_MASK)) {
        return None;
    }

    // The optional origin and parent transaction precede the short or long size of the data.
    let mut offset = RECORD_HEADER_BYTES;
    let data = loop {
        match record.get(offset)? {
            252 => offset += 5,
            253 => offset += 3,
            254 => break offset + 5,
            255 => break offset + 2,
            _ => return None,
        }
    };
    Some(i128::from(i64::from_ne_bytes(field(record, data)?)) + EPOCH_MICROS)
}

fn field<const BYTES: usize>(bytes: &[u8], offset: usize) -> Option<[u8; BYTES]> {
    bytes.get(offset..)?.first_chunk().copied()
}
