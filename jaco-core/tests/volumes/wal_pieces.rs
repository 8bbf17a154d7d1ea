//! The pieces of a write-ahead log add up to what was committed, whatever happens to their uploads.

use std::time::Duration;

use jaco_core::cluster::wal_archive::WalStream;
use jaco_core::time::Timestamp;
use jaco_core::volumes::wal_archive::pieces::{
    PAGE_BYTES, WalFiles, WalPiece, day, next, note_name,
};
use proptest::prelude::*;

const SEGMENT: u64 = 16 << 20;
const START: Timestamp = Timestamp(1_800_000_000_000);

pub(crate) fn stream(began_at: Timestamp) -> WalStream {
    WalStream {
        began_at,
        system: "7".to_owned(),
        timeline: 2,
        segment_bytes: SEGMENT,
    }
}

fn listed<'a>(pieces: impl IntoIterator<Item = &'a WalPiece>) -> WalFiles {
    let mut files = WalFiles::default();
    files.add(&Vec::from_iter(pieces.into_iter().map(ToString::to_string)));
    files
}

fn after(seconds: u64) -> Timestamp {
    START + Duration::from_secs(seconds)
}

/// Returns the pieces of rounds that are 5 s apart, and reach these positions.
fn archive(heads: &[u64]) -> Vec<WalPiece> {
    let mut pieces = Vec::new();
    for (head, round) in heads.iter().zip(0..) {
        let now = (*head, after(5 * round));
        pieces.extend(next(&stream(START), pieces.last().copied(), now, false));
    }
    pieces
}

#[test]
fn segments_have_the_names_of_postgresql() {
    let name = stream(START).segment_name(0x1_FF00_0028);
    assert_eq!(name, "0000000200000001000000FF");
}

#[test]
fn idle_database_writes_one_piece_a_minute() {
    assert_eq!(archive(&[SEGMENT + 40; 25]).len(), 3);
}

#[test]
fn range_ends_before_a_missing_piece() {
    let mut pieces = archive(&[100, 20_000, 40_000, 60_000]);
    pieces.remove(2);

    let range = listed(&pieces)
        .range(&stream(START), START, after(15))
        .unwrap();
    assert_eq!(
        (range.complete_at, range.last_record_end()),
        (after(5), 20_000)
    );
}

#[test]
fn gap_is_found_wherever_a_file_is_missing() {
    let pieces = archive(&[100, 20_000, 40_000, 60_000]);
    let gap_without = |missing: usize| {
        let kept = pieces
            .iter()
            .enumerate()
            .filter(|(index, _)| *index != missing);
        let mut files = listed(kept.map(|(_, piece)| piece));
        files.add(&[note_name(START)]);
        files.first_gap(&stream(START), START)
    };

    assert_eq!(
        [0, 2, 4].map(gap_without),
        [Some(START), Some(after(5)), None]
    );
    assert_eq!(
        listed(&pieces).first_gap(&stream(START), START),
        Some(START)
    );
}

#[test]
fn backup_from_before_all_pieces_has_no_range() {
    let pieces = archive(&[100, 20_000]);
    assert_eq!(
        listed(&pieces[1..]).range(&stream(START), START, after(5)),
        None
    );
}

#[test]
fn pages_of_a_recycled_segment_do_not_match() {
    let piece = archive(&[SEGMENT + PAGE_BYTES])[0];
    let page = |address: u64| {
        let mut page = vec![1; PAGE_BYTES as usize];
        page[8..16].copy_from_slice(&address.to_ne_bytes());
        page
    };

    assert!(piece.matches(&page(SEGMENT)));
    assert!(!piece.matches(&page(3 * SEGMENT)));
    assert!(!piece.matches(&page(SEGMENT)[..100]));
}

/// The seconds since the last round, the new bytes, and the number of uploads before it is cut off.
fn round() -> impl Strategy<Value = (u64, u64, usize)> {
    let seconds = prop_oneof![4 => Just(5), 1 => 1..200_000_u64];
    let bytes = prop_oneof![Just(0), 1..20_000_u64, 1..3 * SEGMENT, Just(SEGMENT)];

    (
        seconds,
        bytes,
        prop_oneof![4 => Just(usize::MAX), 1 => 0..3_usize],
    )
}

proptest! {
    #[test]
    fn range_has_every_byte_from_the_backup_to_the_time(
        rounds in prop::collection::vec(round(), 1..30),
        base in any::<prop::sample::Index>(),
        target in any::<prop::sample::Index>(),
    ) {
        let stream = stream(START);
        let mut heads = vec![(SEGMENT, START)];
        let mut pieces = next(&stream, None, heads[0], true);
        for (seconds, bytes, uploads) in rounds.into_iter().chain([(5, 8, usize::MAX)]) {
            let (head, at) = heads[heads.len() - 1];
            let now = (head + bytes, at + Duration::from_secs(seconds));
            heads.push(now);
            pieces.extend(next(&stream, pieces.last().copied(), now, false).iter().take(uploads));
        }

        let later = &heads[base.index(heads.len())..];
        let (base_end, base_at) = later[0];
        let (needed, until) = *target.get(later);

        // The days before the one with the last piece up to the backup have expired.
        let first_day = day(pieces.iter().rfind(|piece| piece.at <= base_at).unwrap().at);
        let files = listed(pieces.iter().filter(|piece| day(piece.at) >= first_day));
        let range = files.range(&stream, base_at, until).unwrap();

        let mut reached = range.start;
        prop_assert!(reached <= base_end && reached.is_multiple_of(SEGMENT));
        for piece in &range.pieces {
            prop_assert!(piece.start <= reached && reached < piece.end);
            prop_assert_eq!(piece.start / SEGMENT, (piece.end - 1) / SEGMENT);
            reached = piece.end;
        }
        prop_assert!(reached >= needed && range.complete_at >= until);
    }
}
