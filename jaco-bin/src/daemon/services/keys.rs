//! Manages this node's certificate, trusted CAs and state keys, and carries out the rotations that
//! `jaco_core::cluster::keys` decides.

use std::io;
use std::sync::Arc;

use futures::future::select_ok;
use jaco_core::cluster::keys::{
    self, CA_KEY, HeldKeys, KeyAction, KeyStep, OwnKeys, Task, duties, sealed_values,
    state_key_name, tasks,
};
use jaco_core::cluster::state::Cluster;
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::hash::{hex, unhex};
use jaco_core::ports::node_api::Dial;
use jaco_core::ports::node_pki::CertifiedKey;
use jaco_core::ports::{
    BlobStore, Ids, Keyring, MemberLog, NodeError, NodePki, NodeStorage, PkiError, SealError,
};
use jaco_core::secret::Secret;
use parking_lot::{Mutex, MutexGuard};
use zeroize::Zeroizing;

use super::uploads::Uploads;
use crate::daemon::config::Config;
use crate::daemon::identity::{self, Identity, StateKeys};
use crate::daemon::member::LocalMember;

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

/// This node's keys, on the disk and in use.
pub(crate) struct KeyService {
    pub(crate) config: Arc<Config>,
    pub(crate) member: LocalMember,
    pub(crate) sealer: Arc<dyn Keyring>,
    pub(crate) pki: Arc<dyn NodePki>,
    pub(crate) ids: Arc<dyn Ids>,
    pub(crate) dial: Dial<dyn NodeStorage>,
    pub(crate) log: Arc<dyn MemberLog>,
    pub(crate) blobs: Arc<dyn BlobStore>,
    pub(crate) uploads: Uploads,
    pub(crate) stored: Mutex<StoredKeys>,
}

