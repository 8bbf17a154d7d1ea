//! The backup archive format: a tar file with a plaintext `meta.json`, the encrypted state and the
//! encrypted blobs that the state refers to. See `docs/operations/backups.md`.
//!
//! Each record is encrypted under a name that includes the hash of `meta.json`, so a record that
//! was modified or taken from another backup fails to decrypt.

pub mod repositories;
pub mod s3;

use std::collections::{BTreeMap, btree_set};
use std::io::{self, SeekFrom};
use std::sync::Arc;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::cluster::backup::BackupMeta;
use jaco_core::cluster::blobs::named;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::hash::sha256_hex;
use jaco_core::ports::backup_store::BackupFile;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::{BlobStore, Sealer};
use parking_lot::Mutex;
use tar::{EntryType, Header};
use zeroize::Zeroizing;

const META: &str = "meta.json";
const SNAPSHOT: &str = "snapshot.bin";
const CONTENTS: &str = "contents/";
/// Size of a tar block, in bytes. An archive ends with two blocks of zeros.
const BLOCK: usize = 512;
/// Maximum size of one chunk of the archive stream, in bytes.
const CHUNK_BYTES: usize = 512 << 10;

/// Creates a backup of `state`, including the blobs that it refers to.
///
/// # Errors
///
/// Returns `internal` if the state cannot be serialized.
pub fn write(
    sealer: Arc<dyn Sealer>,
    meta: &BackupMeta,
    state: &ClusterState,
    contents: Arc<dyn BlobStore>,
) -> Result<Box<dyn Archive>, Error> {
    let json = serde_json::to_vec_pretty(meta).map_err(Error::internal)?;
    let plain = serde_json::to_vec(state).map_err(Error::internal)?;
    let names = RecordNames::of(&json);
    let snapshot = sealer.seal(&names.of_record(SNAPSHOT), &Zeroizing::new(plain));
    let begin = [member(META, &json), member(SNAPSHOT, &snapshot)].concat();
    Ok(Box::new(BackupWriter {
        sealer,
        names,
        contents,
        left: named(state).into_iter(),
        ready: (begin, 0),
        is_finished: false,
    }))
}

/// The names under which the records of one backup are encrypted.
struct RecordNames(String);

impl RecordNames {
    fn of(meta: &[u8]) -> Self {
        Self(sha256_hex(meta))
    }

    fn of_record(&self, record: &str) -> String {
        format!("backup/{}/{record}", self.0)
    }
}

fn member(name: &str, bytes: &[u8]) -> Vec<u8> {
    let mut header = Header::new_ustar();
    header.set_entry_type(EntryType::Regular);
    header
        .set_path(name)
        .expect("record names fit in a tar header");
    header.set_mode(0o600);
    header.set_size(bytes.len() as u64);
    header.set_cksum();
    let mut member = [header.as_bytes(), bytes].concat();
    member.resize(member.len().next_multiple_of(BLOCK), 0);
    member
}

struct BackupWriter {
    sealer: Arc<dyn Sealer>,
    names: RecordNames,
    contents: Arc<dyn BlobStore>,
    /// Hashes of the blobs that have not been written yet.
    left: btree_set::IntoIter<String>,
    /// The current output buffer, and the number of its bytes already returned.
    ready: (Vec<u8>, usize),
    is_finished: bool,
}

#[async_trait]
impl Archive for BackupWriter {
    async fn next(&mut self) -> Option<Result<Vec<u8>, String>> {
        if self.ready.1 == self.ready.0.len() && !self.is_finished {
            let buffer = match self.left.next() {
                Some(hash) => match read_blob(&*self.contents, &hash).await {
                    Ok(bytes) => {
                        let name = format!("{CONTENTS}{hash}");
                        let sealed = self.sealer.seal(&self.names.of_record(&name), &bytes);
                        member(&name, &sealed)
                    }
                    Err(reason) => {
                        self.is_finished = true;
                        return Some(Err(reason.to_string()));
                    }
                },
                None => {
                    self.is_finished = true;
                    vec![0; 2 * BLOCK]
                }
            };
            self.ready = (buffer, 0);
        }
        let (buffer, offset) = &mut self.ready;
        let chunk = buffer[*offset..].chunks(CHUNK_BYTES).next()?.to_vec();
        *offset += chunk.len();
        Some(Ok(chunk))
    }
}

