//! Tests the desired mesh peers and routes, and the diff that applies them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};

use jaco_core::cluster::Command;
use jaco_core::cluster::node::NodeCondition;
use jaco_core::id::{MeshKey, NodeName};
use jaco_core::ingress;
use jaco_core::manifest::spec::{NetworkMode, Protocol, PublishedPort, RouteSpec};
use jaco_core::network::mesh::{self, DesiredMesh, Peer, PeerAction, RouteAction};
use jaco_testkit::builders::{Cluster, capacity, deployment, node_report, service};
use proptest::prelude::*;

fn resolve(host: &str) -> Option<IpAddr> {
    let number: u8 = host.strip_prefix('n')?.parse().ok()?;
    Some(IpAddr::from([10, 99, 0, number]))
}

#[test]
fn mtu_follows_the_smallest_path_mtu() {
    let (v4, v6) = (IpAddr::from([192, 0, 2, 1]), IpAddr::from([0x20; 16]));
    let mtu = |ways: &[(IpAddr, u32)]| mesh::mtu(ways.iter().copied());
    assert_eq!(mtu(&[]), mesh::MTU);
    assert_eq!(mtu(&[(v4, 1500), (v4, 9000)]), mesh::MTU);
    assert_eq!(mtu(&[(v4, 1500), (v4, 1460)]), 1392);
    assert_eq!(mtu(&[(v6, 1500), (v6, 1450)]), 1360);
    assert_eq!(mtu(&[(v4, 576)]), 1280);
}

fn desired(cluster: &Cluster, node: &str) -> DesiredMesh {
    mesh::desired(&cluster.state, &NodeName::new(node), resolve).unwrap()
}

fn running(nodes: usize, counts: &[u32]) -> Cluster {
    let mut cluster = Cluster::of(nodes);
    for (i, count) in counts.iter().enumerate() {
        let spec = deployment(&format!("d{i}"), [("web", service(*count, "a"))]);
        cluster.deploy(spec).unwrap();
    }
    cluster.settle();
    cluster.obey();
    cluster
}

