//! Implements the `Mesh` port with WireGuard: in the kernel if it is supported, and otherwise in
//! this process on a TUN device. In both cases there is one interface, [`INTERFACE`], with one
//! address. See `docs/concepts/networking.md`.
//!
//! A kernel interface outlives the daemon, so containers stay connected while the daemon restarts.
//! A TUN device is deleted when the daemon exits.

mod datagrams;
mod device;
mod forwarder;
mod kernel;
mod link;
mod tunnels;
mod userspace;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use async_trait::async_trait;
use gotatun::x25519::{PublicKey, StaticSecret};
use jaco_core::cluster::node::{MeshBackend, MeshEnd};
use jaco_core::id::MeshKey;
use jaco_core::network::mesh::{INTERFACE, Peer};
use jaco_core::ports::{HostError, Mesh};
use tokio::sync::Mutex;

use crate::transport::links::Links;
use kernel::Kernel;
use userspace::Userspace;

/// This node's WireGuard interface.
pub struct WireGuardMesh {
    private: StaticSecret,
    port: u16,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    backend: Option<WireguardBackend>,
    /// The configured endpoint of each peer. WireGuard follows a peer that roams, which must not
    /// count as a difference from the configuration.
    endpoints: BTreeMap<MeshKey, SocketAddr>,
}

impl State {
    fn peers(&self) -> impl Iterator<Item = IpAddr> {
        self.endpoints.values().map(SocketAddr::ip)
    }
}

enum WireguardBackend {
    Kernel(Kernel),
    Userspace(Userspace),
}

impl WireGuardMesh {
    /// Creates a mesh that will listen on the UDP port `port`. The interface is created on first
    /// use.
    pub fn new(private_key: [u8; 32], port: u16) -> Self {
        Self {
            private: StaticSecret::from(private_key),
            port,
            state: Mutex::default(),
        }
    }

    async fn start(&self, links: &Links) -> Result<WireguardBackend, HostError> {
        let reason = match link::add_wireguard(links, INTERFACE).await {
            Ok(()) => {
                let kernel = Kernel::open().await?;
                kernel.configure(self.private.to_bytes(), self.port).await?;
                return Ok(WireguardBackend::Kernel(kernel));
            }
            Err(HostError::Unavailable(reason)) => reason,
            Err(failed) => return Err(failed),
        };
        let userspace = Userspace::start(INTERFACE, self.private.clone(), self.port).await?;
        tracing::info!(subsystem = "mesh", reason, "using user-space WireGuard");
        Ok(WireguardBackend::Userspace(userspace))
    }
}

#[async_trait]
impl Mesh for WireGuardMesh {
    async fn ensure(&self, address: Ipv4Addr) -> Result<MeshEnd, HostError> {
        let mut state = self.state.lock().await;
        let links = Links::open()?;
        if state.backend.is_some() && links.index(INTERFACE).await?.is_none() {
            // The interface was deleted externally, along with its configuration.
            state.backend = None;
            state.endpoints.clear();
        }
        if state.backend.is_none() {
            let backend = self.start(&links).await?;

            // The peers that the kernel has kept are not set again, but limit the MTU.
            if let WireguardBackend::Kernel(kernel) = &backend {
                let peers = kernel.peers().await?.into_iter();
                state.endpoints = peers.map(|peer| (peer.key, peer.endpoint)).collect();
            }
            state.backend = Some(backend);
        }
        link::bring_up(&links, INTERFACE, address).await?;
        link::fit_mtu(&links, INTERFACE, state.peers()).await?;
        Ok(MeshEnd {
            public_key: MeshKey(PublicKey::from(&self.private).to_bytes()),
            port: self.port,
            backend: match state.backend {
                Some(WireguardBackend::Kernel(_)) => MeshBackend::Kernel,
                _ => MeshBackend::Userspace,
            },
        })
    }

    async fn observe(&self) -> Result<Vec<Peer>, HostError> {
        let state = self.state.lock().await;
        let mut peers = match &state.backend {
            Some(WireguardBackend::Kernel(kernel)) => kernel.peers().await?,
            Some(WireguardBackend::Userspace(userspace)) => userspace.peers().await?,
            None => Vec::new(),
        };
        for peer in &mut peers {
            if let Some(configured) = state.endpoints.get(&peer.key) {
                peer.endpoint = *configured;
            }
        }
        Ok(peers)
    }

    async fn set(&self, peer: &Peer) -> Result<(), HostError> {
        let mut state = self.state.lock().await;
        let moved = state.endpoints.get(&peer.key) != Some(&peer.endpoint);
        match &state.backend {
            Some(WireguardBackend::Kernel(kernel)) => kernel.set(peer, moved).await?,
            Some(WireguardBackend::Userspace(userspace)) => userspace.set(peer, moved).await?,
            None => return Err(HostError::Failed("the mesh is not up".to_owned())),
        }
        state.endpoints.insert(peer.key, peer.endpoint);
        if moved {
            link::fit_mtu(&Links::open()?, INTERFACE, state.peers()).await
        } else {
            Ok(())
        }
    }

    async fn remove(&self, key: MeshKey) -> Result<(), HostError> {
        let mut state = self.state.lock().await;
        match &state.backend {
            Some(WireguardBackend::Kernel(kernel)) => kernel.remove(key).await?,
            Some(WireguardBackend::Userspace(userspace)) => userspace.remove(key).await?,
            None => {}
        }
        state.endpoints.remove(&key);
        Ok(())
    }

    async fn delete(&self) -> Result<(), HostError> {
        let mut state = self.state.lock().await;
        *state = State::default();
        Links::open()?.delete(INTERFACE).await
    }
}
