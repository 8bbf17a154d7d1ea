//! Route rules: their keys, domain patterns, redirects, address lists, canaries and rate limits.

use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use jaco_core::access::{Rights, Role};
use jaco_core::cidr::Block;
use jaco_core::deployments::rules::check_revision;
use jaco_core::id::{NodeName, ReplicaId};
use jaco_core::ingress::compression::{Coding, negotiate};
use jaco_core::ingress::rate_limit::{MAX_CLIENTS, RateLimiter, SHARE_INTERVAL};
use jaco_core::ingress::redirect::{RedirectedRequest, location};
use jaco_core::ingress::route_rules::{RoutePolicy, sticky_cookie};
use jaco_core::ingress::{RouteTable, Upstream, matched_path, table};
use jaco_core::manifest::route_rules::{RateLimit, RouteRules};
use jaco_core::manifest::spec::{DeploymentSpec, RouteSpec};
use jaco_testkit::builders::Cluster;
use jaco_testkit::routes::policy;
use proptest::prelude::*;

use crate::support::Project;

pub const COMPOSE: &str = "services: {web: {image: w}, auth: {image: a}}";
const CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::new(203, 0, 113, 5));

pub fn jaco(routes: &[&str]) -> String {
    let routes = routes.iter().map(|keys| format!("  - {{{keys}}}\n"));
    let routes = routes
        .collect::<String>()
        .replace("WEB", "service: web, port: 80");
    format!("deployment: shop\nroutes:\n{routes}")
}

pub fn spec(routes: &[&str]) -> DeploymentSpec {
    Project::default().spec(&jaco(routes), COMPOSE)
}

pub fn served(routes: &[&str]) -> RouteTable {
    let mut cluster = Cluster::of(1);
    cluster.deploy(spec(routes)).unwrap();
    for _ in 0..10 {
        cluster.schedule();
        cluster.obey();
        cluster.now.0 += 1_000;
    }
    table(&cluster.state, &NodeName::new("n1"))
}

fn upstreams(service: &str) -> Vec<Upstream> {
    let upstream = |number| Upstream {
        replica: ReplicaId::new(format!("shop-{service}-{number}")),
        address: SocketAddrV4::new(Ipv4Addr::LOCALHOST, number),
        local: false,
    };
    (1..4).map(upstream).collect()
}

#[test]
fn invalid_rules_are_rejected_with_a_reason() {
    for (keys, reason) in [
        ("allow: []", "at least one address"),
        ("allow: null", "routes[0].allow"),
        ("deny: [10.0.0.0/33]", "a block such as"),
        ("basic_auth: ''", "is empty"),
        ("basic_auth: 'ada:secret'", "name of a cluster secret"),
        ("forward_auth: 'https://auth:9091'", "http://<service>"),
        ("forward_auth: 'http://login:9091'", "is not declared"),
        ("canary: {service: web, percent: 101}", "from 0 to 100"),
        ("request_headers: {Content-Length: 1}", "managed by the"),
        ("response_headers: {X: \"a\\r\\nB: c\"}", "printable ASCII"),
        ("on_demand: 'http://web/known'", "needs a domain such as"),
        ("on_demand: 'https://b.test/known'", "http://<service>"),
        ("rate_limit: 0/s", "a rate such as"),
        ("error_pages: {200: ./a.html}", "use a status from 400"),
        ("error_pages: {404: ./a.html}", "no such file"),
        ("redirect: 'https://b.test'", "cannot have service"),
        ("aliases: [a.test]", "also has a route"),
        ("stiky: true", "did you mean \"sticky\""),
    ] {
        let jaco = jaco(&[&format!("domain: a.test, WEB, {keys}")]);
        let refused = Project::default().refused(&jaco, COMPOSE);
        assert!(refused.contains(reason), "{keys}: {refused}");
    }
}

#[test]
fn catch_all_cannot_have_a_certificate() {
    let refused = Project::default().refused(&jaco(&["domain: '*', WEB, tls: auto"]), COMPOSE);
    assert!(refused.contains("no certificate covers"), "{refused}");
}

#[test]
fn plain_route_is_stored_and_served_as_before() {
    let stored =
        r#"{"domain":"a.test","service":"web","port":80,"tls":true,"path":"","strip_path":false}"#;
    let plain = ["domain: a.test, WEB"];
    let route = &spec(&plain).routes[0];
    assert_eq!(serde_json::to_string(route).unwrap(), stored);
    assert_eq!(served(&plain).find("a.test", "/").unwrap().policy, None);
}

