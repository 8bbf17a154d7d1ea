//! DNS: in any cluster, a client can resolve exactly the names that it is allowed to see.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use jaco_core::cidr::Block;
use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::{Replica, ReplicaState};
use jaco_core::discovery::{DnsAnswer, QueryKind, Question, Zones, zones};
use jaco_core::id::{NetworkName, NodeName, ServiceName};
use jaco_core::manifest::spec::{DeploymentSpec, NetworkAttachment, NetworkMode, ServiceSpec};
use jaco_testkit::builders::{Cluster, deployment, seen, service};
use proptest::prelude::*;

const SERVICES: [&str; 3] = ["web", "api", "db"];
const NETWORKS: [&str; 2] = ["back", "front"];
const DEPLOYMENTS: [&str; 2] = ["blog", "shop"];

/// The shape of a service: its networks, replica count and an optional alias on each network.
type Shape = (u8, u32, Option<u8>);

fn shaped((networks, replicas, alias): Shape, hash: &str) -> ServiceSpec {
    let mut spec = service(replicas, hash);
    let aliases: Vec<_> = alias.iter().map(|n| format!("Alias{n}")).collect();
    let on = NETWORKS.iter().enumerate();
    let on = on.filter(|(bit, _)| networks & (1 << bit) != 0);
    let attachment = NetworkAttachment { aliases };
    spec.networks = on
        .map(|(_, name)| (NetworkName::new(name), attachment.clone()))
        .collect();
    spec
}

/// Returns services of these shapes, plus `tail`, which shares the network of `web`.
fn spec(name: &str, shapes: &[Shape]) -> DeploymentSpec {
    let services = SERVICES.iter().zip(shapes);
    let services = services.map(|(name, shape)| (*name, shaped(*shape, name)));
    let mut tail = service(1, "tail");
    tail.networks.clear();
    tail.network_mode = NetworkMode::Service(ServiceName::new("web"));
    deployment(name, services.chain([("tail", tail)]))
}

fn observe(cluster: &mut Cluster, replica: &Replica, state: ReplicaState) {
    cluster.must(Command::Observe {
        node: replica.node.clone(),
        observations: vec![seen(replica, state)],
    });
}

/// Generates two deployments on two nodes, with only some replicas running.
fn clusters() -> impl Strategy<Value = Cluster> {
    let shape = || (1..4_u8, 0..3_u32, prop::option::of(0..2_u8));
    let shapes = prop::collection::vec(shape(), 3);
    let running = prop::collection::vec(any::<bool>(), 20);
    (shapes.clone(), shapes, running).prop_map(|(one, two, running)| {
        let mut cluster = Cluster::of(2);
        for (name, shapes) in DEPLOYMENTS.iter().zip([one, two]) {
            cluster.deploy(spec(name, &shapes)).unwrap();
        }
        cluster.settle();
        let replicas: Vec<_> = cluster.state.replicas().cloned().collect();
        for (replica, running) in replicas.iter().zip(running) {
            if !running {
                observe(&mut cluster, replica, ReplicaState::Starting);
            }
        }
        cluster
    })
}

fn node() -> NodeName {
    NodeName::new("n1")
}

fn ask(zones: &Zones, client: &Replica, name: &str) -> Option<BTreeSet<Ipv4Addr>> {
    let from = client.address().unwrap();
    match answered(zones, from, name, QueryKind::A) {
        DnsAnswer::Addresses(addresses) => {
            let set: BTreeSet<_> = addresses.iter().copied().collect();
            assert_eq!(set.len(), addresses.len(), "{name}: {addresses:?}");
            Some(set)
        }
        DnsAnswer::Empty => Some(BTreeSet::new()),
        _ => None,
    }
}

fn answered<'a>(zones: &'a Zones, from: Ipv4Addr, name: &str, kind: QueryKind) -> DnsAnswer<'a> {
    let gateway = zones.gateways().next().unwrap_or(Ipv4Addr::UNSPECIFIED);
    zones.answer(gateway, from, &Question { name, kind }, 7)
}

/// Returns the replicas on this node that have an address to query from.
fn clients(cluster: &Cluster) -> Vec<Arc<Replica>> {
    let all = cluster.state.replicas();
    let here = all.filter(|replica| replica.node == node() && replica.address().is_some());
    here.cloned().collect()
}