/// Applies the diff to a model of the host's peers and routes.
fn act(wanted: &DesiredMesh, peers: &mut BTreeMap<MeshKey, Peer>, routes: &mut BTreeSet<Ipv4Addr>) {
    let seen: Vec<Peer> = peers.values().cloned().collect();
    for action in mesh::diff_peers(wanted, &seen) {
        match action {
            PeerAction::Set(peer) => {
                for other in peers.values_mut().filter(|other| other.key != peer.key) {
                    // As in WireGuard, an address belongs to the last peer it was assigned to.
                    other
                        .allowed
                        .retain(|address| !peer.allowed.contains(address));
                }
                peers.insert(peer.key, peer);
            }
            PeerAction::Remove(key) => {
                peers.remove(&key);
            }
        }
    }
    for action in mesh::diff_routes(wanted, routes) {
        match action {
            RouteAction::Add(to) => routes.insert(to),
            RouteAction::Remove(to) => routes.remove(&to),
        };
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn only_remote_replicas_are_routed_via_their_nodes(
        nodes in 1..6usize,
        counts in prop::collection::vec(0..7u32, 0..4),
    ) {
        let cluster = running(nodes, &counts);
        for (name, _) in &cluster.state.nodes {
            let mesh = desired(&cluster, name.as_str());
            prop_assert_eq!(mesh.peers.len(), nodes - 1);
            let behind: usize = mesh.peers.values().map(|peer| peer.allowed.len()).sum();
            prop_assert_eq!(behind, mesh.routes().len(), "an address has two peers");
            for replica in cluster.state.replicas() {
                let address = replica.address().unwrap();
                let there = &cluster.state.nodes[&replica.node];
                let end = there.report.as_ref().unwrap().mesh.as_ref().unwrap();
                let peer = mesh.peers.get(&end.public_key);
                let routed = peer.is_some_and(|peer| peer.allowed.contains(&address));
                prop_assert_eq!(routed, replica.node != *name);
                prop_assert_eq!(mesh.routes().contains(&address), replica.node != *name);
            }
        }
    }

    #[test]
    fn applying_a_mesh_diff_converges(
        before in (1..5usize, prop::collection::vec(0..6u32, 0..3)),
        after in (1..5usize, prop::collection::vec(0..6u32, 0..3)),
    ) {
        let (mut peers, mut routes) = (BTreeMap::new(), BTreeSet::new());
        for (nodes, counts) in [before, after] {
            let wanted = desired(&running(nodes, &counts), "n1");
            act(&wanted, &mut peers, &mut routes);
            let seen: Vec<Peer> = peers.values().cloned().collect();
            prop_assert_eq!(mesh::diff_peers(&wanted, &seen), vec![]);
            prop_assert_eq!(mesh::diff_routes(&wanted, &routes), vec![]);
        }
    }

    #[test]
    fn mesh_addresses_are_unique(nodes in 1..40usize) {
        let cluster = Cluster::of(nodes);
        let addresses: BTreeSet<Ipv4Addr> =
            cluster.state.nodes.values().map(|node| node.mesh_address).collect();
        prop_assert_eq!(addresses.len(), nodes);
    }
}

#[test]
fn ingress_skips_replicas_on_unreachable_nodes() {
    let mut cluster = Cluster::of(3);
    let mut web = service(3, "a");
    web.ports = vec![PublishedPort {
        host: 6379,
        container: 6379,
        protocol: Protocol::Tcp,
        proxy_protocol: false,
        is_local: false,
    }];
    cluster.deploy(deployment("d", [("web", web)])).unwrap();
    cluster.settle();
    cluster.obey();
    let dialled = |cluster: &Cluster| {
        let table = ingress::table(&cluster.state, &NodeName::new("n1"));
        let port = table.ports.values().next().unwrap();
        let local = port
            .upstreams
            .iter()
            .filter(|upstream| upstream.local)
            .count();
        (port.upstreams.len(), local)
    };
    assert_eq!(dialled(&cluster), (3, 1));
    let (node, condition) = (NodeName::new("n2"), NodeCondition::Unreachable);
    cluster.must(Command::NodeCondition { node, condition });
    assert_eq!(dialled(&cluster), (2, 1));
}

#[test]
fn host_network_replica_is_dialled_at_the_mesh_address() {
    let mut cluster = Cluster::of(2);
    let mut agent = service(2, "a");
    agent.network_mode = NetworkMode::Host;
    agent.networks.clear();
    agent.max_replicas_per_node = Some(1);
    let mut spec = deployment("lights", [("agent", agent)]);
    spec.routes = vec![RouteSpec {
        domain: "lights.example".into(),
        service: "agent".into(),
        port: 8_123,
        tls: false,
        path: String::new(),
        strip_path: false,
        response_timeout: None,
        rules: Default::default(),
    }];
    cluster.deploy(spec).unwrap();
    cluster.settle();
    cluster.obey();
    let dialled = |cluster: &Cluster| {
        let table = ingress::table(&cluster.state, &NodeName::new("n1"));
        let upstreams = &table.find("lights.example", "/").unwrap().upstreams;
        let dialled = upstreams.iter().map(|it| (it.address, it.local));
        dialled.collect::<BTreeSet<_>>()
    };
    let nodes = cluster.state.nodes.values();
    let expected = nodes.map(|node| {
        let address = SocketAddrV4::new(node.mesh_address, 8_123);
        (address, node.name.as_str() == "n1")
    });
    assert_eq!(dialled(&cluster), expected.collect());
    // Without a mesh interface, traffic to that address would leave the host.
    let mut report = Box::new(node_report("n1", capacity()));
    report.mesh = None;
    let node = NodeName::new("n1");
    cluster.must(Command::NodeReport { node, report });
    assert_eq!(dialled(&cluster), BTreeSet::new());
}
