//! Stores the configs, secrets and files of deployments, and replicates them to a majority.
//! `jaco_core::cluster::blobs` decides which are kept.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use jaco_core::cluster::ClusterState;
use jaco_core::cluster::blobs::{
    GUARANTEED_SHARE, StoredContent, is_safe, may_upload, named_by, on_disk, plan,
    unreferenced_bytes,
};
use jaco_core::cluster::deployment::Deployment;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::hash::sha256_hex;
use jaco_core::id::{DeploymentName, Identity};
use jaco_core::manifest::SecretValues;
use jaco_core::manifest::bundle::take_bytes;
use jaco_core::manifest::packed_tree::{DamagedPack, UnpackedTree, Unpacker};
use jaco_core::manifest::spec::{Content, DeploymentSpec, MountSource, PackedTree};
use jaco_core::ports::container_runtime::ContainerRequest;
use jaco_core::ports::node_api::Dial;
use jaco_core::ports::{BlobStore, ConsensusError, DataDisk, NodeError, NodeStorage, RuntimeError};
use jaco_core::time::Timestamp;
use parking_lot::Mutex;

use crate::member::LocalMember;
use crate::supervisor::{report_progress, without_deadline};

/// Time for which an apply can refer to an uploaded blob.
const UPLOAD_LIFETIME: Duration = Duration::from_secs(3600);
/// Disk space that blobs must leave free for the raft log.
const MIN_FREE_BYTES: u64 = 64 << 20;
/// Number of blobs that a member fetches in one call, which has a timeout.
const BLOBS_PER_CALL: usize = 16;

