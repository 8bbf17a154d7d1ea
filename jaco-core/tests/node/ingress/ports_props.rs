//! Tests host ports: the ports of members are reserved, and failures to listen are reported.

use std::sync::Arc;

use jaco_core::access::Author;
use jaco_core::cluster::command::ApplyOrigin;
use jaco_core::cluster::node::NodeReport;
use jaco_core::cluster::{Applied, Command, Proposal};
use jaco_core::error::ErrorCode;
use jaco_core::id::{Domain, NodeName, ServiceName};
use jaco_core::ingress;
use jaco_core::ingress::port_forwards::PortForwards;
use jaco_core::ingress::view::route;
use jaco_core::manifest::spec::{
    DeploymentSpec, NetworkMode, Placement, Protocol, PublishedPort, RouteSpec,
};
use jaco_core::status::verdict::{ChangeState, verdict};
use jaco_testkit::builders::{Cluster, bundle, capacity, deployment, node_report, service};

fn publishing(host: u16) -> DeploymentSpec {
    let mut store = service(1, "a");
    store.ports = vec![PublishedPort {
        host,
        container: 6_379,
        protocol: Protocol::Tcp,
        proxy_protocol: false,
        is_local: false,
    }];
    deployment("shop", [("store", store)])
}

/// Applies `spec` as a caller on the local socket.
fn applied(cluster: &mut Cluster, spec: DeploymentSpec) -> Applied {
    let author = Author::Local {
        node: "n1".into(),
        uid: 0,
        user: "root".to_owned(),
    };
    let proposal = Proposal {
        at: cluster.now,
        author,
        command: Command::Apply {
            bundle: Arc::new(bundle()),
            spec: Arc::new(spec),
            origin: ApplyOrigin::Files,
        },
    };
    jaco_core::log::decide(&mut cluster.state, &proposal)
}

fn reported(cluster: &mut Cluster, name: &str, change: impl FnOnce(&mut NodeReport)) {
    let mut report = Box::new(node_report(name, capacity()));
    change(&mut report);
    let node = NodeName::new(name);
    cluster.must(Command::NodeReport { node, report });
}

#[test]
fn member_ports_are_reserved() {
    let mut cluster = Cluster::of(2);
    reported(&mut cluster, "n2", |report| {
        report.metrics_port = Some(9_200);
    });
    for port in [7_000, 7_001, 51_820, 9_100, 9_200] {
        let refused = applied(&mut cluster, publishing(port)).unwrap_err();
        assert_eq!(refused.code, ErrorCode::ReservedPort, "{port}");
    }
    applied(&mut cluster, publishing(9_300)).unwrap();
}

#[test]
fn host_network_route_requires_an_unused_port() {
    let mut cluster = Cluster::of(2);
    applied(&mut cluster, publishing(6_000)).unwrap();
    let routed = |name: &str, port| {
        let mut agent = service(1, "a");
        agent.network_mode = NetworkMode::Host;
        agent.networks.clear();
        let mut spec = deployment(name, [("agent", agent)]);
        spec.routes = vec![RouteSpec {
            domain: Domain::new(format!("{name}.example")),
            service: "agent".into(),
            port,
            tls: false,
            path: String::new(),
            strip_path: false,
            response_timeout: None,
            rules: Default::default(),
        }];
        spec
    };
    for (port, expected) in [
        (7_000, ErrorCode::ReservedPort),
        (6_000, ErrorCode::PortConflict),
    ] {
        let refused = applied(&mut cluster, routed("lights", port)).unwrap_err();
        assert_eq!(refused.code, expected, "{refused}");
    }
    applied(&mut cluster, routed("lights", 6_001)).unwrap();
    let refused = applied(&mut cluster, routed("heating", 6_001)).unwrap_err();
    assert_eq!(refused.code, ErrorCode::PortConflict, "{refused}");
    // Services on different nodes can use the same port.
    for (name, node) in [("lights", "n1"), ("heating", "n2")] {
        let mut apart = routed(name, 6_001);
        let agent = apart.services.get_mut(&ServiceName::new("agent")).unwrap();
        agent.placement = Placement::Hosts(vec![NodeName::new(node)]);
        applied(&mut cluster, apart).unwrap();
    }
    let mut both = routed("garden", 6_002);
    let agent = both.services[&ServiceName::new("agent")].clone();
    both.services.insert(ServiceName::new("pump"), agent);
    let route = RouteSpec {
        domain: Domain::new("pump.example"),
        service: "pump".into(),
        ..both.routes[0].clone()
    };
    both.routes.push(route);
    let refused = applied(&mut cluster, both).unwrap_err();
    assert_eq!(refused.details["owner"], "garden/pump", "{refused}");
    let mut other = publishing(6_001);
    other.name = "other".into();
    let refused = applied(&mut cluster, other).unwrap_err();
    assert_eq!(refused.code, ErrorCode::PortConflict, "{refused}");
}

#[test]
fn port_that_no_node_can_open_blocks_the_change() {
    let mut cluster = Cluster::of(2);
    cluster.deploy(publishing(6_000)).unwrap();
    cluster.settle();

    for (node, change) in [("n1", ChangeState::Complete), ("n2", ChangeState::Blocked)] {
        reported(&mut cluster, node, |report| {
            report
                .closed
                .insert("[::]:6000".to_owned(), "in use".to_owned());
        });

        let deployment = cluster.state.deployments.values().next().unwrap();
        let verdict = verdict(&cluster.state, deployment);
        assert_eq!(verdict.change, change);
        assert_eq!(
            verdict.conditions[0].message,
            "n1 cannot listen on [::]:6000: in use"
        );
    }
}

