//! Lists the flows in the kernel's connection tracking, and deletes misdirected ones.
//!
//! NAT rules see only the first packet of a flow, and a UDP flow lasts as long as its client sends.
//!
//! Closed TCP connections go too. When a container stops, Docker lists its flows and then deletes
//! each by the client's port. By then, that port can belong to a connection to another replica,
//! which would be reset.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};

use etherparse::PacketBuilder;
use jaco_core::ports::HostError;
use netlink_packet_core::{
    NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST, NetlinkHeader, NetlinkMessage, NetlinkPayload,
};
use netlink_packet_netfilter::conntrack::{
    ConntrackAttribute, ConntrackMessage, IPTuple, ProtoInfo, ProtoInfoTCP, ProtoTuple, Protocol,
    Tuple,
};
use netlink_packet_netfilter::{
    NetfilterHeader, NetfilterMessage, NetfilterMessageInner, NetfilterProtoFamily,
};
use netlink_sys::protocols::NETLINK_NETFILTER;
use netlink_sys::{Socket, SocketAddr};
use socket2::{Domain, Type};

/// The kernel's numbers for some states of TCP.
const SYN_SENT: u8 = 1;
const TIME_WAIT: u8 = 7;
const CLOSE: u8 = 8;
/// `IPPROTO_RAW`, for packets that have their own IP header.
const RAW_PACKETS: i32 = 255;

/// A TCP connection or a UDP flow.
#[derive(Clone, Copy)]
pub(super) struct TrackedFlow {
    pub(super) client: Ipv4Addr,
    pub(super) client_port: u16,
    pub(super) destination: SocketAddrV4,
    /// The destination after NAT.
    pub(super) receiver: SocketAddrV4,
    pub(super) stage: FlowStage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FlowStage {
    Datagrams,
    Unanswered,
    Open,
    Closed,
}

/// Deletes the flows that are stale.
pub(super) async fn forget(
    is_stale: impl Fn(&TrackedFlow) -> bool + Send + 'static,
) -> Result<(), HostError> {
    with_socket(move |socket| delete(socket, is_stale).map(drop)).await
}

/// Deletes the TCP connections to `receivers`, and makes their clients send a packet.
///
/// A client that waits for a reply sends nothing, and a forged reset would need its sequence
/// number. It answers any SYN though (RFC 5961), and the next receiver resets that answer.
pub(super) async fn reset(receivers: BTreeSet<Ipv4Addr>) -> Result<(), HostError> {
    with_socket(move |socket| {
        let flows = delete(socket, |flow| {
            matches!(flow.stage, FlowStage::Open | FlowStage::Unanswered)
                && receivers.contains(flow.receiver.ip())
        })?;

        let raw = socket2::Socket::new(Domain::IPV4, Type::RAW, Some(RAW_PACKETS.into()))?;
        for flow in flows.iter().filter(|flow| flow.stage == FlowStage::Open) {
            // Unlike a plain SYN, this does not begin a new flow in the kernel's table.
            let mut packet = Vec::new();
            PacketBuilder::ipv4(flow.destination.ip().octets(), flow.client.octets(), 64)
                .tcp(flow.destination.port(), flow.client_port, 0, 0)
                .syn()
                .ack(0)
                .write(&mut packet, &[])
                .map_err(io::Error::other)?;

            // A client without a route is gone.
            let _ = raw.send_to(&packet, &SocketAddrV4::new(flow.client, 0).into());
        }
        Ok(())
    })
    .await
}

/// Deletes the flows that are stale, and returns them.
fn delete(
    socket: &Socket,
    is_stale: impl Fn(&TrackedFlow) -> bool,
) -> io::Result<Vec<TrackedFlow>> {
    // Unlike the original tuple, that of the reply cannot match a later flow from the same port,
    // since that has another receiver.
    let mut stale = Vec::new();
    each_flow(socket, |flow, reply| {
        stale.extend(is_stale(flow).then(|| (*flow, reply.to_vec())));
    })?;

    let (flows, tuples): (Vec<_>, Vec<_>) = stale.into_iter().unzip();
    for tuple in tuples {
        let delete = ConntrackMessage::Delete(vec![ConntrackAttribute::CtaTupleReply(tuple)]);
        match request(socket, delete, NLM_F_ACK, |_| {}) {
            // The flow has expired since the dump.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            deleted => deleted?,
        }
    }
    Ok(flows)
}

/// Returns the receivers of the wanted flows.
pub(super) async fn receivers(
    is_wanted: impl Fn(&TrackedFlow) -> bool + Send + 'static,
) -> Result<BTreeSet<Ipv4Addr>, HostError> {
    with_socket(move |socket| {
        let mut receivers = BTreeSet::new();
        each_flow(socket, |flow, _| {
            receivers.extend(is_wanted(flow).then_some(*flow.receiver.ip()));
        })?;
        Ok(receivers)
    })
    .await
}

async fn with_socket<T: Send + 'static>(
    work: impl FnOnce(&Socket) -> io::Result<T> + Send + 'static,
) -> Result<T, HostError> {
    let done = tokio::task::spawn_blocking(|| {
        let mut socket = Socket::new(NETLINK_NETFILTER)?;
        socket.bind_auto()?;
        socket.connect(&SocketAddr::new(0, 0))?;
        work(&socket)
    });

    done.await
        .unwrap_or_else(|error| Err(io::Error::other(error)))
        .map_err(|error| HostError::Failed(format!("conntrack: {error}")))
}

