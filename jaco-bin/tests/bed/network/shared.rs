//! A network that two deployments share across two hosts.

use std::net::Ipv4Addr;

use jaco_testkit::bed::{Bed, Host, SOON, poll_until};
use jaco_testkit::project::Project;

use crate::support::{containers, replicas};

/// Deploys one replica of each service on each host.
fn deploy(bed: &Bed, name: &str, services: &[(&str, &str)]) {
    let image = bed.image("web:1");
    let service = |(name, networks): &(&str, &str)| {
        format!(
            "  {name}: {{image: '{image}', networks: [{networks}], \
             deploy: {{mode: global}}, stop_grace_period: 1s}}\n"
        )
    };
    let services: String = services.iter().map(service).collect();
    let compose =
        format!("services:\n{services}networks: {{own: {{}}, proxy: {{external: true}}}}\n");
    let project = Project::new(name).unwrap();
    project.write("compose.yaml", &compose).unwrap();
    project
        .write("jaco.yaml", &format!("deployment: {name}\n"))
        .unwrap();
    let applied = bed
        .host(1)
        .jaco_text(&["apply", &project.path("jaco.yaml")]);
    applied.unwrap();
}

fn container(host: &Host, service: &str) -> String {
    let mut names = containers(host).into_keys();
    names.find(|name| name.starts_with(service)).unwrap()
}

fn inside(host: &Host, service: &str, line: &str) -> String {
    let command = ["exec", &container(host, service), "sh", "-c", line];
    let output = host.docker(&command).unwrap();
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Resolves a name from inside a service.
fn found(host: &Host, service: &str, name: &str) -> Vec<Ipv4Addr> {
    let text = inside(host, service, &format!("nslookup -type=a {name}"));
    // The line with the server's own address has a tab instead of a space.
    let lines = text
        .lines()
        .filter_map(|line| line.strip_prefix("Address: "));
    lines
        .map(|address| address.trim().parse().unwrap())
        .collect()
}

fn reaches(host: &Host, service: &str, address: Ipv4Addr) -> bool {
    let line = format!("printf 'GET / HTTP/1.0\\r\\n\\r\\n' | nc -w 1 {address} 80");
    inside(host, service, &line).contains("web 1")
}

pub(in crate::bed) fn deployments_connect_only_on_shared_networks(bed: &Bed) {
    let host = bed.host(1);
    host.jaco_text(&["network", "create", "proxy"]).unwrap();
    deploy(bed, "shop", &[("web", "proxy, own"), ("db", "own")]);
    deploy(bed, "gate", &[("front", "proxy")]);
    deploy(bed, "aside", &[("web", "own")]);
    poll_until(SOON, "everything runs", || {
        let running = |name| replicas(host, name, "running");
        running("shop") + running("gate") + running("aside") == 8
    })
    .unwrap();

    for host in bed.hosts() {
        let shop = found(host, "gate-front", "web.shop");
        assert_eq!(shop.len(), 2, "{shop:?}");
        assert_eq!(found(host, "gate-front", "web").len(), 2);
        // One replica is on this host, one on the other.
        for address in &shop {
            let reached = poll_until(SOON, "it answers", || reaches(host, "gate-front", *address));
            reached.unwrap();
            assert!(!reaches(host, "aside-web", *address), "{address}");
        }
        assert!(found(host, "gate-front", "db.shop").is_empty());
        assert!(found(host, "aside-web", "web.shop").is_empty());
        for own in found(host, "shop-web", "db") {
            assert!(reaches(host, "shop-web", own));
            assert!(!reaches(host, "gate-front", own), "{own}");
        }
        for gate in found(host, "shop-web", "front") {
            assert!(!reaches(host, "shop-db", gate), "{gate}");
        }
    }

    let listed = host.jaco_text(&["network", "list"]).unwrap();
    assert!(listed.contains("gate, shop"), "{listed}");
    let refused = host
        .jaco_text(&["network", "remove", "proxy"])
        .unwrap_err()
        .to_string();
    assert!(refused.contains("in use by: gate, shop"), "{refused}");
}
