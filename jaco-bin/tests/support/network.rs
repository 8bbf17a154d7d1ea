//! Connectivity probes between the containers of a cluster.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

use jaco_testkit::bed::{Bed, Host, Namespace};
use jaco_testkit::project::Project;
use serde_json::Value;

use super::engine::{inspect_container, list_containers};

/// Time to wait for a packet, whether or not it is expected to arrive.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// Time after which a request counts as lost. It outlasts several of TCP's retransmissions.
const FETCH_TIMEOUT: Duration = Duration::from_secs(30);
/// A DNS query for the A records of `web`.
const QUESTION: &[u8] =
    b"\x12\x34\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x03web\x00\x00\x01\x00\x01";

/// A running container of the cluster.
#[derive(Clone, Debug)]
pub struct RunningContainer {
    /// The number of the container's host.
    pub host: usize,
    /// The container name, which is the replica ID.
    pub name: String,
    pub service: String,
    /// The container's addresses, by network.
    pub addresses: BTreeMap<String, Ipv4Addr>,
    pid: u64,
}

/// Returns the running containers of a deployment on all hosts.
pub fn running_containers(bed: &Bed, deployment: &str) -> Vec<RunningContainer> {
    let on = |host: &Host| containers_on(host, deployment);
    bed.hosts().iter().flat_map(on).collect()
}

fn containers_on(host: &Host, deployment: &str) -> Vec<RunningContainer> {
    let found: Vec<Value> = list_containers(host)
        .iter()
        .filter(|container| container["Labels"]["jaco.deployment"] == deployment)
        .filter_map(|container| inspect_container(host, container["Id"].as_str().unwrap()))
        .collect();

    let container = |container: &Value| {
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let prefix = format!("jaco_{deployment}_");
        let networks = container["NetworkSettings"]["Networks"].as_object();
        let addresses = networks.unwrap().iter().filter_map(|(name, end)| {
            let network = name.strip_prefix(&prefix)?.to_owned();
            // A container that is being stopped has no address.
            Some((network, end["IPAddress"].as_str()?.parse().ok()?))
        });
        RunningContainer {
            host: host.index(),
            name: text(&container["Name"]).trim_start_matches('/').to_owned(),
            service: text(&container["Config"]["Labels"]["jaco.service"]),
            addresses: addresses.collect(),
            pid: container["State"]["Pid"].as_u64().unwrap(),
        }
    };
    found.iter().map(container).collect()
}

impl RunningContainer {
    /// Returns the container's address on a network.
    pub fn on(&self, network: &str) -> Ipv4Addr {
        self.addresses[network]
    }

    /// Returns the container's network namespace.
    pub fn namespace(&self) -> Namespace {
        Namespace::named(format!("/proc/{}/ns/net", self.pid))
    }

    /// Returns true if a TCP connection succeeds, and false if it fails or the container is gone.
    pub fn connects(&self, to: SocketAddr) -> bool {
        let dial = || TcpStream::connect_timeout(&to, READ_TIMEOUT).is_ok();
        self.namespace().enter(dial).unwrap_or(false)
    }

    /// Echoes every datagram on a port, prefixed with the container's name, until the test ends.
    /// Once the container is removed, the echo is unreachable.
    pub fn repeat_datagrams(&self, port: u16) {
        let socket = self
            .namespace()
            .enter(|| UdpSocket::bind(("0.0.0.0", port)));
        let (socket, name) = (socket.unwrap().unwrap(), self.name.clone());
        std::thread::spawn(move || {
            let mut bytes = [0; 512];
            while let Ok((length, from)) = socket.recv_from(&mut bytes) {
                let printed = [name.as_bytes(), b" ", &bytes[..length]].concat();
                // The route back can have disappeared.
                let _ = socket.send_to(&printed, from);
            }
        });
    }

    /// Returns true if a datagram from this container arrives at `other`.
    pub fn datagram_arrives(&self, other: &RunningContainer, address: Ipv4Addr) -> bool {
        let bind = || UdpSocket::bind("0.0.0.0:0").unwrap();
        let there = other.namespace().enter(bind).unwrap();
        there.set_read_timeout(Some(READ_TIMEOUT)).unwrap();
        let to = SocketAddr::from((address, there.local_addr().unwrap().port()));
        self.send(to, b"hello");
        let mut buffer = [0; 16];
        there.recv_from(&mut buffer).is_ok_and(|(_, from)| {
            let mut ours = self.addresses.values();
            ours.any(|address| from.ip() == *address)
        })
    }

