//! Published UDP ports: forwards datagrams between a client and a replica.
//!
//! A flow is the traffic from one client address to one address of this host. Each flow has its own
//! socket to its replica, which keeps the responses of different flows separate. A flow stays with
//! its replica until the replica is removed or the flow times out.

use std::cell::{Cell, RefCell};
use std::collections::{HashMap, VecDeque};
use std::io::{self, IoSlice, IoSliceMut};
use std::net::{
    IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4, SocketAddrV6, UdpSocket as StdUdpSocket,
};
use std::os::fd::AsRawFd;
use std::rc::Rc;
use std::time::Instant;

use jaco_core::ingress::balance;
use jaco_core::ingress::listeners::ConnectionLimits;
use jaco_core::manifest::spec::Protocol;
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

/// Maximum number of datagrams read from one socket before yielding to other tasks.
const BATCH: usize = 64;

/// The state of one published port on one worker.
struct Port {
    context: Rc<WorkerContext>,
    /// Limits shared by all published ports of this worker.
    room: ConnectionLimits,
    socket: UdpSocket,
    number: u16,
    flows: RefCell<HashMap<FlowEndpoints, Flow>>,
    /// Flows that had no response when last checked, oldest first. They are evicted first, because
    /// flows from spoofed addresses typically get no response.
    unanswered: RefCell<VecDeque<(FlowEndpoints, Instant)>>,
}

/// The client's address and the local address that it sent to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct FlowEndpoints {
    client: SocketAddr,
    local: IpAddr,
}

struct Flow {
    to: SocketAddrV4,
    socket: Rc<UdpSocket>,
    used: Rc<Cell<Instant>>,
    is_answered: Rc<Cell<bool>>,
    /// Start time, which distinguishes this flow from an earlier one between the same addresses.
    began: Instant,
    upstream_use: UpstreamUse,
    responses: AbortHandle,
}

impl Drop for Flow {
    fn drop(&mut self) {
        self.responses.abort();
    }
}

/// Forwards datagrams until the port is closed, then drops its flows.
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
    let mut close_idle = tokio::time::interval(limits.unanswered_flow.min(limits.idle) / 4);
    loop {
        tokio::select! {
            biased;
            _ = open.changed() => break,
            _ = close_idle.tick() => port.remove_idle(),
            ready = port.socket.readable() => {
                ready?;
                port.receive();
                tokio::task::yield_now().await;
            }
        }
    }
    port.flows.borrow_mut().clear();
    // The flow tasks hold the socket until they exit, and the caller may reopen the port as soon as
    // this returns.
    while Rc::strong_count(&port) > 1 {
        tokio::task::yield_now().await;
    }
    Ok(())
}

impl Port {
    /// Reads a batch of datagrams and forwards them.
    fn receive(self: &Rc<Self>) {
        let context = Rc::clone(&self.context);
        let table = context.table();
        let mut buffer = context.read_buffer.borrow_mut();
        for _ in 0..BATCH {
            let read = self
                .socket
                .try_io(Interest::READABLE, || receive(&self.socket, &mut buffer));
            match read {
                Ok((length, Some(endpoints))) => self.forward(&table, endpoints, &buffer[..length]),
                // A datagram without addresses cannot be answered, so drop it.
                Ok((_, None)) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(error) => {
                    tracing::debug!(port = self.number, %error, "failed to read datagram");
                }
            }
        }
    }

    /// Sends a client's datagram to the replica of its flow, or drops it if that fails.
    fn forward(self: &Rc<Self>, table: &Table, endpoints: FlowEndpoints, datagram: &[u8]) {
        let mut flows = self.flows.borrow_mut();
        let Some(route) = table.routes.ports.get(&(self.number, Protocol::Udp)) else {
            return;
        };
        if !route.admits(endpoints.client.ip()) {
            return;
        }

        if let Some(flow) = flows.get(&endpoints) {
            let is_routed = route.upstreams.iter().any(|u| u.address == flow.to);
            if is_routed && flow.send(datagram, &self.context) {
                return;
            }
            flows.remove(&endpoints);
        }
        while flows.len() >= self.max_flows(table) {
            self.evict(&mut flows);
        }
        let load = |upstream: &_| table.load(upstream);
        let Some(at) = balance::least_connections(&route.upstreams, &[], load) else {
            return;
        };
        let upstream = &route.upstreams[at];
        let upstream_use = table.begin(upstream, UseKind::Lasting);
        match self.begin(table, endpoints, upstream.address, upstream_use) {
            Ok(flow) => {
                flow.send(datagram, &self.context);
                let mut unanswered = self.unanswered.borrow_mut();
                unanswered.push_back((endpoints, flow.began));
                flows.insert(endpoints, flow);
                // Prune the queue: if a replica rejects datagrams, each one creates a new flow.
                if unanswered.len() > 2 * self.context.limits.flows {
                    unanswered.retain(|it| is_unanswered(&flows, it));
                }
            }
            Err(error) => {
                tracing::warn!(port = self.number, %error, "failed to open a socket for a UDP \
                    flow");
            }
        }
    }

    /// Returns this port's share of the worker's flow limit.
    fn max_flows(&self, table: &Table) -> usize {
        let room = self.room.with_ports(table.routes.ports.len());
        let share = room.flows / table.udp_ports.max(1);
        share.clamp(1, self.context.limits.flows.max(1))
    }