/// The reason why a blob is not available on this node.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BlobError {
    #[error("no other member to fetch it from")]
    NoOtherMember,
    #[error("failed to fetch a blob from {address}: {source}")]
    Fetch { address: String, source: NodeError },
    #[error("{address} returned a blob with the wrong hash")]
    WrongHash { address: String },
    #[error("the blob was deleted")]
    Deleted,
    #[error(transparent)]
    Damaged(#[from] DamagedPack),
    #[error(transparent)]
    Disk(#[from] io::Error),
}

/// This node's blobs, and its access to those of other members.
pub(crate) struct BlobService {
    member: LocalMember,
    pub(crate) store: Arc<dyn BlobStore>,
    disk: Arc<dyn DataDisk>,
    dial: Dial<dyn NodeStorage>,
    /// Recent uploads by sender. Knowing a hash must not give access to another caller's secret.
    sent: Mutex<BTreeMap<Identity, RecentUploads>>,
    /// The large binds of the containers that are being created, which share one copy in memory.
    unpacked: tokio::sync::Mutex<BTreeMap<PackedTree, Weak<UnpackedTree>>>,
}

/// The blobs that one identity has uploaded within [`UPLOAD_LIFETIME`].
#[derive(Default)]
struct RecentUploads {
    times: BTreeMap<String, Timestamp>,
    /// An upper bound of the disk space of those that no revision refers to.
    unreferenced: u64,
}

impl BlobService {
    pub(crate) fn new(
        member: LocalMember,
        store: Arc<dyn BlobStore>,
        disk: Arc<dyn DataDisk>,
        dial: Dial<dyn NodeStorage>,
    ) -> Self {
        Self {
            member,
            store,
            disk,
            dial,
            sent: Mutex::default(),
            unpacked: tokio::sync::Mutex::default(),
        }
    }

    fn failed(&self, error: &io::Error) -> Error {
        let path = self.disk.path();
        let message = format!("cannot store blobs in {path}: {error}");
        Error::new(ErrorCode::StorageFailed, message)
            .with("path", path)
            .with("reason", error)
    }

    /// Stores an uploaded blob and returns its hash. Fails if that would use the space reserved for
    /// the log.
    pub(crate) async fn send(&self, by: &Identity, bytes: Vec<u8>) -> Result<String, Error> {
        let size = bytes.len() as u64;
        let room = self.disk.require_room(size + MIN_FREE_BYTES);
        room.map_err(|error| self.failed(&error))?;

        self.check_share(by, &bytes).await?;

        let hash = self.store.put(bytes).await;
        let hash = hash.map_err(|error| self.failed(&error))?;

        let mut sent = self.sent.lock();
        let uploads = sent.entry(by.clone()).or_default();
        uploads.times.insert(hash.clone(), self.member.clock.now());
        uploads.unreferenced += on_disk(size);
        Ok(hash)
    }

    /// Checks that an identity may upload another blob. The store is listed only when the
    /// guaranteed share may be used up, since a folder has thousands of blobs.
    async fn check_share(&self, by: &Identity, bytes: &[u8]) -> Result<(), Error> {
        let size = bytes.len() as u64;
        let bound = self.sent.lock().get(by).map_or(0, |own| own.unreferenced);
        if bound + on_disk(size) <= GUARANTEED_SHARE {
            return Ok(());
        }

        let held = self.held().await?;
        let state = self.member.consensus.snapshot();
        let own = self.sent_by(by);
        if let Some(uploads) = self.sent.lock().get_mut(by) {
            uploads.unreferenced = unreferenced_bytes(&state, &held, uploads.times.keys());
        }

        if may_upload(&state, &held, &own, &sha256_hex(bytes), size) {
            return Ok(());
        }
        let message =
            format!("too many unreferenced uploads from \"{by}\"; they are deleted after an hour");
        Err(Error::invalid("contents", message))
    }

    /// Returns the recent uploads of an identity, and forgets the older ones of all.
    fn sent_by(&self, by: &Identity) -> BTreeSet<String> {
        let now = self.member.clock.now();
        let mut sent = self.sent.lock();
        sent.retain(|_, uploads| {
            uploads
                .times
                .retain(|_, at| now.since(*at) < UPLOAD_LIFETIME);
            !uploads.times.is_empty()
        });

        let own = sent.get(by).into_iter();
        own.flat_map(|uploads| uploads.times.keys().cloned())
            .collect()
    }

    async fn held(&self) -> Result<BTreeMap<String, StoredContent>, Error> {
        let held = self.store.list().await;
        held.map_err(|error| self.failed(&error))
    }

    /// Returns the hashes that the caller must upload before the deployment can refer to them:
    /// blobs that it has no right to reference, and blobs that this node does not have.
    pub(crate) async fn missing(
        &self,
        state: &ClusterState,
        by: &Identity,
        deployment: &DeploymentName,
        mut hashes: BTreeSet<String>,
    ) -> Result<BTreeSet<String>, Error> {
        let held = self.held().await?;
        let named = named_by(state, deployment);

        let sent = self.sent_by(by);
        hashes.retain(|hash| {
            let may_reference = named.contains(hash) || sent.contains(hash);
            !may_reference || !held.contains_key(hash)
        });
        Ok(hashes)
    }

    /// Returns the bytes of those blobs in `hashes` that this node has.
    pub(crate) async fn read(&self, hashes: BTreeSet<String>) -> BTreeMap<String, Vec<u8>> {
        let mut found = BTreeMap::new();
        for hash in hashes {
            if let Ok(Some(bytes)) = self.store.get(&hash).await {
                found.insert(hash, bytes);
            }
        }
        found
    }

    /// Returns the values that no message about a deployment may contain.
    pub(crate) async fn secret_values(&self, deployment: &Deployment) -> SecretValues {
        deployment.secret_values(&self.read(deployment.secret_blobs()).await)
    }

    /// Removes the secret values of a deployment from an error of the engine or of a hook.
    pub(crate) async fn redact(
        &self,
        deployment: &Deployment,
        mut error: RuntimeError,
    ) -> RuntimeError {
        if let RuntimeError::Refused(message) | RuntimeError::Denied(message) = &mut error {
            *message = self.secret_values(deployment).await.mask(message);
        }
        error
    }

    /// Stores a blob on a majority of members and returns its hash.
    pub(crate) async fn store_one(
        &self,
        state: &ClusterState,
        by: &Identity,
        bytes: Vec<u8>,
    ) -> Result<String, Error> {
        let hash = self.send(by, bytes).await?;
        self.replicate(state, vec![hash.clone()]).await?;
        Ok(hash)
    }

    /// Stores a deployment's blobs on a majority of members before the log refers to them, and
    /// strips their bytes from `spec`.
    pub(crate) async fn store_for(
        &self,
        state: &ClusterState,
        by: &Identity,
        spec: &mut DeploymentSpec,
    ) -> Result<(), Error> {
        for bytes in take_bytes(&mut spec.contents).into_values() {
            self.send(by, bytes).await?;
        }

        let wanted: BTreeSet<String> = spec.contents.keys().cloned().collect();
        if wanted.is_empty() {
            return Ok(());
        }

        // Blobs of an older revision may exist only on other members.
        let named = named_by(state, &spec.name);
        let older = wanted.intersection(&named).cloned();
        if let Err(reason) = self.fetch(older, None).await {
            tracing::debug!(subsystem = "cluster", %reason, "failed to fetch missing blobs");
        }

        let missing = self.missing(state, by, &spec.name, wanted.clone()).await?;
        if !missing.is_empty() {
            let message = format!("{} blobs of the bundle were not uploaded", missing.len());
            let error = Error::new(ErrorCode::ValidationFailed, message);
            return Err(error.with("field", "contents"));
        }

        let held = self.held().await?;
        for hash in &wanted {
            let size = held.get(hash).map(|held| held.size);
            if size != spec.contents.get(hash).map(Content::size) {
                let message = format!("blob {hash} does not have the declared size");
                let error = Error::new(ErrorCode::ValidationFailed, message);
                return Err(error.with("field", "contents"));
            }
        }

        self.replicate(state, wanted.into_iter().collect()).await
    }

    /// Copies blobs to other members. Returns once a majority of the voters has them.
    pub(crate) async fn replicate(
        &self,
        state: &ClusterState,
        hashes: Vec<String>,
    ) -> Result<(), Error> {
        let status = self.member.consensus.status();
        let mut holders = BTreeSet::from([status.me]);
        if hashes.is_empty() || is_safe(&status.voters, &holders) {
            return Ok(());
        }

        let others = state.nodes.values().filter(|node| node.member != status.me);
        // A node that has just been removed returns an error that sends the client to another.
        let own = state.nodes.get(&self.member.name);
        let from = &own.ok_or(ConsensusError::NoLeader)?.cluster_address;
        let hashes = &hashes;
        let mut copies = FuturesUnordered::new();
        for node in others {
            copies.push(async move {
                let storage = (self.dial)(&node.cluster_address)?;
                for batch in hashes.chunks(BLOBS_PER_CALL) {
                    storage.fetch_blobs(batch.to_vec(), from).await?;
                }
                Ok::<_, NodeError>(node.member)
            });
        }

        while let Some(copied) = copies.next().await {
            match copied {
                Ok(member) => drop(holders.insert(member)),
                Err(error) => {
                    tracing::debug!(subsystem = "cluster", %error, "failed to replicate blobs");
                }
            }
            if is_safe(&status.voters, &holders) {
                return Ok(());
            }
        }

        Err(ConsensusError::QuorumLost.into())
    }

    /// Fetches the blobs that this node does not have, from the member at `from` or else from any
    /// member.
    pub(crate) async fn fetch(
        &self,
        hashes: impl IntoIterator<Item = String>,
        from: Option<&str>,
    ) -> Result<(), BlobError> {
        let state = self.member.state();
        let others = state
            .nodes
            .values()
            .filter(|node| node.name != self.member.name);
        let addresses: Vec<&str> = match from {
            Some(from) => vec![from],
            None => others.map(|node| node.cluster_address.as_str()).collect(),
        };

        let mut result = Ok(());
        for hash in hashes {
            let fetched = match self.store.touch(&hash).await {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    self.fetch_one(&hash, &addresses).await
                }
                touched => touched.map_err(BlobError::Disk),
            };
            // One missing blob must not block the others.
            result = result.and(fetched);
        }
        result
    }

    async fn fetch_one(&self, hash: &str, addresses: &[&str]) -> Result<(), BlobError> {
        let mut error = BlobError::NoOtherMember;
        for &address in addresses {
            report_progress();
            let fetched = async { (self.dial)(address)?.blob(hash).await }.await;
            let address = address.to_owned();
            error = match fetched {
                Ok(bytes) if sha256_hex(&bytes) == hash => {
                    self.store.put(bytes).await?;
                    return Ok(());
                }
                Ok(_) => BlobError::WrongHash { address },
                Err(source) => BlobError::Fetch { address, source },
            };
        }
        Err(error)
    }

    /// Returns a blob, which it fetches first if necessary.
    pub(crate) async fn get(&self, hash: &str) -> Result<Vec<u8>, BlobError> {
        if let Some(bytes) = self.store.get(hash).await? {
            return Ok(bytes);
        }

        self.fetch([hash.to_owned()], None).await?;
        self.store.get(hash).await?.ok_or(BlobError::Deleted)
    }

    /// Loads the files that a container needs, and lists those of its large binds. Other containers
    /// reuse the returned trees while they are held.
    pub(crate) async fn load_files(
        &self,
        request: &mut ContainerRequest,
    ) -> Result<Vec<Arc<UnpackedTree>>, BlobError> {
        self.fill(&mut request.contents).await?;

        let mut held = Vec::new();
        for mount in &mut request.spec.mounts {
            if let MountSource::Files(tree) = &mut mount.source
                && let Some(packed) = tree.packed()
            {
                let unpacked = self.unpack(packed).await?;
                tree.files.clone_from(&unpacked.files);
                request.contents.extend(unpacked.contents.clone());
                held.push(unpacked);
            }
        }
        Ok(held)
    }

    async fn unpack(&self, tree: &PackedTree) -> Result<Arc<UnpackedTree>, BlobError> {
        let mut shared = without_deadline(self.unpacked.lock()).await;
        shared.retain(|_, unpacked| unpacked.strong_count() > 0);
        if let Some(unpacked) = shared.get(tree).and_then(Weak::upgrade) {
            return Ok(unpacked);
        }

        let mut unpacker = Unpacker::new(tree);
        for hash in &tree.packs {
            unpacker.add(&self.get(hash).await?)?;
        }

        let unpacked = Arc::new(unpacker.finish()?);
        shared.insert(tree.clone(), Arc::downgrade(&unpacked));
        Ok(unpacked)
    }

    /// Loads the bytes of blobs.
    pub(crate) async fn fill(
        &self,
        contents: &mut BTreeMap<String, Content>,
    ) -> Result<(), BlobError> {
        for (hash, content) in contents {
            if content.bytes().is_none() {
                *content = Content::of(self.get(hash).await?);
            }
        }
        Ok(())
    }

    /// Fetches the blobs that the state uses, and deletes expired ones.
    pub(crate) async fn sync(&self, state: &ClusterState) -> Result<(), BlobError> {
        let missing = prune(&*self.store, state, self.member.clock.now()).await?;
        self.fetch(missing, None).await
    }
}

/// Deletes expired blobs. Returns the hashes that the state uses but the store does not have.
pub(crate) async fn prune(
    store: &dyn BlobStore,
    state: &ClusterState,
    now: Timestamp,
) -> io::Result<BTreeSet<String>> {
    let plan = plan(state, &store.list().await?, now);
    for hash in &plan.drop {
        store.remove(hash).await?;
    }
    Ok(plan.fetch)
}
