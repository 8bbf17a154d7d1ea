//! Connectivity and isolation in a cluster of three hosts, by name and by address.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::thread;

use jaco_testkit::bed::{Bed, Capture, Host, Packet, SOON, poll_until};
use jaco_testkit::project::Project;

use crate::support::network::{RunningContainer, deploy_two, gateway, running_containers};
use crate::support::{apply, bed};

const API: u16 = 7000;
const RAFT: u16 = 7001;
const MESH: u16 = 51820;
/// A host port that does not belong to JACO.
const FOREIGN: u16 = 2222;
const MARKER: &str = "a-marker-that-nobody-else-sends";

fn one<'a>(
    running_containers: &'a [RunningContainer],
    service: &str,
    host: usize,
) -> &'a RunningContainer {
    let mut fitting = running_containers
        .iter()
        .filter(|container| container.service == service);
    fitting.find(|container| container.host == host).unwrap()
}

/// A description, whether the attempt should succeed, and the attempt itself.
type Probe<'a> = (String, bool, Box<dyn FnOnce() -> bool + Send + 'a>);

/// Runs all probes concurrently, because dropped packets take time, and reports the unexpected
/// results.
fn check(probes: Vec<Probe<'_>>) {
    let wrong: Vec<String> = thread::scope(|scope| {
        let tried: Vec<_> = probes
            .into_iter()
            .map(|(what, expected, probe)| (what, expected, scope.spawn(probe)))
            .collect();
        let wrong = tried.into_iter().filter_map(|(what, expected, probe)| {
            let got = probe.join().unwrap();
            (got != expected).then(|| format!("{what}: {got}"))
        });
        wrong.collect()
    });
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn containers_reach_only_their_own_networks() {
    let bed = bed("net", 3);
    bed.form_cluster().unwrap();
    let (shop, other) = (
        Project::new("shop").unwrap(),
        Project::new("other").unwrap(),
    );
    deploy_two(&bed, &shop, &other);
    apply(bed.host(1), &shop);
    apply(bed.host(2), &other);
    let (shop, other) = (
        running_containers(&bed, "shop"),
        running_containers(&bed, "other"),
    );
    assert_eq!((shop.len(), other.len()), (9, 3));

    every_pair_on_a_network_connects_by_name(&bed, &shop);
    for host in 1..=3 {
        nothing_crosses_deployments_or_networks(&bed, one(&shop, "web", host), &shop, &other);
    }
    let listeners: Vec<TcpListener> = bed.hosts().iter().map(listen).collect();
    count_datagrams(&bed, &[MESH, FOREIGN]);
    for host in 1..=3 {
        the_control_plane_is_closed_to_containers(&bed, one(&shop, "web", host));
    }
    poll_until(SOON, "packets to other ports are counted", || {
        counted(&bed).get(&FOREIGN) >= Some(&9)
    })
    .unwrap();
    assert_eq!(counted(&bed)[&MESH], 0, "datagrams to the mesh's port");
    drop(listeners);
    check_mesh_is_encrypted(&bed, &shop);
    check_foreign_traffic_is_unaffected(&bed, &shop);
}

fn every_pair_on_a_network_connects_by_name(bed: &Bed, shop: &[RunningContainer]) {
    let shares = |a: &RunningContainer, b: &RunningContainer| {
        a.addresses.keys().any(|net| b.addresses.contains_key(net))
    };
    let tried = |client: &RunningContainer| {
        let others = shop.iter().filter(|other| other.name != client.name);
        let names: Vec<&str> = others
            .filter(|other| shares(client, other))
            .map(|other| other.name.as_str())
            .collect();
        let seen = client.seen_as(bed, &names);
        let ours: Vec<String> = client.addresses.values().map(Ipv4Addr::to_string).collect();
        for name in names {
            let from = seen.get(name);
            let from = from.unwrap_or_else(|| panic!("{} does not reach {name}", client.name));
            assert!(
                ours.contains(from),
                "{} reaches {name} as {from}",
                client.name
            );
        }
    };
    thread::scope(|scope| {
        for client in shop {
            scope.spawn(move || tried(client));
        }
    });
}

fn nothing_crosses_deployments_or_networks(
    bed: &Bed,
    client: &RunningContainer,
    shop: &[RunningContainer],
    other: &[RunningContainer],
) {
    for name in ["web.other.jaco.internal", "db", "db.shop.jaco.internal"] {
        let text = client.run(bed, &format!("nslookup -type=a {name}"));
        assert!(text.contains("NXDOMAIN"), "{name}: {text}");
    }
    let db: Vec<RunningContainer> = shop
        .iter()
        .filter(|container| container.service == "db")
        .cloned()
        .collect();
    let api: Vec<RunningContainer> = shop
        .iter()
        .filter(|container| container.service == "api")
        .cloned()
        .collect();
    // The last target is reachable, as a control for each kind of probe.
    let cells = [
        (other, "front", false),
        (&db[..], "back", false),
        (&api[..], "front", true),
    ];
    let mut probes: Vec<Probe<'_>> = Vec::new();
    for (targets, network, expected) in cells {
        for target in targets {
            let address = target.on(network);
            let (from, to) = (client.host, target.host);
            let cell = |how: &str| format!("{how} from host {from} to {} on {to}", target.name);
            let to = SocketAddr::from((address, 80));
            probes.push((cell("TCP"), expected, Box::new(move || client.connects(to))));
            let udp = move || client.datagram_arrives(target, address);
            probes.push((cell("UDP"), expected, Box::new(udp)));
            probes.push((
                cell("ICMP"),
                expected,
                Box::new(move || client.pings(bed, address)),
            ));
        }
        // Probe only the client's own host: on others, the gateway address still refers to the
        // client's host.
        let resolver = gateway(targets[0].on(network));
        let what = format!("DNS of {resolver}");
        probes.push((
            what,
            expected,
            Box::new(move || client.resolver_answers(resolver)),
        ));
    }
    check(probes);
}

fn listen(host: &Host) -> TcpListener {
    let bind = || TcpListener::bind(("0.0.0.0", FOREIGN)).unwrap();
    host.enter(bind).unwrap()
}

/// Counts the outgoing and incoming UDP datagrams of containers that pass JACO's table.
fn count_datagrams(bed: &Bed, ports: &[u16]) {
    for host in bed.hosts() {
        let rules = |chain: &str| -> String {
            let hook = format!("chain {chain} {{ type filter hook {chain} priority 10;");
            let rule = |port| format!(" ip saddr 10.244.0.0/16 udp dport {port} counter;");
            let rules: String = ports.iter().map(rule).collect();
            format!("{hook}{rules} }}\n")
        };
        let script = format!(
            "table inet probe {{\n{}{}}}\n",
            rules("input"),
            rules("postrouting")
        );
        host.namespace().nft(&script).unwrap();
    }
}

/// Returns the datagram counts of all hosts, by port.
fn counted(bed: &Bed) -> BTreeMap<u16, u64> {
    let mut counts = BTreeMap::new();
    for host in bed.hosts() {
        let mut list = std::process::Command::new("nft");
        let output = host
            .run(list.args(["list", "table", "inet", "probe"]))
            .unwrap();
        for line in String::from_utf8_lossy(&output.stdout).lines() {
            let after = |word: &str| line.split_once(word)?.1.split_whitespace().next();
            if let (Some(port), Some(count)) = (after(" dport "), after(" packets ")) {
                let count: u64 = count.parse().unwrap();
                *counts.entry(port.parse().unwrap()).or_default() += count;
            }
        }
    }
    counts
}

fn the_control_plane_is_closed_to_containers(bed: &Bed, client: &RunningContainer) {
    let mut probes: Vec<Probe<'_>> = Vec::new();
    let mut tcp = |expected: bool, address: Ipv4Addr, port: u16| {
        let to = SocketAddr::from((address, port));
        probes.push((
            format!("TCP from host {} to {to}", client.host),
            expected,
            Box::new(move || client.connects(to)),
        ));
    };
    let mut mesh = Vec::new();
    for host in bed.hosts() {
        tcp(false, host.address(), API);
        tcp(false, host.address(), RAFT);
        tcp(true, host.address(), FOREIGN);
        let wg = host.enter(|| interface_address("jaco-wg")).unwrap();
        for port in [API, RAFT, FOREIGN] {
            tcp(host.index() == client.host && port == FOREIGN, wg, port);
        }
        mesh.push((host.index(), wg));
        for port in [MESH, FOREIGN] {
            client.send((host.address(), port).into(), b"hello");
        }
    }
    // Try through the gateway, which is the container's own host, and in the outside world.
    tcp(false, gateway(client.on("front")), API);
    let registry: SocketAddr = bed.registry().address().parse().unwrap();
    probes.push((
        "the outside world".to_owned(),
        true,
        Box::new(move || client.connects(registry)),
    ));
    for (index, wg) in mesh.into_iter().filter(|(index, _)| *index != client.host) {
        let ping = Box::new(move || client.pings(bed, wg));
        probes.push((
            format!("ICMP to the mesh address of host {index}"),
            false,
            ping,
        ));
    }
    check(probes);
}

/// Returns the first IPv4 address of an interface.
fn interface_address(name: &str) -> Ipv4Addr {
    let mut show = std::process::Command::new("ip");
    let output = show
        .args(["-j", "-4", "addr", "show", "dev", name])
        .output()
        .unwrap();
    let links: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let address = links[0]["addr_info"][0]["local"].as_str();
    address.unwrap().parse().unwrap()
}

fn check_mesh_is_encrypted(bed: &Bed, shop: &[RunningContainer]) {
    let (client, target) = (one(shop, "web", 1), one(shop, "api", 2));
    let inside = Capture::start(bed.host(1).namespace()).unwrap();
    let between = Capture::start(&bed.switch()).unwrap();
    let answer = client.fetch(target.on("front"), &format!("/cgi-bin/env?{MARKER}"));
    let answer = answer.unwrap();
    assert!(answer.contains(MARKER), "{answer}");
    let shows = |frame: &Vec<u8>| {
        frame
            .windows(MARKER.len())
            .any(|bytes| bytes == MARKER.as_bytes())
    };
    // As a control, the marker is visible on the host's bridge.
    assert!(inside.frames().unwrap().iter().any(shows));
    let frames = between.frames().unwrap();
    assert!(!frames.iter().any(shows), "the marker is on the wire");
    let hosts: Vec<Ipv4Addr> = bed.hosts().iter().map(Host::address).collect();
    let packets: Vec<Packet> = frames
        .iter()
        .filter_map(|frame| Packet::of(frame))
        .collect();
    let ours = packets.iter().filter(|packet| {
        let ends = [packet.source, packet.destination];
        ends.iter().all(|end| hosts.contains(end.ip()))
    });
    let mut encrypted = 0;
    for packet in ours {
        let ports = [packet.source.port(), packet.destination.port()];
        match packet.protocol {
            17 => {
                assert_eq!(ports, [MESH, MESH], "{packet:?}");
                // WireGuard has four message types.
                let head = packet.body[8..12].to_vec();
                assert!(
                    (1..=4).contains(&head[0]) && head[1..] == [0, 0, 0],
                    "{packet:?}"
                );
                encrypted += 1;
            }
            6 => assert!(ports.contains(&API) || ports.contains(&RAFT), "{packet:?}"),
            _ => panic!("{packet:?}"),
        }
    }
    assert!(encrypted > 0, "no mesh traffic was captured");
}

fn check_foreign_traffic_is_unaffected(bed: &Bed, shop: &[RunningContainer]) {
    let (host, neighbour) = (bed.host(1), bed.host(2));
    let image = bed.image("web:1");
    host.docker_text(&["network", "create", "foreign"]).unwrap();
    let run = [
        "run",
        "--detach",
        "--network",
        "foreign",
        "--publish",
        "8088:80",
        &image,
    ];
    let foreign = host.docker_text(&run).unwrap();
    let _listener = listen(host);
    let published = format!("{}:8088", host.address());
    let untouched = || {
        poll_until(SOON, "the published port answers", || {
            let answer = neighbour.http_get("foreign", &published, "/");
            answer.is_ok_and(|answer| answer.status == 200)
        })
        .unwrap();
        for port in [API, FOREIGN] {
            let address = (if port == API { neighbour } else { host }).address();
            let dial = || TcpStream::connect((address, port)).is_ok();
            let from = if port == API { host } else { neighbour };
            assert!(
                from.enter(dial).unwrap(),
                "from {} to port {port}",
                from.name()
            );
        }
        let out = format!("nc -w 5 {} </dev/null && echo open", {
            bed.registry().address().replace(':', " ")
        });
        let text = host
            .docker_text(&["exec", &foreign, "sh", "-c", &out])
            .unwrap();
        assert!(text.contains("open"), "{text}");
    };
    untouched();
    host.stop_daemon().unwrap();
    untouched();
    let (web, api) = (one(shop, "web", 1), one(shop, "api", 1));
    assert!(
        web.connects((api.on("front"), 80).into()),
        "without a daemon"
    );
    host.start_daemon().unwrap();
    untouched();
}
