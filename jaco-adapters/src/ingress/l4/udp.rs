//! Published UDP ports: forwards datagrams between a client and a replica (spec 08).
//!
//! A flow is what a client sends from one address to one address of this host. It has its own
//! socket to its replica, which tells the responses of flows apart. It stays with the replica until
//! that is gone, or the flow has been idle for too long.

use std::cell::{Cell, RefCell};
use std::collections::{HashMap, VecDeque};
use std::io::{self, IoSlice, IoSliceMut};
use std::net::{
    IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4, SocketAddrV6, UdpSocket as StdUdpSocket,
};
use std::os::fd::AsRawFd;
use std::rc::Rc;
use std::time::Instant;

use jaco_core::manifest::spec::Protocol;
use jaco_core::node::balance;
use jaco_core::node::listeners::ConnectionLimits;
use nix::libc::{in_addr, in_pktinfo, in6_addr, in6_pktinfo};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, send, sendmsg,
};
use tokio::io::Interest;
use tokio::net::UdpSocket;
use tokio::sync::watch;
use tokio::task::AbortHandle;

use crate::ingress::context::WorkerContext;
use crate::ingress::table::{Table, UpstreamUse, UseKind};

/// Datagrams that are read from one socket before others get their turn.
const BATCH: usize = 64;

/// One published port on one worker.
struct Port {
    context: Rc<WorkerContext>,
    /// Of all published ports of this worker together.
    room: ConnectionLimits,
    socket: UdpSocket,
    number: u16,
    flows: RefCell<HashMap<Ends, Flow>>,
    /// Flows that had no response when they were last checked, oldest first. A sender that forges
    /// addresses gets none, so these make room for new ones.
    unanswered: RefCell<VecDeque<(Ends, Instant)>>,
}

/// The client's address, and the address of this host that it uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Ends {
    client: SocketAddr,
    here: IpAddr,
}

struct Flow {
    to: SocketAddrV4,
    socket: Rc<UdpSocket>,
    used: Rc<Cell<Instant>>,
    is_answered: Rc<Cell<bool>>,
    /// Distinguishes it from another flow between the same addresses.
    began: Instant,
    upstream_use: UpstreamUse,
    responses: AbortHandle,
}

impl Drop for Flow {
    fn drop(&mut self) {
        self.responses.abort();
    }
}

/// Forwards until the port is closed; its flows end with it.
pub(crate) async fn serve(
    context: Rc<WorkerContext>,
    room: ConnectionLimits,
    socket: StdUdpSocket,
    number: u16,
    open: &mut watch::Receiver<bool>,
) -> io::Result<()> {
    let port = Rc::new(Port {
        socket: UdpSocket::from_std(socket)?,
        number,
        flows: RefCell::default(),
        unanswered: RefCell::default(),
        context,
        room,
    });
    let limits = port.context.limits;
    let mut sweep = tokio::time::interval(limits.unanswered.min(limits.idle) / 4);
    loop {
        tokio::select! {
            biased;
            _ = open.changed() => break,
            _ = sweep.tick() => port.remove_idle(),
            ready = port.socket.readable() => {
                ready?;
                port.receive();
                tokio::task::yield_now().await;
            }
        }
    }
    port.flows.borrow_mut().clear();
    // Their tasks hold the port for a moment, and whoever sees it closed may open it again.
    while Rc::strong_count(&port) > 1 {
        tokio::task::yield_now().await;
    }
    Ok(())
}

impl Port {
    /// Reads waiting datagrams and forwards them.
    fn receive(self: &Rc<Self>) {
        let context = Rc::clone(&self.context);
        let table = context.table();
        let mut buffer = context.read_buffer.borrow_mut();
        for _ in 0..BATCH {
            let read = self
                .socket
                .try_io(Interest::READABLE, || receive(&self.socket, &mut buffer));
            match read {
                Ok((length, Some(ends))) => self.forward(&table, ends, &buffer[..length]),
                // Without its addresses a datagram cannot be answered.
                Ok((_, None)) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(error) => tracing::debug!(port = self.number, %error, "datagram not read"),
            }
        }
    }

