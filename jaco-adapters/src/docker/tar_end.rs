//! Detects truncated tar archives. If the engine cannot read a file, it cuts the archive short but
//! ends the response normally. It also unpacks an archive that ends between two files.

const BLOCK_BYTES: usize = 512;
/// Maximum size of an extended header that is parsed.
const MAX_EXTENDED_BYTES: u64 = 1 << 20;

/// A streaming parser that tracks a tar archive until its end marker.
#[derive(Default)]
pub(super) struct TarEnd {
    header: Vec<u8>,
    /// Number of bytes until the next header.
    skip: u64,
    /// The extended header that is currently being read, if any.
    extended: Option<Vec<u8>>,
    /// Size of the next entry, from an extended header, if it is too large for the entry's own
    /// header.
    size: Option<u64>,
    is_complete: bool,
    /// True if the first block is a tar header, and false for a compressed archive.
    is_plain: Option<bool>,
}

impl TarEnd {
    /// Consumes the next bytes of the archive.
    pub(super) fn follow(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() && !self.is_complete {
            if self.skip > 0 {
                let count = usize::try_from(self.skip).unwrap_or(usize::MAX);
                let (data, rest) = bytes.split_at(count.min(bytes.len()));
                if let Some(extended) = &mut self.extended {
                    extended.extend(data);
                }
                self.skip -= data.len() as u64;
                bytes = rest;
                continue;
            }
            if let Some(extended) = self.extended.take() {
                self.size = size_in(&extended);
            }
            let count = (BLOCK_BYTES - self.header.len()).min(bytes.len());
            let (part, rest) = bytes.split_at(count);
            self.header.extend(part);
            bytes = rest;
            if self.header.len() == BLOCK_BYTES {
                let header = std::mem::take(&mut self.header);
                self.enter(&header);
            }
        }
    }

    /// Returns true once an end marker has been seen at an entry boundary.
    pub(super) fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Returns true for an uncompressed archive without its end marker. A compressed one has an
    /// end of its own, which the engine checks.
    pub(super) fn is_truncated(&self) -> bool {
        self.is_plain == Some(true) && !self.is_complete
    }

    fn enter(&mut self, header: &[u8]) {
        self.is_plain
            .get_or_insert(header[257..].starts_with(b"ustar"));
        if header.iter().all(|byte| *byte == 0) {
            self.is_complete = true;
            return;
        }
        let size = self
            .size
            .take()
            .unwrap_or_else(|| number(&header[124..136]));
        // Links, devices, directories and pipes have no data, regardless of their size field.
        let size = if matches!(header[156], b'1'..=b'6') {
            0
        } else {
            size
        };
        self.skip = size
            .checked_next_multiple_of(BLOCK_BYTES as u64)
            .unwrap_or(u64::MAX);
        let is_extended = header[156] == b'x' && size <= MAX_EXTENDED_BYTES;
        self.extended = is_extended.then(Vec::new);
    }
}

/// Parses a tar number field, which is octal, or binary for large values.
fn number(field: &[u8]) -> u64 {
    let shift = |all: u64, byte: &u8| all.wrapping_shl(8) | u64::from(*byte);
    if field[0] & 0x80 != 0 {
        return field[field.len() - 8..].iter().fold(0, shift);
    }
    let digits = field.iter().filter(|byte| matches!(byte, b'0'..=b'7'));
    digits.fold(0, |all, digit| all * 8 + u64::from(digit - b'0'))
}

/// Finds `size` in an extended header, which consists of `<length> <key>=<value>` lines.
fn size_in(extended: &[u8]) -> Option<u64> {
    let text = String::from_utf8_lossy(extended);
    let mut sizes = text.lines().filter_map(|line| {
        let (_, entry) = line.split_once(' ')?;
        entry.strip_prefix("size=")?.parse().ok()
    });
    sizes.next()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn is_complete(archive: &[u8], chunk: usize) -> bool {
        let mut end = TarEnd::default();
        archive.chunks(chunk).for_each(|bytes| end.follow(bytes));
        end.is_complete()
    }

    proptest! {
        /// Zeros inside a file must not be mistaken for the end marker.
        #[test]
        fn archive_is_complete_only_at_its_end_marker(
            sizes in prop::collection::vec(0..3000usize, 1..6),
            chunk in 1..2000usize,
            cut in 0.0..1.0f64,
        ) {
            let mut archive = tar::Builder::new(Vec::new());
            for (i, size) in sizes.iter().enumerate() {
                let mut header = tar::Header::new_gnu();
                header.set_size(*size as u64);
                let name = format!("volume{}/{i}", "-long".repeat(i * 10));
                archive.append_data(&mut header, name, &vec![0; *size][..]).unwrap();
            }
            let archive = archive.into_inner().unwrap();
            prop_assert!(is_complete(&archive, chunk));
            let last = archive.len() - 2 * BLOCK_BYTES;
            let cut = (last as f64 * cut) as usize;
            prop_assert!(!is_complete(&archive[..cut], chunk), "{cut} of {last}");
        }
    }

    #[test]
    fn only_a_plain_archive_counts_as_truncated() {
        let mut plain = TarEnd::default();
        plain.follow(tar::Header::new_gnu().as_bytes());
        assert!(plain.is_truncated());
        plain.follow(&[0; BLOCK_BYTES]);
        assert!(!plain.is_truncated());

        let mut compressed = TarEnd::default();
        compressed.follow(&[0xff; BLOCK_BYTES]);
        assert!(!compressed.is_truncated());
    }

    #[test]
    fn sizes_over_eight_gigabytes_are_parsed() {
        assert_eq!(number(b"00000001750\0"), 1000);
        let mut large = [0; 12];
        large[0] = 0x80;
        large[4..].copy_from_slice(&(9u64 << 30).to_be_bytes());
        assert_eq!(number(&large), 9 << 30);
        let extended = b"20 mtime=1.5\n19 size=9663676416\n";
        assert_eq!(size_in(extended), Some(9 << 30));
    }
}
