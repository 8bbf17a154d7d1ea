//! The files of saved states and their images in a store. See `docs/adr/0053-one-store.md`.
//!
//! ```text
//! jaco_cluster/<key>/<epoch>/states/<time>    a `SavedState`
//! jaco_cluster/<key>/<epoch>/chunks/<name>    a part of a state or an image, or a blob
//! jaco_cluster/<key>/<epoch>/receipts/<name>  the last backup of a volume that was recorded
//! ```
//!
//! Every file is compressed, and encrypted under its path with a key from the store's password.
//! Only the leader of an epoch writes its states, each after all its chunks.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;

use async_trait::async_trait;
use jaco_core::cluster::backup::catalog::SavedState;
use jaco_core::cluster::volume_copies::VolumeSnapshot;
use jaco_core::hash::sha256_hex;
use jaco_core::members::keys::state_key_name;
use jaco_core::ports::Sealer;
use jaco_core::ports::container_runtime::{Archive, ExportedImage};
use jaco_core::ports::volume_copies::{FileCall, RepositoryFiles};
use jaco_core::volumes::OwnedVolume;
use jaco_core::volumes::store::StoreContents;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

use super::copy_error::CopyError;
use super::store_files::StoreFiles;
use crate::member::LocalMember;
use crate::ports::Cryptography;

/// The folder at the top of the store. No deployment's name has an underscore.
pub(crate) const STATES_FOLDER: &str = "jaco_cluster";
/// Maximum size of a chunk of a state or a layer.
pub(super) const CHUNK_BYTES: usize = 4 << 20;
const COMPRESSION_LEVEL: i32 = 1;

/// The saved states that one password opens.
#[derive(Clone)]
pub(crate) struct StateStore {
    pub(crate) files: Arc<dyn RepositoryFiles>,
    pub(crate) sealer: Arc<dyn Sealer>,
    member: LocalMember,
    key: Zeroizing<[u8; 32]>,
}

impl StateStore {
    /// Derives the key without stretching, since the password has 256 random bits.
    pub(super) fn new(
        files: Arc<dyn RepositoryFiles>,
        password: &str,
        crypto: &dyn Cryptography,
        member: LocalMember,
    ) -> Self {
        let key = Sha256::new_with_prefix("jaco saved states\n")
            .chain_update(password)
            .finalize()
            .into();

        Self {
            files,
            sealer: crypto.keyring(&[key]),
            member,
            key: Zeroizing::new(key),
        }
    }

    pub(crate) async fn contents(&self) -> Result<StoreContents, CopyError> {
        let keys = StoreFiles(&*self.files).folders(STATES_FOLDER).await?;

        Ok(if keys.contains(&state_key_name(&self.key)) {
            StoreContents::Readable
        } else if keys.is_empty() {
            StoreContents::Empty
        } else {
            StoreContents::Locked
        })
    }

    /// Returns the states of all epochs, and the paths of those that are damaged.
    pub(crate) async fn list_all(&self) -> Result<(Vec<SavedState>, Vec<String>), CopyError> {
        let mut states = Vec::new();
        let mut damaged = Vec::new();

        for epoch in StoreFiles(&*self.files).folders(&self.root()).await? {
            states.extend(self.list(&epoch, &mut damaged).await?);
        }
        Ok((states, damaged))
    }

    /// Returns the newest intact state of each epoch.
    pub(super) async fn list_newest(&self) -> Result<Vec<SavedState>, CopyError> {
        let mut states = Vec::new();

        for epoch in StoreFiles(&*self.files).folders(&self.root()).await? {
            for path in self.paths(&epoch, "states").await?.iter().rev() {
                if let Some(saved) = self.read_intact(path).await? {
                    states.push(saved);
                    break;
                }
            }
        }
        Ok(states)
    }

    /// Returns the last backup of a volume that an epoch has recorded.
    pub(super) async fn receipt(
        &self,
        epoch: &str,
        id: &OwnedVolume,
    ) -> Result<Option<VolumeSnapshot>, CopyError> {
        let path = self.receipt_path(epoch, id);

        if self.paths(epoch, "receipts").await?.contains(&path) {
            self.read_intact(&path).await
        } else {
            Ok(None)
        }
    }

    pub(crate) async fn write_receipt(
        &self,
        id: &OwnedVolume,
        backup: &VolumeSnapshot,
    ) -> Result<(), CopyError> {
        self.write(
            &self.receipt_path(&backup.origin, id),
            serde_json::to_vec(backup)?,
        )
        .await
    }

    fn receipt_path(&self, epoch: &str, (deployment, volume): &OwnedVolume) -> String {
        let name = sha256_hex(format!("{deployment}/{volume}").as_bytes());

        format!("{}/{epoch}/receipts/{name}", self.root())
    }

    async fn read_intact<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, CopyError> {
        match self.read(path).await {
            Err(CopyError::Damaged(_)) => Ok(None),
            json => Ok(Some(serde_json::from_slice(&json?)?)),
        }
    }

