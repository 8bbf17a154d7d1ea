//! Packets with spoofed source addresses never arrive, whether they come from containers, nodes or
//! another host on the nodes' network, and even while the firewall table is missing. Also tests the
//! host services that containers must not reach, and that the control plane is closed to public
//! addresses.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddrV6, TcpListener, UdpSocket};
use std::process::{Child, Command};
use std::time::Duration;

use jaco_testkit::bed::{Bed, Host, Namespace, SOON, poll_until};
use jaco_testkit::project::Project;
use serde_json::json;

use crate::support::bed;
use crate::support::network::{RunningContainer, running_containers};

/// Time to wait for a datagram that must not arrive.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
const METRICS: u16 = 9_100;
const METADATA: Ipv4Addr = Ipv4Addr::new(169, 254, 169, 254);

/// Sends datagrams with the source address `claims`.
fn forge(from: &Namespace, claims: Ipv4Addr, to: Ipv4Addr, port: u16) {
    let script = format!(
        "import socket,struct\n\
         udp=struct.pack('!HHHH',4000,{port},14,0)+b'forged'\n\
         ip=struct.pack('!BBHHHBBH4s4s',0x45,0,20+len(udp),0,0,64,17,0,\
         socket.inet_aton('{claims}'),socket.inet_aton('{to}'))\n\
         s=socket.socket(socket.AF_INET,socket.SOCK_RAW,socket.IPPROTO_RAW)\n\
         [s.sendto(ip+udp,('{to}',0)) for _ in range(3)]\n"
    );
    let sent = from.output(Command::new("python3").args(["-c", &script]));
    let sent = sent.unwrap();
    let printed = String::from_utf8_lossy(&sent.stderr);
    // The sender's own firewall can reject the packet.
    assert!(
        sent.status.success() || printed.contains("not permitted"),
        "{printed}"
    );
}

/// Returns true if a datagram with a spoofed source arrives.
fn arrives(from: &Namespace, claims: Ipv4Addr, there: &Namespace, to: Ipv4Addr) -> bool {
    let socket = there.enter(|| UdpSocket::bind("0.0.0.0:0").unwrap());
    let socket = socket.unwrap();
    socket.set_read_timeout(Some(READ_TIMEOUT)).unwrap();
    forge(from, claims, to, socket.local_addr().unwrap().port());
    socket.recv(&mut [0; 64]).is_ok()
}

/// Returns the output of `ip` for an interface.
fn shown(namespace: &Namespace, words: &[&str], interface: &str) -> String {
    let mut command = Command::new("ip");
    let output = namespace.output(command.args(words).args(["show", "dev", interface]));
    String::from_utf8(output.unwrap().stdout).unwrap()
}

/// Returns true if a unicast or all-nodes IPv6 datagram crosses a link.
fn arrives_by_v6(from: (&Namespace, &str), to: (&Namespace, &str)) -> bool {
    let link = shown(from.0, &["-o", "link"], from.1);
    let scope = link.split(':').next().unwrap().parse().unwrap();
    let addresses = shown(to.0, &["-6", "-o", "addr"], to.1);
    let mut words = addresses.split_whitespace();
    let own = words.find_map(|word| word.strip_suffix("/64")?.parse::<Ipv6Addr>().ok());
    let bind = || UdpSocket::bind("[::]:0").unwrap();
    let (sender, socket) = (from.0.enter(bind).unwrap(), to.0.enter(bind).unwrap());
    socket.set_read_timeout(Some(READ_TIMEOUT)).unwrap();
    let port = socket.local_addr().unwrap().port();
    let all = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
    for to in [Some(all), own].into_iter().flatten() {
        // The sender's own firewall can make this fail.
        let _ = sender.send_to(b"hello", SocketAddrV6::new(to, port, 0, scope));
    }
    socket.recv(&mut [0; 64]).is_ok()
}

fn deploy(bed: &Bed, host: &Host, name: &str) {
    let project = Project::new(name).unwrap();
    let image = bed.image("web:1");
    let compose = format!("services:\n  web: {{image: '{image}', deploy: {{replicas: 2}}}}\n");
    project
        .write("jaco.yaml", &format!("deployment: {name}\n"))
        .unwrap()
        .write("compose.yaml", &compose)
        .unwrap();
    poll_until(SOON * 4, "it runs", || {
        let applied = host.jaco(&["apply", &project.path("jaco.yaml"), "--wait"]);
        applied.is_ok_and(|it| it.status.success())
    })
    .unwrap();
}