    /// Sends a client's datagram to the replica of its flow. If it cannot be sent it is lost, as
    /// datagrams may be.
    fn forward(self: &Rc<Self>, table: &Table, ends: Ends, datagram: &[u8]) {
        let mut flows = self.flows.borrow_mut();
        let Some(route) = table.routes.ports.get(&(self.number, Protocol::Udp)) else {
            return;
        };
        if let Some(flow) = flows.get(&ends) {
            let is_routed = route.upstreams.iter().any(|u| u.address == flow.to);
            if is_routed && flow.send(datagram, &self.context) {
                return;
            }
            flows.remove(&ends);
        }
        while flows.len() >= self.max_flows(table) {
            self.make_room(&mut flows);
        }
        let load = |upstream: &_| table.load(upstream);
        let Some(at) = balance::least_connections(&route.upstreams, &[], load) else {
            return;
        };
        let upstream = &route.upstreams[at];
        let upstream_use = table.begin(upstream, UseKind::Lasting);
        match self.begin(ends, upstream.address, upstream_use) {
            Ok(flow) => {
                flow.send(datagram, &self.context);
                let mut unanswered = self.unanswered.borrow_mut();
                unanswered.push_back((ends, flow.began));
                flows.insert(ends, flow);
                // A replica that refuses datagrams causes a new flow for each.
                if unanswered.len() > 2 * self.context.limits.flows {
                    unanswered.retain(|it| is_unanswered(&flows, it));
                }
            }
            Err(error) => tracing::warn!(port = self.number, %error, "no socket for a flow"),
        }
    }

    /// The share of one port.
    fn max_flows(&self, table: &Table) -> usize {
        let room = self.room.with_ports(table.routes.ports.len());
        let share = room.flows / table.udp_ports.max(1);
        share.clamp(1, self.context.limits.flows.max(1))
    }

    fn begin(
        self: &Rc<Self>,
        ends: Ends,
        to: SocketAddrV4,
        upstream_use: UpstreamUse,
    ) -> io::Result<Flow> {
        let socket = StdUdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
        socket.set_nonblocking(true)?;
        socket.connect(to)?;
        let socket = Rc::new(UdpSocket::from_std(socket)?);
        let used = Rc::new(Cell::new(Instant::now()));
        let is_answered = Rc::new(Cell::new(false));
        let marks = (Rc::clone(&used), Rc::clone(&is_answered));
        let responses = responses(Rc::clone(self), ends, Rc::clone(&socket), marks);
        let responses = tokio::task::spawn_local(responses).abort_handle();
        Ok(Flow {
            to,
            socket,
            used,
            is_answered,
            began: Instant::now(),
            upstream_use,
            responses,
        })
    }

    fn remove_idle(&self) {
        let limits = &self.context.limits;
        let mut flows = self.flows.borrow_mut();
        flows.retain(|_, flow| {
            let limit = if flow.is_answered.get() {
                limits.idle
            } else {
                limits.unanswered
            };
            flow.used.get().elapsed() < limit
        });
        let mut unanswered = self.unanswered.borrow_mut();
        unanswered.retain(|it| is_unanswered(&flows, it));
    }

    /// Ends the oldest flow without a response, or if there is none the least recently used one: a
    /// new client is never refused.
    fn make_room(&self, flows: &mut HashMap<Ends, Flow>) {
        let mut unanswered = self.unanswered.borrow_mut();
        while let Some(oldest) = unanswered.pop_front() {
            if is_unanswered(flows, &oldest) {
                flows.remove(&oldest.0);
                return;
            }
        }
        let oldest = flows.iter().min_by_key(|(_, flow)| flow.used.get());
        if let Some(ends) = oldest.map(|(ends, _)| *ends) {
            flows.remove(&ends);
        }
    }

    /// Ends a flow whose replica does not listen. The client's next datagram goes to another one.
    fn end(&self, ends: Ends) {
        if let Some(flow) = self.flows.borrow_mut().remove(&ends) {
            flow.upstream_use.eject(self.context.limits.ejection);
        }
    }

