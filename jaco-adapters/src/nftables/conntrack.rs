//! Deletes misdirected flows from the kernel's connection tracking.
//!
//! NAT rules see only the first packet of a flow, and a UDP flow lasts as long as its client sends.
//!
//! Closed TCP connections go too. When a container stops, Docker lists its flows and then deletes
//! each by the client's port. By then, that port can belong to a connection to another replica,
//! which would be reset.

use std::io;
use std::net::{IpAddr, Ipv4Addr};

use jaco_core::cluster::addresses::Pool;
use jaco_core::node::network::forwarding::{AddressForward, is_misdirected};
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

/// The kernel's numbers for the TCP states `TIME_WAIT` and `CLOSE`.
const CLOSED_STATES: [u8; 2] = [7, 8];

/// Deletes the UDP flows and the closed TCP connections that `forwards` would send elsewhere.
/// Blocks the thread.
pub(super) fn forget_misdirected(forwards: &[AddressForward], pool: Pool) -> io::Result<()> {
    let mut socket = Socket::new(NETLINK_NETFILTER)?;
    socket.bind_auto()?;
    socket.connect(&SocketAddr::new(0, 0))?;

    let mut stale = Vec::new();
    let dump = ConntrackMessage::Get(Vec::new());
    request(&socket, dump, NLM_F_DUMP, |flow| {
        stale.extend(misdirected_tuple(flow, forwards, pool));
    })?;

    for tuple in stale {
        let delete = ConntrackMessage::Delete(vec![ConntrackAttribute::CtaTupleReply(tuple)]);
        match request(&socket, delete, NLM_F_ACK, |_| {}) {
            // The flow has expired since the dump.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            deleted => deleted?,
        }
    }
    Ok(())
}

/// Returns the reply tuple of a flow that must be deleted. Unlike the original tuple, it cannot
/// match a later flow from the same port, since that has another receiver.
fn misdirected_tuple(
    flow: &[ConntrackAttribute],
    forwards: &[AddressForward],
    pool: Pool,
) -> Option<Vec<Tuple>> {
    let original = flow.iter().find_map(|attribute| match attribute {
        ConntrackAttribute::CtaTupleOrig(tuple) => Some(tuple),
        _ => None,
    })?;
    let reply = flow.iter().find_map(|attribute| match attribute {
        ConntrackAttribute::CtaTupleReply(tuple) => Some(tuple),
        _ => None,
    })?;

    let udp = ProtoTuple::Protocol(Protocol::Udp);
    let mut parts = original.iter();
    let is_udp = parts.any(|part| matches!(part, Tuple::Proto(fields) if fields.contains(&udp)));

    let (client, destination) = addresses(original)?;
    let (receiver, _) = addresses(reply)?;
    let is_stale = (is_udp || is_closed(flow))
        && is_misdirected(forwards, pool, client, destination, receiver);
    is_stale.then(|| reply.clone())
}

fn is_closed(flow: &[ConntrackAttribute]) -> bool {
    let closed = CLOSED_STATES.map(ProtoInfoTCP::State);
    let is_closed_tcp = |info: &ProtoInfo| match info {
        ProtoInfo::TCP(fields) => fields.iter().any(|field| closed.contains(field)),
        _ => false,
    };

    flow.iter().any(|attribute| match attribute {
        ConntrackAttribute::CtaProtoInfo(infos) => infos.iter().any(is_closed_tcp),
        _ => false,
    })
}

/// Returns the source and the destination of one direction of a flow.
fn addresses(tuple: &[Tuple]) -> Option<(Ipv4Addr, Ipv4Addr)> {
    let (mut source, mut destination) = (None, None);
    for part in tuple {
        let Tuple::Ip(fields) = part else {
            continue;
        };

        for field in fields {
            match field {
                IPTuple::SourceAddress(IpAddr::V4(address)) => source = Some(*address),
                IPTuple::DestinationAddress(IpAddr::V4(address)) => destination = Some(*address),
                _ => {}
            }
        }
    }
    source.zip(destination)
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