/// Visits each flow, with the tuple of its replies.
fn each_flow(socket: &Socket, mut visit: impl FnMut(&TrackedFlow, &[Tuple])) -> io::Result<()> {
    request(
        socket,
        ConntrackMessage::Get(Vec::new()),
        NLM_F_DUMP,
        |attributes| {
            if let Some((flow, reply)) = parse(attributes) {
                visit(&flow, reply);
            }
        },
    )
}

fn parse(attributes: &[ConntrackAttribute]) -> Option<(TrackedFlow, &[Tuple])> {
    let original = attributes.iter().find_map(|attribute| match attribute {
        ConntrackAttribute::CtaTupleOrig(tuple) => Some(tuple),
        _ => None,
    })?;
    let reply = attributes.iter().find_map(|attribute| match attribute {
        ConntrackAttribute::CtaTupleReply(tuple) => Some(tuple),
        _ => None,
    })?;

    let udp = ProtoTuple::Protocol(Protocol::Udp);
    let is_udp = original
        .iter()
        .any(|part| matches!(part, Tuple::Proto(fields) if fields.contains(&udp)));
    let stage = if is_udp {
        FlowStage::Datagrams
    } else {
        attributes.iter().find_map(tcp_stage)?
    };

    let [client, destination] = ends(original);
    let [receiver, _] = ends(reply);
    Some((
        TrackedFlow {
            client: *client.ip(),
            client_port: client.port(),
            destination,
            receiver,
            stage,
        },
        reply,
    ))
}

fn tcp_stage(attribute: &ConntrackAttribute) -> Option<FlowStage> {
    let ConntrackAttribute::CtaProtoInfo(infos) = attribute else {
        return None;
    };
    let ProtoInfo::TCP(fields) = infos.first()? else {
        return None;
    };

    fields.iter().find_map(|field| match field {
        ProtoInfoTCP::State(SYN_SENT) => Some(FlowStage::Unanswered),
        ProtoInfoTCP::State(TIME_WAIT | CLOSE) => Some(FlowStage::Closed),
        ProtoInfoTCP::State(_) => Some(FlowStage::Open),
        _ => None,
    })
}

/// Returns the source and the destination of one direction of a flow.
fn ends(tuple: &[Tuple]) -> [SocketAddrV4; 2] {
    let mut source = SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0);
    let mut destination = source;

    for part in tuple {
        match part {
            Tuple::Ip(fields) => fields.iter().for_each(|field| match field {
                IPTuple::SourceAddress(IpAddr::V4(address)) => source.set_ip(*address),
                IPTuple::DestinationAddress(IpAddr::V4(address)) => destination.set_ip(*address),
                _ => {}
            }),
            Tuple::Proto(fields) => fields.iter().for_each(|field| match field {
                ProtoTuple::SourcePort(port) => source.set_port(*port),
                ProtoTuple::DestinationPort(port) => destination.set_port(*port),
                _ => {}
            }),
            _ => {}
        }
    }
    [source, destination]
}

/// Sends a message, and calls `on_flow` for each flow in the answer.
fn request(
    socket: &Socket,
    message: ConntrackMessage,
    flags: u16,
    mut on_flow: impl FnMut(&[ConntrackAttribute]),
) -> io::Result<()> {
    let mut header = NetlinkHeader::default();
    header.flags = NLM_F_REQUEST | flags;
    let family = NetfilterHeader::new(NetfilterProtoFamily::IPv4, 0, 0);
    let mut packet = NetlinkMessage::new(header, NetfilterMessage::new(family, message).into());
    packet.finalize();

    let mut bytes = vec![0; packet.buffer_len()];
    packet.serialize(&mut bytes);
    socket.send(&bytes, 0)?;

    loop {
        let (datagram, _) = socket.recv_from_full()?;
        let mut rest = datagram.as_slice();

        while !rest.is_empty() {
            let answer = NetlinkMessage::<NetfilterMessage>::deserialize(rest);
            let answer = answer.map_err(io::Error::other)?;
            let length = (answer.header.length as usize).next_multiple_of(4);
            rest = rest.get(length..).unwrap_or_default();

            match answer.payload {
                NetlinkPayload::InnerMessage(NetfilterMessage {
                    inner: NetfilterMessageInner::Conntrack(ConntrackMessage::New(flow)),
                    ..
                }) => on_flow(&flow),
                NetlinkPayload::Error(error) if error.code.is_some() => return Err(error.to_io()),
                NetlinkPayload::Error(_) | NetlinkPayload::Done(_) => return Ok(()),
                _ => {}
            }
        }
    }
}
