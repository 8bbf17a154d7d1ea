//! Test support: a responder on loopback, simulated containers and scripted upstreams.

pub(crate) mod upstream;

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query};
use hickory_proto::rr::{Name, RData, RecordType};
use jaco_adapters::dns::{DnsSettings, HickoryDns};
use jaco_adapters::metrics::Metrics;
use jaco_core::cluster::addresses::Pool;
use jaco_core::cluster::deployment::Replica;
use jaco_core::discovery::zones;
use jaco_core::id::NodeName;
use jaco_core::manifest::spec::DeploymentSpec;
use jaco_core::ports::DnsResponder;
use jaco_testkit::builders::{Cluster, deployment, service};

pub(crate) use upstream::Upstream;

/// A generous deadline, so that a slow machine does not fail tests.
pub(crate) const DEADLINE: Duration = Duration::from_secs(20);

/// Time to wait for a reply that is not expected.
const SILENCE: Duration = Duration::from_millis(500);

/// Returns an address pool within the loopback range.
pub(crate) fn pool() -> Pool {
    Pool::parse("127.77.0.0/16").unwrap()
}

/// Returns a port that is probably free on every gateway.
pub(crate) fn free_port() -> u16 {
    let any = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).unwrap();
    any.local_addr().unwrap().port()
}

pub(crate) fn settings(port: u16, upstreams: &[SocketAddr]) -> DnsSettings {
    DnsSettings {
        meter: Arc::new(Metrics::new()),
        port,
        upstreams: upstreams.to_vec(),
        timeout: Duration::from_secs(1),
    }
}

/// A node `n1` with all replicas running, and its responder.
pub(crate) struct Rig {
    pub(crate) cluster: Cluster,
    pub(crate) dns: HickoryDns,
    port: u16,
}

impl Rig {
    /// Creates a rig with a deployment `shop` that has two `web` replicas.
    pub(crate) fn new(upstreams: &[SocketAddr]) -> Self {
        Self::of([deployment("shop", [("web", service(2, "a"))])], upstreams)
    }

    pub(crate) fn of(
        specs: impl IntoIterator<Item = DeploymentSpec>,
        upstreams: &[SocketAddr],
    ) -> Self {
        Self::at(free_port(), specs, upstreams)
    }

    /// Creates a rig whose responder listens on `port` of every gateway.
    pub(crate) fn at(
        port: u16,
        specs: impl IntoIterator<Item = DeploymentSpec>,
        upstreams: &[SocketAddr],
    ) -> Self {
        let mut cluster = Cluster::of(1);
        cluster.state.cluster.as_mut().unwrap().ipam_pool = pool();
        for spec in specs {
            cluster.deploy(spec).unwrap();
        }
        cluster.settle();
        let dns = HickoryDns::start(settings(port, upstreams)).unwrap();
        let rig = Self { cluster, dns, port };
        rig.publish();
        assert_eq!(rig.dns.failed_listeners(), []);
        rig
    }

    pub(crate) fn publish(&self) {
        let zones = zones(&self.cluster.state, &NodeName::new("n1"));
        self.dns.publish(Arc::new(zones));
    }

    pub(crate) fn replicas(&self, service: &str) -> Vec<Arc<Replica>> {
        let all = self.cluster.state.replicas().cloned();
        all.filter(|r| r.service.as_str() == service).collect()
    }

    /// Returns a client for the service's first replica, which queries the gateway of its first
    /// network.
    pub(crate) fn client(&self, service: &str) -> Client {
        let address = self.replicas(service)[0].address().unwrap();
        let [a, b, c, _] = address.octets();
        Client::new(address, Ipv4Addr::new(a, b, c, 1), self.port)
    }
}

/// A DNS client with a fixed source address.
pub(crate) struct Client {
    socket: UdpSocket,
    server: SocketAddr,
}

impl Client {
    pub(crate) fn new(from: Ipv4Addr, gateway: Ipv4Addr, port: u16) -> Self {
        let socket = UdpSocket::bind((from, 0)).unwrap();
        let server = (gateway, port).into();
        socket.connect(server).unwrap();
        Self { socket, server }
    }

    pub(crate) fn server(&self) -> SocketAddr {
        self.server
    }

