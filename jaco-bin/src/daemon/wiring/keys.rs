//! What this node has of the cluster's keys: its certificate, the CAs that it trusts, the state
//! keys. Does what `jaco_core::cluster::keys` decides.

use std::io;
use std::sync::Arc;

use anyhow::Context;
use futures::future::select_ok;
use jaco_adapters::api::node;
use jaco_adapters::raft::RaftConsensus;
use jaco_adapters::seal::AesSealer;
use jaco_adapters::system::SystemIds;
use jaco_adapters::transport::pki::{self, Authority};
use jaco_adapters::transport::tls::MemberTls;
use jaco_core::cluster::ClusterState;
use jaco_core::cluster::keys::{
    self, CA_KEY, HeldKeys, KeyStep, OwnKeys, sealed_values, state_key_name,
};
use jaco_core::cluster::state::Cluster;
use jaco_core::hash::{hex, unhex};
use jaco_core::ports::{Ids, Sealer};
use jaco_core::secret::Secret;
use parking_lot::{Mutex, MutexGuard};
use zeroize::Zeroizing;

use super::contents::Contents;
use crate::daemon::config::Config;
use crate::daemon::identity::{self, Identity, StateKeys};

/// This node's keys, on the disk and in use.
pub(in crate::daemon) struct NodeKeys {
    config: Arc<Config>,
    sealer: Arc<AesSealer>,
    disk: Disk,
    tls: MemberTls,
    stored: Mutex<StoredKeys>,
}

/// What else the newest state key seals on this node.
pub(super) struct Disk {
    pub(super) consensus: Arc<RaftConsensus>,
    pub(super) contents: Arc<Contents>,
}

/// The keys as they are on the disk.
pub(super) struct StoredKeys {
    identity: Identity,
    state_keys: StateKeys,
    /// The name of the key that sealed all that is on the disk.
    sealed_with: Option<String>,
    /// The node was removed: what is deleted must not be written again.
    has_left: bool,
}

impl StoredKeys {
    pub(super) fn new(identity: Identity, state_keys: StateKeys) -> Self {
        let only = (state_keys.len() == 1).then(|| state_key_name(&state_keys[0]));
        Self {
            identity,
            state_keys,
            sealed_with: only,
            has_left: false,
        }
    }
}

impl NodeKeys {
    pub(super) fn new(
        config: Arc<Config>,
        stored: StoredKeys,
        sealer: Arc<AesSealer>,
        disk: Disk,
        tls: MemberTls,
    ) -> Self {
        Self {
            config,
            sealer,
            disk,
            tls,
            stored: Mutex::new(stored),
        }
    }