/// Returns true if a service's name leads to a replica. All replicas here have started.
fn is_named(cluster: &Cluster, replica: &Replica) -> bool {
    let deployment = &cluster.state.deployments[&replica.deployment];
    let mut replicas = deployment.replicas_of(&replica.service);
    replica.is_serving() || !replicas.any(|other| other.is_serving())
}

/// Computes naively every name that the client can resolve, with its addresses.
fn expected(cluster: &Cluster, client: &Replica) -> BTreeMap<String, BTreeSet<Ipv4Addr>> {
    let deployment = &cluster.state.deployments[&client.deployment];
    let web = ServiceName::new("web");
    let mut names: BTreeMap<String, BTreeSet<Ipv4Addr>> = BTreeMap::new();
    for network in client.addresses.keys() {
        for (name, service) in &deployment.spec().services {
            let with = &deployment.spec().services["web"].networks;
            let shares = service.networks.is_empty();
            let attached_by = if shares { with } else { &service.networks };
            if !attached_by.contains_key(network) {
                continue;
            }
            let mut of_service = vec![name.to_string()];
            let attached = service.networks.get(network);
            of_service.extend(attached.iter().flat_map(|on| on.aliases.clone()));
            for replica in deployment.replicas_of(name) {
                let mut sidecar = deployment.replicas_of(&web);
                let holder = if shares {
                    sidecar.find(|other| other.node == replica.node)
                } else {
                    Some(replica)
                };
                let Some(address) = holder.and_then(|holder| holder.addresses.get(network)) else {
                    continue;
                };
                let is_client = holder.is_some_and(|holder| holder.id == client.id);
                for name in &of_service {
                    let known = names.entry(name.clone()).or_default();
                    known.extend(is_named(cluster, replica).then_some(*address));
                    known.extend(client.address().filter(|_| is_client));
                }
                let own = names.entry(replica.id.to_string()).or_default();
                own.insert(*address);
            }
            for name in of_service {
                names.entry(name).or_default();
            }
        }
    }
    names
}

fn forms(name: &str, deployment: &str) -> Vec<String> {
    vec![
        name.to_owned(),
        format!("{name}.{deployment}"),
        format!("{name}.jaco.internal"),
        format!("{name}.{deployment}.jaco.internal"),
        format!("{name}.{deployment}.jaco.internal.").to_uppercase(),
    ]
}

