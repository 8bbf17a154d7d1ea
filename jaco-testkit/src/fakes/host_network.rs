//! The mesh, routes and firewall of a host, in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use async_trait::async_trait;
use futures::future;
use jaco_core::cluster::node::{MeshBackend, MeshEnd};
use jaco_core::id::MeshKey;
use jaco_core::network::bridges::EngineChain;
use jaco_core::network::firewall::Ruleset;
use jaco_core::network::mesh::{EngineRule, Peer};
use jaco_core::ports::{Firewall, HostError, HostNetwork, Mesh};
use parking_lot::Mutex;

/// A host that implements `Mesh`, `HostNetwork` and `Firewall`.
#[derive(Debug, Default)]
pub struct FakeHost(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    up: bool,
    peers: BTreeMap<MeshKey, Peer>,
    routes: BTreeSet<Ipv4Addr>,
    table: Ruleset,
    chains: BTreeSet<EngineChain>,
}

impl FakeHost {
    /// Clears the kernel's tables, as a reboot does.
    pub fn reset(&self) {
        *self.0.lock() = State::default();
    }
}

#[async_trait]
impl Mesh for FakeHost {
    async fn ensure(&self, address: Ipv4Addr) -> Result<MeshEnd, HostError> {
        self.0.lock().up = true;
        Ok(MeshEnd {
            public_key: MeshKey([address.octets()[3]; 32]),
            port: 51820,
            backend: MeshBackend::Userspace,
        })
    }

    async fn observe(&self) -> Result<Vec<Peer>, HostError> {
        Ok(self.0.lock().peers.values().cloned().collect())
    }

    async fn set(&self, peer: &Peer) -> Result<(), HostError> {
        let mut state = self.0.lock();
        if !state.up {
            return Err(HostError::Failed("the mesh is not up".to_owned()));
        }
        state.peers.insert(peer.key, peer.clone());
        Ok(())
    }

    async fn remove(&self, key: MeshKey) -> Result<(), HostError> {
        self.0.lock().peers.remove(&key);
        Ok(())
    }

    async fn delete(&self) -> Result<(), HostError> {
        let mut state = self.0.lock();
        state.up = false;
        state.peers.clear();
        state.routes.clear();
        Ok(())
    }
}

#[async_trait]
impl HostNetwork for FakeHost {
    async fn routes(&self) -> Result<BTreeSet<Ipv4Addr>, HostError> {
        Ok(self.0.lock().routes.clone())
    }

    async fn add_route(&self, to: Ipv4Addr, _source: Ipv4Addr) -> Result<(), HostError> {
        let mut state = self.0.lock();
        if !state.up {
            return Err(HostError::Failed("there is no interface".to_owned()));
        }
        state.routes.insert(to);
        Ok(())
    }

    async fn remove_route(&self, to: Ipv4Addr) -> Result<(), HostError> {
        self.0.lock().routes.remove(&to);
        Ok(())
    }

    async fn prepare_bridge(&self, _interface: &str) -> Result<(), HostError> {
        Ok(())
    }

    async fn remove_bridge(&self, _interface: &str) -> Result<(), HostError> {
        Ok(())
    }

    async fn ensure_engine_chain(&self, chain: &EngineChain) -> Result<bool, HostError> {
        Ok(self.0.lock().chains.insert(chain.clone()))
    }

    async fn ensure_engine_rules(&self, _passages: &[EngineRule]) -> Result<(), HostError> {
        Ok(())
    }
}

#[async_trait]
impl Firewall for FakeHost {
    async fn replace(&self, ruleset: &Ruleset) -> Result<(), HostError> {
        self.0.lock().table = ruleset.clone();
        Ok(())
    }

    async fn observe(&self) -> Result<Ruleset, HostError> {
        Ok(self.0.lock().table.clone())
    }

    async fn changed(&self) {
        future::pending::<()>().await;
    }
}
