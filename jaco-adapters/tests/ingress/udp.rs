//! Tests of published UDP ports.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::thread;
use std::time::{Duration, Instant};

use jaco_adapters::ingress::IngressLimits;
use jaco_core::manifest::spec::Protocol;

use super::support::{DEADLINE, Rig, Upstream, Wire, free_port, port, tcp, until};

/// Starts a replica that echoes each datagram, prefixed with its name and the sender's address.
fn echo(name: &'static str) -> SocketAddr {
    echo_at((Ipv4Addr::LOCALHOST, 0).into(), name)
}

fn echo_at(address: SocketAddr, name: &'static str) -> SocketAddr {
    let socket = UdpSocket::bind(address).unwrap();
    let address = socket.local_addr().unwrap();
    thread::spawn(move || {
        let mut bytes = vec![0; 65_536];
        while let Ok((length, from)) = socket.recv_from(&mut bytes) {
            if &bytes[..length] == b"end" {
                return;
            }
            let mut answer = format!("{name} {} ", from.port()).into_bytes();
            answer.extend(&bytes[..length]);
            let _ = socket.send_to(&answer, from);
        }
    });
    address
}

struct Published {
    rig: Rig,
    port: u16,
}

impl Published {
    fn new(addresses: &[SocketAddr], limits: IngressLimits) -> Self {
        let published = Self {
            rig: Rig::with_limits(limits),
            port: free_udp_port(),
        };
        published.to(addresses);
        published
    }

    fn to(&self, addresses: &[SocketAddr]) {
        self.rig.change(|table| {
            let key = (self.port, Protocol::Udp);
            table.ports.insert(key, port(addresses));
        });
    }

    fn client(&self) -> Client {
        self.client_of(Ipv4Addr::LOCALHOST.into())
    }

    /// Returns a client that accepts datagrams only from the local address `here`.
    fn client_of(&self, here: IpAddr) -> Client {
        let own = match here {
            IpAddr::V4(_) => IpAddr::from(Ipv4Addr::LOCALHOST),
            IpAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
        };
        let socket = UdpSocket::bind((own, 0)).unwrap();
        socket.connect((here, self.port)).unwrap();
        let wait = Duration::from_millis(100);
        socket.set_read_timeout(Some(wait)).unwrap();
        Client(socket)
    }
}

struct Client(UdpSocket);

impl Client {
    /// Sends `text` until it gets a reply. Returns the replica's name, the flow and the text.
    fn ask(&self, text: &str) -> (String, String, String) {
        let start = Instant::now();
        loop {
            assert!(start.elapsed() < DEADLINE, "no reply to {text:?}");
            if let Some(answer) = self.try_ask(text.as_bytes()) {
                let answer = String::from_utf8(answer).unwrap();
                let mut words = answer.splitn(3, ' ').map(str::to_owned);
                let mut word = || words.next().unwrap();
                let answer = (word(), word(), word());
                // Skip late replies to earlier attempts.
                if answer.2 == text {
                    return answer;
                }
            }
        }
    }

    fn try_ask(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        let mut answer = vec![0; 65_536];
        let asked = self.0.send(bytes).and_then(|_| self.0.recv(&mut answer));
        match asked {
            Ok(length) => Some(answer[..length].to_vec()),
            Err(error) => {
                let kinds = [
                    ErrorKind::WouldBlock,
                    ErrorKind::TimedOut,
                    ErrorKind::ConnectionRefused,
                ];
                assert!(kinds.contains(&error.kind()), "{error}");
                None
            }
        }
    }
}

fn free_udp_port() -> u16 {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).unwrap();
    socket.local_addr().unwrap().port()
}

#[test]
fn datagrams_pass_both_ways_and_flow_keeps_replica() {
    let published = Published::new(&[echo("one"), echo("two")], IngressLimits::default());
    let clients: Vec<_> = (0..6).map(|_| published.client()).collect();
    let mut names = BTreeSet::new();
    let mut flows = BTreeSet::new();
    for client in &clients {
        let (name, flow, _) = client.ask("first");
        for text in ["second", "third", ""] {
            assert_eq!(
                client.ask(text),
                (name.clone(), flow.clone(), text.to_owned())
            );
        }
        names.insert(name);
        flows.insert(flow);
    }
    assert_eq!(names.len(), 2, "the least busy replica is chosen");
    assert_eq!(flows.len(), clients.len(), "each client has a flow");
}

#[test]
fn local_replica_is_preferred_for_flow() {
    let (far, near) = (echo("far"), echo("near"));
    let published = Published::new(&[far, near], IngressLimits::default());
    published.rig.change(|table| {
        let route = table
            .ports
            .get_mut(&(published.port, Protocol::Udp))
            .unwrap();
        let mut upstreams = route.upstreams.to_vec();
        upstreams[0].local = false;
        route.upstreams = upstreams.into();
    });
    assert_eq!(published.client().ask("x").0, "near");
}

