//! Names resolve as they do in a Docker network.

use std::net::Ipv4Addr;

use jaco_core::cluster::Command;
use jaco_core::cluster::addresses::gateway;
use jaco_core::cluster::deployment::{Replica, ReplicaState};
use jaco_core::discovery::{DnsAnswer, QueryKind, Question, zones};
use jaco_core::node::containers::gates::gates;
use jaco_testkit::builders::Cluster;

use crate::support::Project;
use crate::support::shop::{apply, observe, only, replicas, running};

fn resolve(cluster: &Cluster, client: &Replica, name: &str) -> Vec<Ipv4Addr> {
    let question = Question {
        name,
        kind: QueryKind::A,
    };
    let zones = zones(&cluster.state, &client.node);

    match zones.answer(gateway(address(client)), address(client), &question, 7) {
        DnsAnswer::Addresses(addresses) => addresses,
        _ => Vec::new(),
    }
}

fn address(replica: &Replica) -> Ipv4Addr {
    replica.address().unwrap()
}

fn placed(compose: &str) -> Cluster {
    let mut cluster = Cluster::of(3);
    apply(&mut cluster, "", compose).unwrap();
    cluster.schedule();
    cluster
}

#[test]
fn started_replicas_resolve_until_one_is_healthy() {
    let mut cluster = placed("services: {a: {image: a}, b: {image: b, scale: 2}}");
    let client = only(&cluster, "a");
    let [first, second] = replicas(&cluster, "b").try_into().unwrap();
    assert!(resolve(&cluster, &client, "b").is_empty());

    observe(&mut cluster, &first, ReplicaState::Starting);
    assert_eq!(resolve(&cluster, &client, "b"), [address(&first)]);

    observe(&mut cluster, &second, ReplicaState::Running);
    assert_eq!(resolve(&cluster, &client, "b"), [address(&second)]);
    assert_eq!(
        resolve(&cluster, &first, "b"),
        [address(&first), address(&second)]
    );
}

#[test]
fn replacement_resolves_its_name_to_itself_only() {
    let mut cluster = running("", "services: {web: {image: 'w:1', ports: ['8080:80']}}");
    apply(
        &mut cluster,
        "",
        "services: {web: {image: 'w:2', ports: ['8080:80']}}",
    )
    .unwrap();
    cluster.schedule();

    let [_, new] = replicas(&cluster, "web").try_into().unwrap();
    for name in ["web", "WEB.shop", "web.jaco.internal", "shop-web-2"] {
        assert_eq!(resolve(&cluster, &new, name), [address(&new)], "{name}");
    }
}

#[test]
fn hostname_and_container_name_resolve() {
    let compose = "services:\n  app: {image: a}\n  \
                   storage: {image: s, container_name: cassandra, hostname: dbhost}\n";
    let cluster = running("", compose);
    let app = only(&cluster, "app");
    let storage = only(&cluster, "storage");

    for name in ["cassandra", "dbhost"] {
        assert_eq!(resolve(&cluster, &app, name), [address(&storage)], "{name}");
    }

    let unnamed = running("", &compose.replace("container_name: cassandra, ", ""));
    assert_eq!(only(&unnamed, "storage").spec_hash, storage.spec_hash);
}

#[test]
fn dotted_hostname_keeps_its_public_records() {
    let cluster = running("", "services: {mail: {image: m, hostname: example.test}}");
    let mail = only(&cluster, "mail");
    let zones = zones(&cluster.state, &mail.node);
    let is_public = |name| zones.is_public_name(gateway(address(&mail)), address(&mail), name);

    assert!(is_public("Example.test."));
    assert!(!is_public("mail") && !is_public("mail.shop"));
}

#[test]
fn service_started_does_not_wait_for_a_health_check() {
    let mut cluster = placed(
        "services:\n  app: {image: a, depends_on: [db]}\n  \
         db: {image: d, healthcheck: {test: 'wget app'}}\n",
    );
    let is_open = |cluster: &Cluster| {
        gates(&cluster.state.deployments["shop"], &only(cluster, "app"))[0].satisfied
    };
    assert!(!is_open(&cluster));

    let db = only(&cluster, "db");
    observe(&mut cluster, &db, ReplicaState::Starting);
    assert!(is_open(&cluster));
}

#[test]
fn hostname_of_another_deployment_hides_no_service() {
    let mut cluster = Cluster::of(1);
    cluster.must(Command::NetworkCreate {
        name: "common".to_owned(),
    });

    for (deployment, service) in [
        ("a", "web: {image: w}"),
        ("b", "other: {image: o, hostname: web}"),
        ("c", "client: {image: c}"),
    ] {
        let network = "networks: {default: {name: common, external: true}}";
        let compose = format!("services: {{{service}}}\n{network}");
        let spec = Project::default().spec(&format!("deployment: {deployment}"), &compose);
        cluster.deploy(spec).unwrap();
    }
    cluster.settle();

    let client = only(&cluster, "client");
    for (name, service) in [("web", "web"), ("web.b", "other")] {
        let expected = address(&only(&cluster, service));
        assert_eq!(resolve(&cluster, &client, name), [expected], "{name}");
    }
}

#[test]
fn link_alias_resolves_only_for_its_service() {
    let compose = "services: {app: {image: a, links: ['db:Database']}, db: {image: d}}";
    let cluster = running("", compose);
    let app = only(&cluster, "app");
    let db = only(&cluster, "db");

    assert_eq!(resolve(&cluster, &app, "database"), [address(&db)]);
    assert!(resolve(&cluster, &db, "database").is_empty());
}

#[test]
fn service_on_internal_networks_chooses_no_upstream() {
    for (networks, expected) in [("back", 0), ("back, front", 1)] {
        let compose = format!(
            "services: {{app: {{image: a, dns: [198.51.100.7], networks: [{networks}]}}}}\n\
             networks: {{back: {{internal: true}}, front: {{}}}}"
        );
        let cluster = running("", &compose);
        let app = only(&cluster, "app");

        let zones = zones(&cluster.state, &app.node);
        assert_eq!(zones.upstreams(address(&app)).len(), expected, "{networks}");
    }
}
