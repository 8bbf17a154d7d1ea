//! Encrypts archives of any size, chunk by chunk. See `docs/operations/security.md`.
//!
//! Each archive has its own key, which is encrypted with the state key. The nonce of each chunk
//! encodes its index and whether it is the last one (the STREAM construction), so swapped,
//! repeated, missing or truncated chunks fail to decrypt. The data is compressed before it is
//! encrypted.

use std::io::{self, Write};
use std::mem;
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use aws_lc_rs::aead::{Aad, LessSafeKey, NONCE_LEN, Nonce};
use aws_lc_rs::rand;
use flate2::Compression;
use flate2::write::GzEncoder;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::ports::Sealer;
use jaco_core::ports::container_runtime::Archive;
use zeroize::Zeroizing;

use super::{KEY_LEN, TAG_LEN, WRAPPED_LEN, key};

/// Magic bytes at the start of an encrypted archive.
const MAGIC: &[u8] = b"jaco sealed archive 1\n";
/// Size of the header field with the owning deployment's name, which is padded with zeros.
const OWNER_BYTES: usize = 64;
const HEADER_BYTES: usize = MAGIC.len() + OWNER_BYTES + WRAPPED_LEN + NONCE_LEN + KEY_LEN + TAG_LEN;
/// Size of a plaintext chunk, in bytes. The last chunk may be shorter.
const CHUNK_BYTES: usize = 64 << 10;
const SEALED_CHUNK_BYTES: usize = CHUNK_BYTES + TAG_LEN;

/// A predicate that decides, from the owning deployment's name, if the caller may decrypt an
/// archive.
pub type MayOpen = Box<dyn Fn(&str) -> bool + Send + Sync>;

/// Returns the record name under which an archive's key is encrypted.
fn key_name(owner: &str) -> String {
    format!("archive-key {owner}")
}

/// Compresses and encrypts an archive that belongs to the deployment `owner`.
pub fn seal(sealer: &dyn Sealer, owner: &str, archive: Box<dyn Archive>) -> Box<dyn Archive> {
    let output = GzEncoder::new(SealingWriter::new(sealer, owner), Compression::fast());
    Box::new(Sealed {
        archive,
        output: Some(output),
    })
}

/// Returns true if an archive that starts with these bytes is encrypted.
pub fn is_sealed(begin: &[u8]) -> bool {
    begin.starts_with(MAGIC)
}

/// Decrypts an archive if it is encrypted, and passes it through unchanged otherwise. If decryption
/// fails, the stream ends with an error and [`DecryptionStatus::check`] returns the reason.
pub fn open(
    sealer: Arc<dyn Sealer>,
    may_open: MayOpen,
    archive: Box<dyn Archive>,
) -> (Box<dyn Archive>, DecryptionStatus) {
    let decryption = DecryptionStatus::default();
    let opened = UnsealedArchive {
        archive,
        content: UnsealState::Unknown(sealer, may_open),
        read: Vec::new(),
        decryption: decryption.clone(),
    };
    (Box::new(opened), decryption)
}

/// The reason why an encrypted archive cannot be decrypted.
#[derive(Clone, Copy, Debug, thiserror::Error)]
enum UnsealError {
    #[error(
        "the archive was encrypted with a different state key, or its header has been modified"
    )]
    WrongKey,
    #[error("the encrypted archive belongs to a deployment that you have no right to deploy")]
    Foreign,
    #[error("the encrypted archive has been modified or is incomplete")]
    Damaged,
}

/// The decryption error of an archive, if one has occurred.
#[derive(Clone, Default)]
pub struct DecryptionStatus(Arc<OnceLock<UnsealError>>);

impl DecryptionStatus {
    /// Checks that the archive has decrypted successfully so far.
    ///
    /// # Errors
    ///
    /// Returns `backup_invalid` if decryption failed.
    pub fn check(&self) -> Result<(), Error> {
        let found = self.0.get();
        found.map_or(Ok(()), |found| {
            Err(Error::new(ErrorCode::BackupInvalid, found.to_string()))
        })
    }
}

/// Encrypts or decrypts the chunks of one archive, in order.
struct Chunks {
    key: LessSafeKey,
    next: u64,
}

impl Chunks {
    fn new(file_key: &[u8; KEY_LEN]) -> Self {
        Self {
            key: key(file_key),
            next: 0,
        }
    }

