//! Tests networks that deployments share through `external`, and name resolution on them.

use std::net::Ipv4Addr;
use std::sync::Arc;

use jaco_core::access::{Rights, Role};
use jaco_core::cluster::Command;
use jaco_core::cluster::command::ApplyOrigin;
use jaco_core::cluster::deployment::{Replica, ReplicaState};
use jaco_core::deployments::rules::check_revision;
use jaco_core::discovery::{DnsAnswer, QueryKind, Question, zones};
use jaco_core::error::ErrorCode;
use jaco_core::id::{DeploymentName, NetworkName};
use jaco_core::network::view::network::shared;
use jaco_testkit::builders::Cluster;

use crate::support::Project;

const EDGE: &str = "networks: {edge: {external: true, name: proxy}}\n";

fn deploy(cluster: &mut Cluster, name: &str, services: &str) -> Result<(), ErrorCode> {
    let jaco = format!("deployment: {name}\n");
    let compose = format!("services: {{{services}}}\n{EDGE}");
    let resolved = Project::default().resolve(&jaco, &compose);
    let applied = cluster.apply(Command::Apply {
        bundle: Arc::new(resolved.bundle.unwrap()),
        spec: Arc::new(resolved.spec.unwrap()),
        origin: ApplyOrigin::Files,
    });
    applied.map(drop).map_err(|error| error.code)
}

/// Returns the address of a service on one of its networks.
fn address(cluster: &Cluster, deployment: &str, service: &str, network: &str) -> Ipv4Addr {
    let deployment = &cluster.state.deployments[&DeploymentName::new(deployment)];
    let service = service.into();
    let mut replicas = deployment.replicas_of(&service);
    replicas.next().unwrap().addresses[&NetworkName::new(network)]
}

/// Resolves `name` for the container with the given address.
fn found(cluster: &Cluster, client: Ipv4Addr, name: &str) -> Option<Vec<Ipv4Addr>> {
    let node = cluster.state.nodes.keys().next().unwrap();
    let zones = zones(&cluster.state, node);
    let kind = QueryKind::A;
    match zones.answer(client, client, &Question { name, kind }, 7) {
        DnsAnswer::Addresses(addresses) => Some(addresses),
        _ => None,
    }
}

fn change(cluster: &mut Cluster, command: Command) -> Result<(), ErrorCode> {
    cluster.apply(command).map(drop).map_err(|error| error.code)
}

#[test]
fn deployments_see_each_other_only_on_a_shared_network() {
    let mut cluster = Cluster::of(1);
    let create = |name: &str| Command::NetworkCreate { name: name.into() };
    let remove = |name: &str| Command::NetworkRemove { name: name.into() };
    let web = "web: {image: w, networks: [edge]}, db: {image: d}";
    assert_eq!(
        deploy(&mut cluster, "shop", web),
        Err(ErrorCode::UnknownNetwork)
    );
    assert_eq!(
        change(&mut cluster, create("no/name")),
        Err(ErrorCode::ValidationFailed)
    );
    for _ in 0..2 {
        change(&mut cluster, create("proxy")).unwrap();
    }
    deploy(&mut cluster, "shop", web).unwrap();
    deploy(
        &mut cluster,
        "blog",
        "web: {image: w, networks: [edge, default]}",
    )
    .unwrap();
    deploy(&mut cluster, "gate", "proxy: {image: p, networks: [edge]}").unwrap();
    cluster.settle();
    let is_running = |replica: &Arc<Replica>| replica.state() == ReplicaState::Running;
    assert!(cluster.state.replicas().all(is_running));

    let on_edge = |name: &str, service: &str| address(&cluster, name, service, "@proxy");
    let (shop, blog) = (on_edge("shop", "web"), on_edge("blog", "web"));
    let proxy = on_edge("gate", "proxy");
    assert_eq!(found(&cluster, proxy, "web.shop"), Some(vec![shop]));
    assert_eq!(
        found(&cluster, proxy, "web.blog.jaco.internal"),
        Some(vec![blog])
    );
    assert_eq!(found(&cluster, proxy, "web"), None, "the name is ambiguous");
    // Services of the client's own deployment take precedence.
    assert_eq!(found(&cluster, shop, "web"), Some(vec![shop]));
    assert!(found(&cluster, blog, "web").unwrap().contains(&blog));
    assert!(!found(&cluster, blog, "web").unwrap().contains(&shop));
    assert_eq!(found(&cluster, blog, "proxy"), Some(vec![proxy]));
    // A service outside the shared network neither resolves nor is resolved across deployments.
    assert_eq!(found(&cluster, proxy, "db.shop"), None);
    let db = address(&cluster, "shop", "db", "_default");
    assert_eq!(found(&cluster, db, "web.blog"), None);
    assert_eq!(found(&cluster, db, "proxy"), None);

    let networks = shared(&cluster.state).networks;
    assert_eq!(networks[0].name, "proxy");
    assert_eq!(networks[0].deployments, ["blog", "gate", "shop"]);
    assert_eq!(
        change(&mut cluster, remove("proxy")),
        Err(ErrorCode::ValidationFailed)
    );
    for name in ["shop", "blog", "gate"] {
        let deployment = DeploymentName::new(name);
        change(&mut cluster, Command::Delete { deployment }).unwrap();
    }
    cluster.settle();
    change(&mut cluster, remove("proxy")).unwrap();
    assert_eq!(
        change(&mut cluster, remove("proxy")),
        Err(ErrorCode::UnknownNetwork)
    );
    assert!(cluster.state.subnets.is_empty());
}

