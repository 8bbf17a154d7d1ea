//! The UDP and TCP sockets of one gateway, and the loops that serve them.

use std::cell::Cell;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpListener as StdListener, UdpSocket as Std};
use std::rc::{Rc, Weak};
use std::time::Duration;

use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::watch;
use tokio::time::timeout;

use super::exchange::{read_message, write_message};
use super::message::Transport;
use super::pending::{Disposition, Pending};
use super::responder::Responder;

const BACKLOG: i32 = 128;
/// Size of the UDP receive buffer. It must absorb the burst of queries from a starting container.
const RECEIVE_BUFFER: usize = 1 << 20;
/// A TCP connection that is idle for this long is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of TCP connections per gateway. Further connections wait in the kernel's queue.
const MAX_CONNECTIONS: usize = 128;
/// Delay after `accept` fails, which usually means that file descriptors ran out.
const ACCEPT_RETRY_AFTER: Duration = Duration::from_millis(50);

/// The sockets of one gateway.
pub(super) struct GatewaySockets {
    gateway: Ipv4Addr,
    udp: Std,
    tcp: StdListener,
    closing: watch::Receiver<bool>,
}

impl GatewaySockets {
    /// Binds both sockets. The address need not exist yet, since the bridge may come up later.
    pub(super) fn bind(address: SocketAddrV4, closing: watch::Receiver<bool>) -> io::Result<Self> {
        let udp = bound(Type::DGRAM, Protocol::UDP, address)?;
        let tcp = bound(Type::STREAM, Protocol::TCP, address)?;
        tcp.listen(BACKLOG)?;
        Ok(Self {
            gateway: *address.ip(),
            udp: udp.into(),
            tcp: tcp.into(),
            closing,
        })
    }

    /// Spawns the tasks that serve the sockets until the gateway is closed.
    pub(super) fn serve(self, responder: &Rc<Responder>) {
        let gateway = self.gateway;
        let sockets = (
            UdpSocket::from_std(self.udp),
            TcpListener::from_std(self.tcp),
        );
        let (Ok(udp), Ok(tcp)) = sockets else {
            return tracing::error!(subsystem = "dns", %gateway, "failed to register DNS sockets");
        };
        let (closing, responder) = (self.closing, Rc::clone(responder));
        let datagrams = datagrams(Rc::clone(&responder), gateway, udp, closing.clone());
        tokio::task::spawn_local(datagrams);
        tokio::task::spawn_local(connections(responder, gateway, tcp, closing));
    }
}

fn bound(kind: Type, protocol: Protocol, address: SocketAddrV4) -> io::Result<Socket> {
    let socket = Socket::new(Domain::IPV4, kind, Some(protocol))?;
    socket.set_freebind_v4(true)?;
    if kind == Type::STREAM {
        // Connections of an earlier listener may linger. UDP has no such state, and there the
        // option would let another process share the address.
        socket.set_reuse_address(true)?;
    } else {
        socket.set_recv_buffer_size(RECEIVE_BUFFER)?;
    }
    socket.set_nonblocking(true)?;
    socket.bind(&SocketAddr::V4(address).into())?;
    Ok(socket)
}

async fn datagrams(
    responder: Rc<Responder>,
    gateway: Ipv4Addr,
    socket: UdpSocket,
    mut closing: watch::Receiver<bool>,
) {
    let socket = Rc::new(socket);
    tokio::select! {
        biased;
        _ = closing.changed() => {}
        () = answer_datagrams(&responder, gateway, &socket) => {}
    }
    // Drop the socket first: once the receiver is dropped, the address may be bound again.
    drop(socket);
    drop(closing);
}

/// Answers UDP queries until the socket fails.
async fn answer_datagrams(responder: &Rc<Responder>, gateway: Ipv4Addr, socket: &Rc<UdpSocket>) {
    while socket.readable().await.is_ok() {
        let later = responder.batch().exchange(socket, |bytes, client, reply| {
            responder.handle(gateway, *client.ip(), bytes, Transport::Udp, reply)
        });
        for (peer, pending) in later {
            // A query that waits for an upstream must not keep the address in use.
            let socket = Rc::downgrade(socket);
            tokio::task::spawn_local(answer_later(Rc::clone(responder), socket, peer, pending));
        }
    }
}

async fn answer_later(
    responder: Rc<Responder>,
    socket: Weak<UdpSocket>,
    peer: SocketAddrV4,
    pending: Pending,
) {
    let reply = responder.forward(pending).await;
    if let Some(socket) = socket.upgrade() {
        let _ = socket.send_to(&reply, peer).await;
    }
}

async fn connections(
    responder: Rc<Responder>,
    gateway: Ipv4Addr,
    listener: TcpListener,
    mut closing: watch::Receiver<bool>,
) {
    let open = Rc::new(Cell::new(0));
    loop {
        let accepted = tokio::select! {
            biased;
            _ = closing.changed() => break,
            accepted = listener.accept(), if open.get() < MAX_CONNECTIONS => accepted,
            () = tokio::time::sleep(ACCEPT_RETRY_AFTER), if open.get() >= MAX_CONNECTIONS => {
                continue;
            }
        };
        let Ok((stream, SocketAddr::V4(peer))) = accepted else {
            tokio::time::sleep(ACCEPT_RETRY_AFTER).await;
            continue;
        };
        open.set(open.get() + 1);
        let (responder, open) = (Rc::clone(&responder), Rc::clone(&open));
        tokio::task::spawn_local(async move {
            // The client may close the connection at any time.
            let _ = connection(&responder, gateway, *peer.ip(), stream).await;
            open.set(open.get() - 1);
        });
    }
    drop(listener);
    drop(closing);
}

async fn connection(
    responder: &Responder,
    gateway: Ipv4Addr,
    client: Ipv4Addr,
    mut stream: TcpStream,
) -> io::Result<()> {
    let mut question = Vec::new();
    let mut reply = Vec::new();
    loop {
        timeout(IDLE_TIMEOUT, read_message(&mut stream, &mut question)).await??;
        reply.clear();
        match responder.handle(gateway, client, &question, Transport::Tcp, &mut reply) {
            Disposition::Replied => {}
            Disposition::Ignored => return Ok(()),
            Disposition::Pending(pending) => reply = responder.forward(pending).await,
        }
        timeout(IDLE_TIMEOUT, write_message(&mut stream, &reply)).await??;
    }
}
