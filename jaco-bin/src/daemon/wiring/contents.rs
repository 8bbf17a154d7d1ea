//! Contents of deployments: what callers send, what other members have, what is on the disk. Which
//! are kept is decided in `jaco_core::node::contents`.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use jaco_adapters::api::node;
use jaco_adapters::contents::ContentStore;
use jaco_adapters::raft::RaftConsensus;
use jaco_adapters::system::SystemClock;
use jaco_core::cluster::ClusterState;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::hash::sha256_hex;
use jaco_core::id::{DeploymentName, Identity, NodeName};
use jaco_core::manifest::bundle::take_bytes;
use jaco_core::manifest::spec::{Content, DeploymentSpec};
use jaco_core::node::contents::{StoredContent, is_safe, may_upload, named_by, plan};
use jaco_core::ports::{Clock, Consensus, ConsensusError};
use jaco_core::time::Timestamp;
use parking_lot::Mutex;

use super::uploads::Uploads;
use crate::daemon::config::Config;

/// How long an upload may be used by an apply.
const UPLOAD_LIFETIME: Duration = Duration::from_secs(3600);
/// Free space that contents leave on the disk, for the log.
const MIN_FREE_BYTES: u64 = 64 << 20;
/// How long other members may take to get what an apply names.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(60);

/// This node's contents, and the way to those of others.
pub(in crate::daemon) struct Contents {
    config: Arc<Config>,
    store: ContentStore,
    consensus: Arc<RaftConsensus>,
    pub(in crate::daemon) uploads: Uploads,
    /// Who has sent which: nobody may name what is another's.
    sent: Mutex<BTreeMap<(Identity, String), Timestamp>>,
}

impl Contents {
    pub(super) fn new(
        config: Arc<Config>,
        store: ContentStore,
        uploads: Uploads,
        consensus: Arc<RaftConsensus>,
    ) -> Self {
        Self {
            config,
            store,
            uploads,
            consensus,
            sent: Mutex::default(),
        }
    }

    fn failed(&self, error: &io::Error) -> Error {
        let path = self.config.data_dir.display();
        let message = format!("contents cannot be stored in {path}: {error}");
        Error::new(ErrorCode::StorageFailed, message)
            .with("path", path)
            .with("reason", error)
    }

    /// Keeps what somebody sends, as long as it does not take the room of the log.
    /// Returns its hash.
    pub(in crate::daemon) async fn send(
        &self,
        by: &Identity,
        bytes: Vec<u8>,
    ) -> Result<String, Error> {
        let size = bytes.len() as u64;
        let room =
            jaco_adapters::system::require_room(&self.config.data_dir, size + MIN_FREE_BYTES);
        room.map_err(|error| self.failed(&error))?;
        let held = self.held().await?;
        let (state, hash) = (self.consensus.snapshot(), sha256_hex(&bytes));
        if !may_upload(&state, &held, &self.sent_by(by), &hash, size) {
            let message = format!(
                "too many uploads of \"{by}\" are not used by any deployment; unused ones are \
                 deleted after an hour"
            );
            let error = Error::new(ErrorCode::ValidationFailed, message);
            return Err(error.with("field", "contents"));
        }
        let hash = self.store.put(bytes).await;
        let hash = hash.map_err(|error| self.failed(&error))?;
        let now = SystemClock.now();
        let mut sent = self.sent.lock();
        sent.retain(|_, at| now.since(*at) < UPLOAD_LIFETIME);
        sent.insert((by.clone(), hash.clone()), now);
        Ok(hash)
    }

    fn sent_by(&self, by: &Identity) -> BTreeSet<String> {
        let sent = self.sent.lock();
        let own = sent.keys().filter(|(sender, _)| sender == by);
        own.map(|(_, hash)| hash.clone()).collect()
    }

    async fn held(&self) -> Result<BTreeMap<String, StoredContent>, Error> {
        let held = self.store.held().await;
        held.map_err(|error| self.failed(&error))
    }

    /// Which of these somebody has to send before a deployment can name them: what is not his to
    /// name, and what is lost here.
    pub(in crate::daemon) async fn missing(
        &self,
        state: &ClusterState,
        by: &Identity,
        deployment: &DeploymentName,
        mut hashes: BTreeSet<String>,
    ) -> Result<BTreeSet<String>, Error> {
        let held = self.held().await?;
        let named = named_by(state, deployment);
        let sent = self.sent.lock();
        hashes.retain(|hash| {
            let is_theirs = named.contains(hash) || sent.contains_key(&(by.clone(), hash.clone()));
            !is_theirs || !held.contains_key(hash)
        });
        Ok(hashes)
    }

    /// The bytes of these, as far as they are here.
    pub(in crate::daemon) async fn read(
        &self,
        hashes: BTreeSet<String>,
    ) -> BTreeMap<String, Vec<u8>> {
        let mut found = BTreeMap::new();
        for hash in hashes {
            if let Ok(Some(bytes)) = self.store.get(&hash).await {
                found.insert(hash, bytes);
            }
        }
        found
    }

    /// Puts a content on the disks of a majority; returns its hash.
    pub(in crate::daemon) async fn store_one(
        &self,
        state: &ClusterState,
        by: &Identity,
        bytes: Vec<u8>,
    ) -> Result<String, Error> {
        let hash = self.send(by, bytes).await?;
        self.replicate(state, vec![hash.clone()]).await?;
        Ok(hash)
    }

