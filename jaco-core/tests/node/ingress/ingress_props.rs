//! Routing and load balancing, for any table, load and failure.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use jaco_core::cidr::{Block, without_covered};
use jaco_core::cluster::deployment::{Deployment, Replica};
use jaco_core::cluster::rollout::RolloutStatus;
use jaco_core::id::{DeploymentName, Domain, NodeName, ReplicaId, ServiceName};
use jaco_core::ingress::balance::{
    AttemptFailure, RETRIES, RETRY_WINDOW, RetryDecision, UpstreamLoad, after, is_idempotent,
    least_connections, may_reuse, power_of_two,
};
use jaco_core::ingress::protocol::{
    KnownProtocol, RequestKind, UpstreamProtocol, begins_http2, choose, is_grpc,
};
use jaco_core::ingress::trust::{ProxyHeaderPolicy, TrustedPeers, TrustedProxy};
use jaco_core::ingress::{Route, RouteTable, Upstream, is_cut_off, matched_path, table};
use jaco_core::manifest::route_rules::covers;
use jaco_core::manifest::spec::{self, DeploymentSpec, PublishedPort, RouteSpec};
use jaco_core::node::containers::readiness::probed_ports;
use jaco_testkit::builders::{Cluster, deployment, service};
use proptest::prelude::*;

fn upstream(number: usize, local: bool) -> Upstream {
    Upstream {
        replica: ReplicaId::new(format!("web-{number}")),
        address: SocketAddrV4::new(Ipv4Addr::LOCALHOST, number as u16),
        local,
    }
}

fn upstreams() -> impl Strategy<Value = Vec<(Upstream, UpstreamLoad)>> {
    let one = (any::<bool>(), 0..4_u32, any::<bool>());
    proptest::collection::vec(one, 0..8).prop_map(|all| {
        let made = all
            .into_iter()
            .enumerate()
            .map(|(number, (local, in_flight, ejected))| {
                (upstream(number, local), UpstreamLoad { in_flight, ejected })
            });
        made.collect()
    })
}

fn route(path: &str) -> Route {
    Route {
        path: path.to_owned(),
        strip_path: false,
        response_timeout: None,
        policy: None,
        tls: false,
        deployment: DeploymentName::from("shop"),
        service: ServiceName::from("web"),
        upstreams: Arc::default(),
    }
}

/// Returns the choice of each balancing algorithm.
fn choices(all: &[(Upstream, UpstreamLoad)], tried: &[usize], random: u64) -> [Option<usize>; 2] {
    let (upstreams, loads): (Vec<_>, Vec<_>) = all.iter().cloned().unzip();
    let load = |upstream: &Upstream| loads[usize::from(upstream.address.port())];
    [
        power_of_two(&upstreams, tried, random, load),
        least_connections(&upstreams, tried, load),
    ]
}

