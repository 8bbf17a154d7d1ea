//! Reads the host's listening sockets from `/proc/net`.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader};

use jaco_core::manifest::spec::Protocol;

const TABLES: [(&str, Protocol); 4] = [
    ("/proc/net/tcp", Protocol::Tcp),
    ("/proc/net/tcp6", Protocol::Tcp),
    ("/proc/net/udp", Protocol::Udp),
    ("/proc/net/udp6", Protocol::Udp),
];

/// Returns the ports of the TCP listeners and the unconnected UDP sockets, on any address.
///
/// # Errors
///
/// Fails if one of the kernel's tables cannot be read.
pub fn listening_ports() -> io::Result<BTreeSet<(u16, Protocol)>> {
    let mut ports = BTreeSet::new();
    for (path, protocol) in TABLES {
        let table = match File::open(path) {
            // The kernel may lack IPv6.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            opened => opened?,
        };

        for line in BufReader::new(table).lines().skip(1) {
            if let Some(port) = listening_port(&line?) {
                ports.insert((port, protocol));
            } else if protocol == Protocol::Tcp {
                // Listeners come first, and a busy host has many connections after them.
                break;
            }
        }
    }
    Ok(ports)
}

/// Returns the local port in a row without a peer, such as `0: 0100007F:1538 00000000:0000 0A`.
fn listening_port(row: &str) -> Option<u16> {
    let port = |column: usize| {
        let (_, digits) = row.split_whitespace().nth(column)?.split_once(':')?;
        u16::from_str_radix(digits, 16).ok()
    };

    port(1).filter(|_| port(2) == Some(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sockets_without_a_peer_listen() {
        assert_eq!(
            listening_port("  0: 0100007F:1538 00000000:0000 0A"),
            Some(5432)
        );
        assert_eq!(listening_port("  1: 0100007F:1538 0100007F:9C40 01"), None);
    }
}