async fn read_blob(blobs: &dyn BlobStore, hash: &str) -> io::Result<Vec<u8>> {
    let deleted = || {
        io::Error::other(format!(
            "blob {hash} was deleted during the backup: try again"
        ))
    };
    blobs.get(hash).await?.ok_or_else(deleted)
}

/// A backup whose records have all been verified.
pub struct Backup {
    pub meta: BackupMeta,
    pub state: ClusterState,
    records: Records,
    /// The location of each blob in the file, by hash.
    contents: BTreeMap<String, ByteRange>,
}

struct Records {
    file: Mutex<Box<dyn BackupFile>>,
    sealer: Arc<dyn Sealer>,
    names: RecordNames,
}

/// A range of bytes in the backup file.
#[derive(Clone, Copy)]
struct ByteRange {
    begin: u64,
    size: u64,
}

impl Backup {
    /// Reads and verifies the entire backup without writing anything.
    ///
    /// # Errors
    ///
    /// Returns `backup_invalid` if the file is not a backup, is incomplete or cannot be decrypted.
    pub fn open(mut file: Box<dyn BackupFile>, sealer: Arc<dyn Sealer>) -> Result<Self, Error> {
        let mut ranges = ranges(&mut file).map_err(|_| not_a_backup())?;
        let json = ranges.remove(META).ok_or_else(not_a_backup)?;
        let json = read(&mut file, json)?;
        let meta: BackupMeta = serde_json::from_slice(&json).map_err(|_| not_a_backup())?;
        jaco_upgrade::check_archive(&meta)?;
        let names = RecordNames::of(&json);
        let records = Records {
            file: Mutex::new(file),
            sealer,
            names,
        };
        let snapshot = ranges.remove(SNAPSHOT).ok_or_else(truncated)?;
        let snapshot = records.open(SNAPSHOT, snapshot)?;
        let state = jaco_upgrade::read_state(&snapshot).map_err(|error| {
            let version = &meta.version;
            let message = format!(
                "backup was made by JACO {version}; restore it with that version ({error})"
            );
            Error::new(ErrorCode::BackupInvalid, message)
        })?;
        let mut contents = BTreeMap::new();
        for hash in named(&state) {
            let range = ranges.remove(&format!("{CONTENTS}{hash}"));
            contents.insert(hash, range.ok_or_else(truncated)?);
        }
        let backup = Self {
            meta,
            state,
            records,
            contents,
        };
        for hash in backup.contents.keys() {
            backup.content(hash)?;
        }
        Ok(backup)
    }

    /// Returns the hashes of the blobs in the backup.
    pub fn hashes(&self) -> impl Iterator<Item = &str> {
        self.contents.keys().map(String::as_str)
    }

    /// Returns the decrypted bytes of a blob.
    ///
    /// # Errors
    ///
    /// Returns `backup_invalid` if the blob is missing or cannot be decrypted.
    pub fn content(&self, hash: &str) -> Result<Zeroizing<Vec<u8>>, Error> {
        let range = self.contents.get(hash).ok_or_else(truncated)?;
        self.records.open(&format!("{CONTENTS}{hash}"), *range)
    }
}

impl Records {
    fn open(&self, record: &str, range: ByteRange) -> Result<Zeroizing<Vec<u8>>, Error> {
        let sealed = read(&mut *self.file.lock(), range)?;
        let opened = self.sealer.open(&self.names.of_record(record), &sealed);
        opened.map(Zeroizing::new).map_err(|_| {
            let message =
                "the backup was encrypted with a different state key, or has been modified";
            Error::new(ErrorCode::BackupInvalid, message).with("record", record)
        })
    }
}

/// Returns the location of each file in a tar archive.
fn ranges(file: &mut dyn BackupFile) -> io::Result<BTreeMap<String, ByteRange>> {
    let mut ranges = BTreeMap::new();
    for entry in tar::Archive::new(file).entries_with_seek()? {
        let entry = entry?;
        let name = entry.path()?.to_string_lossy().into_owned();
        let (begin, size) = (entry.raw_file_position(), entry.size());
        ranges.insert(name, ByteRange { begin, size });
    }
    Ok(ranges)
}

fn read(file: &mut dyn BackupFile, range: ByteRange) -> Result<Vec<u8>, Error> {
    let length = file.seek(SeekFrom::End(0)).map_err(Error::internal)?;
    // The size comes from the archive and is untrusted.
    if range.begin.saturating_add(range.size) > length {
        return Err(truncated());
    }
    let mut bytes = vec![0; usize::try_from(range.size).map_err(Error::internal)?];
    file.seek(SeekFrom::Start(range.begin))
        .map_err(Error::internal)?;
    file.read_exact(&mut bytes).map_err(Error::internal)?;
    Ok(bytes)
}