proptest! {
    #[test]
    fn tried_replica_is_never_chosen_again(
        all in upstreams(),
        tried in proptest::collection::vec(0..8_usize, 0..8),
        random in any::<u64>(),
    ) {
        let untried = (0..all.len()).any(|at| !tried.contains(&at));
        for choice in choices(&all, &tried, random) {
            prop_assert_eq!(choice.is_some(), untried);
            prop_assert!(choice.is_none_or(|at| at < all.len() && !tried.contains(&at)));
        }
    }

    #[test]
    fn ejected_replica_is_the_last_resort(
        all in upstreams(),
        tried in proptest::collection::vec(0..8_usize, 0..3),
        random in any::<u64>(),
    ) {
        let healthy = (0..all.len()).any(|at| !all[at].1.ejected && !tried.contains(&at));
        for choice in choices(&all, &tried, random).into_iter().flatten() {
            prop_assert_eq!(all[choice].1.ejected, !healthy);
        }
    }

    #[test]
    fn least_connections_prefers_local_on_a_tie(all in upstreams()) {
        let [_, least] = choices(&all, &[], 0);
        if let Some(at) = least {
            let rank = |(upstream, load): &(Upstream, UpstreamLoad)| {
                (load.ejected, load.in_flight, !upstream.local)
            };
            prop_assert!(all.iter().all(|other| rank(&all[at]) <= rank(other)));
        }
    }

    #[test]
    fn power_of_two_choices_picks_less_loaded(
        all in upstreams(),
        random in any::<u64>(),
    ) {
        let healthy: Vec<_> = all.into_iter().filter(|(_, load)| !load.ejected).collect();
        prop_assume!(healthy.len() > 1);
        let (upstreams, loads): (Vec<_>, Vec<_>) = healthy.iter().cloned().unzip();
        let drawn = RefCell::new(BTreeSet::new());
        let chosen = power_of_two(&upstreams, &[], random, |upstream| {
            let at = upstreams.iter().position(|other| other == upstream).unwrap();
            drawn.borrow_mut().insert(at);
            loads[at]
        });
        let rank = |at: usize| (loads[at].in_flight, !upstreams[at].local);
        let (chosen, drawn) = (chosen.unwrap(), drawn.into_inner());
        prop_assert_eq!(drawn.len(), 2);
        prop_assert!(drawn.iter().all(|&at| rank(chosen) <= rank(at)));
    }

    #[test]
    fn every_pair_can_be_drawn(count in 2..6_usize, seed in any::<u64>()) {
        let upstreams: Vec<_> = (0..count).map(|number| upstream(number, true)).collect();
        let mut pairs = BTreeSet::new();
        let mut random = seed;
        for _ in 0..2000 {
            random = random.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
            let drawn = RefCell::new(BTreeSet::new());
            power_of_two(&upstreams, &[], random.swap_bytes(), |upstream| {
                drawn.borrow_mut().insert(upstream.address);
                UpstreamLoad::default()
            });
            pairs.insert(drawn.into_inner());
        }
        prop_assert_eq!(pairs.len(), count * (count - 1) / 2);
    }

    #[test]
    fn non_idempotent_requests_are_not_retried(
        retries in 0..5_u8,
        seconds in 0..20_u64,
        idempotent in any::<bool>(),
        sent in any::<bool>(),
        replayable in any::<bool>(),
        pooled in any::<bool>(),
    ) {
        let elapsed = Duration::from_secs(seconds);
        let failure = AttemptFailure { retries, elapsed, idempotent, sent, replayable, pooled };
        let again = after(&failure) != RetryDecision::GiveUp;
        let allowed = (idempotent || !sent) && replayable;
        prop_assert_eq!(again, allowed && retries < RETRIES && elapsed < RETRY_WINDOW);
        prop_assert!(!again || (after(&failure) == RetryDecision::SameReplica) == pooled);
    }

    #[test]
    fn longest_path_on_segment_boundary_wins(
        paths in proptest::collection::btree_set("(/[ab]{1,2}){0,3}", 0..6),
        asked in "(/[ab]{1,2}){0,4}/?",
        host in "[aA]\\.[tT]est",
    ) {
        let mut routes: Vec<_> = paths.iter().map(|path| route(path)).collect();
        routes.sort_by_key(|route| std::cmp::Reverse(route.path.len()));
        let mut table = RouteTable::default();
        table.domains.insert(Domain::from("a.test"), routes);
        let segments = |path: &str| path.split('/').map(str::to_owned).collect::<Vec<_>>();
        let expected = paths
            .iter()
            .filter(|path| segments(&asked).starts_with(&segments(path)))
            .max_by_key(|path| path.len());
        let found = table.find(&host, &asked).map(|route| &route.path);
        prop_assert_eq!(found, expected);
        prop_assert!(table.find("b.test", &asked).is_none());
    }

    #[test]
    fn h2c_is_used_only_for_http2_clients_if_needed(
        known in prop::sample::select(vec![
            KnownProtocol::Unknown,
            KnownProtocol::Http1,
            KnownProtocol::H2c,
        ]),
        http2 in any::<bool>(),
        grpc in any::<bool>(),
        not_understood in any::<bool>(),
    ) {
        let protocol = choose(known, RequestKind { http2, grpc, not_understood });
        let may_be = known == KnownProtocol::Unknown && (grpc || not_understood);
        let cause = known == KnownProtocol::H2c || may_be;
        prop_assert_eq!(protocol == UpstreamProtocol::H2c, http2 && cause);
    }

    #[test]
    fn http1_response_never_looks_like_http2(status in "HTTP/1\\.[01] [0-9]{3}") {
        let head: [u8; 9] = status.as_bytes()[..9].try_into().unwrap();
        prop_assert!(!begins_http2(head));
    }

    #[test]
    fn address_is_trusted_by_prefix(
        base in any::<u32>(),
        length in 0..=32_u32,
        differs in any::<u32>(),
    ) {
        let block = format!("{}/{length}", Ipv4Addr::from_bits(base));
        let trusted = TrustedPeers::read(&[balancer(&block)]).unwrap();
        let address = Ipv4Addr::from_bits(base ^ differs);
        let inside = length == 0 || differs >> (32 - length) == 0;
        prop_assert_eq!(trusted.contains(address.into()), inside);
        // Dual-stack sockets report IPv4 peers as mapped addresses.
        prop_assert_eq!(trusted.contains(address.to_ipv6_mapped().into()), inside);
    }

    #[test]
    fn disjoint_blocks_cover_the_same_addresses(
        blocks in proptest::collection::vec((0..16_u32, 24..=32_u32), 0..12),
        asked in 0..16_u32,
    ) {
        let block = |(base, length): &(u32, u32)| {
            Block::read(&format!("{}/{length}", Ipv4Addr::from_bits(base << 6))).unwrap()
        };
        let blocks: Vec<Block> = blocks.iter().map(block).collect();
        let apart = without_covered(blocks.clone());
        let asked = Ipv4Addr::from_bits(asked << 6 | 5).into();
        let among = |blocks: &[Block]| blocks.iter().filter(|it| it.contains(asked)).count();
        prop_assert_eq!(among(&apart), among(&blocks).min(1));
    }

    #[test]
    fn prefix_covers_itself_and_subpaths(
        prefix in "(/[a-z]{1,3}){1,3}",
        tail in "[a-z/]{0,5}",
    ) {
        prop_assert!(covers(&prefix, &prefix));
        let below = tail.is_empty() || tail.starts_with('/');
        prop_assert_eq!(covers(&prefix, &format!("{prefix}{tail}")), below);
    }
}

