//! A replay ends right after the last commit up to its time, wherever the pages divide the records.

use jaco_core::time::Timestamp;
use jaco_core::volumes::wal_archive::commits::CommitSearch;
use jaco_core::volumes::wal_archive::pieces::{PAGE_BYTES, WalPiece, WalRange};
use proptest::prelude::*;

const PAGE: usize = PAGE_BYTES as usize;
const YEAR_2000: u64 = 946_684_800_000;

/// Appends a record, with a header at the start of each page. Returns its end.
fn append(log: &mut Vec<u8>, record: &[u8]) -> u64 {
    for (written, byte) in record.iter().enumerate() {
        if log.len().is_multiple_of(PAGE) {
            let is_first = log.is_empty();
            let flags = u16::from(written > 0) | u16::from(is_first) << 1;

            let mut header = vec![0; if is_first { 40 } else { 24 }];
            header[2..4].copy_from_slice(&flags.to_ne_bytes());
            header[16..20].copy_from_slice(&((record.len() - written) as u32).to_ne_bytes());
            log.extend(header);
        }
        log.push(*byte);
    }

    log.resize(log.len().next_multiple_of(8), 0);
    log.len() as u64
}

/// Returns a commit or another record, whose data begins with a time in milliseconds since 2000.
fn record(is_commit: bool, has_origin: bool, millis: u64, padding: usize) -> Vec<u8> {
    let mut record = vec![0; 24];
    record[17] = if is_commit { 1 } else { 10 };

    record.extend(if has_origin { &[253, 1, 0][..] } else { &[] });
    record.extend(if padding < 200 {
        &[255, 0][..]
    } else {
        &[254, 0, 0, 0, 0]
    });
    record.extend((millis * 1_000).to_ne_bytes());
    record.resize(record.len() + padding, 1);

    let length = record.len() as u32;
    record[..4].copy_from_slice(&length.to_ne_bytes());
    record
}

/// Searches a log of two rounds, whose first ends at `earlier_end`.
fn search(log: &[u8], earlier_end: u64, millis: u64, chunk: usize) -> u64 {
    let piece = |at: u64, end: u64| WalPiece {
        at: Timestamp(at),
        start: 0,
        end,
        head: end,
    };
    let end = log.len() as u64;
    let range = WalRange {
        start: 0,
        end,
        pieces: vec![piece(0, earlier_end), piece(u64::MAX, end)],
        complete_at: Timestamp(u64::MAX),
    };

    let (mut search, _) = CommitSearch::begin(&range, Timestamp(YEAR_2000 + millis)).unwrap();
    for bytes in log.chunks(chunk) {
        search.read(bytes);
    }
    search.finish()
}

#[test]
fn later_commit_in_an_earlier_round_is_left_out() {
    let mut log = Vec::new();
    let kept = append(&mut log, &record(true, false, 1, 0));
    let late = append(&mut log, &record(true, false, 9, 0));

    assert_eq!(search(&log, late, 5, PAGE), kept);
}

proptest! {
    #[test]
    fn log_ends_after_the_last_commit_up_to_the_time(
        records in prop::collection::vec(
            (any::<bool>(), any::<bool>(), prop_oneof![9 => 0..300_usize, 1 => 0..3 * PAGE]),
            1..200,
        ),
        until in 0..200_u64,
        chunk in 1..3 * PAGE,
    ) {
        let mut log = Vec::new();
        let earlier_end = append(&mut log, &record(false, false, 0, 0));

        let mut expected = earlier_end;
        for ((is_commit, has_origin, padding), millis) in records.into_iter().zip(0..) {
            let end = append(&mut log, &record(is_commit, has_origin, millis, padding));
            if is_commit && millis <= until {
                expected = end;
            }
        }
        prop_assert_eq!(search(&log, earlier_end, until, chunk), expected);
    }

    #[test]
    fn arbitrary_bytes_end_inside_the_log(log in prop::collection::vec(0..4_u8, 0..3 * PAGE)) {
        prop_assert!(search(&log, 0, 0, 1_000) <= log.len().next_multiple_of(8) as u64);
    }
}