/// Starts two nodes, each with one replica of two deployments, and a third host that is not a
/// member.
fn cluster() -> Bed {
    let bed = bed("forged", 3);
    for host in bed.hosts() {
        let metrics = json!(format!("0.0.0.0:{METRICS}"));
        host.write_config(&[("metrics_addr", metrics)]).unwrap();
        host.start_daemon().unwrap();
    }
    let host = bed.host(1);
    host.jaco_text(&["cluster", "init"]).unwrap();
    let line = host.jaco_text(&["node", "issue-join-token"]).unwrap();
    let words: Vec<&str> = line.split_whitespace().skip(1).collect();
    bed.host(2).jaco_text(&words).unwrap();
    // Otherwise both replicas start on the first node, and one moves during the test.
    poll_until(SOON * 2, "both nodes are schedulable", || {
        let nodes = host.jaco_json(&["node", "list"]).unwrap_or_default();
        let nodes = nodes["nodes"].as_array().cloned().unwrap_or_default();
        nodes
            .iter()
            .filter(|node| node["status"] == "ready")
            .count()
            == 2
    })
    .unwrap();
    for name in ["ours", "theirs"] {
        deploy(&bed, host, name);
    }
    bed
}

fn container(bed: &Bed, deployment: &str, host: usize) -> RunningContainer {
    let all = running_containers(bed, deployment);
    all.into_iter()
        .find(|container| container.host == host)
        .unwrap()
}

#[test]
fn spoofed_packets_never_arrive() {
    let bed = cluster();
    let (victim, far) = (container(&bed, "theirs", 1), container(&bed, "theirs", 2));
    let (target, friend) = (victim.on("_default"), far.on("_default"));
    let ours = [container(&bed, "ours", 1), container(&bed, "ours", 2)];
    let outsider = bed.host(3);
    let via = bed.host(1).address().to_string();
    for container in [target, friend] {
        let route = ["route", "replace", &format!("{container}/32"), "via", &via];
        let added = outsider.run(Command::new("ip").args(route));
        assert!(added.unwrap().status.success());
    }
    let there = victim.namespace();
    // As a control, a container of the same network reaches the listener from the other node.
    assert!(arrives(&far.namespace(), friend, &there, target));
    let outside: Ipv4Addr = [192, 0, 2, 9].into();
    let node: Ipv4Addr = [10, 245, 0, 2].into();
    let nothing_arrives = |when: &str| {
        for from in &ours {
            let own = from.on("_default");
            for claims in [own, friend, outside, node] {
                let got = arrives(&from.namespace(), claims, &there, target);
                assert!(!got, "{} as {claims}, {when}", from.name);
            }
            // A container cannot impersonate another one to the hosts either.
            for host in [bed.host(1), outsider] {
                let got = arrives(&from.namespace(), friend, host.namespace(), host.address());
                assert!(!got, "{} to {}, {when}", from.name, host.name());
            }
        }
        for claims in [friend, node, outsider.address()] {
            let got = arrives(outsider.namespace(), claims, &there, target);
            assert!(!got, "the outside host as {claims}, {when}");
        }
        // The first node must not forward the packet over the mesh.
        let got = arrives(outsider.namespace(), target, &far.namespace(), friend);
        assert!(!got, "the outside host over the mesh, {when}");
    };
    nothing_arrives("with the table");
    ipv6_is_closed(&bed, &ours[0]);
    check_host_services_are_closed(&bed, &ours);
    check_join_token_opens_control_plane(&bed);
    // The rules in the engine's chains are sufficient on their own.
    let _removed = [
        TableDeleter::from(bed.host(1)),
        TableDeleter::from(bed.host(2)),
    ];
    nothing_arrives("without the table");
    assert!(arrives(&far.namespace(), friend, &there, target));
}

/// A process that deletes a host's table as soon as the daemon restores it. Stopping the daemon
/// instead could take the mesh down.
struct TableDeleter(Child);

impl TableDeleter {
    fn from(host: &Host) -> Self {
        let forever = "while :; do nft delete table inet jaco 2>/dev/null; sleep 0.01; done";
        let mut command = Command::new("sh");
        let begun = host.enter(|| command.args(["-c", forever]).spawn());
        Self(begun.unwrap().unwrap())
    }
}