#[test]
fn grpc_is_detected_by_content_type() {
    for kind in [
        "application/grpc",
        "application/grpc+proto",
        "application/grpc;x=y",
    ] {
        assert!(is_grpc(kind.as_bytes()), "{kind}");
    }
    for kind in [
        "application/grpc-web",
        "application/json",
        "",
        "text/application/grpc",
    ] {
        assert!(!is_grpc(kind.as_bytes()), "{kind}");
    }
}

fn balancer(from: &str) -> TrustedProxy {
    TrustedProxy {
        from: from.to_owned(),
        proxy: Some(ProxyHeaderPolicy::Off),
    }
}

#[test]
fn invalid_trusted_proxy_is_rejected() {
    let read = |list: &[&str]| {
        let list: Vec<TrustedProxy> = list.iter().copied().map(balancer).collect();
        TrustedPeers::read(&list)
    };
    let trusted = read(&["192.0.2.1", "10.0.0.0/8", "2001:db8::/32"]).unwrap();
    let contains = |address: &str| trusted.contains(address.parse::<IpAddr>().unwrap());
    for address in [
        "192.0.2.1",
        "10.255.0.1",
        "2001:db8:1::1",
        "::ffff:10.1.2.3",
    ] {
        assert!(contains(address), "{address}");
    }
    for address in ["192.0.2.2", "11.0.0.0", "2001:db9::1", "::1"] {
        assert!(!contains(address), "{address}");
    }
    for wrong in [
        "10.0.0.0/33",
        "lb.example.com",
        "10.0.0.0/",
        "10.0.0.0/+8",
        "2001::/129",
    ] {
        let error = read(&["10.0.0.1", wrong]).unwrap_err();
        assert_eq!(error.details["field"], "ingress.trusted_proxies[1]");
        assert!(error.message.contains(wrong), "{}", error.message);
    }
}