#[test]
fn listen_failure_is_shown_with_its_route() {
    let mut cluster = Cluster::of(2);
    cluster.deploy(publishing(6_000)).unwrap();
    cluster.settle();
    let note = |cluster: &Cluster, port: &str| {
        let detail = route::detail(&cluster.state, &NodeName::new("n1"), &Domain::new(port));
        detail.map(|detail| detail.routes[0].note.clone())
    };
    assert_eq!(note(&cluster, "6000").unwrap(), None);
    reported(&mut cluster, "n2", |report| {
        let why = "Address already in use".to_owned();
        report.closed.insert("0.0.0.0:6000".to_owned(), why);
    });
    let shown = note(&cluster, "6000").unwrap().unwrap();
    assert_eq!(
        shown,
        "n2 cannot listen on 0.0.0.0:6000: Address already in use"
    );
    let unknown = note(&cluster, "6001").unwrap_err();
    assert_eq!(unknown.code, ErrorCode::RouteNotFound);
}

#[test]
fn ingress_maps_container_addresses_to_their_hosts() {
    let mut cluster = Cluster::of(2);
    reported(&mut cluster, "n2", |report| {
        report.addresses = ["10.0.0.2", "192.168.7.2"]
            .map(|it| it.parse().unwrap())
            .into();
    });
    let members = ingress::table(&cluster.state, &NodeName::new("n1")).members;
    assert_eq!(members.len(), 2, "{members:?}");
    assert!(members.contains(&"192.168.7.2".parse().unwrap()));
}

fn forwards(cluster: &Cluster, node: &str) -> Option<PortForwards> {
    let node = NodeName::new(node);

    PortForwards::of(
        &cluster.state,
        &node,
        &ingress::table(&cluster.state, &node),
    )
}

fn with_two_replicas(change: impl FnOnce(&mut PublishedPort)) -> Cluster {
    let mut cluster = Cluster::of(3);
    let mut spec = publishing(25);
    let store = spec.services.get_mut("store").unwrap();
    store.replicas = 2;
    store.placement = Placement::Hosts(["n1", "n2"].into_iter().map(NodeName::new).collect());
    change(&mut store.ports[0]);

    cluster.deploy(spec).unwrap();
    cluster.settle();
    cluster
}

#[test]
fn new_flows_stay_on_the_node_and_old_ones_with_their_replica() {
    let cluster = with_two_replicas(|_| {});
    let port = (25, Protocol::Tcp);
    let [first, second, third] = ["n1", "n2", "n3"].map(|node| forwards(&cluster, node).unwrap());

    assert_eq!(
        [&first, &second, &third].map(|node| node.targets[&port].len()),
        [1, 1, 2]
    );
    assert_ne!(first.stand_in, second.stand_in);
    assert_eq!(first.source_for(port, [127, 0, 0, 1].into()), None);

    let entrance = "192.0.2.1:25".parse().unwrap();
    let remote = second.targets[&port][0];
    assert!(!first.is_misdirected(Protocol::Tcp, entrance, remote));
    assert!(first.is_misdirected(Protocol::Tcp, entrance, entrance));
    assert!(
        first
            .without_ports()
            .is_misdirected(Protocol::Tcp, entrance, remote)
    );
}

#[test]
fn proxy_headers_and_loopback_keep_the_listener() {
    for cluster in [
        with_two_replicas(|port| port.proxy_protocol = true),
        with_two_replicas(|port| port.is_local = true),
    ] {
        assert_eq!(forwards(&cluster, "n1"), None);
    }
}

#[test]
fn update_keeps_a_port_in_host_mode_on_its_nodes() {
    let mut cluster = Cluster::of(5);
    let mut open_after = |hash: &str| {
        let mut spec = publishing(25);
        let store = spec.services.get_mut("store").unwrap();
        store.replicas = 2;
        store.spec_hash = service(2, hash).spec_hash;

        store.host_ports.insert((25, Protocol::Tcp));
        cluster.deploy(spec).unwrap();
        cluster.settle();

        let state = &cluster.state;
        assert!(
            state
                .replicas()
                .all(|replica| replica.spec_hash == service(2, hash).spec_hash)
        );
        Vec::from_iter(
            state
                .nodes
                .keys()
                .filter(|node| !ingress::table(state, node).ports.is_empty())
                .cloned(),
        )
    };

    let first = open_after("a");
    assert_eq!(first.len(), 2);
    assert_eq!(open_after("b"), first);
    assert_eq!(open_after("c"), first);
}

#[test]
fn port_on_loopback_rejects_clients_of_its_old_listener() {
    let cluster = with_two_replicas(|port| port.is_local = true);
    let table = ingress::table(&cluster.state, &NodeName::new("n1"));
    let route = &table.ports[&(25, Protocol::Tcp)];

    assert!(route.admits([127, 0, 0, 1].into()));
    assert!(!route.admits("2001:db8::1".parse().unwrap()));
}