#[test]
fn ambiguous_short_name_does_not_resolve() {
    let mut cluster = Cluster::of(1);
    for name in ["a", "b"] {
        cluster.must(Command::NetworkCreate { name: name.into() });
    }
    let add = |cluster: &mut Cluster, name: &str, service: &str, networks: &str| {
        let compose = format!(
            "services: {{{service}: {{image: i, networks: [{networks}]}}}}\n\
             networks: {{a: {{external: true}}, b: {{external: true}}}}\n"
        );
        let spec = Project::default().spec(&format!("deployment: {name}\n"), &compose);
        cluster.deploy(spec).unwrap();
        cluster.settle();
    };
    add(&mut cluster, "shop", "app", "a, b");
    add(&mut cluster, "data", "postgres", "a");
    let app = address(&cluster, "shop", "app", "@a");
    let postgres = Some(vec![address(&cluster, "data", "postgres", "@a")]);
    assert_eq!(found(&cluster, app, "postgres"), postgres);
    for network in ["a", "b"] {
        let mut cluster = cluster.clone();
        add(&mut cluster, "blog", "postgres", network);
        assert_eq!(found(&cluster, app, "postgres"), None, "{network}");
        assert_eq!(found(&cluster, app, "postgres.data"), postgres);
    }
}

#[test]
fn limited_token_is_refused_exactly_if_it_hides_a_name() {
    let spec = |name: &str, services: &str| {
        let networks = "networks: {a: {external: true}, b: {external: true}}";
        let compose = format!("services: {{{services}}}\n{networks}");
        let routes = match name {
            "shop" => "routes: [{domain: acme.blog, service: app, port: 80, tls: off}]",
            _ => "",
        };
        Project::default().spec(&format!("deployment: {name}\n{routes}"), &compose)
    };
    let rights = Rights {
        deployments: Some(["blog".into()].into()),
        ..Rights::of(Role::Deploy)
    };

    let mut before = Cluster::of(1);
    for name in ["a", "b"] {
        before.must(Command::NetworkCreate { name: name.into() });
    }
    for (name, services) in [
        ("shop", "app: {image: i, networks: [a, b]}"),
        ("data", "db: {image: i, networks: [a]}"),
        ("blog", "x: {image: i, networks: [a, b]}"),
    ] {
        before.deploy(spec(name, services)).unwrap();
    }
    before.settle();
    let app = address(&before, "shop", "app", "@a");
    let answers = |cluster: &Cluster| {
        ["db", "data-db-1", "acme.blog", "localhost"].map(|name| found(cluster, app, name))
    };

    for services in [
        "db: {image: i, networks: [a]}",
        "db: {image: i, networks: [b]}",
        "free: {image: i, networks: [a]}",
        "localhost: {image: i, networks: [a]}",
        "acme: {image: i, networks: [a]}",
        "x: {image: i, networks: [a], hostname: acme}",
        "x: {image: i, networks: [a], hostname: acme.blog}",
        "x: {image: i, networks: {a: {aliases: [ACME]}}}",
        "x: {image: i, networks: {a: {aliases: [DB]}}}",
        "x: {image: i, networks: {a: {aliases: [db.jaco.internal]}}}",
        "x: {image: i, networks: {a: {aliases: [db.data]}}}",
        "x: {image: i, networks: [a], container_name: data-db-1}",
        "x: {image: i, networks: [a], hostname: db.jaco.internal}",
        "x: {image: i, networks: [a], hostname: db}, db: {image: i}",
        "x: {image: i, networks: [a]}, db: {image: i, network_mode: 'service:x'}",
    ] {
        let blog = spec("blog", services);
        let is_allowed = check_revision(&before.state, &blog, &rights).is_ok();

        let mut after = before.clone();
        after.deploy(blog).unwrap();
        after.settle();
        assert_eq!(
            answers(&after) == answers(&before),
            is_allowed,
            "{services}"
        );

        // The token can keep what an admin has deployed.
        check_revision(&after.state, &spec("blog", services), &rights).unwrap();
    }
}