#[test]
fn large_datagram_arrives_intact() {
    let published = Published::new(&[echo("one")], IngressLimits::default());
    let client = published.client();
    let large = "x".repeat(60_000);
    assert_eq!(client.ask(&large).2, large);
}

#[test]
fn reply_comes_from_address_that_client_used() {
    let published = Published::new(&[echo("one")], IngressLimits::default());
    let v4 = [1, 2, 3].map(|last| IpAddr::from([127, 0, 0, last]));
    for here in v4.into_iter().chain([Ipv6Addr::LOCALHOST.into()]) {
        assert_eq!(published.client_of(here).ask("x").0, "one");
    }
}

#[test]
fn flow_moves_when_replica_is_removed() {
    let (one, two) = (echo("one"), echo("two"));
    let published = Published::new(&[one], IngressLimits::default());
    let client = published.client();
    assert_eq!(client.ask("x").0, "one");
    published.to(&[two]);
    assert_eq!(client.ask("y").0, "two");
}

#[test]
fn flow_moves_when_replica_stops_listening() {
    let (one, two) = (echo("one"), echo("two"));
    let published = Published::new(&[one], IngressLimits::default());
    let client = published.client();
    assert_eq!(client.ask("x").0, "one");
    published.to(&[one, two]);
    let stop = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    stop.send_to(b"end", one).unwrap();
    until("the flow has moved", || client.ask("y").0 == "two");
}

#[test]
fn idle_flows_expire_and_flow_count_is_limited() {
    let limits = IngressLimits {
        idle: Duration::from_millis(300),
        flows: 2,
        ..IngressLimits::default()
    };
    let published = Published::new(&[echo("one")], limits);
    let [first, second, third] = [(); 3].map(|()| published.client());
    let flow = first.ask("a").1;
    // The other clients get replies once an idle flow has freed a slot.
    second.ask("b");
    third.ask("c");
    until("the client has a new flow", || first.ask("a").1 != flow);
}

#[test]
fn tcp_and_udp_ports_with_same_number_are_independent() {
    let number = free_port();
    let rig = Rig::new();
    let stream = Upstream::raw(|mut wire| wire.send("tcp\n"));
    rig.change(|table| {
        table
            .ports
            .insert((number, Protocol::Udp), port(&[echo("udp")]));
    });
    let published = Published { rig, port: number };
    assert_eq!(published.client().ask("x").0, "udp");
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, number));
    assert!(std::net::TcpStream::connect(address).is_err());
    let tcp_route = port(&[stream.address]);
    published
        .rig
        .change(|table| drop(table.ports.insert(tcp(number), tcp_route)));
    assert_eq!(Wire::connect(address).line().unwrap(), "tcp");
    assert_eq!(published.client().ask("x").0, "udp");
    // Once the port is closed, another socket can bind it.
    published.rig.change(|table| table.ports.clear());
    until("the port is free", || {
        UdpSocket::bind((Ipv4Addr::UNSPECIFIED, number)).is_ok()
    });
}

#[test]
fn udp_port_in_use_is_reported() {
    let taken = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).unwrap();
    let number = taken.local_addr().unwrap().port();
    let rig = Rig::new();
    rig.change(|table| {
        table
            .ports
            .insert((number, Protocol::Udp), port(&[echo("one")]));
    });
    let failed = jaco_core::ports::IngressProxy::failed_listeners(&rig.ingress);
    assert_eq!(failed.len(), 1, "{failed:?}");
    drop(taken);
    let published = Published { rig, port: number };
    assert_eq!(published.client().ask("x").0, "one");
}

#[test]
fn unanswered_udp_flows_are_evicted_first() {
    let limits = IngressLimits {
        flows: 16,
        ..IngressLimits::default()
    };
    // This replica echoes only some datagrams and ignores the others.
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = socket.local_addr().unwrap();
    let (heard, hears) = std::sync::mpsc::channel();
    thread::spawn(move || {
        let mut bytes = vec![0; 64];
        while let Ok((length, from)) = socket.recv_from(&mut bytes) {
            if &bytes[..length] == b"forged" {
                heard.send(()).unwrap();
                continue;
            }
            let answer = format!(
                "one {} {}",
                from.port(),
                String::from_utf8_lossy(&bytes[..length])
            );
            socket.send_to(answer.as_bytes(), from).unwrap();
        }
    });
    let published = Published::new(&[address], limits);
    let friend = published.client();
    let flow = friend.ask("a").1;
    let crowd: Vec<Client> = (0..200).map(|_| published.client()).collect();
    for one in &crowd {
        one.0.send(b"forged").unwrap();
        hears.recv_timeout(DEADLINE).unwrap();
    }
    assert_eq!(published.client().ask("b").0, "one");
    assert_eq!(friend.ask("c").1, flow, "an answered flow is kept");
}
