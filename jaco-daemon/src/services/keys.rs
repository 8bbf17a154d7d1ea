//! Manages this node's certificate, trusted CAs and state keys, and carries out the rotations that
//! `jaco_core::members::keys` decides.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use futures::future::select_ok;
use jaco_core::cluster::state::Cluster;
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::hash::{hex, unhex};
use jaco_core::members::keys::{
    self, CA_KEY, HeldKeys, KeyAction, KeyStep, OwnKeys, Task, pending_key_actions, sealed_values,
    state_key_name, tasks,
};
use jaco_core::ports::node_api::Dial;
use jaco_core::ports::node_pki::CertifiedKey;
use jaco_core::ports::{
    BlobStore, Ids, Keyring, MemberLog, NodeError, NodePki, NodeStorage, PkiError, SealError,
};
use jaco_core::secret::Secret;
use parking_lot::{Mutex, MutexGuard};
use zeroize::Zeroizing;

use super::uploads::Uploads;
use crate::config::Config;
use crate::identity::{self, Identity, StateKeys};
use crate::member::LocalMember;

/// The reason why a key or certificate could not be replaced.
#[derive(Debug, thiserror::Error)]
pub(crate) enum KeyError {
    #[error("this node was removed from its cluster")]
    Removed,
    #[error("failed to fetch the state key from another member: {0}")]
    Fetch(#[from] NodeError),
    #[error("failed to store keys: {0}")]
    Disk(#[from] io::Error),
    #[error(transparent)]
    Certificate(#[from] PkiError),
    #[error(transparent)]
    Sealed(#[from] SealError),
}

/// This node's keys, on disk and in memory.
pub(crate) struct KeyService {
    pub(crate) config: Arc<Config>,
    pub(crate) member: LocalMember,
    pub(crate) sealer: Arc<dyn Keyring>,
    pub(crate) pki: Arc<dyn NodePki>,
    pub(crate) ids: Arc<dyn Ids>,
    pub(crate) dial: Dial<dyn NodeStorage>,
    pub(crate) log: Arc<dyn MemberLog>,
    pub(crate) blobs: Arc<dyn BlobStore>,
    /// The store of the log archive.
    pub(crate) container_logs: Arc<dyn BlobStore>,
    pub(crate) uploads: Uploads,
    pub(crate) stored: Mutex<StoredKeys>,
}

/// The keys as they are stored on disk.
pub(crate) struct StoredKeys {
    identity: Identity,
    state_keys: StateKeys,
    /// Name of the key that all data on disk is encrypted with, if it is known.
    sealed_with: Option<String>,
    /// True once the node has been removed. Deleted keys must not be written again.
    has_left: bool,
}

impl StoredKeys {
    pub(crate) fn new(identity: Identity, state_keys: StateKeys) -> Self {
        let only = (state_keys.len() == 1).then(|| state_key_name(&state_keys[0]));
        Self {
            identity,
            state_keys,
            sealed_with: only,
            has_left: false,
        }
    }
}

impl KeyService {
    /// Updates this node's keys. On the leader, also advances a rotation by one step.
    pub(crate) async fn reconcile(&self, state: &ClusterState) -> Result<(), KeyError> {
        let Some(cluster) = &state.cluster else {
            return Ok(());
        };

        let own = self.own(state)?;
        // A failed action must not block the others: a lost key is replaced below.
        let mut failed = None;
        for action in pending_key_actions(cluster, &own, self.member.clock.now()) {
            if let Err(error) = self.execute(state, cluster, action).await {
                failed.get_or_insert(error);
            }
        }

        if !self.member.consensus.status().is_leader() {
            return failed.map_or(Ok(()), Err);
        }

        let own = self.own(state)?;
        for task in tasks(state, &own) {
            let step = match task {
                Task::MakeCa => Some(self.make_ca(cluster)?),
                Task::MakeStateKey => Some(self.make_state_key()?),
                Task::Reseal => self.reseal(state),
                Task::Commit(step) => Some(step),
            };
            if let Some(step) = step {
                self.member.write_as_leader(Command::KeyStep(step)).await;
            }
        }

        failed.map_or(Ok(()), Err)
    }

    async fn execute(
        &self,
        state: &ClusterState,
        cluster: &Cluster,
        action: KeyAction,
    ) -> Result<(), KeyError> {
        match action {
            KeyAction::Fetch(name) => self.fetch(&name, state).await,
            KeyAction::SealWith(name) => {
                self.seal_with(&name).await?;
                tracing::info!(
                    subsystem = "cluster",
                    key = name,
                    "re-encrypted local data with the new state key"
                );
                Ok(())
            }
            KeyAction::Forget(except) => self.forget(except.as_deref()),
            KeyAction::Trust => self.trust(cluster),
            KeyAction::Certificate => {
                self.renew(cluster, None)?;
                tracing::info!(subsystem = "cluster", "renewed node certificate");
                Ok(())
            }
        }
    }

    /// Locks the keys for a change that is also written to the disk.
    fn change(&self) -> Result<MutexGuard<'_, StoredKeys>, KeyError> {
        Some(self.stored.lock())
            .filter(|stored| !stored.has_left)
            .ok_or(KeyError::Removed)
    }

    /// Deletes this node's membership data from disk and prevents further key writes.
    pub(crate) fn leave(&self) -> io::Result<()> {
        let mut stored = self.stored.lock();
        stored.has_left = true;
        identity::forget(&*self.member.files, &self.config)
    }

    /// Returns this node's keys in the form that the planner compares with `state`.
    fn own(&self, state: &ClusterState) -> Result<OwnKeys, KeyError> {
        let stored = self.stored.lock();
        let has_stale = stored.state_keys.len() > 1
            && sealed_values(state).any(|value| self.resealed(&value.name, value.sealed).is_some());

        Ok(OwnKeys {
            held: held(&*self.pki, &stored),
            trusted: self.pki.split(&stored.identity.ca_cert),
            chain: self.pki.split(&stored.identity.chain).split_off(1).concat(),
            valid: self.pki.validity(&stored.identity.chain)?,
            sealed_with: stored.sealed_with.clone(),
            has_stale,
        })
    }

    /// Returns the names of the keys that this node holds, for its report.
    pub(crate) fn held(&self) -> HeldKeys {
        held(&*self.pki, &self.stored.lock())
    }

    /// Returns the state key used for encryption, to pass to a joining host.
    pub(crate) fn newest(&self) -> [u8; 32] {
        self.stored.lock().state_keys[0]
    }

    /// Returns the state key called `name`, to pass to another member.
    pub(crate) fn state_key(&self, name: &str) -> Option<Zeroizing<[u8; 32]>> {
        let stored = self.stored.lock();
        let mut keys = stored.state_keys.iter();
        let key = keys.find(|key| state_key_name(key) == name);
        key.map(|key| Zeroizing::new(*key))
    }

    /// Fetches a state key from the first member that returns it.
    async fn fetch(&self, name: &str, state: &ClusterState) -> Result<(), KeyError> {
        let mut requests = Vec::new();
        for node in state
            .nodes
            .values()
            .filter(|node| node.name != self.member.name)
        {
            requests.push(Box::pin(async move {
                let key = (self.dial)(&node.cluster_address)?.state_key(name).await?;
                if state_key_name(&key) != name {
                    return Err(NodeError::InvalidAnswer(
                        "received a different key".to_owned(),
                    ));
                }
                Ok(key)
            }));
        }

        if requests.is_empty() {
            return Err(NodeError::NotFound.into());
        }
        let (key, _) = select_ok(requests).await?;
        self.keep(*key)
    }

    /// Stores an additional state key, which is used only for decryption for now.
    fn keep(&self, key: [u8; 32]) -> Result<(), KeyError> {
        let mut stored = self.change()?;
        let mut keys = stored.state_keys.clone();
        keys.push(key);

        identity::save_state_keys(&*self.member.files, &self.config, &keys)?;
        self.sealer.use_keys(&keys[0], &keys[1..]);
        stored.state_keys = keys;
        Ok(())
    }

    /// Switches encryption to the key `name` and re-encrypts all data on disk.
    async fn seal_with(&self, name: &str) -> Result<(), KeyError> {
        {
            let mut stored = self.change()?;
            let mut keys = stored.state_keys.clone();
            keys.sort_by_key(|key| state_key_name(key) != name);
            identity::save_state_keys(&*self.member.files, &self.config, &keys)?;
            self.sealer.use_keys(&keys[0], &keys[1..]);
            stored.state_keys = keys;
            identity::save(
                &*self.member.files,
                &self.config,
                &stored.identity,
                &*self.sealer,
            )?;
            identity::reseal_mesh_key(&*self.member.files, &self.config, &*self.sealer)?;
        }

        self.log.reseal().await?;
        // Uploads are only a cache, so delete them instead of re-encrypting them.
        self.uploads.clear().await;
        self.blobs.reseal().await?;

        // A rotation matters more than old logs, which are deleted once no key can decrypt them.
        if let Err(error) = self.container_logs.reseal().await {
            tracing::warn!(subsystem = "cluster", %error, "failed to re-encrypt archived logs");
        }

        self.stored.lock().sealed_with = Some(name.to_owned());
        Ok(())
    }

    /// Retires all state keys except the newest and the key named `except`.
    fn forget(&self, except: Option<&str>) -> Result<(), KeyError> {
        let mut stored = self.change()?;
        let mut keys = stored.state_keys.clone();
        let newest = keys[0];
        keys.retain(|key| *key == newest || Some(&*state_key_name(key)) == except);

        identity::save_with_retired(&*self.member.files, &self.config, &keys, &stored.state_keys)?;
        self.sealer.use_keys(&keys[0], &keys[1..]);
        stored.state_keys = keys;
        Ok(())
    }

    /// Updates the trusted CAs to match the state.
    fn trust(&self, cluster: &Cluster) -> Result<(), KeyError> {
        let mut stored = self.change()?;
        let mut identity = stored.identity.clone();
        identity.ca_cert = cluster.trusted_cas().concat();
        self.install(&mut stored, identity)
    }

    /// Signs a new certificate for this node, which also covers a new address if it has one.
    pub(crate) fn renew(&self, cluster: &Cluster, address: Option<&str>) -> Result<(), KeyError> {
        let ca_key = self.ca_key(cluster)?;
        let mut stored = self.change()?;
        let mut identity = stored.identity.clone();

        let authority = CertifiedKey {
            cert: &cluster.ca_cert,
            key: &ca_key,
        };
        let node = certified_key(&identity);
        let leaf = self
            .pki
            .renew(authority, node, &identity.hostname, address)?;

        identity.chain = leaf + &cluster.chain();
        self.install(&mut stored, identity)
    }

    /// Stores the address on which the next start listens.
    pub(crate) fn keep_address(&self, address: IpAddr) -> Result<(), KeyError> {
        let mut stored = self.change()?;
        if stored.identity.address == Some(address) {
            return Ok(());
        }

        let mut identity = stored.identity.clone();
        identity.address = Some(address);
        self.install(&mut stored, identity)
    }

    fn install(&self, stored: &mut StoredKeys, identity: Identity) -> Result<(), KeyError> {
        // Install first, so that an unusable identity is never saved for the next start.
        self.pki
            .install(&identity.ca_cert, certified_key(&identity))?;

        identity::save(&*self.member.files, &self.config, &identity, &*self.sealer)?;
        identity::publish_ca(&*self.member.files, &self.config, &identity);
        stored.identity = identity;
        Ok(())
    }

    /// Decrypts the CA's private key, in PEM format.
    pub(crate) fn ca_key(&self, cluster: &Cluster) -> Result<Secret, KeyError> {
        Ok(self.sealer.open_text(CA_KEY, &cluster.ca_key_sealed)?)
    }

    /// Creates a new CA, cross-signed by the current one.
    fn make_ca(&self, cluster: &Cluster) -> Result<KeyStep, KeyError> {
        let old_key = self.ca_key(cluster)?;
        let current = CertifiedKey {
            cert: &cluster.ca_cert,
            key: &old_key,
        };
        let new = self.pki.new_ca(cluster.id.as_str(), current)?;

        Ok(KeyStep::CaMade {
            cert: new.cert,
            key_sealed: hex(&self.sealer.seal(CA_KEY, new.key.as_bytes())),
            cross: new.cross,
        })
    }

    /// Generates and stores a new state key.
    fn make_state_key(&self) -> Result<KeyStep, KeyError> {
        let mut key = Zeroizing::new([0; 32]);
        self.ids.fill(&mut *key);
        self.keep(*key)?;
        let name = state_key_name(&key);
        Ok(KeyStep::StateKeyMade { name })
    }

    /// Re-encrypts the next batch of values in the state with the newest key.
    fn reseal(&self, state: &ClusterState) -> Option<KeyStep> {
        keys::resealed(state, |name, sealed| self.resealed(name, sealed))
    }

    /// Re-encrypts a value with the newest key. Returns `None` if it already uses that key or
    /// cannot be decrypted.
    fn resealed(&self, name: &str, sealed: &str) -> Option<String> {
        let again = self.sealer.reseal(name, &unhex(sealed)?);
        again.ok().flatten().map(|sealed| hex(&sealed))
    }
}

fn held(pki: &dyn NodePki, stored: &StoredKeys) -> HeldKeys {
    let shown = pki.split(&stored.identity.chain);
    HeldKeys {
        ca: shown.last().map(|ca| keys::ca_name(ca)).unwrap_or_default(),
        state_keys: stored.state_keys.iter().map(state_key_name).collect(),
    }
}

fn certified_key(identity: &Identity) -> CertifiedKey<'_> {
    CertifiedKey {
        cert: &identity.chain,
        key: &identity.key,
    }
}