#[test]
fn rules_survive_storage() {
    let keys = "domain: a.test, WEB, allow: private, basic_auth: users, idle_timeout: 90s, \
                rate_limit: {rate: 30/10m, burst: 5}, error_pages: {404: ./a.html}";
    let project = Project::default().file("a.html", "gone");
    let route = project.spec(&jaco(&[keys]), COMPOSE).routes.remove(0);
    let stored = serde_json::to_string(&route).unwrap();
    assert_eq!(serde_json::from_str::<RouteSpec>(&stored).unwrap(), route);
}

#[test]
fn alias_becomes_one_redirect() {
    let spec = spec(&[
        "domain: a.test, WEB, aliases: [www, B.test]",
        "domain: a.test, WEB, path: /api, aliases: www",
    ]);
    let redirect = |route: &RouteSpec| {
        let origin = &route.rules.redirect.as_ref()?.origin;
        Some(format!("{} {origin}", route.domain))
    };
    let redirects: Vec<String> = spec.routes.iter().filter_map(redirect).collect();
    let expected = ["b.test https://a.test", "www.a.test https://a.test"];
    assert_eq!(redirects, expected);
}

#[test]
fn most_specific_domain_takes_all_paths() {
    let table = served(&[
        "domain: x.a.test, WEB, path: /exact",
        "domain: '*.a.test', WEB, strip_path: true",
        "domain: '*', WEB",
    ]);
    let found = |host, path| table.find(host, path).map(|it| (it.strip_path, it.tls));
    assert_eq!(found("X.a.test", "/exact"), Some((false, true)));
    assert_eq!(found("x.a.test", "/other"), None);
    assert_eq!(found("Y.A.test", "/"), Some((true, true)));
    for other in ["a.test", "z.y.a.test", ".a.test", "192.0.2.1"] {
        assert_eq!(found(other, "/"), Some((false, false)), "{other}");
    }
}

#[test]
fn limited_token_cannot_take_a_host_from_a_wildcard() {
    let mut cluster = Cluster::of(1);
    cluster.deploy(spec(&["domain: '*.a.test', WEB"])).unwrap();
    let is_allowed = |domain: &str, deployments: &[&str]| {
        let mut blog = spec(&[&format!("domain: {domain}, WEB")]);
        blog.name = "blog".into();
        let mut rights = Rights::of(Role::Deploy);
        rights.deployments = Some(deployments.iter().map(|it| (*it).into()).collect());
        check_revision(&cluster.state, &blog, &rights).is_ok()
    };
    assert!(!is_allowed("x.a.test", &["blog"]));
    assert!(is_allowed("x.a.test", &["blog", "shop"]));
    assert!(is_allowed("a.test", &["blog"]));
}

#[test]
fn other_spellings_cannot_bypass_a_protected_path() {
    let table = served(&[
        "domain: a.test, WEB",
        "domain: a.test, WEB, path: /admin, allow: private",
        "domain: a.test, WEB, path: /admin/health, public: true",
    ]);
    let is_stopped = |path: &str| {
        let route = table.find("a.test", &matched_path(path).unwrap()).unwrap();
        table.is_ambiguous("a.test", path, route)
    };
    for path in [
        "//admin",
        "/ADMIN/users",
        "/%61dmin",
        "/admin;x/users",
        "/admin%2Fusers",
        "/\\admin",
        "/x/..;/admin",
        "/admin/users/../..",
        "/admin/health/..%2Fusers",
    ] {
        assert!(is_stopped(path), "{path}");
    }
    for path in ["/", "/administer", "/a%2Fb", "/admin/x", "/admin/health/"] {
        assert!(!is_stopped(path), "{path}");
    }
}

#[test]
fn login_server_is_never_asked_about_dot_segments() {
    let table = served(&[
        "domain: a.test, WEB, forward_auth: 'http://auth:80/'",
        "domain: b.test, WEB",
    ]);
    let is_stopped =
        |host: &str, path: &str| table.is_ambiguous(host, path, table.find(host, "/").unwrap());

    proptest!(|(path in "/public(/|%2f|%5C)([.]|%2e|%2E){2}(;x)?(/|%2F)admin")| {
        prop_assert!(is_stopped("a.test", &path));
        prop_assert!(!is_stopped("b.test", &path));
    });
    for path in ["/", "/.well-known/x", "/a..b/...", "/A%2Fb//c"] {
        assert!(!is_stopped("a.test", path), "{path}");
    }
}