impl Drop for TableDeleter {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Checks that a container that enables IPv6 reaches neither its host nor its neighbours.
fn ipv6_is_closed(bed: &Bed, from: &RunningContainer) {
    let host = bed.host(from.host);
    let from = from.namespace();
    for which in ["all", "default", "eth0"] {
        let key = format!("net/ipv6/conf/{which}/disable_ipv6");
        from.sysctl(&key, "0").unwrap();
    }
    let (bridge, node) = (bridge_of(host, "ours"), host.namespace());
    let (inside, outside) = ((&from, "eth0"), (node, bridge.as_str()));
    assert!(!arrives_by_v6(inside, outside), "it is off on the bridge");
    // The firewall blocks IPv6 even if it is enabled on the bridge.
    let key = format!("net/ipv6/conf/{bridge}/disable_ipv6");
    node.sysctl(&key, "0").unwrap();
    for (namespace, interface) in [inside, outside] {
        poll_until(SOON, "it has an address", || {
            let shown = shown(namespace, &["-6", "-o", "addr"], interface);
            shown.contains("fe80") && !shown.contains("tentative")
        })
        .unwrap();
    }
    assert!(!arrives_by_v6(inside, outside), "it is filtered");
    node.sysctl(&key, "1").unwrap();
}

fn bridge_of(host: &Host, deployment: &str) -> String {
    let network = format!("jaco_{deployment}__default");
    let format = "{{index .Options \"com.docker.network.bridge.name\"}}";
    let name = host.docker_text(&["network", "inspect", &network, "--format", format]);
    name.unwrap().trim().to_owned()
}

/// Checks that containers reach neither the cloud metadata address nor the metrics port of either
/// node.
fn check_host_services_are_closed(bed: &Bed, containers: &[RunningContainer]) {
    let host = bed.host(1);
    let beside = Ipv4Addr::from(u32::from(METADATA) - 1);
    for address in [METADATA, beside] {
        let words = ["addr", "add", &format!("{address}/32"), "dev", "lo"];
        assert!(
            host.run(Command::new("ip").args(words))
                .unwrap()
                .status
                .success()
        );
    }
    let listener = host
        .enter(|| TcpListener::bind("0.0.0.0:0").unwrap())
        .unwrap();
    let port = listener.local_addr().unwrap().port();
    let near = &containers[0];
    assert!(
        near.connects((beside, port).into()),
        "the control listener is reachable"
    );
    assert!(!near.connects((METADATA, port).into()));
    for host in &bed.hosts()[..2] {
        let page = (host.address(), METRICS).into();
        for container in containers {
            assert!(!container.connects(page), "{} to {page}", container.name);
        }
        let dial = || std::net::TcpStream::connect_timeout(&page, READ_TIMEOUT).is_ok();
        assert!(
            bed.host(3).enter(dial).unwrap(),
            "{page} is open to scrapes"
        );
    }
}

/// Checks that the API and raft ports are closed to a public address until a join token names it.
fn check_join_token_opens_control_plane(bed: &Bed) {
    let (node, newcomer) = (bed.host(1), bed.host(3));
    let public = "198.51.100.9";
    let beside = newcomer.address().to_string();
    let own = ["addr", "add", &format!("{public}/32"), "dev", "lo"];
    let back = ["route", "add", &format!("{public}/32"), "via", &beside];
    for (host, words) in [(newcomer, own), (node, back)] {
        let done = host.run(Command::new("ip").args(words)).unwrap();
        assert!(done.status.success(), "{words:?}");
    }
    let reaches = |port: u16| {
        let script = format!(
            "import socket\nsocket.create_connection(('{}',{port}),1,('{public}',0))",
            node.address()
        );
        let dialled = newcomer.run(Command::new("python3").args(["-c", &script]));
        dialled.unwrap().status.success()
    };
    assert!(reaches(METRICS), "the public address is routed");
    for port in [7_000, 7_001] {
        assert!(!reaches(port), "{port}");
    }
    node.jaco_text(&["node", "issue-join-token", "--san", public])
        .unwrap();
    poll_until(SOON, "the API is open to the joining host", || {
        reaches(7_000)
    })
    .unwrap();
}