proptest! {
    #[test]
    fn replica_resolves_every_form_of_visible_names(cluster in clusters()) {
        let zones = zones(&cluster.state, &node());
        for client in clients(&cluster) {
            for (name, addresses) in expected(&cluster, &client) {
                for form in forms(&name, client.deployment.as_str()) {
                    let reported = ask(&zones, &client, &form);
                    prop_assert_eq!(reported.as_ref(), Some(&addresses), "{}", form);
                }
            }
        }
    }

    #[test]
    fn names_of_other_networks_are_hidden(cluster in clusters()) {
        let zones = zones(&cluster.state, &node());
        let everything: BTreeSet<String> = cluster
            .state
            .replicas()
            .flat_map(|replica| [replica.id.to_string(), replica.service.to_string()])
            .chain(["alias0".to_owned(), "alias1".to_owned(), "nobody".to_owned()])
            .collect();
        for client in clients(&cluster) {
            let known = expected(&cluster, &client);
            let known: BTreeSet<String> = known.keys().map(|name| name.to_lowercase()).collect();
            for name in everything.difference(&known) {
                for form in [name.clone(), format!("{name}.jaco.internal")] {
                    let from = client.address().unwrap();
                    let answer = answered(&zones, from, &form, QueryKind::A);
                    prop_assert_eq!(answer, DnsAnswer::NxDomain, "{}", form);
                }
            }
            for other in DEPLOYMENTS.iter().filter(|other| **other != client.deployment.as_str()) {
                for name in &everything {
                    let form = format!("{name}.{other}.jaco.internal");
                    let from = client.address().unwrap();
                    let got = answered(&zones, from, &form, QueryKind::A);
                    prop_assert_eq!(got, DnsAnswer::NxDomain);
                    // Outside the cluster's domain, the name could belong to an external host.
                    let form = format!("{name}.{other}");
                    let got = answered(&zones, from, &form, QueryKind::A);
                    prop_assert_eq!(got, DnsAnswer::Forward);
                }
            }
        }
    }

    #[test]
    fn reverse_name_resolves_to_the_same_address(cluster in clusters()) {
        let zones = zones(&cluster.state, &node());
        for client in clients(&cluster) {
            for replica in cluster.state.replicas() {
                for (network, address) in &replica.addresses {
                    let [a, b, c, d] = address.octets();
                    let question = format!("{d}.{c}.{b}.{a}.In-Addr.Arpa");
                    let from = client.address().unwrap();
                    let shared = replica.deployment == client.deployment
                        && client.addresses.contains_key(network);
                    match answered(&zones, from, &question, QueryKind::Ptr) {
                        DnsAnswer::Pointer(name) => {
                            prop_assert!(shared, "{name} was revealed");
                            let back = ask(&zones, &client, name).unwrap();
                            prop_assert!(back.contains(address));
                        }
                        answer => prop_assert!(!shared && answer == DnsAnswer::NxDomain),
                    }
                }
            }
        }
    }

    #[test]
    fn host_clients_see_names_of_the_bridge(cluster in clusters()) {
        let zones = zones(&cluster.state, &node());
        for (scope, subnet) in &cluster.state.subnets {
            let of_scope = |replica: &&Arc<Replica>| {
                replica.deployment == scope.deployment
                    && replica.addresses.contains_key(&scope.network)
            };
            let gateway = subnet.gateway();
            let bridged = clients(&cluster).iter().any(|replica| of_scope(&replica));
            prop_assert_eq!(zones.gateways().any(|other| other == gateway), bridged);
            if !bridged {
                continue;
            }
            for name in SERVICES {
                let serving = cluster.state.replicas().filter(of_scope);
                let serving = serving.filter(|r| r.service.as_str() == name);
                let serving = serving.filter(|replica| is_named(&cluster, replica));
                let serving: BTreeSet<_> = serving.map(|r| r.addresses[&scope.network]).collect();
                let question = Question { name, kind: QueryKind::A };
                // The host itself is such a client.
                let reported = match zones.answer(gateway, gateway, &question, 1) {
                    DnsAnswer::Addresses(reported) => reported.into_iter().collect(),
                    _ => BTreeSet::new(),
                };
                prop_assert_eq!(reported, serving, "{} on {}", name, scope);
            }
        }
    }

    #[test]
    fn other_record_types_of_known_names_are_empty(cluster in clusters()) {
        let zones = zones(&cluster.state, &node());
        for client in clients(&cluster) {
            for name in expected(&cluster, &client).keys() {
                for kind in [QueryKind::Other, QueryKind::Ptr] {
                    let from = client.address().unwrap();
                    prop_assert_eq!(answered(&zones, from, name, kind), DnsAnswer::Empty);
                }
            }
        }
    }

    #[test]
    fn answering_never_panics(name in "\\PC{0,80}", random in any::<u64>()) {
        let mut cluster = Cluster::of(1);
        cluster.deploy(spec("shop", &[(3, 1, None); 3])).unwrap();
        cluster.settle();
        let zones = zones(&cluster.state, &node());
        for kind in [QueryKind::A, QueryKind::Ptr, QueryKind::Other] {
            let question = Question { name: &name, kind };
            let gateway = zones.gateways().next().unwrap();
            let _ = zones.answer(gateway, gateway, &question, random);
            let _ = Zones::default().answer(gateway, gateway, &question, random);
        }
    }
}

/// Returns one node with the deployment `shop` fully running.
fn shop(shapes: &[Shape]) -> (Cluster, Zones) {
    let mut cluster = Cluster::of(1);
    cluster.deploy(spec("shop", shapes)).unwrap();
    cluster.settle();
    let zones = zones(&cluster.state, &node());
    (cluster, zones)
}

#[test]
fn only_external_names_are_forwarded() {
    let (cluster, zones) = shop(&[(1, 1, None); 3]);
    let from = clients(&cluster)[0].address().unwrap();
    let cases = [
        ("example.com", QueryKind::A, DnsAnswer::Forward),
        ("example.com", QueryKind::Other, DnsAnswer::Forward),
        // `shop` is a top-level domain, too.
        ("example.shop", QueryKind::A, DnsAnswer::Forward),
        ("", QueryKind::Other, DnsAnswer::Forward),
        ("jaco.internal", QueryKind::Other, DnsAnswer::Empty),
        ("shop.jaco.internal", QueryKind::A, DnsAnswer::Empty),
        ("nobody.jaco.internal", QueryKind::A, DnsAnswer::NxDomain),
        (
            "nobody.shop.jaco.internal",
            QueryKind::Other,
            DnsAnswer::NxDomain,
        ),
        ("web.blog.jaco.internal", QueryKind::A, DnsAnswer::NxDomain),
        ("notjaco.internal", QueryKind::A, DnsAnswer::Forward),
        ("nobody", QueryKind::A, DnsAnswer::NxDomain),
        ("nobody", QueryKind::Other, DnsAnswer::NxDomain),
        (
            "1.1.168.192.in-addr.arpa",
            QueryKind::Ptr,
            DnsAnswer::Forward,
        ),
        (
            "200.0.244.10.in-addr.arpa",
            QueryKind::Ptr,
            DnsAnswer::NxDomain,
        ),
        (
            "1.0.244.10.in-addr.arpa",
            QueryKind::Ptr,
            DnsAnswer::NxDomain,
        ),
        ("0.244.10.in-addr.arpa", QueryKind::Ptr, DnsAnswer::Forward),
    ];
    for (name, kind, expected) in cases {
        assert_eq!(
            answered(&zones, from, name, kind),
            expected,
            "{name} {kind:?}"
        );
    }
}

