//! Every address that a name resolved to keeps leading to its service.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use jaco_core::cluster::Command;
use jaco_core::cluster::addresses::Subnet;
use jaco_core::cluster::deployment::ReplicaState;
use jaco_core::network::forwarding::{forwards, is_misdirected, kept_routes};
use jaco_core::time::Timestamp;
use jaco_testkit::builders::Cluster;

use crate::support::shop::{apply, converge, lose, observe, only, replicas, running, scale};

fn compose(replicas: u32, version: u32) -> String {
    format!(
        "services:\n  proxy: {{image: p}}\n  web: {{image: 'w:{version}', scale: {replicas}}}\n  \
         other: {{image: 'o:{version}'}}\n"
    )
}

fn addresses(cluster: &Cluster, service: &str) -> BTreeSet<Ipv4Addr> {
    let all = replicas(cluster, service).into_iter();
    all.filter_map(|replica| replica.address()).collect()
}

/// Asserts that a connection from `proxy` to each address reaches a serving replica of `web`.
fn assert_lead_to_web(cluster: &Cluster, given_out: &BTreeSet<Ipv4Addr>) {
    let node = only(cluster, "proxy").node;
    let forwards = forwards(&cluster.state, &node);

    for address in given_out {
        let forward = forwards.iter().find(|forward| forward.address == *address);
        let reached = forward.map_or(Some(*address), |forward| forward.target);

        let web = replicas(cluster, "web");
        let replica = web.iter().find(|replica| replica.address() == reached);
        assert!(
            replica.is_some_and(|replica| {
                replica.is_serving() && !cluster.state.is_lost(&replica.node)
            }),
            "{address} leads to {reached:?}"
        );
    }
}

#[test]
fn addresses_survive_updates_and_stay_few() {
    let mut cluster = running("", &compose(2, 0));
    let mut given_out = addresses(&cluster, "web");

    for version in 1..=20 {
        apply(&mut cluster, "", &compose(2, version)).unwrap();
        converge(&mut cluster, |cluster| {
            assert_lead_to_web(cluster, &given_out);
        });
        given_out.extend(addresses(&cluster, "web"));
    }

    assert!(given_out.len() <= 12, "{given_out:?}");
}

#[test]
fn addresses_survive_a_scale_down_and_a_lost_host() {
    let mut cluster = running("", &compose(6, 0));
    let given_out = addresses(&cluster, "web");
    let proxy = only(&cluster, "proxy").node;

    let web = replicas(&cluster, "web");
    let remote = web.iter().find(|replica| replica.node != proxy).unwrap();
    lose(&mut cluster, &remote.node);
    assert_lead_to_web(&cluster, &given_out);

    cluster.must(scale("web", 1));
    converge(&mut cluster, |cluster| {
        assert_lead_to_web(cluster, &given_out);
    });

    let vacant = &given_out - &addresses(&cluster, "web");
    assert!(kept_routes(&cluster.state, &proxy).is_superset(&vacant));
}

#[test]
fn connections_wait_while_a_service_has_no_replica() {
    let mut cluster = running("", &compose(1, 0));
    let address = only(&cluster, "web").address().unwrap();

    cluster.must(scale("web", 0));
    converge(&mut cluster, |_| {});

    let forwards = forwards(&cluster.state, &only(&cluster, "proxy").node);
    let targets: Vec<_> = forwards.iter().map(|f| (f.address, f.target)).collect();
    assert_eq!(targets, [(address, None)]);
}

#[test]
fn udp_flow_to_a_replaced_replica_is_misdirected() {
    let mut cluster = running("", &compose(1, 0));
    let old = only(&cluster, "web").address().unwrap();
    apply(&mut cluster, "", &compose(1, 1)).unwrap();
    converge(&mut cluster, |_| {});

    let (proxy, new) = (only(&cluster, "proxy"), only(&cluster, "web"));
    let (client, new) = (proxy.address().unwrap(), new.address().unwrap());
    let forwards = forwards(&cluster.state, &proxy.node);
    let pool = cluster.state.cluster.as_ref().unwrap().ipam_pool;

    assert!(is_misdirected(&forwards, pool, client, old, old));
    assert!(!is_misdirected(&forwards, pool, client, old, new));
    assert!(!is_misdirected(&forwards, pool, client, new, new));
    assert!(is_misdirected(&forwards, pool, client, new, old));
    assert!(!is_misdirected(
        &forwards,
        pool,
        Ipv4Addr::LOCALHOST,
        old,
        old
    ));
}

#[test]
fn address_of_a_failed_local_replica_is_routed() {
    let mut cluster = running("", &compose(1, 0));
    let web = only(&cluster, "web");
    let is_routed = |cluster: &Cluster| {
        kept_routes(&cluster.state, &web.node).contains(&web.address().unwrap())
    };

    observe(&mut cluster, &web, ReplicaState::Failed);
    assert!(is_routed(&cluster));

    observe(&mut cluster, &web, ReplicaState::Starting);
    assert!(!is_routed(&cluster));
}

#[test]
fn kept_addresses_never_exhaust_a_network() {
    let mut cluster = running("", &compose(250, 0));
    cluster.must(scale("web", 0));
    converge(&mut cluster, |_| {});
    converge(&mut cluster, |_| {});

    cluster.must(scale("other", 252));
    converge(&mut cluster, |_| {});

    assert_eq!(addresses(&cluster, "other").len(), 252);
}

#[test]
fn removed_services_and_deployments_keep_nothing() {
    let mut cluster = running("", &compose(2, 0));
    apply(&mut cluster, "", &compose(2, 1)).unwrap();
    converge(&mut cluster, |_| {});

    apply(&mut cluster, "", "services: {proxy: {image: p}}").unwrap();
    converge(&mut cluster, |_| {});
    let subnet = cluster.state.subnets.values().next().unwrap();
    assert_eq!(subnet.used.len(), 1, "{subnet:?}");

    apply(&mut cluster, "", "services: {proxy: {image: 'p:2'}}").unwrap();
    converge(&mut cluster, |_| {});
    cluster.must(Command::Delete {
        deployment: "shop".into(),
    });
    converge(&mut cluster, |_| {});
    assert!(cluster.state.subnets.is_empty());
}

#[test]
fn former_address_survives_a_silent_daemon() {
    let with_volume = |version| {
        format!(
            "{}  db: {{image: 'd:{version}', volumes: [/d]}}",
            compose(1, 0)
        )
    };
    let mut cluster = running("", &with_volume(1));
    let former = only(&cluster, "db").address().unwrap();
    apply(&mut cluster, "", &with_volume(2)).unwrap();
    converge(&mut cluster, |_| {});

    let db = only(&cluster, "db");
    lose(&mut cluster, &db.node);

    let forwards = forwards(&cluster.state, &only(&cluster, "proxy").node);
    let forward = forwards.iter().find(|forward| forward.address == former);
    assert_eq!(forward.unwrap().target, db.address());
}

#[test]
fn released_address_is_free_once_it_has_rested() {
    let subnet = Subnet {
        base: Ipv4Addr::new(10, 244, 1, 0),
        used: [(2, "shop-web-1".into())].into(),
        resting: [(3, Timestamp(10))].into(),
        kept: Default::default(),
    };

    assert_eq!(
        [9, 10, 11].map(|now| subnet.free(Timestamp(now))),
        [251, 252, 252]
    );
}
