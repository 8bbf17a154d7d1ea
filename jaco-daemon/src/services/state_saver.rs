//! Saves the cluster's state, its blobs and its running images to the store.

use std::collections::BTreeSet;
use std::collections::btree_map::Entry;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::ClusterState;
use jaco_core::cluster::backup::catalog::{self, CheckRound, SavedState};
use jaco_core::cluster::backup::{BackupMeta, conflicts};
use jaco_core::cluster::blobs::named;
use jaco_core::cluster::node_findings::NodeFinding;
use jaco_core::cluster::queries::images::{ClusterImage, in_use};
use jaco_core::cluster::volume_copies::CopyFinding;
use jaco_core::hash::sha256_hex;
use jaco_core::members::restore::reseal_all;
use jaco_core::node::health::intervals::COPY_INTERVAL;
use jaco_core::volumes::{OwnedVolume, backups};

use super::blobs::BlobService;
use super::copy_error::CopyError;
use super::image_copies::ImageCopies;
use super::state_store::{CHUNK_BYTES, StateStore};
use super::store_files::StoreFiles;
use crate::ports::BackupError;

pub(crate) struct StateSaver {
    pub(crate) copies: ImageCopies,
    pub(crate) blobs: Arc<BlobService>,
    pub(crate) chunk_checks: CheckRound<String>,
    pub(crate) backup_checks: CheckRound<OwnedVolume>,
}

/// The chunks of one epoch.
struct ChunkWriter {
    store: StateStore,
    epoch: String,
    /// The paths of those that the store has.
    stored: BTreeSet<String>,
}

impl StateSaver {
    /// Saves the state and removes expired ones. If an image is missing, saves the rest and fails.
    pub(crate) async fn save(&mut self, is_refresh: bool) -> Result<(), CopyError> {
        let member = &self.copies.member.clone();
        let store = self.copies.store.states()?;
        StoreFiles(&*store.files).require_mounted(member).await?;
        let state = &*self.compared_state(&store).await?;

        let epoch = state.epoch();
        let mut damaged = Vec::new();
        let mut states = store.list(&epoch, &mut damaged).await?;
        let mut chunks = ChunkWriter {
            stored: store.chunk_paths(&epoch).await?,
            store,
            epoch,
        };
        self.drop_damaged(&mut chunks, is_refresh).await?;

        let meta = BackupMeta::of(
            state,
            member.consensus.status().term,
            env!("CARGO_PKG_VERSION"),
        )?;
        let mut saved = SavedState::new(state, meta, &states, |hash| chunks.has(hash));
        self.add_state(&mut chunks, state, &mut saved).await?;
        for image in in_use(state) {
            if let Entry::Vacant(entry) = saved.images.entry(image.reference.clone()) {
                match self.add_image(&mut chunks, &image).await {
                    Ok(hashes) => _ = entry.insert(hashes),
                    Err(error) => drop(saved.missing_images.insert(image.name, error.to_string())),
                }
            }
        }

        let store = &chunks.store;
        let path = store.state_path(&saved);
        store.write(&path, serde_json::to_vec(&saved)?).await?;
        states.retain(|earlier| store.state_path(earlier) != path);
        states.push(saved.clone());
        damaged.retain(|other| *other != path);

        // A successor may refer to chunks that are unused in these listings.
        if member.consensus.catch_up().await.is_ok()
            && member.consensus.status().term == saved.meta.term
            && let Err(error) = self.prune(&chunks, states, damaged).await
        {
            tracing::warn!(subsystem = "cluster", %error, "failed to remove old states");
        }

        match saved.missing_images.pop_first() {
            Some((image, reason)) => Err(CopyError::Failed(format!("image {image}: {reason}"))),
            None => self.require_backups(store, state, is_refresh).await,
        }
    }

    /// Returns the state once it records its conflict with the store, if it has one.
    async fn compared_state(&self, store: &StateStore) -> Result<Arc<ClusterState>, CopyError> {
        let member = &self.copies.member;
        let newest = store.list_newest().await?;

        loop {
            member
                .consensus
                .catch_up()
                .await
                .map_err(io::Error::other)?;
            let state = member.state();
            let conflict = conflicts::find(&state, &newest, member.clock.now());
            if conflict == conflicts::recorded(&state) {
                return Ok(state);
            }

            member.report(NodeFinding::ComparedStore(conflict)).await;
            tokio::time::sleep(COPY_INTERVAL).await;
        }
    }