#[test]
fn draining_replica_is_left_out_of_answers() {
    let (mut cluster, _) = shop(&[(1, 2, Some(1)); 3]);
    let client = clients(&cluster)[0].clone();
    let command = Command::Scale {
        deployment: "shop".into(),
        service: "web".into(),
        replicas: 1,
    };
    cluster.must(command);
    cluster.schedule();
    let after = zones(&cluster.state, &node());
    let serving = cluster
        .state
        .replicas()
        .filter(|r| r.service.as_str() == "web");
    let (serving, leaving): (Vec<_>, Vec<_>) = serving.partition(|replica| replica.is_serving());
    assert_eq!((serving.len(), leaving.len()), (1, 1));
    let reported = ask(&after, &client, "web").unwrap();
    assert_eq!(reported, BTreeSet::from([serving[0].address().unwrap()]));
    // Its own name stays known until it is removed.
    assert_eq!(
        ask(&after, &client, leaving[0].id.as_str()),
        Some(BTreeSet::new())
    );
}

#[test]
fn address_order_is_uniformly_random() {
    let (cluster, zones) = shop(&[(1, 3, None); 3]);
    let from = clients(&cluster)[0].address().unwrap();
    let mut first: BTreeMap<Vec<Ipv4Addr>, u32> = BTreeMap::new();
    for random in 0..6_000 {
        let question = Question {
            name: "web",
            kind: QueryKind::A,
        };
        let DnsAnswer::Addresses(order) = zones.answer(from, from, &question, random) else {
            panic!("web is known");
        };
        *first.entry(order).or_default() += 1;
    }
    assert_eq!(first.len(), 6, "{first:?}");
    assert!(
        first.values().all(|count| (800..1_200).contains(count)),
        "{first:?}"
    );
}

#[test]
fn service_can_set_its_own_upstreams() {
    let mut cluster = Cluster::of(1);
    let mut web = service(1, "a");
    let named = [
        "192.0.2.7",
        "127.0.0.1",
        "10.244.0.1",
        "169.254.169.254",
        "x",
    ];
    web.container.dns = named.map(str::to_owned).to_vec();
    let spec = deployment("d", [("web", web), ("plain", service(1, "b"))]);
    cluster.deploy(spec).unwrap();
    cluster.settle();
    let denied = Block::read("169.254.169.254/32").unwrap();
    let zones = zones(&cluster.state, &node()).without(&[denied]);
    for client in clients(&cluster) {
        let asked = zones.upstreams(client.address().unwrap());
        match client.service.as_str() {
            "web" => assert_eq!(asked, [IpAddr::from([192, 0, 2, 7])]),
            _ => assert!(asked.is_empty()),
        }
    }
}

proptest! {
    #[test]
    fn upstream_is_judged_the_same_in_ipv6_notation(
        network in proptest::sample::select(vec!["0.0.0", "10.244.7", "127.0.0", "224.0.0"]),
        host in 0..3_u8,
    ) {
        let upstreams = |prefix: &str| {
            let mut cluster = Cluster::of(1);
            let mut web = service(1, "a");
            web.container.dns = vec![format!("{prefix}{network}.{host}")];
            cluster.deploy(deployment("d", [("web", web)])).unwrap();
            cluster.settle();

            let client = cluster.state.replicas().next().unwrap().address().unwrap();
            zones(&cluster.state, &node()).without(&[]).upstreams(client).to_vec()
        };

        prop_assert_eq!(upstreams("::ffff:"), upstreams(""));
    }
}