    /// Returns the next nonce, which is unique for each chunk under a key.
    fn nonce(&mut self, is_last: bool) -> Nonce {
        let mut nonce = [0; NONCE_LEN];
        nonce[0] = u8::from(is_last);
        nonce[NONCE_LEN - 8..].copy_from_slice(&self.next.to_be_bytes());
        self.next += 1;
        Nonce::assume_unique_for_key(nonce)
    }

    fn seal(&mut self, mut chunk: Vec<u8>, is_last: bool) -> Vec<u8> {
        let nonce = self.nonce(is_last);
        let sealed = self
            .key
            .seal_in_place_append_tag(nonce, Aad::empty(), &mut chunk);
        sealed.expect("a chunk is shorter than 64 GiB");
        chunk
    }

    fn open(&mut self, mut chunk: Vec<u8>, is_last: bool) -> Option<Vec<u8>> {
        let nonce = self.nonce(is_last);
        let opened = self.key.open_in_place(nonce, Aad::empty(), &mut chunk);
        let length = opened.ok()?.len();
        chunk.truncate(length);
        Some(chunk)
    }
}

/// A writer that encrypts its input.
struct SealingWriter {
    chunks: Chunks,
    /// The current chunk. A full chunk is held back, because it may be the last.
    plain: Vec<u8>,
    /// Encrypted output that has not been consumed yet.
    sealed: Vec<u8>,
}

impl SealingWriter {
    fn new(sealer: &dyn Sealer, owner: &str) -> Self {
        let mut field = owner.as_bytes().to_vec();
        field.resize(OWNER_BYTES, 0);
        let mut file_key = Zeroizing::new([0; KEY_LEN]);
        rand::fill(&mut *file_key).expect("the OS random number generator works");
        Self {
            chunks: Chunks::new(&file_key),
            plain: Vec::new(),
            sealed: [MAGIC, &field, &sealer.seal(&key_name(owner), &*file_key)].concat(),
        }
    }

    fn seal(&mut self, is_last: bool) {
        let chunk = mem::take(&mut self.plain);
        self.sealed.extend(self.chunks.seal(chunk, is_last));
    }
}