    /// The keys, to be changed on the disk as well.
    fn change(&self) -> io::Result<MutexGuard<'_, StoredKeys>> {
        let stored = self.stored.lock();
        match stored.has_left {
            true => Err(io::Error::other("this node was removed from its cluster")),
            false => Ok(stored),
        }
    }

    /// Deletes what this membership left on the disk. No key is written afterwards.
    pub(in crate::daemon) fn leave(&self) -> io::Result<()> {
        let mut stored = self.stored.lock();
        stored.has_left = true;
        identity::forget(&self.config)
    }

    /// What this node has, beside a state.
    pub(in crate::daemon) fn own(&self, state: &ClusterState) -> anyhow::Result<OwnKeys> {
        let stored = self.stored.lock();
        let has_stale = stored.state_keys.len() > 1
            && sealed_values(state).any(|value| self.resealed(&value.name, value.sealed).is_some());
        Ok(OwnKeys {
            held: held(&stored),
            trusted: pki::split(&stored.identity.ca_cert),
            chain: pki::split(&stored.identity.chain).split_off(1).concat(),
            valid: pki::validity(&stored.identity.chain)?,
            sealed_with: stored.sealed_with.clone(),
            has_stale,
        })
    }

    /// What this node reports of it.
    pub(in crate::daemon) fn held(&self) -> HeldKeys {
        held(&self.stored.lock())
    }

    /// The state key that seals, for a host that joins.
    pub(in crate::daemon) fn newest(&self) -> [u8; 32] {
        self.stored.lock().state_keys[0]
    }

    /// One of its state keys, for another member.
    pub(in crate::daemon) fn state_key(&self, name: &str) -> Option<Zeroizing<[u8; 32]>> {
        let stored = self.stored.lock();
        let mut keys = stored.state_keys.iter();
        let key = keys.find(|key| state_key_name(key) == name);
        key.map(|key| Zeroizing::new(*key))
    }

    /// Gets a state key from the first member that gives it.
    pub(in crate::daemon) async fn fetch(
        &self,
        name: &str,
        state: &ClusterState,
    ) -> anyhow::Result<()> {
        let (me, peers) = (&self.config.hostname, self.disk.consensus.peers());
        let others = state.nodes.values().filter(|node| node.name.as_str() != me);
        let asked = others.map(|node| {
            let channel = peers.channel(&node.cluster_address);
            Box::pin(async move {
                let given = node::remote_state_key(channel?, name).await;
                given.map_err(anyhow::Error::msg)
            })
        });
        let asked: Vec<_> = asked.collect();
        anyhow::ensure!(!asked.is_empty(), "there is no other member");
        let (key, _) = select_ok(asked).await.context("no member gives it")?;
        anyhow::ensure!(state_key_name(&key) == name, "another key was given");
        self.keep(*key)
    }

    /// Keeps one more state key, which opens and does not seal yet.
    fn keep(&self, key: [u8; 32]) -> anyhow::Result<()> {
        let mut stored = self.change()?;
        let mut keys = stored.state_keys.clone();
        keys.push(key);
        identity::save_state_keys(&self.config, &keys)?;
        self.sealer.use_keys(&keys[0], &keys[1..]);
        stored.state_keys = keys;
        Ok(())
    }

    /// Seals with this key from now on, and all that is on the disk.
    pub(in crate::daemon) async fn seal_with(&self, name: &str) -> anyhow::Result<()> {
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
        self.disk.consensus.reseal().await?;
        self.disk.contents.reseal().await?;
        self.stored.lock().sealed_with = Some(name.to_owned());
        Ok(())
    }

    /// Forgets every state key but the newest and the one of that name.
    pub(in crate::daemon) fn forget(&self, but: Option<&str>) -> io::Result<()> {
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
    pub(in crate::daemon) fn trust(&self, cluster: &Cluster) -> anyhow::Result<()> {
        let mut stored = self.change()?;
        let mut identity = stored.identity.clone();
        identity.ca_cert = cluster.trusted_cas().concat();
        self.take(&mut stored, identity)
    }

    /// Signs a new certificate for this node.
    pub(in crate::daemon) fn renew(&self, cluster: &Cluster) -> anyhow::Result<()> {
        let ca_key = self.ca_key(cluster)?;
        let mut stored = self.change()?;
        let mut identity = stored.identity.clone();
        let authority = Authority {
            cert: &cluster.ca_cert,
            key: &ca_key,
        };
        let leaf = pki::renew_node(authority, &tls_identity(&identity), &identity.hostname)?;
        identity.chain = leaf + &cluster.chain();
        self.take(&mut stored, identity)
    }

    fn take(&self, stored: &mut StoredKeys, identity: Identity) -> anyhow::Result<()> {
        let shown = tls_identity(&identity);
        // What cannot be used must not be found by the next start.
        self.tls.replace(&identity.ca_cert, &shown)?;
        identity::save(&self.config, &identity, &*self.sealer)?;
        identity::publish_ca(&self.config, &identity);
        stored.identity = identity;
        Ok(())
    }

    /// The CA's key, PEM.
    pub(in crate::daemon) fn ca_key(&self, cluster: &Cluster) -> anyhow::Result<Secret> {
        let key = self.sealer.open_text(CA_KEY, &cluster.ca_key_sealed);
        key.context("the CA's key")
    }

    /// Makes a CA that the present one vouches for.
    pub(in crate::daemon) fn make_ca(&self, cluster: &Cluster) -> anyhow::Result<KeyStep> {
        let old_key = self.ca_key(cluster)?;
        let (cert, key) = pki::new_authority(cluster.id.as_str())?;
        let key = Zeroizing::new(key);
        let old = Authority {
            cert: &cluster.ca_cert,
            key: &old_key,
        };
        Ok(KeyStep::CaMade {
            cert,
            key_sealed: hex(&self.sealer.seal(CA_KEY, key.as_bytes())),
            cross: pki::cross_sign(cluster.id.as_str(), old, &key)?,
        })
    }

    /// Makes a state key and keeps it.
    pub(in crate::daemon) fn make_state_key(&self) -> anyhow::Result<KeyStep> {
        let mut key = Zeroizing::new([0; 32]);
        SystemIds.fill(&mut *key);
        self.keep(*key)?;
        let name = state_key_name(&key);
        Ok(KeyStep::StateKeyMade { name })
    }

    /// The next values of the state that are to be sealed with the newest key.
    pub(in crate::daemon) fn reseal(&self, state: &ClusterState) -> Option<KeyStep> {
        keys::resealed(state, |name, sealed| self.resealed(name, sealed))
    }

    /// The value sealed with the newest key. None when it is, or when no key opens it.
    fn resealed(&self, name: &str, sealed: &str) -> Option<String> {
        let again = self.sealer.reseal(name, &unhex(sealed)?);
        again.ok().flatten().map(|sealed| hex(&sealed))
    }
}

fn held(stored: &StoredKeys) -> HeldKeys {
    let shown = pki::split(&stored.identity.chain);
    HeldKeys {
        ca: shown.last().map(|ca| keys::ca_name(ca)).unwrap_or_default(),
        state_keys: stored.state_keys.iter().map(state_key_name).collect(),
    }
}

/// The node's certificate and key, for TLS.
pub(super) fn tls_identity(identity: &Identity) -> pki::TlsIdentity {
    pki::TlsIdentity {
        chain: identity.chain.clone(),
        key: identity.key.to_string(),
    }
}
