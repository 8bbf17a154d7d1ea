//! The PROXY protocol, versions 1 and 2: a header at the start of a connection that carries the
//! client's address.
//!
//! The first bytes are peeked, not read, so that those after the header remain available.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsRawFd;

use nix::sys::socket::{MsgFlags, recv};
use proxy_header::{Error, ParseConfig, ProxiedAddress, ProxyHeader};
use tokio::io::{AsyncReadExt, Interest};
use tokio::net::TcpStream;

/// Maximum size of a header in bytes, including the extensions of version 2.
const MAX_HEADER: usize = 2048;
/// The signatures of versions 1 and 2.
const SIGNATURES: [&[u8]; 2] = [b"PROXY ", b"\r\n\r\n\0\r\nQUIT\n"];

/// The classification of the first bytes of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConnectionStart {
    /// The connection does not start with a header.
    Payload,
    /// More bytes are needed to decide.
    Incomplete,
    /// A header's length and the client's address. The address is `None` if the sender is not
    /// proxying a client.
    Header(usize, Option<SocketAddr>),
    Malformed,
}

pub(crate) fn beginning(bytes: &[u8]) -> ConnectionStart {
    let begins = |with: &&[u8]| bytes.starts_with(with);
    if !SIGNATURES.iter().any(begins) {
        let is_prefix = SIGNATURES.iter().any(|with| with.starts_with(bytes));
        return if is_prefix {
            ConnectionStart::Incomplete
        } else {
            ConnectionStart::Payload
        };
    }
    let config = ParseConfig {
        include_tlvs: false,
        ..ParseConfig::default()
    };
    match ProxyHeader::parse(bytes, config) {
        Ok((header, length)) => {
            let address = header.proxied_address();
            ConnectionStart::Header(length, address.map(|address| address.source))
        }
        Err(Error::BufferTooShort) if bytes.len() < MAX_HEADER => ConnectionStart::Incomplete,
        Err(_) => ConnectionStart::Malformed,
    }
}

/// Reads the header at the start of a connection, and returns the client's address.
///
/// # Errors
///
/// Fails if the connection is lost. Returns `InvalidData` if the header is malformed or missing.
pub(crate) async fn take(stream: &mut TcpStream) -> io::Result<Option<SocketAddr>> {
    let mut peeked = [0; MAX_HEADER];
    loop {
        let ready = stream.ready(Interest::READABLE).await?;
        let beginning = stream.try_io(Interest::READABLE, || {
            let length = recv(stream.as_raw_fd(), &mut peeked, MsgFlags::MSG_PEEK)?;
            match beginning(&peeked[..length]) {
                // The socket becomes readable again when more bytes arrive.
                ConnectionStart::Incomplete if length > 0 && !ready.is_read_closed() => {
                    Err(io::ErrorKind::WouldBlock.into())
                }
                beginning => Ok(beginning),
            }
        });
        return match beginning {
            Ok(ConnectionStart::Header(length, client)) => {
                stream.read_exact(&mut peeked[..length]).await?;
                Ok(client)
            }
            Ok(_) => Err(io::ErrorKind::InvalidData.into()),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
            Err(error) => Err(error),
        };
    }
}

/// Builds a version 2 header for an upstream.
pub(crate) fn header(client: SocketAddr, to: SocketAddr) -> Vec<u8> {
    let mut header = Vec::with_capacity(64);
    let address = ProxiedAddress::stream(client, to);
    // Encoding fails only for mixed address families, which a connection never has. Fall back to a
    // header without addresses.
    if ProxyHeader::with_address(address)
        .encode_v2(&mut header)
        .is_err()
    {
        header.clear();
        let _ = ProxyHeader::with_local().encode_v2(&mut header);
    }
    header
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

    use proptest::prelude::*;

    use super::*;

    fn address() -> impl Strategy<Value = (IpAddr, IpAddr)> {
        prop_oneof![
            any::<(u32, u32)>().prop_map(|(a, b)| {
                (Ipv4Addr::from_bits(a).into(), Ipv4Addr::from_bits(b).into())
            }),
            any::<(u128, u128)>().prop_map(|(a, b)| {
                (Ipv6Addr::from_bits(a).into(), Ipv6Addr::from_bits(b).into())
            }),
        ]
    }

    proptest! {
        #[test]
        fn header_round_trips_and_prefixes_are_incomplete(
            (from, to) in address(),
            ports in any::<(u16, u16)>(),
            own in "[ -~]{0,20}",
            first in any::<bool>(),
        ) {
            let (client, to) = (SocketAddr::new(from, ports.0), SocketAddr::new(to, ports.1));
            let mut bytes = if first {
                let family = if from.is_ipv4() { 4 } else { 6 };
                let (from, to) = (client.ip(), to.ip());
                format!("PROXY TCP{family} {from} {to} {} {}\r\n", ports.0, ports.1).into_bytes()
            } else {
                header(client, to)
            };
            let length = bytes.len();
            for end in 0..length {
                prop_assert_eq!(beginning(&bytes[..end]), ConnectionStart::Incomplete);
            }
            bytes.extend_from_slice(own.as_bytes());
            prop_assert_eq!(beginning(&bytes), ConnectionStart::Header(length, Some(client)));
        }

        #[test]
        fn proxy_header_parser_never_panics(
            bytes in proptest::collection::vec(any::<u8>(), 0..300),
            begins in 0..3_usize,
        ) {
            let mut whole = SIGNATURES.get(begins).map_or(Vec::new(), |with| with.to_vec());
            whole.extend_from_slice(&bytes);
            if let ConnectionStart::Header(length, _) = beginning(&whole) {
                prop_assert!(length <= whole.len());
            }
        }
    }

    #[test]
    fn requests_and_handshakes_are_not_headers() {
        for own in [
            "GET / HTTP/1.1\r\n",
            "POST /",
            "PROXYING",
            "\x16\x03\x01",
            "\r\n\r\nGET",
        ] {
            assert_eq!(
                beginning(own.as_bytes()),
                ConnectionStart::Payload,
                "{own:?}"
            );
        }
        for wrong in [
            "PROXY TCP4 a b c d\r\n",
            "PROXY SCTP 1.2.3.4 1.2.3.4 1 2\r\n",
        ] {
            assert_eq!(
                beginning(wrong.as_bytes()),
                ConnectionStart::Malformed,
                "{wrong:?}"
            );
        }
        let endless = [b"PROXY UNKNOWN ".as_slice(), &[b'x'; 200]].concat();
        assert_eq!(beginning(&endless), ConnectionStart::Malformed);
        let local = "PROXY UNKNOWN\r\nGET /";
        assert_eq!(
            beginning(local.as_bytes()),
            ConnectionStart::Header(15, None)
        );
    }
}
