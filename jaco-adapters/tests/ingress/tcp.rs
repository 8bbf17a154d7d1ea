//! Tests of published TCP ports.

use std::io::Read;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use jaco_adapters::ingress::IngressLimits;

use super::support::{Rig, Upstream, Wire, addresses, closed_address, free_port, port, tcp, until};

/// Creates an upstream that sends its name, echoes lines until the client closes its side, and then
/// sends a final line.
fn echo(name: &'static str) -> Upstream {
    Upstream::raw(move |mut wire| {
        wire.send(&format!("{name}\n"));
        while let Some(line) = wire.line() {
            wire.send(&format!("{line}\n"));
        }
        wire.send("goodbye\n");
    })
}

struct Published {
    rig: Rig,
    port: u16,
}

impl Published {
    fn new(addresses: &[SocketAddr]) -> Self {
        Self::on(Rig::new(), addresses)
    }

    fn on(rig: Rig, addresses: &[SocketAddr]) -> Self {
        let published = Self {
            rig,
            port: free_port(),
        };
        published.to(addresses);
        published
    }

    fn to(&self, addresses: &[SocketAddr]) {
        self.rig.change(|table| {
            table.ports.insert(tcp(self.port), port(addresses));
        });
    }

    fn client(&self) -> Wire {
        Wire::connect((Ipv4Addr::LOCALHOST, self.port).into())
    }
}

#[test]
fn published_port_forwards_to_replica() {
    let published = Published::new(&[echo("one").address]);
    let mut client = published.client();
    assert_eq!(client.line().unwrap(), "one");
    client.send("hello\n");
    assert_eq!(client.line().unwrap(), "hello");
}

#[test]
fn local_port_listens_only_on_loopback() {
    let (published, upstream) = (Published::new(&[]), echo("one"));
    let is_open = |host: [u8; 4]| {
        let address = SocketAddr::from((host, published.port));
        std::net::TcpStream::connect(address).is_ok()
    };
    // The kernel treats all of 127.0.0.0/8 as local.
    until("the port is open on all addresses", || {
        is_open([127, 0, 0, 2])
    });
    published.rig.change(|table| {
        let mut local = port(&[upstream.address]);
        local.is_local = true;
        table.ports.insert(tcp(published.port), local);
    });
    // Another program may briefly take the port between the two listeners.
    let answers = || -> std::io::Result<bool> {
        let mut greeting = [0; 4];
        let mut stream = std::net::TcpStream::connect((Ipv4Addr::LOCALHOST, published.port))?;
        stream.read_exact(&mut greeting)?;
        Ok(greeting == *b"one\n")
    };
    let is_local = || !is_open([127, 0, 0, 2]) && answers().unwrap_or(false);
    until("the port is open only on loopback", is_local);
}

#[test]
fn half_close_keeps_other_direction_open() {
    let published = Published::new(&[echo("one").address]);
    let mut client = published.client();
    client.send("last\n");
    client.finish();
    assert_eq!(client.rest(), b"one\nlast\ngoodbye\n");
}

#[test]
fn large_transfers_arrive_intact() {
    let upstream = Upstream::raw(|mut wire| {
        let bytes = wire.rest();
        wire.write(&bytes).unwrap();
    });
    let published = Published::new(&[upstream.address]);
    let bytes: Vec<u8> = (0..8_000_000_u32).map(|n| (n % 251) as u8).collect();
    let mut client = published.client();
    client.write(&bytes).unwrap();
    client.finish();
    assert!(client.rest() == bytes);
}

#[test]
fn takeover_closes_old_connections_and_holds_new_ones() {
    let (primary, standby) = (echo("primary"), echo("standby"));
    let published = Published::new(&[primary.address]);
    let mut old = published.client();
    assert_eq!(old.line().unwrap(), "primary");

    published.rig.change(|table| {
        let mut held = port(&[]);
        held.hold = Some(Duration::from_secs(60));
        table.ports.insert(tcp(published.port), held);
    });
    let mut new = published.client();
    old.send("still open\n");
    assert_eq!(old.line().unwrap(), "still open");

    published.rig.change(|table| {
        table.former_primaries.insert(Ipv4Addr::LOCALHOST);
        table
            .ports
            .insert(tcp(published.port), port(&[standby.address]));
    });
    assert_eq!(old.rest(), b"");
    assert_eq!(new.line().unwrap(), "standby");
}

#[test]
fn idle_tcp_connection_is_closed() {
    let limits = IngressLimits {
        tcp_idle: Duration::from_millis(500),
        ..IngressLimits::default()
    };
    // One upstream sends a line periodically, and the other sends nothing.
    let talks = Upstream::raw(|mut wire| {
        while wire.write(b"still here\n").is_ok() {
            std::thread::sleep(Duration::from_millis(50));
        }
    });
    let published = Published::on(Rig::with_limits(limits), &[talks.address]);
    let mut client = published.client();
    let begin = Instant::now();
    while begin.elapsed() < 3 * limits.tcp_idle {
        assert_eq!(client.line().unwrap(), "still here");
    }
    published.to(&[echo("silent").address]);
    let begin = Instant::now();
    assert_eq!(published.client().rest(), b"silent\n");
    assert!(begin.elapsed() >= limits.tcp_idle);
}

#[test]
fn least_busy_replica_is_chosen() {
    let replicas = [echo("one"), echo("two"), echo("three")];
    let published = Published::new(&addresses(&[&replicas[0], &replicas[1], &replicas[2]]));
    let mut clients: Vec<_> = (0..9).map(|_| published.client()).collect();
    let mut names: Vec<_> = clients
        .iter_mut()
        .map(|client| client.line().unwrap())
        .collect();
    names.sort();
    assert_eq!(
        names,
        [
            "one", "one", "one", "three", "three", "three", "two", "two", "two"
        ]
    );
}

#[test]
fn local_replica_is_preferred() {
    let (far, near) = (echo("far"), echo("near"));
    let published = Published::new(&[far.address, near.address]);
    published.rig.change(|table| {
        let route = table.ports.get_mut(&tcp(published.port)).unwrap();
        let mut upstreams = route.upstreams.to_vec();
        upstreams[0].local = false;
        route.upstreams = upstreams.into();
    });
    let mut client = published.client();
    assert_eq!(client.line().unwrap(), "near");
}

#[test]
fn next_replica_is_tried_when_one_is_unreachable() {
    let upstream = echo("one");
    let published = Published::new(&[closed_address(), closed_address(), upstream.address]);
    for _ in 0..5 {
        assert_eq!(published.client().line().unwrap(), "one");
    }
}

#[test]
fn connection_is_closed_when_no_replica_accepts() {
    for addresses in [vec![], vec![closed_address()]] {
        let published = Published::new(&addresses);
        assert!(published.client().ended());
    }
}

#[test]
fn connection_outlives_its_port() {
    let (one, two) = (echo("one"), echo("two"));
    let published = Published::new(&[one.address]);
    let mut client = published.client();
    assert_eq!(client.line().unwrap(), "one");
    published.to(&[two.address]);
    assert_eq!(published.client().line().unwrap(), "two");
    client.send("still here\n");
    assert_eq!(client.line().unwrap(), "still here");
    published.rig.change(|table| table.ports.clear());
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, published.port));
    until("the listener is closed", || {
        std::net::TcpStream::connect(address).is_err()
    });
    client.send("and here\n");
    assert_eq!(client.line().unwrap(), "and here");
}
