//! Builds ICMP echo requests as IPv4 packets and recognizes their replies.

use std::io;
use std::net::Ipv4Addr;

use aws_lc_rs::rand;
use etherparse::{Icmpv4Type, PacketBuilder, SlicedPacket, TransportSlice};

/// Combined size of the IPv4 and ICMP headers, in bytes.
const HEADERS: usize = 28;
/// Size of the random token that identifies our echo, in bytes.
const TOKEN: usize = 16;
/// The customary initial TTL.
pub(super) const TTL: u8 = 64;

/// An echo request with the don't-fragment flag set.
pub(super) struct Echo {
    to: Ipv4Addr,
    id: u16,
    content: Vec<u8>,
    pub(super) packet: Vec<u8>,
}

impl Echo {
    /// Builds a request of `size` bytes. If `from` is unspecified, the kernel fills in the source.
    pub(super) fn new(from: Ipv4Addr, to: Ipv4Addr, size: u16) -> io::Result<Self> {
        let mut token = [0; TOKEN];
        rand::fill(&mut token).map_err(io::Error::other)?;
        let mut content = vec![0; usize::from(size).saturating_sub(HEADERS).max(TOKEN)];
        content[..TOKEN].copy_from_slice(&token);
        let id = u16::from_be_bytes([token[0], token[1]]);
        let packet = PacketBuilder::ipv4(from.octets(), to.octets(), TTL);
        let packet = packet.icmpv4_echo_request(id, 0);
        let mut bytes = Vec::with_capacity(packet.size(content.len()));
        packet
            .write(&mut bytes, &content)
            .map_err(io::Error::other)?;
        Ok(Self {
            to,
            id,
            content,
            packet: bytes,
        })
    }

    /// Returns true if `packet` is the complete reply to this request, from its destination.
    pub(super) fn is_answered_by(&self, packet: &[u8]) -> bool {
        let Ok(packet) = SlicedPacket::from_ip(packet) else {
            return false;
        };
        let source = packet.net.as_ref().and_then(|net| net.ipv4_ref());
        let source = source.map(|ip| ip.header().source_addr());
        let Some(TransportSlice::Icmpv4(icmp)) = &packet.transport else {
            return false;
        };
        let is_reply =
            matches!(icmp.icmp_type(), Icmpv4Type::EchoReply(echo) if echo.id == self.id);
        is_reply && source == Some(self.to) && icmp.payload() == self.content
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const HERE: Ipv4Addr = Ipv4Addr::new(10, 245, 0, 1);
    const THERE: Ipv4Addr = Ipv4Addr::new(10, 245, 0, 2);

    fn answer(echo: &Echo) -> Vec<u8> {
        let packet = PacketBuilder::ipv4(THERE.octets(), HERE.octets(), TTL);
        let packet = packet.icmpv4_echo_reply(echo.id, 0);
        let mut bytes = Vec::new();
        packet.write(&mut bytes, &echo.content).unwrap();
        bytes
    }

    #[test]
    fn request_has_exact_size_and_dont_fragment_flag() {
        for size in [64, 65, 1420] {
            let echo = Echo::new(HERE, THERE, size).unwrap();
            assert_eq!(echo.packet.len(), usize::from(size));
            let packet = SlicedPacket::from_ip(&echo.packet).unwrap();
            let net = packet.net.unwrap();
            assert!(net.ipv4_ref().unwrap().header().dont_fragment());
        }
    }

    #[test]
    fn only_complete_matching_reply_is_accepted() {
        let echo = || Echo::new(HERE, THERE, 64).unwrap();
        let ours = echo();
        assert!(ours.is_answered_by(&answer(&ours)));
        assert!(!ours.is_answered_by(&ours.packet), "the request itself");
        assert!(!ours.is_answered_by(&answer(&echo())));
        assert!(
            !ours.is_answered_by(&answer(&ours)[..60]),
            "a truncated reply"
        );
    }

    proptest! {
        #[test]
        fn reply_parsing_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..128)) {
            prop_assert!(!Echo::new(HERE, THERE, 64).unwrap().is_answered_by(&bytes));
        }
    }
}