    /// Sends a datagram without checking that it arrives.
    pub fn send(&self, to: SocketAddr, bytes: &[u8]) {
        let bind = || UdpSocket::bind("0.0.0.0:0").unwrap();
        let socket = self.namespace().enter(bind).unwrap();
        // The sender's own firewall can make this fail.
        let _ = socket.send_to(bytes, to);
    }

    /// Returns true if a resolver sends any response.
    pub fn resolver_answers(&self, resolver: Ipv4Addr) -> bool {
        let bind = || UdpSocket::bind("0.0.0.0:0").unwrap();
        let socket = self.namespace().enter(bind).unwrap();
        socket.set_read_timeout(Some(READ_TIMEOUT)).unwrap();
        let sent = socket.send_to(QUESTION, (resolver, 53));
        sent.is_ok() && socket.recv(&mut [0; 512]).is_ok()
    }

    /// Fetches a path from a web server.
    pub fn fetch(&self, address: Ipv4Addr, path: &str) -> std::io::Result<String> {
        let fetch = || {
            let mut stream = TcpStream::connect_timeout(&(address, 80).into(), FETCH_TIMEOUT)?;
            stream.set_read_timeout(Some(FETCH_TIMEOUT))?;
            write!(stream, "GET {path} HTTP/1.0\r\n\r\n")?;

            let mut text = String::new();
            stream.read_to_string(&mut text)?;
            Ok(text)
        };
        self.namespace().enter(fetch).unwrap()
    }

    /// Runs a shell command in the container and returns its output.
    pub fn run(&self, bed: &Bed, line: &str) -> String {
        let output = bed
            .host(self.host)
            .docker(&["exec", &self.name, "sh", "-c", line]);
        let output = output.unwrap();
        String::from_utf8_lossy(&output.stdout).into_owned()
            + &String::from_utf8_lossy(&output.stderr)
    }

    /// Returns true if an address responds to a ping.
    pub fn pings(&self, bed: &Bed, address: Ipv4Addr) -> bool {
        let line = format!("ping -c 1 -W 2 {address} >/dev/null && echo answered");
        self.run(bed, &line).contains("answered")
    }

    /// Returns, for each name, the source address that its web server saw for this container.
    pub fn seen_as(&self, bed: &Bed, names: &[&str]) -> BTreeMap<String, String> {
        let line = format!(
            "for name in {}; do \
             printf 'GET /cgi-bin/env HTTP/1.0\\r\\n\\r\\n' | nc -w 5 $name 80 \
             | sed -n \"s/^REMOTE_ADDR=/$name /p\"; done",
            names.join(" ")
        );
        let text = self.run(bed, &line);
        let pairs = text.lines().filter_map(|line| line.split_once(' '));
        // The server also listens on IPv6 and prints `[::ffff:10.0.0.1]`.
        let address = |text: &str| {
            let text = text.trim_start_matches(['[', ':', 'f']);
            let end = text.find([']', ':']).unwrap_or(text.len());
            text[..end].trim().to_owned()
        };
        pairs
            .map(|(name, from)| (name.to_owned(), address(from)))
            .collect()
    }
}

/// Returns the gateway of the network that contains an address.
pub fn gateway(address: Ipv4Addr) -> Ipv4Addr {
    Ipv4Addr::from(u32::from(address) & !0xff | 1)
}

/// Deploys `shop`, with `web` on one network, `db` on another and `api` on both, and `other`, with
/// its own `web`. Each service has a replica on each host.
pub fn deploy_two(bed: &Bed, shop: &Project, other: &Project) {
    let image = bed.image("web:1");
    let service = |name: &str, networks: &str| {
        format!(
            "  {name}: {{image: '{image}', networks: [{networks}], cap_add: [NET_RAW], \
             deploy: {{replicas: 3}}}}\n"
        )
    };
    let parts = [
        service("web", "front"),
        service("api", "front, back"),
        service("db", "back"),
    ];
    let networks = "networks: {front: {}, back: {}}\n";
    shop.write(
        "compose.yaml",
        &format!("services:\n{}{networks}", parts.concat()),
    )
    .unwrap()
    .write(
        "jaco.yaml",
        "deployment: shop\nservices:\n  - {name: web}\n",
    )
    .unwrap();
    let compose = format!(
        "services:\n{}networks: {{front: {{}}}}\n",
        service("web", "front")
    );
    other
        .write("compose.yaml", &compose)
        .unwrap()
        .write(
            "jaco.yaml",
            "deployment: other\nservices:\n  - {name: web}\n",
        )
        .unwrap();
}

/// Returns the audit events of a type, oldest first.
pub fn events(host: &Host, kind: &str) -> Vec<Value> {
    let log = host.jaco_json(&["audit", "--type", kind]).unwrap();
    log["events"].as_array().unwrap().clone()
}