    /// Sends a query over UDP and returns the reply.
    pub(crate) fn ask(&self, name: &str, kind: RecordType) -> Message {
        self.exchange(&question(name, kind))
    }

    pub(crate) fn exchange(&self, question: &Message) -> Message {
        self.send(&question.to_vec().unwrap());
        self.receive(question.id)
    }

    pub(crate) fn send(&self, bytes: &[u8]) {
        self.socket.send(bytes).unwrap();
    }

    /// Waits for the reply with this ID.
    pub(crate) fn receive(&self, id: u16) -> Message {
        let start = Instant::now();
        loop {
            let (bytes, reply) = self.next(DEADLINE).expect("a reply");
            if reply.id == id {
                assert!(reply.edns.is_some() || bytes <= 512, "{bytes} bytes");
                return reply;
            }
            assert!(start.elapsed() < DEADLINE, "no reply");
        }
    }

    /// Waits for the next reply with any ID.
    pub(crate) fn receive_any(&self) -> Message {
        self.next(DEADLINE).expect("a reply").1
    }

    fn next(&self, wait: Duration) -> Option<(usize, Message)> {
        self.socket.set_read_timeout(Some(wait)).unwrap();
        let mut buffer = [0; 65535];
        let length = self.socket.recv(&mut buffer).ok()?;
        Some((length, Message::from_vec(&buffer[..length]).unwrap()))
    }

    /// Sends a query and returns the reply if it arrives promptly.
    pub(crate) fn try_ask(&self, name: &str, kind: RecordType) -> Option<Message> {
        let question = question(name, kind);
        self.socket.send(&question.to_vec().unwrap()).ok()?;
        self.next(SILENCE).map(|(_, reply)| reply)
    }

    /// Sends a query over TCP and returns the reply.
    pub(crate) fn tcp(&self, name: &str, kind: RecordType) -> Message {
        self.try_tcp(name, kind).expect("a reply over TCP")
    }

    pub(crate) fn try_tcp(&self, name: &str, kind: RecordType) -> Option<Message> {
        let mut stream = TcpStream::connect(self.server).ok()?;
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        let question = question(name, kind);
        stream
            .write_all(&framed(&question.to_vec().unwrap()))
            .ok()?;
        let reply = read_framed(&mut stream)?;
        assert_eq!(reply.id, question.id);
        Some(reply)
    }

    /// Resolves a name and returns its addresses, sorted.
    pub(crate) fn addresses(&self, name: &str) -> Vec<Ipv4Addr> {
        addresses(&self.ask(name, RecordType::A))
    }
}

pub(crate) fn framed(message: &[u8]) -> Vec<u8> {
    let length = u16::try_from(message.len()).unwrap().to_be_bytes();
    [&length, message].concat()
}

pub(crate) fn read_framed(stream: &mut TcpStream) -> Option<Message> {
    let mut length = [0; 2];
    stream.read_exact(&mut length).ok()?;
    let mut bytes = vec![0; usize::from(u16::from_be_bytes(length))];
    stream.read_exact(&mut bytes).ok()?;
    Some(Message::from_vec(&bytes).unwrap())
}

pub(crate) fn question(name: &str, kind: RecordType) -> Message {
    // Replies are matched by ID, so two queries must not share one.
    static NEXT_ID: AtomicU16 = AtomicU16::new(1);
    let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
    let mut question = Message::new(id, MessageType::Query, OpCode::Query);
    question.metadata.recursion_desired = true;
    let mut name = Name::from_ascii(name).unwrap();
    name.set_fqdn(true);
    question.add_query(Query::query(name, kind));
    question
}

/// Adds EDNS to a query, advertising a payload size of `room` bytes.
pub(crate) fn with_edns(mut question: Message, room: u16) -> Message {
    let mut edns = Edns::new();
    edns.set_max_payload(room);
    question.set_edns(edns);
    question
}

pub(crate) fn addresses(reply: &Message) -> Vec<Ipv4Addr> {
    let data = reply.answers.iter().map(|record| &record.data);
    let mut all: Vec<_> = data
        .filter_map(|data| match data {
            RData::A(address) => Some(address.0),
            _ => None,
        })
        .collect();
    all.sort();
    all
}