    /// Makes sure that a deployment's contents are on the disks of a majority before the log
    /// names them, and takes the bytes out of it.
    pub(in crate::daemon) async fn store_for(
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
        // What an older revision named may lie on other members only.
        let named = named_by(state, &spec.name);
        let older = wanted.intersection(&named).cloned();
        if let Err(reason) = self.fetch(older, None).await {
            tracing::debug!(subsystem = "cluster", reason, "contents are missing");
        }
        let missing = self.missing(state, by, &spec.name, wanted.clone()).await?;
        if !missing.is_empty() {
            let message = format!("{} contents of the bundle were not sent", missing.len());
            let error = Error::new(ErrorCode::ValidationFailed, message);
            return Err(error.with("field", "contents"));
        }
        let held = self.held().await?;
        for hash in &wanted {
            let size = held.get(hash).map(|held| held.size);
            if size != spec.contents.get(hash).map(Content::size) {
                let message = format!("content {hash} does not have the declared size");
                let error = Error::new(ErrorCode::ValidationFailed, message);
                return Err(error.with("field", "contents"));
            }
        }
        self.replicate(state, wanted.into_iter().collect()).await
    }

    /// Has other members keep these; done when a majority of the voters has them.
    async fn replicate(&self, state: &ClusterState, hashes: Vec<String>) -> Result<(), Error> {
        let status = self.consensus.status();
        let mut having = BTreeSet::from([status.me]);
        if hashes.is_empty() || is_safe(&status.voters, &having) {
            return Ok(());
        }
        let peers = self.consensus.peers();
        let others = state.nodes.values().filter(|node| node.member != status.me);
        let here = state.node(&NodeName::new(&self.config.hostname))?;
        let mut asked: FuturesUnordered<_> = others
            .map(|node| {
                let channel = peers.channel(&node.cluster_address);
                let (hashes, from) = (hashes.clone(), here.cluster_address.clone());
                let member = node.member;
                async move {
                    let channel = channel.map_err(|error| error.to_string())?;
                    let kept = node::remote_keep(channel, hashes, from);
                    let kept = tokio::time::timeout(REPLICATION_TIMEOUT, kept).await;
                    kept.map_err(|_| "it takes too long".to_owned())??;
                    Ok::<_, String>(member)
                }
            })
            .collect();
        while let Some(kept) = asked.next().await {
            match kept {
                Ok(member) => drop(having.insert(member)),
                Err(reason) => {
                    tracing::debug!(subsystem = "cluster", reason, "a member keeps no contents");
                }
            }
            if is_safe(&status.voters, &having) {
                return Ok(());
            }
        }
        Err(ConsensusError::QuorumLost.into())
    }

    /// Gets those that are not here from a member: from the named one, or from any.
    pub(in crate::daemon) async fn fetch(
        &self,
        hashes: impl IntoIterator<Item = String>,
        from: Option<&str>,
    ) -> Result<(), String> {
        let held = self.store.held().await.map_err(|error| error.to_string())?;
        let state = self.consensus.snapshot();
        let me = NodeName::new(&self.config.hostname);
        let members = state.nodes.values().filter(|node| node.name != me);
        let addresses: Vec<&str> = match from {
            Some(from) => vec![from],
            None => members.map(|node| node.cluster_address.as_str()).collect(),
        };
        let mut failed = Ok(());
        for hash in hashes {
            let done = match held.contains_key(&hash) {
                true => self
                    .store
                    .touch(&hash)
                    .await
                    .map_err(|error| error.to_string()),
                false => self.fetch_one(&hash, &addresses).await,
            };
            // One that is lost does not keep the others away.
            failed = failed.and(done);
        }
        failed
    }

    async fn fetch_one(&self, hash: &str, addresses: &[&str]) -> Result<(), String> {
        let mut reason = "there is no other member".to_owned();
        for address in addresses {
            let given = match self.consensus.peers().channel(address) {
                Ok(channel) => node::remote_content(channel, hash).await,
                Err(error) => Err(error.to_string()),
            };
            match given {
                Ok(bytes) if sha256_hex(&bytes) == hash => {
                    let kept = self.store.put(bytes).await;
                    return kept.map(drop).map_err(|error| error.to_string());
                }
                Ok(_) => reason = format!("{address} gave another content"),
                Err(error) => reason = error,
            }
        }
        Err(reason)
    }

    /// Puts the bytes into contents that a container needs.
    pub(in crate::daemon) async fn fill(
        &self,
        contents: &mut BTreeMap<String, Content>,
    ) -> Result<(), String> {
        let apart = contents
            .iter_mut()
            .filter(|(_, content)| content.bytes().is_none());
        for (hash, content) in apart {
            self.fetch([hash.clone()], None).await?;
            let bytes = self
                .store
                .get(hash)
                .await
                .map_err(|error| error.to_string())?;
            *content = Content::of(bytes.ok_or_else(|| "it was deleted".to_owned())?);
        }
        Ok(())
    }

    /// Fetches what the state names and drops what nothing names any more.
    pub(in crate::daemon) async fn sync(&self, state: &ClusterState) -> Result<(), String> {
        self.uploads.tidy().await;
        let held = self.store.held().await.map_err(|error| error.to_string())?;
        let plan = plan(state, &held, SystemClock.now());
        for hash in &plan.drop {
            let gone = self.store.remove(hash).await;
            gone.map_err(|error| error.to_string())?;
        }
        self.fetch(plan.fetch, None).await
    }

    /// Seals everything with the newest state key.
    pub(super) async fn reseal(&self) -> io::Result<()> {
        // They only save time.
        self.uploads.clear().await;
        self.store.reseal().await
    }

    /// A content, for another member.
    pub(super) async fn get(&self, hash: &str) -> Result<Option<Vec<u8>>, String> {
        self.store
            .get(hash)
            .await
            .map_err(|error| error.to_string())
    }
}
