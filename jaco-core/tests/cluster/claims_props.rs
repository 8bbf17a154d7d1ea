//! Port conflicts between deployments, and the cluster-wide port limit.

use std::ops::Range;

use jaco_core::access::Rights;
use jaco_core::deployments::rules::check_revision;
use jaco_core::id::{DeploymentName, NodeName, ServiceName};
use jaco_core::manifest::spec::{DeploymentSpec, Placement, Protocol, PublishedPort, ServiceSpec};
use jaco_testkit::builders::{Cluster, deployment, service};
use proptest::prelude::*;

use crate::support::Project;

fn published(host: u16) -> PublishedPort {
    PublishedPort {
        host,
        container: 80,
        protocol: Protocol::Tcp,
        proxy_protocol: false,
        is_local: false,
    }
}

#[test]
fn cluster_is_limited_to_5000_published_ports() {
    let spec = |name: &str, ports: Range<u16>| {
        let mut web = service(0, "a");
        web.ports = ports.map(published).collect();
        deployment(name, [("web", web)])
    };
    let check = |cluster: &Cluster, ports| {
        check_revision(&cluster.state, &spec("blog", ports), &Rights::every())
    };
    let mut cluster = Cluster::of(1);
    cluster.deploy(spec("shop", 10_000..14_500)).unwrap();
    assert_eq!(check(&cluster, 20_000..20_500), Ok(()));
    let refused = check(&cluster, 20_000..20_501).unwrap_err();
    assert!(refused.message.contains("5001 ports"), "{refused}");
}

/// A service that publishes its ports, or is routed to them on the host network.
#[derive(Clone, Debug)]
struct PortUser {
    ports: Vec<u16>,
    is_published: bool,
    node: Option<u8>,
    is_constrained: bool,
}

fn users() -> impl Strategy<Value = Vec<PortUser>> {
    let ports = prop::collection::vec(9_000..9_004u16, 1..3);
    let parts = (
        ports,
        prop::bool::weighted(0.2),
        prop::option::of(1..3u8),
        any::<bool>(),
    );
    let user = parts.prop_map(|(ports, is_published, node, is_constrained)| PortUser {
        ports,
        is_published,
        node,
        is_constrained,
    });
    prop::collection::vec(user, 1..5)
}

fn spec(name: &str, users: &[PortUser]) -> DeploymentSpec {
    let mut spec = Project::default().spec(
        &format!("deployment: x\nroutes: [{{domain: {name}.example.org, service: s, port: 9}}]\n"),
        "services: {s: {image: a, network_mode: host, \
         deploy: {placement: {constraints: [node.hostname == a]}}}}",
    );
    spec.name = DeploymentName::new(name);
    let (_, template) = spec.services.pop_first().unwrap();
    let mut route = spec.routes.pop().unwrap();
    for (number, user) in users.iter().enumerate() {
        let mut service = ServiceSpec::clone(&template);
        service.constraints.retain(|_| user.is_constrained);
        if let Some(node) = user.node {
            service.placement = Placement::Hosts(vec![NodeName::new(format!("n{node}"))]);
        }
        route.service = ServiceName::new(format!("s{number}"));
        for &port in &user.ports {
            route.port = port;
            if user.is_published {
                service.ports.push(published(port));
            } else {
                spec.routes.push(route.clone());
            }
        }
        spec.services.insert(route.service.clone(), service);
    }
    spec
}

/// Compares all pairs, as earlier versions did. Returns the port and its owner.
fn first_conflict(ours: &[PortUser], theirs: &[PortUser], owner: &str) -> Option<(String, String)> {
    let in_order = |users: &[PortUser]| {
        let all = users.iter().enumerate();
        let mut all: Vec<_> = all
            .flat_map(|(at, it)| it.ports.iter().map(move |port| (at, *port)))
            .collect();
        all.sort_by_key(|(at, _)| !users[*at].is_published);
        all
    };
    for (i, port) in in_order(ours) {
        for (j, _) in in_order(theirs).into_iter().filter(|it| it.1 == port) {
            let (a, b) = (&ours[i], &theirs[j]);
            let may_share_node = match a.node.zip(b.node) {
                Some((a, b)) => a == b,
                None => !a.is_constrained && !b.is_constrained,
            };
            if !std::ptr::eq(a, b) && (a.is_published || b.is_published || may_share_node) {
                return Some((port.to_string(), format!("{owner}/s{j}")));
            }
        }
    }
    None
}

proptest! {
    #[test]
    fn port_index_agrees_with_pairwise_comparison(old in users(), new in users()) {
        let mut cluster = Cluster::of(2);
        let mut deploy = |name, users| {
            let details = cluster.deploy(spec(name, users)).err()?.details;
            Some((details["port"].clone(), details["owner"].clone()))
        };
        let of_old = deploy("old", &old);
        prop_assert_eq!(&of_old, &first_conflict(&old, &old, "old"));
        let with_old = first_conflict(&new, &old, "old").filter(|_| of_old.is_none());
        prop_assert_eq!(deploy("new", &new), first_conflict(&new, &new, "new").or(with_old));
    }
}
