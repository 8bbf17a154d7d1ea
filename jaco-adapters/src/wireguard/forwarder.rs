//! The loop that forwards all packets of the user-space mesh.
//!
//! It has its own thread, so that a busy mesh does not delay the control plane. It works
//! sequentially: a batch of packets goes from one system call to the next without passing between
//! tasks.

use std::io;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};

use super::datagrams::Datagrams;
use super::device::Tun;
use super::tunnels::Tunnels;

/// Interval at which WireGuard's timers are updated. They all count in seconds.
const TICK: Duration = Duration::from_secs(1);

/// An operation on the peers, which runs between two batches of packets.
pub(super) type PeerUpdate = Box<dyn FnOnce(&mut Tunnels) + Send>;

/// The TUN device, the UDP socket and the tunnels between them.
pub(super) struct PacketForwarder {
    tun: Tun,
    socket: Datagrams,
    tunnels: Tunnels,
}

impl PacketForwarder {
    /// Creates the device and binds the socket. Must be called within a tokio runtime.
    pub(super) fn open(interface: &str, port: u16, tunnels: Tunnels) -> io::Result<Self> {
        Ok(Self {
            socket: Datagrams::bind(port)?,
            tun: Tun::open(interface)?,
            tunnels,
        })
    }

    /// Forwards packets until the sender of `updates` is dropped.
    ///
    /// # Errors
    ///
    /// Fails if the device or the socket is no longer usable.
    pub(super) async fn run(mut self, mut updates: mpsc::Receiver<PeerUpdate>) -> io::Result<()> {
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut outward, mut inward) = (Vec::new(), Vec::new());
        let (mut received, mut sending) = (Vec::new(), Vec::new());
        loop {
            tokio::select! {
                read = self.tun.read(&mut outward) => {
                    read?;
                    let datagram = |packet| self.tunnels.outgoing(packet);
                    sending.extend(outward.drain(..).filter_map(datagram));
                }
                result = self.socket.receive(&mut received) => {
                    result?;
                    let replies = &mut sending;
                    let packet = |(datagram, from)| self.tunnels.incoming(datagram, from, replies);
                    inward.extend(received.drain(..).filter_map(packet));
                    self.tun.write(&mut inward).await?;
                }
                _ = ticks.tick() => self.tunnels.tick(&mut sending),
                update = updates.recv() => match update {
                    Some(update) => update(&mut self.tunnels),
                    None => return Ok(()),
                },
            }
            self.socket.send(&mut sending).await;
        }
    }
}
