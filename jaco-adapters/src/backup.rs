//! Archives of the cluster's state (spec 11, Backup and restore): a tar with `meta.json`, which
//! anybody may read, the sealed state, and the sealed contents that it names.
//!
//! Each record is sealed under a name that has the hash of `meta.json` in it. One that was changed,
//! or that is of another backup, does not open.

pub mod s3;
pub mod store;

use std::collections::{BTreeMap, btree_set};
use std::io::{self, SeekFrom};
use std::sync::Arc;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::cluster::backup::BackupMeta;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::hash::sha256_hex;
use jaco_core::node::contents::named;
use jaco_core::ports::backup_store::BackupFile;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::{BlobStore, Sealer};
use parking_lot::Mutex;
use tar::{EntryType, Header};
use zeroize::Zeroizing;

const META: &str = "meta.json";
const SNAPSHOT: &str = "snapshot.bin";
const CONTENTS: &str = "contents/";
/// A tar consists of blocks of so many bytes, and ends with two of zeros.
const BLOCK: usize = 512;
/// Bytes that are given on at once.
const PIECE_BYTES: usize = 512 << 10;

/// A backup of this state, with the contents that it names.
///
/// # Errors
/// `internal` when the state cannot be written as JSON.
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
        is_over: false,
    }))
}

/// The names under which the records of one backup are sealed.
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
    header.set_path(name).expect("the names are short");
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
    /// The hashes of those that are yet to come.
    left: btree_set::IntoIter<String>,
    /// What was made last, and how much of it was given on.
    ready: (Vec<u8>, usize),
    is_over: bool,
}

#[async_trait]
impl Archive for BackupWriter {
    async fn next(&mut self) -> Option<Result<Vec<u8>, String>> {
        if self.ready.1 == self.ready.0.len() && !self.is_over {
            let made = match self.left.next() {
                Some(hash) => match read_blob(&*self.contents, &hash).await {
                    Ok(bytes) => {
                        let name = format!("{CONTENTS}{hash}");
                        let sealed = self.sealer.seal(&self.names.of_record(&name), &bytes);
                        member(&name, &sealed)
                    }
                    Err(reason) => {
                        self.is_over = true;
                        return Some(Err(reason.to_string()));
                    }
                },
                None => {
                    self.is_over = true;
                    vec![0; 2 * BLOCK]
                }
            };
            self.ready = (made, 0);
        }
        let (made, given) = &mut self.ready;
        let piece = made[*given..].chunks(PIECE_BYTES).next()?.to_vec();
        *given += piece.len();
        Some(Ok(piece))
    }
}

async fn read_blob(blobs: &dyn BlobStore, hash: &str) -> io::Result<Vec<u8>> {
    let deleted = || io::Error::other(format!("content {hash} was deleted meanwhile: try again"));
    blobs.get(hash).await?.ok_or_else(deleted)
}

/// A backup of which every record was opened.
pub struct Backup {
    pub meta: BackupMeta,
    pub state: ClusterState,
    records: Records,
    /// Where the content of each hash is.
    contents: BTreeMap<String, ByteRange>,
}

struct Records {
    file: Mutex<Box<dyn BackupFile>>,
    sealer: Arc<dyn Sealer>,
    names: RecordNames,
}

/// Bytes of the file.
#[derive(Clone, Copy)]
struct ByteRange {
    begin: u64,
    size: u64,
}

impl Backup {
    /// Reads and checks all of it; writes nothing.
    ///
    /// # Errors
    /// `backup_invalid`.
    pub fn open(mut file: Box<dyn BackupFile>, sealer: Arc<dyn Sealer>) -> Result<Self, Error> {
        let mut places = places(&mut file).map_err(|_| not_a_backup())?;
        let json = places.remove(META).ok_or_else(not_a_backup)?;
        let json = read(&mut file, json)?;
        let meta: BackupMeta = serde_json::from_slice(&json).map_err(|_| not_a_backup())?;
        meta.check_format()?;
        let names = RecordNames::of(&json);
        let records = Records {
            file: Mutex::new(file),
            sealer,
            names,
        };
        let snapshot = places.remove(SNAPSHOT).ok_or_else(cut_off)?;
        let snapshot = records.open(SNAPSHOT, snapshot)?;
        let state: ClusterState = serde_json::from_slice(&snapshot).map_err(|error| {
            let version = &meta.version;
            let message = format!("use JACO {version}, which made the backup: {error}");
            Error::new(ErrorCode::BackupInvalid, message)
        })?;
        let mut contents = BTreeMap::new();
        for hash in named(&state) {
            let place = places.remove(&format!("{CONTENTS}{hash}"));
            contents.insert(hash, place.ok_or_else(cut_off)?);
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

    /// The hashes of the contents in it.
    pub fn hashes(&self) -> impl Iterator<Item = &str> {
        self.contents.keys().map(String::as_str)
    }

    /// The bytes of a content.
    ///
    /// # Errors
    /// `backup_invalid`, also when it is not in there.
    pub fn content(&self, hash: &str) -> Result<Zeroizing<Vec<u8>>, Error> {
        let place = self.contents.get(hash).ok_or_else(cut_off)?;
        self.records.open(&format!("{CONTENTS}{hash}"), *place)
    }
}

impl Records {
    fn open(&self, record: &str, place: ByteRange) -> Result<Zeroizing<Vec<u8>>, Error> {
        let sealed = read(&mut *self.file.lock(), place)?;
        let opened = self.sealer.open(&self.names.of_record(record), &sealed);
        opened.map(Zeroizing::new).map_err(|_| {
            let message = "the backup is sealed with another state key, or was changed";
            Error::new(ErrorCode::BackupInvalid, message).with("record", record)
        })
    }
}

/// Where each file of an archive begins.
fn places(file: &mut dyn BackupFile) -> io::Result<BTreeMap<String, ByteRange>> {
    let mut places = BTreeMap::new();
    for entry in tar::Archive::new(file).entries_with_seek()? {
        let entry = entry?;
        let name = entry.path()?.to_string_lossy().into_owned();
        let (begin, size) = (entry.raw_file_position(), entry.size());
        places.insert(name, ByteRange { begin, size });
    }
    Ok(places)
}

fn read(file: &mut dyn BackupFile, place: ByteRange) -> Result<Vec<u8>, Error> {
    let length = file.seek(SeekFrom::End(0)).map_err(Error::internal)?;
    // The size is whatever somebody wrote into the archive.
    if place.begin.saturating_add(place.size) > length {
        return Err(cut_off());
    }
    let mut bytes = vec![0; usize::try_from(place.size).map_err(Error::internal)?];
    file.seek(SeekFrom::Start(place.begin))
        .map_err(Error::internal)?;
    file.read_exact(&mut bytes).map_err(Error::internal)?;
    Ok(bytes)
}

fn not_a_backup() -> Error {
    let message = "this is not a backup of a cluster; `jaco backup` makes one";
    Error::new(ErrorCode::BackupInvalid, message)
}

fn cut_off() -> Error {
    Error::new(ErrorCode::BackupInvalid, "a part of the backup is missing")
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
        while let Some(piece) = block_on(archive.next()) {
            bytes.extend(piece.unwrap());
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
    fn a_backup_holds_everything_and_shows_nothing() {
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
        fn a_changed_backup_is_refused_or_the_same(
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
    fn records_of_another_backup_do_not_open() {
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