    fn begin(
        self: &Rc<Self>,
        table: &Table,
        endpoints: FlowEndpoints,
        to: SocketAddrV4,
        upstream_use: UpstreamUse,
    ) -> io::Result<Flow> {
        let port = (self.number, Protocol::Udp);
        let source = table
            .port_sources
            .as_ref()
            .and_then(|sources| sources.source_for(port, endpoints.client.ip()));
        let socket = StdUdpSocket::bind((source.unwrap_or(Ipv4Addr::UNSPECIFIED), 0))?;
        socket.set_nonblocking(true)?;
        socket.connect(to)?;
        let socket = Rc::new(UdpSocket::from_std(socket)?);
        let used = Rc::new(Cell::new(Instant::now()));
        let is_answered = Rc::new(Cell::new(false));
        let marks = (Rc::clone(&used), Rc::clone(&is_answered));
        let responses = responses(Rc::clone(self), endpoints, Rc::clone(&socket), marks);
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
                limits.unanswered_flow
            };
            flow.used.get().elapsed() < limit
        });
        let mut unanswered = self.unanswered.borrow_mut();
        unanswered.retain(|it| is_unanswered(&flows, it));
    }

    /// Evicts the oldest unanswered flow, or else the least recently used flow, so that a new
    /// client is never rejected.
    fn evict(&self, flows: &mut HashMap<FlowEndpoints, Flow>) {
        let mut unanswered = self.unanswered.borrow_mut();
        while let Some(oldest) = unanswered.pop_front() {
            if is_unanswered(flows, &oldest) {
                flows.remove(&oldest.0);
                return;
            }
        }
        let oldest = flows.iter().min_by_key(|(_, flow)| flow.used.get());
        if let Some(endpoints) = oldest.map(|(endpoints, _)| *endpoints) {
            flows.remove(&endpoints);
        }
    }

    /// Ends a flow whose replica is not listening. The client's next datagram goes to another
    /// replica.
    fn end(&self, endpoints: FlowEndpoints) {
        if let Some(flow) = self.flows.borrow_mut().remove(&endpoints) {
            flow.upstream_use.eject(self.context.limits.ejection);
        }
    }

    /// Sends a replica's datagram to the client, from the address that the client used.
    fn respond(&self, endpoints: FlowEndpoints, datagram: &[u8]) -> io::Result<()> {
        let client = SockaddrStorage::from(endpoints.client);
        let (fd, data) = (self.socket.as_raw_fd(), [IoSlice::new(datagram)]);
        let send = |from: ControlMessage<'_>| {
            sendmsg(fd, &data, &[from], MsgFlags::MSG_DONTWAIT, Some(&client))
        };
        match endpoints.local {
            IpAddr::V4(local) => send(ControlMessage::Ipv4PacketInfo(&in_pktinfo {
                ipi_ifindex: 0,
                ipi_spec_dst: in_addr {
                    s_addr: u32::from_ne_bytes(local.octets()),
                },
                ipi_addr: in_addr { s_addr: 0 },
            }))?,
            IpAddr::V6(local) => send(ControlMessage::Ipv6PacketInfo(&in6_pktinfo {
                ipi6_addr: in6_addr {
                    s6_addr: local.octets(),
                },
                ipi6_ifindex: 0,
            }))?,
        };
        Ok(())
    }
}

/// Returns true if the flow still exists and has had no response.
fn is_unanswered(
    flows: &HashMap<FlowEndpoints, Flow>,
    (endpoints, began): &(FlowEndpoints, Instant),
) -> bool {
    let flow = flows.get(endpoints);
    flow.is_some_and(|flow| flow.began == *began && !flow.is_answered.get())
}

impl Flow {
    /// Sends a datagram to the replica. Returns false if an earlier datagram showed that the
    /// replica is not listening. Other errors are ignored.
    fn send(&self, datagram: &[u8], context: &WorkerContext) -> bool {
        self.used.set(Instant::now());
        // Drop the datagram if the send buffer is full, because waiting would delay every other
        // flow.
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
    endpoints: FlowEndpoints,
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
                    if let Err(error) = port.respond(endpoints, &buffer[..length]) {
                        tracing::debug!(client = %endpoints.client, %error, "failed to send \
                            response");
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                    drop(buffer);
                    // Ending the flow also aborts this task.
                    port.end(endpoints);
                    return;
                }
                Err(_) => break,
            }
        }
        tokio::task::yield_now().await;
    }
}

/// Receives one datagram. Returns its length, and its addresses if the kernel reports them.
fn receive(socket: &UdpSocket, room: &mut [u8]) -> io::Result<(usize, Option<FlowEndpoints>)> {
    // This is also large enough for the IPv4 control message.
    let mut control = nix::cmsg_space!(in6_pktinfo);
    let mut slices = [IoSliceMut::new(room)];
    let fd = socket.as_raw_fd();
    let flags = MsgFlags::MSG_DONTWAIT;
    let read = recvmsg::<SockaddrStorage>(fd, &mut slices, Some(&mut control), flags)?;
    let local = read.cmsgs()?.find_map(|message| match message {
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
    let endpoints = client
        .zip(local)
        .map(|(client, local)| FlowEndpoints { client, local });
    Ok((read.bytes, endpoints))
}
