//! Tests of the names in the node's own zones.

use std::net::Ipv4Addr;

use hickory_proto::op::ResponseCode;
use hickory_proto::rr::{RData, RecordType};
use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::ReplicaState;
use jaco_core::id::NetworkName;
use jaco_core::manifest::spec::{NetworkAttachment, ServiceSpec};
use jaco_core::ports::DnsResponder;
use jaco_testkit::builders::{deployment, seen, service};

use super::support::{Rig, addresses, question, with_edns};

fn on(networks: &[&str], replicas: u32) -> ServiceSpec {
    let attached = networks.iter().map(NetworkName::new);
    ServiceSpec {
        networks: attached
            .map(|name| (name, NetworkAttachment::default()))
            .collect(),
        ..service(replicas, "a")
    }
}

#[test]
fn service_resolves_over_udp_and_tcp() {
    let rig = Rig::new(&[]);
    let client = rig.client("web");
    let mut expected: Vec<Ipv4Addr> = rig
        .replicas("web")
        .iter()
        .filter_map(|r| r.address())
        .collect();
    expected.sort();
    assert_eq!(expected.len(), 2);
    for name in [
        "web",
        "WEB.Shop",
        "web.jaco.internal",
        "web.shop.JACO.internal",
    ] {
        let over_udp = client.ask(name, RecordType::A);
        for reply in [over_udp, client.tcp(name, RecordType::A)] {
            assert_eq!(addresses(&reply), expected, "{name}");
            assert!(reply.authoritative && reply.recursion_available);
            assert_eq!(reply.response_code, ResponseCode::NoError);
            assert!(reply.answers.iter().all(|record| record.ttl == 5));
            // Some resolvers randomise the case of the name and check it in the reply.
            let asked = question(name, RecordType::A);
            assert!(reply.queries[0].name.eq_case(&asked.queries[0].name));
        }
    }
}

#[test]
fn empty_answer_differs_from_nxdomain() {
    let rig = Rig::new(&[]);
    let client = rig.client("web");
    let cases = [
        ("web", RecordType::AAAA, ResponseCode::NoError),
        (
            "web.shop.jaco.internal",
            RecordType::MX,
            ResponseCode::NoError,
        ),
        ("nobody", RecordType::A, ResponseCode::NXDomain),
        (
            "web.blog.jaco.internal",
            RecordType::A,
            ResponseCode::NXDomain,
        ),
        ("w\\.eb", RecordType::A, ResponseCode::NXDomain),
        (
            "web\\.shop.jaco.internal",
            RecordType::A,
            ResponseCode::NXDomain,
        ),
        (
            "9.9.77.127.in-addr.arpa",
            RecordType::PTR,
            ResponseCode::NXDomain,
        ),
    ];
    for (name, kind, code) in cases {
        let reply = client.ask(name, kind);
        assert_eq!(reply.response_code, code, "{name} {kind}");
        assert!(reply.answers.is_empty(), "{name} {kind}");
    }
}

#[test]
fn reverse_lookup_returns_replica_name() {
    let rig = Rig::new(&[]);
    let replica = &rig.replicas("web")[1];
    let [a, b, c, d] = replica.address().unwrap().octets();
    let name = format!("{d}.{c}.{b}.{a}.in-addr.arpa");
    let reply = rig.client("web").ask(&name, RecordType::PTR);
    let RData::PTR(target) = &reply.answers[0].data else {
        panic!("{reply:?}");
    };
    let expected = format!("{}.shop.jaco.internal.", replica.id);
    assert_eq!(target.0.to_ascii(), expected);
    let back = rig.client("web").addresses(&expected);
    assert_eq!(back, [replica.address().unwrap()]);
}

#[test]
fn visibility_depends_on_client_not_gateway() {
    let spec = deployment(
        "shop",
        [
            ("web", on(&["front"], 1)),
            ("api", on(&["back", "front"], 1)),
            ("db", on(&["back"], 1)),
        ],
    );
    let rig = Rig::of([spec], &[]);
    let of = |asker: &str, name: &str| rig.client(asker).addresses(name).len();
    assert_eq!(
        [of("web", "web"), of("web", "api"), of("web", "db")],
        [1, 1, 0]
    );
    assert_eq!(
        [of("db", "web"), of("db", "api"), of("db", "db")],
        [0, 1, 1]
    );
    // `api` is on both networks, although it queries only one gateway.
    assert_eq!([of("api", "web"), of("api", "db")], [1, 1]);
}

#[test]
fn zone_change_takes_effect_immediately() {
    let mut rig = Rig::new(&[]);
    let client = rig.client("web");
    let leaving = rig.replicas("web")[1].clone();
    for (state, left) in [(ReplicaState::Degraded, 1), (ReplicaState::Running, 2)] {
        rig.cluster.must(Command::Observe {
            node: leaving.node.clone(),
            observations: vec![seen(&leaving, state)],
        });
        rig.publish();
        assert_eq!(client.addresses("web").len(), left);
    }
}

#[test]
fn oversized_udp_answer_sets_tc_and_is_complete_over_tcp() {
    let many = deployment("shop", [("web", service(200, "a"))]);
    let rig = Rig::of([many], &[]);
    let client = rig.client("web");
    let plain = client.ask("web", RecordType::A);
    assert!(plain.truncation);
    let asked = with_edns(question("web", RecordType::A), 4096);
    let roomy = client.exchange(&asked);
    assert!(roomy.truncation && roomy.edns.is_some());
    assert!(roomy.answers.len() > plain.answers.len());
    assert!(!plain.answers.is_empty());
    let whole = client.tcp("web", RecordType::A);
    assert!(!whole.truncation);
    assert_eq!(addresses(&whole).len(), 200);
}

#[test]
fn dropping_responder_frees_its_addresses() {
    let rig = Rig::new(&[]);
    let client = rig.client("web");
    assert!(client.try_ask("web", RecordType::A).is_some());
    assert_eq!(rig.dns.failed_listeners(), []);
    drop(rig);
    assert!(client.try_ask("web", RecordType::A).is_none());
    assert!(client.try_tcp("web", RecordType::A).is_none());
}

#[test]
fn address_counts_as_named_after_being_answered() {
    let rig = Rig::new(&[]);
    let named = || {
        let replicas = rig.replicas("web");
        let addresses = replicas.iter().filter_map(|replica| replica.address());
        let named: Vec<bool> = addresses.map(|it| rig.dns.was_named(it)).collect();
        named
    };
    let client = rig.client("web");
    client.ask("nobody", RecordType::A);
    assert_eq!(named(), [false, false]);
    let first = &rig.replicas("web")[0].id;
    client.ask(first.as_str(), RecordType::A);
    assert_eq!(named(), [true, false]);
    // The address stays marked for the TTL, even after its name is withdrawn.
    rig.dns.publish(std::sync::Arc::default());
    assert_eq!(named(), [true, false]);
}
