//! A token for `shop` takes nothing that `shop-eu` needs for a rollback or an undelete, and no port
//! of a host's program.

use std::time::Duration;

use jaco_core::access::{Rights, Role};
use jaco_core::cluster::{self, Command};
use jaco_core::deployments::rules::check_revision;
use jaco_core::manifest::spec::{DeploymentSpec, Protocol};
use jaco_testkit::builders::Cluster;
use proptest::prelude::*;
use proptest::sample::select;

use crate::support::Project;

fn spec(name: &str, service: &str, port: u16, domain: &str) -> DeploymentSpec {
    let route = format!("domain: '{domain}', service: {service}, port: 80, tls: off");
    Project::default().spec(
        &format!("deployment: {name}\nroutes: [{{{route}}}]"),
        &format!("services: {{{service}: {{image: web, ports: ['{port}:80']}}}}"),
    )
}

fn is_allowed(cluster: &Cluster, spec: &DeploymentSpec) -> bool {
    let rights = Rights {
        deployments: Some(["shop".into()].into()),
        ..Rights::of(Role::Deploy)
    };
    check_revision(&cluster.state, spec, &rights).is_ok()
}

/// Returns a cluster in which this spec of `shop-eu` has run, and was then deleted or replaced.
fn after(first: DeploymentSpec, is_deleted: bool) -> Cluster {
    let mut cluster = Cluster::of(1);
    cluster.deploy(first).unwrap();
    cluster.settle();

    if is_deleted {
        cluster.must(Command::Delete {
            deployment: "shop-eu".into(),
        });
    } else {
        cluster
            .deploy(spec("shop-eu", "next", 9300, "next.test"))
            .unwrap();
    }
    for _ in 0..3 {
        cluster.now = cluster.now + Duration::from_secs(30);
        cluster.settle();
    }
    cluster
}

#[test]
fn deleted_deployment_keeps_its_hosts_for_a_week() {
    for (theirs, name, ours) in [
        ("eu.a.test", "shop", "eu.a.test"),
        ("eu.a.test", "shop", "*.a.test"),
        ("*.a.test", "shop", "eu.a.test"),
        ("eu.a.test", "shop.eu", "eu.a.test"),
    ] {
        let mut cluster = after(spec("shop-eu", "web", 9000, theirs), true);
        let mut wanted = spec("shop", "web", 9001, ours);
        wanted.name = name.into();
        assert!(!is_allowed(&cluster, &wanted), "{name}: {ours}");

        cluster.now = cluster.now + Duration::from_secs(7 * 86_400);
        cluster.must(Command::BackupBegun);
        assert!(is_allowed(&cluster, &wanted), "{name}: {ours}");
    }
}

#[test]
fn token_can_return_to_a_port_that_an_admin_gave_it() {
    let mut cluster = after(spec("shop-eu", "web", 9000, "a.test"), false);
    let shop = |port| spec("shop", "web", port, "b.test");
    cluster.deploy(shop(9000)).unwrap();
    cluster.deploy(shop(9001)).unwrap();

    assert!(is_allowed(&cluster, &shop(9000)));
}

/// Lets `n1` list these TCP ports. Returns true if it sent a report.
fn listen(cluster: &mut Cluster, ports: &[u16]) -> bool {
    let open = ports.iter().map(|port| (*port, Protocol::Tcp)).collect();
    let Some(finding) =
        cluster::queries::occupied_ports::finding(&cluster.state, &"n1".into(), open, cluster.now)
    else {
        return false;
    };

    cluster.must(Command::ReportOfNode("n1".into(), finding));
    true
}

proptest! {
    #[test]
    fn port_of_a_program_is_refused_until_it_stays_closed(
        history in proptest::collection::vec(any::<bool>(), 1..12),
    ) {
        let shop = |port| spec("shop", "web", port, "b.test");
        let mut cluster = Cluster::of(1);
        cluster.deploy(shop(9000)).unwrap();
        prop_assert!(!listen(&mut cluster, &[9000]));

        for (step, is_open) in history.iter().enumerate() {
            cluster.now = cluster.now + Duration::from_secs(400);
            let ports = Vec::from_iter(is_open.then_some(5432));
            listen(&mut cluster, &ports);
            prop_assert!(!listen(&mut cluster, &ports));

            let was_open = history[step.saturating_sub(2)..=step].contains(&true);
            prop_assert_eq!(is_allowed(&cluster, &shop(5432)), !was_open);
            prop_assert!(is_allowed(&cluster, &shop(5433)));
        }
    }

    #[test]
    fn token_is_refused_exactly_if_it_blocks_the_way_back(
        service in select(vec!["web", "eu-web", "eu-db"]),
        port in 9000..9003_u16,
        domain in select(vec!["a.test", "b.test", "x.a.test"]),
        is_deleted in any::<bool>(),
    ) {
        let theirs = || spec("shop-eu", "web", 9000, "a.test");
        let ours = spec("shop", service, port, domain);
        let mut cluster = after(theirs(), is_deleted);
        let is_accepted = is_allowed(&cluster, &ours);

        cluster.deploy(ours).unwrap();
        prop_assert_eq!(cluster.deploy(theirs()).is_ok(), is_accepted);
    }
}