impl Write for SealingWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.plain.len() == CHUNK_BYTES {
            self.seal(false);
        }
        let count = bytes.len().min(CHUNK_BYTES - self.plain.len());
        self.plain.extend_from_slice(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Sealed {
    archive: Box<dyn Archive>,
    /// The encoder, or `None` once the archive has ended.
    output: Option<GzEncoder<SealingWriter>>,
}

#[async_trait]
impl Archive for Sealed {
    async fn next(&mut self) -> Option<Result<Vec<u8>, String>> {
        while self.output.is_some() {
            let chunk = match self.archive.next().await.transpose() {
                Ok(chunk) => chunk,
                Err(reason) => {
                    self.output = None;
                    return Some(Err(reason));
                }
            };
            let output = self.output.take()?;
            // Compression is slow, so run it on a blocking thread.
            let sealed = tokio::task::spawn_blocking(move || add(output, chunk)).await;
            match sealed.map_err(io::Error::other).flatten() {
                Ok((sealed, output)) => {
                    self.output = output;
                    if !sealed.is_empty() {
                        return Some(Ok(sealed));
                    }
                }
                Err(error) => return Some(Err(error.to_string())),
            }
        }
        None
    }
}

/// Adds a chunk, or finishes the archive for `None`. Returns the output that is ready.
fn add(
    mut output: GzEncoder<SealingWriter>,
    chunk: Option<Vec<u8>>,
) -> io::Result<(Vec<u8>, Option<GzEncoder<SealingWriter>>)> {
    match chunk {
        Some(chunk) => {
            output.write_all(&chunk)?;
            let sealed = mem::take(&mut output.get_mut().sealed);
            Ok((sealed, Some(output)))
        }
        None => {
            let mut writer = output.finish()?;
            writer.seal(true);
            Ok((writer.sealed, None))
        }
    }
}

struct UnsealedArchive {
    archive: Box<dyn Archive>,
    content: UnsealState,
    /// Input that has been read but not decrypted yet.
    read: Vec<u8>,
    decryption: DecryptionStatus,
}

enum UnsealState {
    /// The header has not been read yet.
    Unknown(Arc<dyn Sealer>, MayOpen),
    Sealed(Chunks),
    Plain,
    End,
}

impl UnsealedArchive {
    /// Detects whether the archive is encrypted and parses its header, once enough bytes are
    /// available.
    fn begin(&mut self, is_end: bool) -> Result<(), UnsealError> {
        let UnsealState::Unknown(sealer, may_open) = &self.content else {
            return Ok(());
        };
        let matches_magic = self
            .read
            .iter()
            .zip(MAGIC)
            .all(|(byte, magic)| byte == magic);
        if !matches_magic || (is_end && self.read.len() < MAGIC.len()) {
            self.content = UnsealState::Plain;
        } else if let Some((header, rest)) = self.read.split_at_checked(HEADER_BYTES) {
            let (owner, sealed) = header[MAGIC.len()..].split_at(OWNER_BYTES);
            let owner = String::from_utf8_lossy(owner);
            let owner = owner.trim_end_matches('\0');
            let file_key = sealer.open(&key_name(owner), sealed);
            let file_key = Zeroizing::new(file_key.map_err(|_| UnsealError::WrongKey)?);
            if !may_open(owner) {
                return Err(UnsealError::Foreign);
            }
            let file_key = file_key
                .as_slice()
                .try_into()
                .map_err(|_| UnsealError::WrongKey)?;
            self.content = UnsealState::Sealed(Chunks::new(file_key));
            self.read = rest.to_vec();
        } else if is_end {
            return Err(UnsealError::Damaged);
        }
        Ok(())
    }

    /// Decrypts the buffered input. Holds back the last chunk until the input has ended.
    fn open(&mut self, is_end: bool) -> Result<Vec<u8>, UnsealError> {
        self.begin(is_end)?;
        let chunks = match &mut self.content {
            UnsealState::Plain => return Ok(mem::take(&mut self.read)),
            UnsealState::Sealed(chunks) => chunks,
            UnsealState::Unknown(..) | UnsealState::End => return Ok(Vec::new()),
        };
        let full = self.read.len().saturating_sub(1) / SEALED_CHUNK_BYTES * SEALED_CHUNK_BYTES;
        let last = self.read.split_off(full);
        let mut plain = Vec::with_capacity(full);
        for chunk in self.read.chunks(SEALED_CHUNK_BYTES) {
            plain.extend(
                chunks
                    .open(chunk.to_vec(), false)
                    .ok_or(UnsealError::Damaged)?,
            );
        }
        self.read = last;
        if is_end {
            let last = mem::take(&mut self.read);
            plain.extend(chunks.open(last, true).ok_or(UnsealError::Damaged)?);
        }
        Ok(plain)
    }
}

#[async_trait]
impl Archive for UnsealedArchive {
    async fn next(&mut self) -> Option<Result<Vec<u8>, String>> {
        while !matches!(self.content, UnsealState::End) {
            let chunk = match self.archive.next().await.transpose() {
                Ok(chunk) => chunk,
                Err(reason) => {
                    self.content = UnsealState::End;
                    return Some(Err(reason));
                }
            };
            let is_end = chunk.is_none();
            self.read.extend(chunk.unwrap_or_default());
            let opened = self.open(is_end);
            if is_end || opened.is_err() {
                self.content = UnsealState::End;
            }
            match opened {
                Ok(plain) if plain.is_empty() => {}
                Ok(plain) => return Some(Ok(plain)),
                Err(reason) => {
                    let _ = self.decryption.0.set(reason);
                    return Some(Err(reason.to_string()));
                }
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use futures::executor::block_on;
    use proptest::prelude::*;

    use super::super::AesSealer;
    use super::*;

    struct ChunkList(VecDeque<Vec<u8>>);

    #[async_trait]
    impl Archive for ChunkList {
        async fn next(&mut self) -> Option<Result<Vec<u8>, String>> {
            self.0.pop_front().map(Ok)
        }
    }

    fn chunked(bytes: &[u8], length: usize) -> Box<dyn Archive> {
        Box::new(ChunkList(
            bytes.chunks(length).map(<[u8]>::to_vec).collect(),
        ))
    }

    async fn all(mut archive: Box<dyn Archive>) -> Result<Vec<u8>, String> {
        let mut bytes = Vec::new();
        while let Some(chunk) = archive.next().await {
            let chunk = chunk?;
            assert!(
                !chunk.is_empty(),
                "an empty chunk would be mistaken for the end"
            );
            bytes.extend(chunk);
        }
        Ok(bytes)
    }

    /// Encrypts without compression, which would hide the chunk boundaries.
    fn sealed(sealer: &AesSealer, plain: &[u8]) -> Vec<u8> {
        let mut writer = SealingWriter::new(sealer, "shop");
        writer.write_all(plain).unwrap();
        writer.seal(true);
        writer.sealed
    }

    fn opened(key: u8, bytes: &[u8], length: usize) -> Result<Vec<u8>, Error> {
        let sealer = Arc::new(AesSealer::new(&[key; KEY_LEN]));
        let (archive, decryption) = open(sealer, Box::new(|_| true), chunked(bytes, length));
        let read = block_on(all(archive));
        decryption.check()?;
        Ok(read.unwrap())
    }

    fn is_refused(bytes: &[u8]) -> bool {
        opened(7, bytes, 100_000).is_err_and(|error| error.code == ErrorCode::BackupInvalid)
    }

    /// Generates lengths near chunk boundaries, and arbitrary lengths.
    fn length() -> impl Strategy<Value = usize> {
        let border = (0..4usize, 0..3usize).prop_map(|(n, d)| (n * CHUNK_BYTES + d).max(1) - 1);
        prop_oneof![border, 0..4 * CHUNK_BYTES]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn encrypted_archive_rejects_any_modification(
            length in length(),
            chunk in 1..200_000usize,
            at in any::<prop::sample::Index>(),
            chunks in any::<[prop::sample::Index; 2]>(),
        ) {
            let sealer = AesSealer::new(&[7; KEY_LEN]);
            let plain: Vec<u8> = (0..length).map(|i| (i / 251) as u8).collect();
            let whole = sealed(&sealer, &plain);
            prop_assert_eq!(&opened(7, &whole, chunk).unwrap(), &plain);
            prop_assert!(opened(8, &whole, chunk).is_err(), "wrong key");

            let at = at.index(whole.len() - MAGIC.len()) + MAGIC.len();
            let mut changed = whole.clone();
            changed[at] ^= 1;
            prop_assert!(is_refused(&changed), "byte {at}");
            prop_assert!(is_refused(&whole[..at]), "truncated at {at}");
            prop_assert!(is_refused(&[&whole[..], b"more"].concat()), "longer");

            let (header, body) = whole.split_at(HEADER_BYTES);
            let body: Vec<&[u8]> = body.chunks(SEALED_CHUNK_BYTES).collect();
            let [one, other] = chunks.map(|it| it.index(body.len()));
            let joined = |body: &[&[u8]]| [header, &body.concat()].concat();
            prop_assert!(is_refused(&joined(&body[..one])), "truncated after chunk {one}");
            let mut repeated = body.clone();
            repeated.insert(one, body[one]);
            prop_assert!(is_refused(&joined(&repeated)), "chunk {one} twice");
            let mut swapped = body.clone();
            swapped.swap(one, other);
            prop_assert!(one == other || is_refused(&joined(&swapped)));
        }

        /// Includes unencrypted archives that start with a prefix of the magic bytes.
        #[test]
        fn unencrypted_archive_passes_through(
            begin in 0..MAGIC.len(),
            rest in prop::collection::vec(128u8.., 0..300),
            chunk in 1..50usize,
        ) {
            let plain = [&MAGIC[..begin], &rest].concat();
            prop_assert_eq!(opened(7, &plain, chunk).unwrap(), plain);
        }
    }

    #[tokio::test]
    async fn encrypted_archive_is_compressed_and_opaque() {
        let sealer = Arc::new(AesSealer::new(&[7; KEY_LEN]));
        let plain = b"a secret of the database, ".repeat(50_000);
        let sealed = all(seal(&*sealer, "shop", chunked(&plain, 300_000)))
            .await
            .unwrap();
        assert!(sealed.len() < plain.len() / 10, "{}", sealed.len());
        assert!(!sealed.windows(8).any(|bytes| bytes == b"a secret"));
        let other_owner: MayOpen = Box::new(|owner| owner == "blog");
        let (archive, refused) = open(
            Arc::clone(&sealer) as _,
            other_owner,
            chunked(&sealed, 1000),
        );
        assert!(all(archive).await.is_err() && refused.check().is_err());
        let (archive, _) = open(
            sealer,
            Box::new(|owner| owner == "shop"),
            chunked(&sealed, 1000),
        );
        let opened = all(archive).await.unwrap();
        let mut read = Vec::new();
        io::copy(&mut flate2::read::GzDecoder::new(&*opened), &mut read).unwrap();
        assert_eq!(read, plain);
    }
}
