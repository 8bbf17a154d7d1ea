//! User-space WireGuard on a TUN device.

use std::thread;

use gotatun::x25519::StaticSecret;
use jaco_core::id::MeshKey;
use jaco_core::network::mesh::Peer;
use jaco_core::ports::HostError;
use tokio::runtime::Builder;
use tokio::sync::{mpsc, oneshot};

use super::forwarder::{PacketForwarder, PeerUpdate};
use super::tunnels::Tunnels;

/// A handle to the thread that forwards packets. Dropping it stops the thread.
pub(super) struct Userspace {
    updates: mpsc::Sender<PeerUpdate>,
}

impl Userspace {
    pub(super) async fn start(
        interface: &'static str,
        private: StaticSecret,
        port: u16,
    ) -> Result<Self, HostError> {
        let (updates, queue) = mpsc::channel(1);
        let (opened, open) = oneshot::channel();
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(failed)?;
        let forward = async move {
            match PacketForwarder::open(interface, port, Tunnels::new(private)) {
                Ok(forwarder) => {
                    let _ = opened.send(Ok(()));
                    if let Err(error) = forwarder.run(queue).await {
                        tracing::warn!(subsystem = "mesh", %error, "user-space mesh stopped");
                    }
                }
                Err(error) => drop(opened.send(Err(failed(error)))),
            }
        };
        let thread = thread::Builder::new().name("mesh".to_owned());
        let spawned = thread.spawn(move || runtime.block_on(forward));
        spawned.map_err(failed)?;
        open.await.map_err(failed)??;
        Ok(Self { updates })
    }

    pub(super) async fn peers(&self) -> Result<Vec<Peer>, HostError> {
        self.update(|tunnels| tunnels.peers()).await
    }

    pub(super) async fn set(&self, peer: &Peer, moved: bool) -> Result<(), HostError> {
        let peer = peer.clone();
        self.update(move |tunnels| tunnels.set(&peer, moved)).await
    }

    pub(super) async fn remove(&self, key: MeshKey) -> Result<(), HostError> {
        self.update(move |tunnels| tunnels.remove(key)).await
    }

    /// Runs `work` on the forwarding thread and returns its result.
    async fn update<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Tunnels) -> T + Send + 'static,
    ) -> Result<T, HostError> {
        let (answer, answered) = oneshot::channel();
        let update = move |tunnels: &mut Tunnels| drop(answer.send(work(tunnels)));
        let sent = self.updates.send(Box::new(update)).await;
        sent.map_err(|_| HostError::Failed("the mesh thread has stopped".to_owned()))?;
        answered.await.map_err(failed)
    }
}

fn failed(error: impl std::error::Error) -> HostError {
    HostError::Failed(error.to_string())
}
