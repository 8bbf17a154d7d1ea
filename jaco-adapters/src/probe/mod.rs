//! Implements the `Probe` port: ICMP echoes and DNS queries, from this host or on behalf of a
//! container.

mod attempt;
mod container_side;
mod fetch;
mod packet;

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use async_trait::async_trait;
use aws_lc_rs::rand;
use etherparse::{PacketBuilder, SlicedPacket, TransportSlice};
use hickory_proto::op::{Message, MessageType, OpCode, Query};
use hickory_proto::rr::{Name, RData, RecordType};
use jaco_core::id::Domain as HostName;
use jaco_core::ingress::certs::Probed;
use jaco_core::network::checks::{PROBE_ATTEMPTS, SMALL_PROBE_BYTES};
use jaco_core::ports::{HostError, Probe};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::UdpSocket;

use attempt::{MAX_DATAGRAM_BYTES, PROBE_TIMEOUT, answer, probe_error};
use container_side::ContainerSide;
use packet::Echo;

/// The standard port of DNS resolvers.
const DNS_PORT: u16 = 53;

/// Probes the network from this host.
#[derive(Clone, Copy, Debug, Default)]
pub struct HostProbe;

#[async_trait]
impl Probe for HostProbe {
    async fn echo(&self, to: Ipv4Addr, size: u16) -> Result<(), HostError> {
        let echo = tokio::task::spawn_blocking(move || echo(to, size));
        let done = echo.await.map_err(io::Error::other).flatten();
        done.map_err(|error| probe_error(&error))
    }

    async fn resolve(
        &self,
        resolver: Ipv4Addr,
        name: &str,
    ) -> Result<BTreeSet<Ipv4Addr>, HostError> {
        for _ in 0..PROBE_ATTEMPTS {
            match tokio::time::timeout(PROBE_TIMEOUT, ask(resolver, name)).await {
                Ok(answer) => return answer.map_err(|error| probe_error(&error)),
                Err(_) => continue,
            }
        }
        Err(probe_error(&io::ErrorKind::TimedOut.into()))
    }

    async fn echo_as(&self, bridge: &str, from: Ipv4Addr, to: Ipv4Addr) -> Result<(), HostError> {
        let echo = Echo::new(from, to, SMALL_PROBE_BYTES).map_err(|error| probe_error(&error))?;
        let packet = echo.packet.clone();
        let read = move |packet: &[u8]| echo.is_answered_by(packet).then_some(());
        let side = ContainerSide::open(bridge, from, to).await?;
        side.ask(packet, read).await
    }

    async fn resolve_as(
        &self,
        bridge: &str,
        from: Ipv4Addr,
        resolver: Ipv4Addr,
        name: &str,
    ) -> Result<BTreeSet<Ipv4Addr>, HostError> {
        let query = query(name).map_err(|error| probe_error(&error))?;
        let id = query.id;
        // Use a high source port, to avoid the ports that servers in the container listen on.
        let port = id | 0x8000;
        let packet = PacketBuilder::ipv4(from.octets(), resolver.octets(), packet::TTL);
        let packet = packet.udp(port, DNS_PORT);
        let mut bytes = Vec::new();
        let written = query.to_vec().map_err(io::Error::other);
        let written = written.and_then(|query| {
            let written = packet.write(&mut bytes, &query);
            written.map_err(io::Error::other)
        });
        written.map_err(|error| probe_error(&error))?;
        let read = move |packet: &[u8]| {
            let packet = SlicedPacket::from_ip(packet).ok()?;
            let Some(TransportSlice::Udp(udp)) = packet.transport else {
                return None;
            };
            let answer = Message::from_vec(udp.payload()).ok()?;
            (udp.destination_port() == port && answer.id == id).then(|| addresses(&answer))
        };
        let side = ContainerSide::open(bridge, from, resolver).await?;
        side.ask(bytes, read).await
    }
}

impl HostProbe {
    /// Requests `path` for the domain `host` from `address`, and follows a redirect to HTTPS.
    pub async fn fetch(&self, address: IpAddr, host: &HostName, path: &str) -> Probed {
        fetch::fetch_as_ca(address, host.as_str(), path).await
    }

    /// Requests `path` from any port over plain HTTP, with `authority` as the `Host` header.
    pub async fn fetch_from(&self, address: SocketAddr, authority: &str, path: &str) -> Probed {
        fetch::fetch(address, authority, path).await
    }
}

fn echo(to: Ipv4Addr, size: u16) -> io::Result<()> {
    let socket = Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::ICMPV4))?;
    // Build the IP header ourselves, so that we can set the don't-fragment flag.
    socket.set_header_included_v4(true)?;
    let echo = Echo::new(Ipv4Addr::UNSPECIFIED, to, size)?;
    let address = SocketAddr::from((to, 0)).into();
    for _ in 0..PROBE_ATTEMPTS {
        socket.send_to(&echo.packet, &address)?;
        let read = |packet: &[u8]| echo.is_answered_by(packet).then_some(());
        if answer(&socket, read)?.is_some() {
            return Ok(());
        }
    }
    Err(io::ErrorKind::TimedOut.into())
}

async fn ask(resolver: Ipv4Addr, name: &str) -> io::Result<BTreeSet<Ipv4Addr>> {
    let query = query(name)?;
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?;
    socket.connect((resolver, DNS_PORT)).await?;
    socket
        .send(&query.to_vec().map_err(io::Error::other)?)
        .await?;
    let mut buffer = vec![0; MAX_DATAGRAM_BYTES];
    loop {
        let length = socket.recv(&mut buffer).await?;
        let answer = Message::from_vec(&buffer[..length]).map_err(io::Error::other)?;
        if answer.id == query.id {
            return Ok(addresses(&answer));
        }
    }
}

/// Builds a query for the A records of `name`.
fn query(name: &str) -> io::Result<Message> {
    let mut id = [0; 2];
    rand::fill(&mut id).map_err(io::Error::other)?;
    let mut query = Message::new(u16::from_be_bytes(id), MessageType::Query, OpCode::Query);
    let mut name = Name::from_ascii(name).map_err(io::Error::other)?;
    name.set_fqdn(true);
    query.add_query(Query::query(name, RecordType::A));
    Ok(query)
}

fn addresses(answer: &Message) -> BTreeSet<Ipv4Addr> {
    let records = answer.answers.iter();
    let addresses = records.filter_map(|record| match &record.data {
        RData::A(address) => Some(address.0),
        _ => None,
    });
    addresses.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn local_echo_succeeds_for_every_size() {
        for size in [64, 1420, 9000] {
            assert_eq!(HostProbe.echo(Ipv4Addr::LOCALHOST, size).await, Ok(()));
        }
        // Sending to the broadcast address is not permitted.
        let broadcast = Ipv4Addr::BROADCAST;
        assert!(HostProbe.echo(broadcast, 64).await.is_err());
    }

    #[tokio::test]
    async fn unreachable_resolver_is_an_error() {
        let nobody = Ipv4Addr::new(127, 99, 99, 99);
        assert!(HostProbe.resolve(nobody, "web").await.is_err());
    }
}