#[test]
fn auth_domain_must_be_routed_exactly_and_be_open() {
    let server = |keys: &str| {
        let client = "domain: a.test, WEB, forward_auth: 'https://id.b.test/sso/check?x'";
        let table = served(&[client, &format!("service: auth, port: 80, {keys}")]);
        let policy = table.find("a.test", "/").unwrap().policy.clone().unwrap();
        (!policy.authenticators.is_empty()).then(|| policy.auth_path.clone())
    };
    assert_eq!(server("domain: id.b.test").unwrap(), "/sso/check?x");
    let stripped = server("domain: id.b.test, path: /sso, strip_path: true");
    assert_eq!(stripped.unwrap(), "/check?x");
    assert_eq!(server("domain: '*.b.test'"), None);
    assert_eq!(server("domain: id.b.test, allow: private"), None);
}

#[test]
fn redirect_targets_keep_what_they_name() {
    let request = RedirectedRequest {
        origin: "http://a.test",
        path: "/old/page",
        prefix: "/old",
        query: Some("q"),
    };
    for (target, expected) in [
        ("https://b.test", "https://b.test/old/page?q"),
        ("https://b.test/", "https://b.test/"),
        ("https://b.test/new/*", "https://b.test/new/page?q"),
        ("/*", "http://a.test/page?q"),
    ] {
        let redirect = policy(&format!("redirect: '{target}'")).rules.redirect;
        assert_eq!(location(&redirect.unwrap(), request), expected);
    }
}

#[test]
fn flood_of_clients_takes_bounded_memory() {
    let limit = policy("rate_limit: 1/h").rules.rate_limit.unwrap();
    let mut limiter = RateLimiter::default();
    for number in 0..110_000 {
        let client = Ipv4Addr::from_bits(number).into();
        limiter.admit((1, &limit), client, Duration::ZERO).unwrap();
    }
    assert_eq!(limiter.tracked_clients(), MAX_CLIENTS);
    assert!(limiter.take_usage(limit.period).len() < MAX_CLIENTS);
    assert_eq!(limiter.tracked_clients(), 0);
}

#[test]
fn ipv6_client_is_counted_by_its_network() {
    let limit = policy("rate_limit: 1/h").rules.rate_limit.unwrap();
    let mut limiter = RateLimiter::default();
    let admitted = ["2001:db8::1", "2001:db8::2", "2001:db8:0:1::1"].map(|client| {
        let admitted = limiter.admit((1, &limit), client.parse().unwrap(), Duration::ZERO);
        admitted.is_ok()
    });
    assert_eq!(admitted, [true, false, true]);
}

fn limits() -> impl Strategy<Value = RateLimit> {
    (1..200_u32, 1..50_u32).prop_map(|(requests, burst)| RateLimit {
        requests,
        period: Duration::from_secs(1),
        burst,
    })
}

#[test]
fn deny_takes_the_ranges_of_a_country() {
    let ranges =
        (0..50_000_u32).map(|number| format!("{}/24", Ipv4Addr::from((100 << 24) + (number << 9))));
    let policy = policy(&format!("deny: [{}]", Vec::from_iter(ranges).join(",")));

    assert!(!policy.admits(Some([100, 200, 2, 7].into())));
    assert!(policy.admits(Some([100, 200, 3, 7].into())));
}