    /// Reads some earlier chunks, and removes the damaged ones so that they are stored again.
    async fn drop_damaged(
        &mut self,
        chunks: &mut ChunkWriter,
        is_refresh: bool,
    ) -> Result<(), CopyError> {
        for path in self.chunk_checks.due(&chunks.stored, is_refresh) {
            match chunks.store.read(&path).await {
                Err(CopyError::Damaged(_)) => {
                    tracing::warn!(subsystem = "cluster", path, "replacing a damaged chunk");
                    chunks.store.remove(&path).await?;
                    chunks.stored.remove(&path);
                }
                read => drop(read?),
            }
            self.chunk_checks.pass(path);
        }
        Ok(())
    }

    async fn require_backups(
        &mut self,
        store: &StateStore,
        state: &ClusterState,
        is_refresh: bool,
    ) -> Result<(), CopyError> {
        for id in self
            .backup_checks
            .due(&backups::relied_on(state), is_refresh)
        {
            if !StoreFiles(&*store.files).has_snapshots(&id).await? {
                let member = &self.copies.member;
                member
                    .report_finding(&id, &CopyFinding::BackupsMissing)
                    .await;

                let (deployment, volume) = id;
                return Err(CopyError::Failed(format!(
                    "the backups of {volume} are gone; run `jaco backup create {deployment}`"
                )));
            }
            self.backup_checks.pass(id);
        }
        Ok(())
    }

    async fn add_state(
        &self,
        chunks: &mut ChunkWriter,
        state: &ClusterState,
        saved: &mut SavedState,
    ) -> Result<(), CopyError> {
        let mut portable = catalog::portable(state);
        let own = &self.copies.store.sealer;
        reseal_all(&mut portable, |name, sealed| {
            own.open_hex(name, sealed)
                .map(|plain| chunks.store.sealer.seal(name, &plain))
        })
        .map_err(BackupError::from)?;

        let json = self
            .copies
            .member
            .executor
            .unblock(move || serde_json::to_vec(&portable));
        let json = json
            .await
            .map_err(|_| io::Error::other("the encoding has panicked"))??;
        for part in json.chunks(CHUNK_BYTES) {
            saved.state.push(chunks.add(part.to_vec()).await?);
        }

        saved.blobs = named(state);
        for hash in &saved.blobs {
            if !chunks.has(hash) {
                let bytes = self.blobs.get(hash).await;
                chunks.add(bytes.map_err(io::Error::other)?).await?;
            }
        }
        Ok(())
    }

    /// Each layer begins a new chunk, so that images share the chunks of their common layers.
    async fn add_image(
        &self,
        chunks: &mut ChunkWriter,
        image: &ClusterImage,
    ) -> Result<Vec<String>, CopyError> {
        let (contents, mut layers) = self.copies.export(image).await?;
        let mut hashes = vec![chunks.add(serde_json::to_vec(&contents)?).await?];
        let mut buffer = Vec::new();

        for layer in &contents.layers {
            for offset in (0..layer.size).step_by(CHUNK_BYTES) {
                let length = (layer.size - offset).min(CHUNK_BYTES as u64) as usize;
                while buffer.len() < length {
                    let next = layers
                        .next()
                        .await
                        .unwrap_or_else(|| Err("it ends early".to_owned()));
                    buffer.extend(next.map_err(CopyError::Failed)?);
                }

                let rest = buffer.split_off(length);
                hashes.push(chunks.add(std::mem::replace(&mut buffer, rest)).await?);
            }
        }
        Ok(hashes)
    }

    async fn prune(
        &self,
        chunks: &ChunkWriter,
        states: Vec<SavedState>,
        mut obsolete: Vec<String>,
    ) -> Result<(), CopyError> {
        let store = &chunks.store;
        let settings = StoreFiles(&*store.files)
            .settings()
            .await?
            .unwrap_or_default();
        let min_age = Duration::from_secs(settings.min_age_seconds);
        let (kept, expired) = catalog::retain(states, min_age, self.copies.member.clock.now());

        let hashes: BTreeSet<&String> = kept.iter().flat_map(SavedState::chunks).collect();
        let used = hashes
            .iter()
            .map(|hash| store.chunk_path(&chunks.epoch, hash))
            .collect();
        obsolete.extend(expired.iter().map(|saved| store.state_path(saved)));
        obsolete.extend(chunks.stored.difference(&used).cloned());

        for path in obsolete {
            store.remove(&path).await?;
        }
        Ok(())
    }
}

impl ChunkWriter {
    fn has(&self, hash: &str) -> bool {
        self.stored
            .contains(&self.store.chunk_path(&self.epoch, hash))
    }

    /// Stores a chunk unless the store has it, and returns its hash.
    async fn add(&mut self, bytes: Vec<u8>) -> Result<String, CopyError> {
        let hash = sha256_hex(&bytes);
        let path = self.store.chunk_path(&self.epoch, &hash);

        if !self.stored.contains(&path) {
            self.store.write(&path, bytes).await?;
            self.stored.insert(path);
        }
        Ok(hash)
    }
}