    pub(super) async fn list(
        &self,
        epoch: &str,
        damaged: &mut Vec<String>,
    ) -> Result<Vec<SavedState>, CopyError> {
        let mut states = Vec::new();

        for path in self.paths(epoch, "states").await? {
            match self.read(&path).await {
                Ok(json) => states.push(serde_json::from_slice(&json)?),
                Err(CopyError::Damaged(_)) => damaged.push(path),
                // A running cluster may have removed it since the listing.
                Err(_) if !self.paths(epoch, "states").await?.contains(&path) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(states)
    }

    /// Returns the paths of the chunks of an image, from the newest state that has it.
    pub(super) async fn find_image(
        &self,
        reference: &str,
    ) -> Result<Option<Vec<String>>, CopyError> {
        let (states, _) = self.list_all().await?;
        let newest = states
            .iter()
            .filter(|saved| saved.images.contains_key(reference))
            .max_by_key(|saved| saved.meta.taken_at);

        Ok(newest.map(|saved| {
            saved.images[reference]
                .iter()
                .map(|hash| self.chunk_path(&saved.epoch, hash))
                .collect()
        }))
    }

    /// Returns the path of each blob that a saved state has, by its hash.
    pub(crate) async fn blob_paths(&self) -> Result<BTreeMap<String, String>, CopyError> {
        let (mut states, _) = self.list_all().await?;
        states.sort_by_key(|saved| saved.meta.taken_at);

        let mut paths = BTreeMap::new();
        for saved in &states {
            for hash in &saved.blobs {
                paths.insert(hash.clone(), self.chunk_path(&saved.epoch, hash));
            }
        }
        Ok(paths)
    }

    pub(super) async fn read_image(&self, paths: &[String]) -> Result<ExportedImage, CopyError> {
        let mut paths = VecDeque::from(paths.to_vec());
        let documents = self.read(&paths.pop_front().unwrap_or_default()).await?;

        let layers = StoredLayers {
            store: self.clone(),
            paths,
        };
        Ok((serde_json::from_slice(&documents)?, Box::new(layers)))
    }

    fn root(&self) -> String {
        format!("{STATES_FOLDER}/{}", state_key_name(&self.key))
    }

    pub(super) fn state_path(&self, saved: &SavedState) -> String {
        format!(
            "{}/{}/states/{}",
            self.root(),
            saved.epoch,
            saved.meta.taken_at.0
        )
    }

    /// The name depends on the key, since a plain hash would confirm the guess of a secret.
    pub(crate) fn chunk_path(&self, epoch: &str, hash: &str) -> String {
        let name = sha256_hex(&[&*self.key, hash.as_bytes()].concat());

        format!("{}/{epoch}/chunks/{name}", self.root())
    }

    pub(super) async fn chunk_paths(&self, epoch: &str) -> Result<BTreeSet<String>, CopyError> {
        self.paths(epoch, "chunks").await
    }

    async fn paths(&self, epoch: &str, folder: &str) -> Result<BTreeSet<String>, CopyError> {
        let folder = format!("{}/{epoch}/{folder}", self.root());
        let names = StoreFiles(&*self.files).names(&folder).await?;

        Ok(names
            .iter()
            .map(|name| format!("{folder}/{name}"))
            .collect())
    }

    pub(crate) async fn read(&self, path: &str) -> Result<Vec<u8>, CopyError> {
        let sealed = self
            .files
            .call(&FileCall::Read(path.to_owned(), None), Vec::new())
            .await?;
        let sealer = Arc::clone(&self.sealer);
        let name = path.to_owned();

        let opened = self
            .member
            .executor
            .unblock(move || zstd::decode_all(&*sealer.open(&name, &sealed).ok()?).ok());
        opened
            .await
            .ok()
            .flatten()
            .ok_or_else(|| CopyError::Damaged(format!("{path} is damaged")))
    }

    /// Writes a file and reads it back.
    pub(super) async fn write(&self, path: &str, plain: Vec<u8>) -> Result<(), CopyError> {
        self.put(path, plain).await?;

        // The next attempt would take a damaged chunk for a stored one.
        if let Err(error) = self.read(path).await {
            self.remove(path).await?;
            return Err(error);
        }
        Ok(())
    }

    /// Compresses, encrypts and writes a file.
    pub(super) async fn put(&self, path: &str, plain: Vec<u8>) -> Result<(), CopyError> {
        let sealer = Arc::clone(&self.sealer);
        let name = path.to_owned();
        let sealed = self
            .member
            .executor
            .unblock(move || {
                zstd::bulk::compress(&plain, COMPRESSION_LEVEL)
                    .map(|packed| sealer.seal(&name, &packed))
            })
            .await
            .map_err(|_| io::Error::other("the compression has panicked"))??;

        // A save with images takes minutes, in which the store can be unmounted.
        StoreFiles(&*self.files)
            .require_mounted(&self.member)
            .await?;
        self.files
            .call(&FileCall::Write(path.to_owned()), sealed)
            .await?;
        Ok(())
    }

    pub(super) async fn remove(&self, path: &str) -> Result<(), CopyError> {
        self.files
            .call(&FileCall::Remove(path.to_owned()), Vec::new())
            .await?;
        Ok(())
    }
}

struct StoredLayers {
    store: StateStore,
    paths: VecDeque<String>,
}

#[async_trait]
impl Archive for StoredLayers {
    async fn next(&mut self) -> Option<Result<Vec<u8>, String>> {
        let path = self.paths.pop_front()?;

        Some(
            self.store
                .read(&path)
                .await
                .map_err(|error| error.to_string()),
        )
    }
}