proptest! {
    #[test]
    fn redirect_never_leaves_its_host(path in "[/@.a*\\\\]{0,8}", prefix in "(/a)?") {
        for target in ["/*", "https://a.test", "https://a.test/*"] {
            let redirect = policy(&format!("redirect: '{target}'")).rules.redirect.unwrap();
            let (origin, path, prefix) = ("https://a.test", &*path, &*prefix);
            let request = RedirectedRequest { origin, path, prefix, query: None };
            prop_assert!(location(&redirect, request).starts_with("https://a.test/"));
        }
    }

    #[test]
    fn search_of_a_list_agrees_with_a_scan(
        blocks in proptest::collection::vec((0..4_096_u32, 20..=32_u8), 1..40),
        client in 0..4_096_u32,
    ) {
        let read = |(base, length)| Block::read(&format!("{}/{length}", Ipv4Addr::from(base)));
        let deny: Vec<Block> = blocks.into_iter().filter_map(read).collect();
        let client = IpAddr::from(Ipv4Addr::from(client));
        let is_listed = deny.iter().any(|block| block.contains(client));

        let policy = RoutePolicy::new("a.test", RouteRules { deny, ..RouteRules::default() });
        prop_assert_eq!(policy.admits(Some(client)), !is_listed);
    }

    #[test]
    fn deny_overrides_allow(first in 9..12_u8, second in 8..11_u8) {
        let policy = policy("allow: [10.0.0.0/8], deny: [10.9.0.0/16]");
        let client = Ipv4Addr::new(first, second, 0, 1);
        for client in [IpAddr::from(client), client.to_ipv6_mapped().into()] {
            prop_assert_eq!(policy.admits(Some(client)), first == 10 && second != 9);
        }
        prop_assert!(!policy.admits(None));
    }

    #[test]
    fn canary_gets_its_share_and_keeps_its_clients(percent in 0..=100_usize, at in 0..3_usize) {
        let keys = format!("sticky: true, canary: {{service: next, percent: {percent}}}");
        let (mut policy, own, canary) = (policy(&keys), upstreams("web"), upstreams("next"));
        let without_replicas = policy.choose(&own, std::iter::empty(), 0);
        prop_assert_eq!(without_replicas.upstreams, &own);
        policy.canary = Arc::new(canary.clone());
        let is_canary = |it: &u64| policy.choose(&own, std::iter::empty(), *it).upstreams == canary;
        prop_assert_eq!((0..100).filter(is_canary).count(), percent);
        let cookie = sticky_cookie(&canary[at].replica, "", false);
        let choice = policy.choose(&own, [&*cookie].into_iter(), 99);
        let pinned = choice.pinned.map(|at| &choice.upstreams[at]);
        prop_assert_eq!(pinned, (percent > 0).then_some(&canary[at]));
    }

    #[test]
    fn nodes_together_keep_to_the_rate(
        limit in limits(),
        requests in proptest::collection::vec((0..3_usize, 0..20_u64), 0..600),
    ) {
        let mut nodes: [RateLimiter; 3] = Default::default();
        let (mut now, mut shared_at, mut admitted) = (Duration::ZERO, Duration::ZERO, 0);
        for (node, gap) in requests {
            now += Duration::from_millis(gap);
            while now >= shared_at + SHARE_INTERVAL {
                shared_at += SHARE_INTERVAL;
                let reports = nodes.each_mut().map(|node| node.take_usage(shared_at));
                for (from, usage) in reports.iter().enumerate() {
                    nodes[(from + 1) % 3].add_usage(usage, shared_at);
                    nodes[(from + 2) % 3].add_usage(usage, shared_at);
                }
            }
            admitted += u32::from(nodes[node].admit((1, &limit), CLIENT, now).is_ok());
        }
        // Each node can admit a burst, and one interval of requests, before it hears of the others.
        let seconds = (now + 3 * SHARE_INTERVAL).as_secs_f64();
        let most = f64::from(3 * limit.burst + 1) + f64::from(limit.requests) * seconds;
        prop_assert!(f64::from(admitted) <= most, "{admitted} > {most}");
    }

    #[test]
    fn client_gets_its_burst_and_then_its_rate(limit in limits()) {
        let mut limiter = RateLimiter::default();
        let mut admit = |now| limiter.admit((1, &limit), CLIENT, now);
        prop_assert!((0..limit.burst).all(|_| admit(Duration::ZERO).is_ok()));
        let wait = admit(Duration::ZERO).unwrap_err();
        prop_assert_eq!(wait, limit.period / limit.requests);
        prop_assert!((1..20).all(|step| admit(wait * step).is_ok() && admit(wait * step).is_err()));
    }

    #[test]
    fn accepted_coding_with_the_highest_weight_wins(weights in [0..4_u8, 0..4_u8, 0..4_u8]) {
        let offered = || Coding::ALL.into_iter().zip(weights);
        let items = offered().map(|(coding, weight)| format!("{}; q=0.{weight}", coding.as_str()));
        let header = items.rev().collect::<Vec<_>>().join(", ");
        let best = offered().rev().max_by_key(|it| it.1).filter(|it| it.1 > 0);
        prop_assert_eq!(negotiate(&format!("deflate, {header}")), best.map(|it| it.0));
    }
}