fn not_a_backup() -> Error {
    let message = "this file is not a cluster backup; create one with `jaco cluster export`";
    Error::new(ErrorCode::BackupInvalid, message)
}

fn truncated() -> Error {
    Error::new(ErrorCode::BackupInvalid, "the backup is incomplete")
}

#[cfg(test)]
mod tests {
    use std::io::{Seek, Write};

    use futures::executor::block_on;
    use jaco_core::cluster::command::Command;
    use jaco_core::manifest::spec::FileKind;
    use jaco_testkit::builders::{Cluster, deployment, service};
    use jaco_testkit::fakes::FakeBlobStore;
    use proptest::prelude::*;

    use super::*;
    use crate::seal::AesSealer;

    const SECRETS: [&[u8]; 2] = [b"battery-staple", b""];

    fn state() -> ClusterState {
        let mut cluster = Cluster::of(3);
        let web = service(2, "web");
        cluster.deploy(deployment("shop", [("web", web)])).unwrap();
        for (number, bytes) in SECRETS.iter().enumerate() {
            cluster.must(Command::FileSet {
                kind: FileKind::Secret,
                name: format!("secret-{number}"),
                hash: sha256_hex(bytes),
                size: bytes.len() as u64,
            });
        }
        cluster.state
    }

    fn backup(state: &ClusterState) -> Vec<u8> {
        let sealer = Arc::new(AesSealer::new(&[7; 32]));
        let meta = BackupMeta::of(state, 3, "0.1.0").unwrap();
        let blobs = Arc::new(FakeBlobStore::default());
        for secret in SECRETS {
            block_on(blobs.put(secret.to_vec())).unwrap();
        }
        let mut archive = write(sealer, &meta, state, blobs).unwrap();
        let mut bytes = Vec::new();
        while let Some(chunk) = block_on(archive.next()) {
            bytes.extend(chunk.unwrap());
        }
        bytes
    }

    fn open(bytes: &[u8], key: u8) -> Result<Backup, Error> {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(bytes).unwrap();
        file.rewind().unwrap();
        Backup::open(Box::new(file), Arc::new(AesSealer::new(&[key; 32])))
    }

    fn holds(backup: &Backup, state: &ClusterState) {
        assert_eq!(backup.state, *state);
        let contents = backup.hashes().map(|hash| backup.content(hash).unwrap());
        let mut contents: Vec<Vec<u8>> = contents.map(|bytes| bytes.to_vec()).collect();
        contents.sort();
        assert_eq!(contents, [SECRETS[1], SECRETS[0]]);
    }

    #[test]
    fn backup_contains_all_state_encrypted() {
        let state = state();
        let bytes = backup(&state);
        holds(&open(&bytes, 7).unwrap(), &state);
        for secret in [&b"battery"[..], b"shop", b"secret-0"] {
            assert!(!bytes.windows(secret.len()).any(|part| part == secret));
        }
        for (other, key) in [(bytes.as_slice(), 8), (b"", 7), (b"#!/bin/sh\n", 7)] {
            let refused = open(other, key).err().unwrap();
            assert_eq!(refused.code, ErrorCode::BackupInvalid);
        }
    }

    proptest! {
        #[test]
        fn modified_backup_is_rejected_or_unaffected(
            at in any::<prop::sample::Index>(),
            flip in 1..=255u8,
            is_cut in any::<bool>(),
        ) {
            let state = state();
            let mut bytes = backup(&state);
            let at = at.index(bytes.len());
            if is_cut {
                bytes.truncate(at);
            } else {
                bytes[at] ^= flip;
            }
            match open(&bytes, 7) {
                Ok(backup) => holds(&backup, &state),
                Err(error) => prop_assert_eq!(error.code, ErrorCode::BackupInvalid),
            }
        }
    }

    #[test]
    fn records_from_another_backup_are_rejected() {
        let mut state = state();
        let older = backup(&state);
        state.index += 1;
        let newer = backup(&state);
        let first = older.iter().zip(&newer).position(|(a, b)| a != b).unwrap();
        let snapshot = first.next_multiple_of(2 * BLOCK);
        let mixed = [&newer[..snapshot], &older[snapshot..]].concat();
        let refused = open(&mixed, 7).err().unwrap();
        assert_eq!(refused.code, ErrorCode::BackupInvalid);
    }
}