/// The keys as they are on the disk.
pub(crate) struct StoredKeys {
    identity: Identity,
    state_keys: StateKeys,
    /// The name of the key that sealed all that is on the disk.
    sealed_with: Option<String>,
    /// The node was removed: what is deleted must not be written again.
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
        // One that fails must not hold up the others: a key that is lost is replaced below.
        let mut failed = None;
        for duty in duties(cluster, &own, self.member.clock.now()) {
            if let Err(error) = self.execute(state, cluster, duty).await {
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
        duty: KeyAction,
    ) -> Result<(), KeyError> {
        match duty {
            KeyAction::Fetch(name) => self.fetch(&name, state).await,
            KeyAction::SealWith(name) => {
                self.seal_with(&name).await?;
                tracing::info!(
                    subsystem = "cluster",
                    key = name,
                    "sealed with another state key"
                );
                Ok(())
            }
            KeyAction::Forget(but) => self.forget(but.as_deref()),
            KeyAction::Trust => self.trust(cluster),
            KeyAction::Certificate => {
                self.renew(cluster)?;
                tracing::info!(subsystem = "cluster", "this node has a new certificate");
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

    /// Deletes what this membership left on the disk. No key is written afterwards.
    pub(crate) fn leave(&self) -> io::Result<()> {
        let mut stored = self.stored.lock();
        stored.has_left = true;
        identity::forget(&self.config)
    }

    /// What this node has, beside a state.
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

    /// What this node reports of it.
    pub(crate) fn held(&self) -> HeldKeys {
        held(&*self.pki, &self.stored.lock())
    }

    /// The state key that seals, for a host that joins.
    pub(crate) fn newest(&self) -> [u8; 32] {
        self.stored.lock().state_keys[0]
    }

    /// One of its state keys, for another member.
    pub(crate) fn state_key(&self, name: &str) -> Option<Zeroizing<[u8; 32]>> {
        let stored = self.stored.lock();
        let mut keys = stored.state_keys.iter();
        let key = keys.find(|key| state_key_name(key) == name);
        key.map(|key| Zeroizing::new(*key))
    }

    /// Gets a state key from the first member that gives it.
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
                    return Err(NodeError::InvalidAnswer("wrong key".to_owned()));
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

    /// Keeps one more state key, which opens and does not seal yet.
    fn keep(&self, key: [u8; 32]) -> Result<(), KeyError> {
        let mut stored = self.change()?;
        let mut keys = stored.state_keys.clone();
        keys.push(key);
        identity::save_state_keys(&self.config, &keys)?;
        self.sealer.use_keys(&keys[0], &keys[1..]);
        stored.state_keys = keys;
        Ok(())
    }

    /// Seals with this key from now on, and all that is on the disk.
    async fn seal_with(&self, name: &str) -> Result<(), KeyError> {
        {
            let mut stored = self.change()?;
            let mut keys = stored.state_keys.clone();
            keys.sort_by_key(|key| state_key_name(key) != name);
            identity::save_state_keys(&self.config, &keys)?;
            self.sealer.use_keys(&keys[0], &keys[1..]);
            stored.state_keys = keys;
            identity::save(&self.config, &stored.identity, &*self.sealer)?;
            identity::reseal_mesh_key(&self.config, &*self.sealer)?;
        }
        self.log.reseal().await?;
        // They are only a cache.
        self.uploads.clear().await;
        self.blobs.reseal().await?;
        self.stored.lock().sealed_with = Some(name.to_owned());
        Ok(())
    }

    /// Forgets every state key but the newest and the one of that name.
    fn forget(&self, but: Option<&str>) -> Result<(), KeyError> {
        let mut stored = self.change()?;
        let mut keys = stored.state_keys.clone();
        let newest = keys[0];
        keys.retain(|key| *key == newest || Some(&*state_key_name(key)) == but);
        identity::save_state_keys(&self.config, &keys)?;
        self.sealer.use_keys(&keys[0], &keys[1..]);
        stored.state_keys = keys;
        Ok(())
    }

    /// Trusts the CAs of the state.
    fn trust(&self, cluster: &Cluster) -> Result<(), KeyError> {
        let mut stored = self.change()?;
        let mut identity = stored.identity.clone();
        identity.ca_cert = cluster.trusted_cas().concat();
        self.install(&mut stored, identity)
    }

    /// Signs a new certificate for this node.
    fn renew(&self, cluster: &Cluster) -> Result<(), KeyError> {
        let ca_key = self.ca_key(cluster)?;
        let mut stored = self.change()?;
        let mut identity = stored.identity.clone();
        let authority = CertifiedKey {
            cert: &cluster.ca_cert,
            key: &ca_key,
        };
        let leaf = self
            .pki
            .renew(authority, certified_key(&identity), &identity.hostname)?;
        identity.chain = leaf + &cluster.chain();
        self.install(&mut stored, identity)
    }

    fn install(&self, stored: &mut StoredKeys, identity: Identity) -> Result<(), KeyError> {
        // What cannot be used must not be found by the next start.
        self.pki
            .install(&identity.ca_cert, certified_key(&identity))?;
        identity::save(&self.config, &identity, &*self.sealer)?;
        identity::publish_ca(&self.config, &identity);
        stored.identity = identity;
        Ok(())
    }

    /// The CA's key, PEM.
    pub(crate) fn ca_key(&self, cluster: &Cluster) -> Result<Secret, KeyError> {
        Ok(self.sealer.open_text(CA_KEY, &cluster.ca_key_sealed)?)
    }

    /// Makes a CA that the present one vouches for.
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

    /// Makes a state key and keeps it.
    fn make_state_key(&self) -> Result<KeyStep, KeyError> {
        let mut key = Zeroizing::new([0; 32]);
        self.ids.fill(&mut *key);
        self.keep(*key)?;
        let name = state_key_name(&key);
        Ok(KeyStep::StateKeyMade { name })
    }

    /// The next values of the state that are to be sealed with the newest key.
    fn reseal(&self, state: &ClusterState) -> Option<KeyStep> {
        keys::resealed(state, |name, sealed| self.resealed(name, sealed))
    }

    /// The value sealed with the newest key. None when it is, or when no key opens it.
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