#[test]
fn most_specific_block_sets_proxy_header_policy() {
    let entry = |from: &str, proxy| TrustedProxy {
        proxy: Some(proxy),
        ..balancer(from)
    };
    let trusted = TrustedPeers::read(&[
        entry("10.1.2.3", ProxyHeaderPolicy::Required),
        entry("10.0.0.0/8", ProxyHeaderPolicy::Required),
        entry("10.1.0.0/16", ProxyHeaderPolicy::Off),
    ]);
    let trusted = trusted.unwrap().without(&["10.244.0.0/16".to_owned()]);
    for (address, preamble) in [
        ("10.1.2.3", Some(ProxyHeaderPolicy::Required)),
        ("10.1.2.4", Some(ProxyHeaderPolicy::Off)),
        ("10.2.0.1", Some(ProxyHeaderPolicy::Required)),
        ("10.244.0.1", None),
        ("11.0.0.1", None),
    ] {
        assert_eq!(
            trusted.preamble(address.parse().unwrap()),
            preamble,
            "{address}"
        );
    }
}

#[test]
fn idempotent_methods_match_the_rfc() {
    for method in ["GET", "HEAD", "OPTIONS", "TRACE", "PUT", "DELETE"] {
        assert!(is_idempotent(method));
    }
    for method in ["POST", "PATCH", "CONNECT", "get", "PURGE", ""] {
        assert!(!is_idempotent(method));
    }
}

#[test]
fn dot_segments_are_resolved_before_matching() {
    let resolved = |path: &str| matched_path(path).map(|path| path.into_owned());
    for (path, expected) in [
        ("/", "/"),
        ("/api", "/api"),
        ("/api/x.y/..z/...", "/api/x.y/..z/..."),
        ("/api/../admin", "/admin"),
        ("/api/%2e%2e/admin", "/admin"),
        ("/api/%2E./admin", "/admin"),
        ("/./api/.", "/api/"),
        ("/a/b/..", "/a/"),
        ("/a/..", "/"),
        ("//a/../b", "//b"),
        ("/%2ea", "/%2ea"),
    ] {
        assert_eq!(resolved(path).as_deref(), Some(expected), "{path}");
    }
    for path in ["/..", "/../x", "/a/../../x", "/%2e%2e", "/./.."] {
        assert_eq!(resolved(path), None, "{path}");
    }
}

proptest! {
    /// A path that a prefix covers is really below it, however it is written.
    #[test]
    fn no_path_escapes_its_prefix(
        segments in proptest::collection::vec("(a|\\.|\\.\\.|%2e|%2E%2e|)", 0..8),
    ) {
        let path = format!("/{}", segments.join("/"));
        if let Some(found) = matched_path(&path) {
            let plain = |it: &str| it.to_ascii_lowercase().replace("%2e", ".");
            let dotted = |it: &str| matches!(plain(it).as_str(), "." | "..");
            prop_assert!(!found.split('/').any(dotted), "{} {}", path, found);
        }
    }
}

#[test]
fn member_cut_off_for_a_day_serves_no_tls() {
    let mut cluster = Cluster::of(1);
    let last = cluster.state.clock;
    let at = |hours: u64| last + Duration::from_secs(hours * 3600);
    assert!(!is_cut_off(&cluster.state, false, at(23)));
    assert!(is_cut_off(&cluster.state, false, at(24)));
    assert!(
        !is_cut_off(&cluster.state, true, at(48)),
        "a clock that is wrong"
    );
    cluster.state.cluster = None;
    assert!(
        !is_cut_off(&cluster.state, false, at(48)),
        "not a member yet"
    );
    let with = |tls| Route {
        tls,
        upstreams: Arc::new(vec![upstream(1, true)]),
        ..route("")
    };
    let mut table = RouteTable::default();
    table
        .domains
        .insert(Domain::new("a.example"), vec![with(true)]);
    table
        .domains
        .insert(Domain::new("b.example"), vec![with(false)]);
    let table = table.without_tls();
    let upstreams = |host| table.find(host, "/").unwrap().upstreams.len();
    assert_eq!((upstreams("a.example"), upstreams("b.example")), (0, 1));
}

