//! The contracts of `Mesh`, `HostNetwork` and `Firewall`.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use jaco_core::cidr::Block;
use jaco_core::id::MeshKey;
use jaco_core::network::bridges::EngineChain;
use jaco_core::network::firewall::{self, Ruleset};
use jaco_core::network::mesh::{EngineRule, Peer};
use jaco_core::ports::{Firewall, HostNetwork, Mesh};

use crate::builders::{Cluster, deployment, service};

/// The host's own mesh address in the suites.
const OWN: Ipv4Addr = Ipv4Addr::new(10, 245, 0, 1);
/// The address of a replica on another node.
const REPLICA: Ipv4Addr = Ipv4Addr::new(10, 244, 0, 9);

fn peer(number: u8, allowed: &[Ipv4Addr]) -> Peer {
    Peer {
        key: MeshKey([number; 32]),
        endpoint: ([192, 0, 2, number], 51820).into(),
        allowed: allowed.iter().copied().collect(),
    }
}

/// Checks a mesh that is not up yet, and leaves it up without peers.
pub async fn mesh(mesh: &dyn Mesh) {
    assert!(mesh.set(&peer(2, &[])).await.is_err(), "it is not up");
    let end = mesh.ensure(OWN).await.expect("it comes up");
    let again = mesh.ensure(OWN).await.expect("it is up");
    assert_eq!(end, again);
    let (second, third) = (peer(2, &[REPLICA]), peer(3, &[]));
    for peer in [&second, &third, &second] {
        mesh.set(peer).await.expect("a peer is set");
    }
    assert_eq!(peers(mesh).await, [second.clone(), third.clone()]);
    // Move an address: remove it from one peer before adding it to another.
    let (second, third) = (peer(2, &[]), peer(3, &[REPLICA]));
    for peer in [&second, &third] {
        mesh.set(peer).await.expect("a peer is changed");
    }
    assert_eq!(peers(mesh).await, [second.clone(), third.clone()]);
    for key in [second.key, third.key, third.key] {
        mesh.remove(key)
            .await
            .expect("removing a peer is idempotent");
    }
    assert_eq!(peers(mesh).await, []);
}

async fn peers(mesh: &dyn Mesh) -> Vec<Peer> {
    let mut peers = mesh.observe().await.expect("peers are listed");
    peers.sort_by_key(|peer| peer.key);
    peers
}

/// Checks a host whose mesh is up. `bridge` is one of its bridges.
pub async fn host_network(host: &dyn HostNetwork, bridge: &str) {
    let routes = async || host.routes().await.expect("routes are listed");
    assert_eq!(routes().await, BTreeSet::new());
    for _ in 0..2 {
        let added = host.add_route(REPLICA, OWN).await;
        added.expect("adding a route is idempotent");
        assert_eq!(routes().await, BTreeSet::from([REPLICA]));
    }
    for _ in 0..2 {
        let removed = host.remove_route(REPLICA).await;
        removed.expect("removing a route is idempotent");
        assert_eq!(routes().await, BTreeSet::new());
    }
    let chain = EngineChain {
        table: "nat".to_owned(),
        name: "DOCKER-CONTRACT".to_owned(),
    };
    for was_missing in [true, false] {
        let made = host.ensure_engine_chain(&chain).await;
        assert_eq!(made, Ok(was_missing));
    }
    let gone = host.remove_bridge("jaco-gone").await;
    gone.expect("removing a missing bridge succeeds");
    let pool = "10.244.0.0/16".to_owned();
    let open = EngineRule::Accept {
        from: "10.245.0.0/24".to_owned(),
        to: pool.clone(),
    };
    let bound = EngineRule::Confine {
        bridge: bridge.to_owned(),
        first: [10, 244, 1, 0].into(),
        last: [10, 244, 1, 255].into(),
        pool,
    };
    let engine_rules = [open, bound];
    for _ in 0..2 {
        host.prepare_bridge(bridge)
            .await
            .expect("a bridge is prepared");
        let let_through = host.ensure_engine_rules(&engine_rules).await;
        let_through.expect("the accept rules are installed");
    }
}

/// Checks a firewall that lacks JACO's table, and leaves the table in place.
pub async fn firewall(firewall: &dyn Firewall) {
    let observe = async || firewall.observe().await.expect("the table is listed");
    assert_eq!(observe().await, Ruleset::default());
    for nodes in [1, 3, 3, 2] {
        let wanted = ruleset(nodes);
        firewall
            .replace(&wanted)
            .await
            .expect("the table is loaded");
        assert_eq!(wanted.differences(&observe().await), Vec::<String>::new());
        assert_eq!(observe().await, wanted);
    }
}

fn ruleset(nodes: usize) -> Ruleset {
    let somewhere = |_: &str| Some(IpAddr::from([192, 0, 2, 1]));
    let mut cluster = Cluster::of(nodes);
    for name in ["shop", "a-deployment-with-a-name-of-forty-characters"] {
        let spec = deployment(name, [("web", service(1, "a"))]);
        cluster.deploy(spec).expect("a deployment is applied");
    }
    firewall::desired(&cluster.state, &local(), somewhere).expect("there is a cluster")
}

fn local() -> firewall::LocalFirewallInputs {
    firewall::LocalFirewallInputs {
        deny: Block::read("169.254.169.254").into_iter().collect(),
        control_ports: vec![7_000, 7_001],
        allow: Block::read("2001:db8::/32").into_iter().collect(),
    }
}