    /// Sends a replica's datagram to the client, from the address that the client used.
    fn respond(&self, ends: Ends, datagram: &[u8]) -> io::Result<()> {
        let client = SockaddrStorage::from(ends.client);
        let (fd, data) = (self.socket.as_raw_fd(), [IoSlice::new(datagram)]);
        let send = |from: ControlMessage<'_>| {
            sendmsg(fd, &data, &[from], MsgFlags::MSG_DONTWAIT, Some(&client))
        };
        match ends.here {
            IpAddr::V4(here) => send(ControlMessage::Ipv4PacketInfo(&in_pktinfo {
                ipi_ifindex: 0,
                ipi_spec_dst: in_addr {
                    s_addr: u32::from_ne_bytes(here.octets()),
                },
                ipi_addr: in_addr { s_addr: 0 },
            }))?,
            IpAddr::V6(here) => send(ControlMessage::Ipv6PacketInfo(&in6_pktinfo {
                ipi6_addr: in6_addr {
                    s6_addr: here.octets(),
                },
                ipi6_ifindex: 0,
            }))?,
        };
        Ok(())
    }
}

/// Whether this flow still exists and has no response.
fn is_unanswered(flows: &HashMap<Ends, Flow>, (ends, began): &(Ends, Instant)) -> bool {
    let flow = flows.get(ends);
    flow.is_some_and(|flow| flow.began == *began && !flow.is_answered.get())
}

impl Flow {
    /// False if the replica does not listen, as an earlier datagram has shown. Other errors are
    /// ignored.
    fn send(&self, datagram: &[u8], context: &WorkerContext) -> bool {
        self.used.set(Instant::now());
        // If the kernel has no room the datagram is lost: waiting would delay every other flow.
        let sent = send(self.socket.as_raw_fd(), datagram, MsgFlags::MSG_DONTWAIT);
        let refused = sent == Err(nix::errno::Errno::ECONNREFUSED);
        if refused {
            self.upstream_use.eject(context.limits.ejection);
        }
        !refused
    }
}

/// Forwards a replica's datagrams to the client until the flow ends.
async fn responses(
    port: Rc<Port>,
    ends: Ends,
    socket: Rc<UdpSocket>,
    (used, is_answered): (Rc<Cell<Instant>>, Rc<Cell<bool>>),
) {
    let context = Rc::clone(&port.context);
    while socket.readable().await.is_ok() {
        for _ in 0..BATCH {
            let mut buffer = context.read_buffer.borrow_mut();
            match socket.try_recv(&mut buffer) {
                Ok(length) => {
                    used.set(Instant::now());
                    is_answered.set(true);
                    if let Err(error) = port.respond(ends, &buffer[..length]) {
                        tracing::debug!(client = %ends.client, %error, "response not sent");
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                    drop(buffer);
                    // This ends the task too.
                    port.end(ends);
                    return;
                }
                Err(_) => break,
            }
        }
        tokio::task::yield_now().await;
    }
}

/// One datagram with its addresses, if the kernel names them.
fn receive(socket: &UdpSocket, room: &mut [u8]) -> io::Result<(usize, Option<Ends>)> {
    // That of IPv4 is shorter.
    let mut control = nix::cmsg_space!(in6_pktinfo);
    let mut slices = [IoSliceMut::new(room)];
    let fd = socket.as_raw_fd();
    let flags = MsgFlags::MSG_DONTWAIT;
    let read = recvmsg::<SockaddrStorage>(fd, &mut slices, Some(&mut control), flags)?;
    let here = read.cmsgs()?.find_map(|message| match message {
        ControlMessageOwned::Ipv4PacketInfo(info) => {
            Some(Ipv4Addr::from(info.ipi_addr.s_addr.to_ne_bytes()).into())
        }
        ControlMessageOwned::Ipv6PacketInfo(info) => {
            Some(Ipv6Addr::from(info.ipi6_addr.s6_addr).into())
        }
        _ => None,
    });
    let client = read.address.and_then(|address| {
        let v4 = address
            .as_sockaddr_in()
            .map(|it| SocketAddrV4::from(*it).into());
        v4.or_else(|| Some(SocketAddrV6::from(*address.as_sockaddr_in6()?).into()))
    });
    let ends = client.zip(here).map(|(client, here)| Ends { client, here });
    Ok((read.bytes, ends))
}