/// Returns a service that listens on `port`, behind the domain `a.test` and host port 80.
fn routed(name: &'static str, port: u16) -> DeploymentSpec {
    let mut program = service(2, &format!("{name}:{port}"));
    program.ports = vec![PublishedPort {
        host: 80,
        container: port,
        protocol: spec::Protocol::Tcp,
        proxy_protocol: false,
        is_local: false,
    }];
    let mut spec = deployment("d", [(name, program)]);
    spec.routes = vec![RouteSpec {
        domain: "a.test".into(),
        service: name.into(),
        port,
        tls: false,
        path: String::new(),
        strip_path: false,
        response_timeout: None,
        rules: Default::default(),
    }];
    spec
}

fn deployed(cluster: &Cluster) -> &Arc<Deployment> {
    &cluster.state.deployments[&DeploymentName::new("d")]
}

/// Returns the replicas and ports that clients reach, through the route and the published port.
fn dialled(cluster: &Cluster) -> [BTreeSet<(ReplicaId, u16)>; 2] {
    let table = table(&cluster.state, &NodeName::new("n1"));
    let route = &table.find("a.test", "/").unwrap().upstreams;
    let port = &table.ports[&(80, spec::Protocol::Tcp)].upstreams;
    [route, port].map(|upstreams| {
        let dialled = |it: &Upstream| (it.replica.clone(), it.address.port());
        upstreams.iter().map(dialled).collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn each_replica_is_dialled_at_the_port_of_its_revision(
        ports in proptest::collection::vec(1..5_u16, 2..4),
    ) {
        let mut cluster = Cluster::of(2);
        for port in ports {
            cluster.deploy(routed("web", port)).unwrap();
            for _ in 0..30 {
                let deployment = deployed(&cluster);
                let serving = deployment.replicas.values().filter(|it| it.is_serving());
                let port_of = |it: &Replica| deployment.revisions[&it.revision].spec.routes[0].port;
                let expected: BTreeSet<_> =
                    serving.map(|it| (it.id.clone(), port_of(it))).collect();
                prop_assert_eq!(dialled(&cluster), [expected.clone(), expected]);
                for replica in deployment.replicas.values() {
                    let probed = probed_ports(deployment.spec_of(replica), replica);
                    prop_assert_eq!(probed, BTreeSet::from([port_of(replica)]));
                }
                cluster.schedule();
                cluster.obey();
                cluster.now.0 += 1_000;
            }
        }
    }

    #[test]
    fn renamed_service_keeps_clients_during_rollout(
        ports in (1..5_u16, 1..5_u16),
        status in prop::sample::select(vec![
            RolloutStatus::InProgress,
            RolloutStatus::Completed,
            RolloutStatus::Paused,
        ]),
        is_rollback in any::<bool>(),
        from in 0..=2_u64,
    ) {
        let mut cluster = Cluster::of(2);
        cluster.deploy(routed("web", ports.0)).unwrap();
        cluster.settle();
        let [old, _] = dialled(&cluster);
        prop_assert_eq!(old.len(), 2);
        let mut rollout = {
            cluster.deploy(routed("web", 9)).unwrap();
            deployed(&cluster).rollouts[&ServiceName::new("web")].clone()
        };
        (rollout.status, rollout.is_rollback, rollout.from) = (status, is_rollback, from);
        cluster.deploy(routed("site", ports.1)).unwrap();
        let deployment = cluster.state.deployments.get_mut(&DeploymentName::new("d")).unwrap();
        Arc::make_mut(deployment).rollouts.insert("site".into(), rollout);
        let is_kept = status != RolloutStatus::Completed;
        let expected = if is_kept { old } else { BTreeSet::new() };
        prop_assert_eq!(dialled(&cluster), [expected.clone(), expected]);
    }
}

#[test]
fn unrepeatable_request_reuses_only_a_recent_connection() {
    let reuses = |millis| may_reuse(Duration::from_millis(millis), None, false);

    assert_eq!([999, 1_000, 5_000].map(reuses), [true, false, false]);
}
