//! Rules for DNS-01: which domains use it, and when their orders advance.

use std::assert_matches;
use std::collections::BTreeSet;

use jaco_core::cluster::Command;
use jaco_core::cluster::certs::{CertStep, Challenge};
use jaco_core::id::{Domain, NodeName};
use jaco_core::ingress;
use jaco_core::ingress::certs::dns::{
    self, ChallengeZone, DnsProviderSettings, record_name, zone_for,
};
use jaco_core::ingress::certs::{CertAction, awaited_index, plan_with_zones};
use jaco_core::ingress::dns_records::{ChallengeCheck, RecordSet, RecordSetKind};
use jaco_core::ingress::view::cert;
use jaco_testkit::builders::Cluster;

use super::support::{MINUTE, answer, settings, shop, spec};

fn zone(name: &str, all_domains: bool) -> ChallengeZone {
    ChallengeZone {
        name: name.into(),
        all_domains,
        wait: MINUTE,
        provider: DnsProviderSettings::Command(vec!["/hook".to_owned()]),
    }
}

/// Returns the only action that is planned, if there is one.
fn next(cluster: &Cluster, zones: &[ChallengeZone]) -> Option<CertAction> {
    let busy = BTreeSet::new();
    let mut actions = plan_with_zones(&cluster.state, &settings(), zones, &busy, cluster.now);
    assert!(actions.len() <= 1, "{actions:?}");
    actions.pop()
}

/// Commits the result of an action, with a DNS-01 challenge if it is an order.
fn execute(cluster: &mut Cluster, action: &CertAction) {
    let mut command = answer(cluster, action).unwrap();
    if let Command::Certificate { domain, step, .. } = &mut command
        && let CertStep::Ordered { challenge, .. } = step
    {
        let (token, answer) = (record_name(domain), "value".to_owned());
        *challenge = Some(Challenge { token, answer });
    }
    cluster.must(command);
}

#[test]
fn innermost_zone_decides_who_uses_dns() {
    let zones = [zone("a.test", false), zone("in.a.test", true)];
    for (domain, expected) in [
        ("*.a.test", "a.test"),
        ("*.b.a.test", "a.test"),
        ("b.a.test", ""),
        ("*.aa.test", ""),
        ("in.a.test", "in.a.test"),
        ("*.in.a.test", "in.a.test"),
    ] {
        let found = zone_for(&zones, &Domain::new(domain));
        assert_eq!(
            found.map_or("", |it| it.name.as_str()),
            expected,
            "{domain}"
        );
    }
}

#[test]
fn wildcard_without_provider_fails_without_the_ca() {
    let (domain, advice) = ("*.shop.test", "acme_dns");
    let mut cluster = Cluster::of(1);
    cluster.deploy(spec("shop", &[domain])).unwrap();
    let zones = [zone("other.test", true)];
    let Some(CertAction::Commit(command)) = next(&cluster, &zones) else {
        panic!("expected a failure");
    };
    cluster.must(command);
    let error = cert::list(&cluster.state)
        .certs
        .remove(0)
        .last_error
        .unwrap();
    assert!(
        error.starts_with("preflight: ") && error.contains(advice),
        "{error}"
    );
    assert_eq!(next(&cluster, &zones), None);
}

#[test]
fn order_waits_for_propagation_but_not_for_nodes() {
    let (mut cluster, zones) = (shop(), [zone("shop.test", true)]);
    let order = next(&cluster, &zones).unwrap();
    assert_matches!(
        order,
        CertAction::Order {
            preflight: false,
            ..
        }
    );
    execute(&mut cluster, &order);
    let (node, ready) = (NodeName::new("n1"), cluster.state.clock + MINUTE);
    assert_eq!(awaited_index(&cluster.state, &node), None);
    let served = ingress::table(&cluster.state, &node).challenges;
    assert!(!served.contains_key("_acme-challenge.shop.test"));
    assert_eq!(next(&cluster, &zones), None);
    assert_eq!(dns::wake(&cluster.state, &zones, cluster.now), Some(ready));
    cluster.now = ready;
    assert_matches!(next(&cluster, &zones), Some(CertAction::Complete { .. }));
}

#[test]
fn wildcard_and_parent_take_turns_with_their_record() {
    let (mut cluster, zones) = (shop(), [zone("shop.test", true)]);
    cluster
        .deploy(spec("shop", &["shop.test", "*.shop.test"]))
        .unwrap();
    for _ in 0..12 {
        let busy = BTreeSet::new();
        for action in plan_with_zones(&cluster.state, &settings(), &zones, &busy, cluster.now) {
            execute(&mut cluster, &action);
        }
        let pending = cluster.state.certs.values().filter(|it| it.order.is_some());
        assert!(pending.count() <= 1);
        cluster.now = cluster.now + MINUTE * 2;
    }
    assert!(cluster.state.certs.values().all(|it| it.served.is_some()));
}

#[test]
fn challenge_never_hides_an_address_from_a_wildcard() {
    let cluster = shop();
    let zones = [zone("b.test", true)];
    let address = BTreeSet::from(["192.0.2.1".parse().unwrap()]);
    let is_refused = |domain: &str, below: &BTreeSet<_>, existing: Option<&str>| {
        let domain = Domain::new(domain);
        let found =
            existing.map(|name| [RecordSet::new(name, RecordSetKind::A, 60, ["192.0.2.1"])]);

        ChallengeCheck::new(&cluster.state, &zones, &domain, cluster.now)
            .filter(|check| check.own_names(&[below.clone(), address.clone()]).is_some())
            .and_then(|check| check.obstacle(found.as_ref().map(|sets| &sets[..])))
            .is_some()
    };

    assert!(is_refused("shop.b.test", &address, Some("*.b.test")));
    assert!(is_refused("*.shop.b.test", &address, Some("*.b.test")));
    assert!(is_refused("shop.b.test", &address, None));

    assert!(!is_refused("shop.b.test", &BTreeSet::new(), None));
    assert!(!is_refused("shop.b.test", &address, Some("*.shop.b.test")));
    assert!(!is_refused("*.shop.b.test", &address, None));
    assert!(!is_refused("*.b.test", &address, Some("*.b.test")));
}
