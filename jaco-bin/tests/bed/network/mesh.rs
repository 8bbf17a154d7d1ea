//! The mesh during engine restarts, partitions and replica moves.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::process::Command;
use std::time::{Duration, Instant};

use jaco_testkit::bed::{Bed, Host, SOON, poll_until};
use jaco_testkit::project::Project;
use jaco_testkit::soak::churn;
use serde_json::Value;

use crate::support::network::{RunningContainer, running_containers};
use crate::support::{apply, bed};

/// The duration of the churn test; `make soak NAME=churn` does 200 moves instead.
const CHURN: Duration = Duration::from_secs(30);

fn deploy(bed: &Bed, project: &Project, replicas: usize) {
    let compose = format!(
        "services:\n  web: {{image: '{}', networks: [front]}}\nnetworks: {{front: {{}}}}\n",
        bed.image("web:1")
    );
    let jaco = format!("deployment: shop\nservices:\n  - {{name: web, replicas: {replicas}}}\n");
    project
        .write("compose.yaml", &compose)
        .unwrap()
        .write("jaco.yaml", &jaco)
        .unwrap();
}

/// Returns true if all containers reach each other by address and by service name.
fn connected(bed: &Bed, count: usize) -> bool {
    let webs = running_containers(bed, "shop");
    let reaches = |from: &RunningContainer| {
        let mut others = webs.iter().filter(|to| to.name != from.name);
        others.all(|to| from.connects((to.on("front"), 80).into()))
    };
    webs.len() == count
        && webs.iter().all(|container| !container.addresses.is_empty())
        && webs.iter().all(reaches)
        && bed.hosts().iter().all(|host| {
            let names = named(host, &webs);
            names.is_none_or(|names| names.len() == count)
        })
}

/// Resolves the service's name from a container on a host, if the host has one.
fn named(host: &Host, webs: &[RunningContainer]) -> Option<BTreeSet<Ipv4Addr>> {
    let asker = webs
        .iter()
        .find(|container| container.host == host.index())?;
    Some(host.addresses_of(&asker.name, "web").unwrap())
}

fn wait_connected(bed: &Bed, deadline: Duration, count: usize, when: &str) {
    if let Err(error) = poll_until(deadline, when, || connected(bed, count)) {
        let status = bed.host(1).jaco_text(&["status", "-o", "json"]);
        panic!("{error}: {status:?}");
    }
}

#[test]
fn mesh_adapts_to_a_smaller_mtu() {
    let bed = bed("mtu", 2);
    let drop_fragments = "add table netdev narrow\n\
        add chain netdev narrow in { type filter hook ingress device eth0 priority 0; }\n\
        add rule netdev narrow in ip frag-off & 0x3fff != 0 drop\n";
    for host in bed.hosts() {
        let mut ip = Command::new("ip");
        let set = host.run(ip.args(["link", "set", "eth0", "mtu", "1450"]));
        assert!(set.unwrap().status.success());
        host.namespace().nft(drop_fragments).unwrap();
    }
    bed.form_cluster().unwrap();
    let project = Project::new("mtu").unwrap();
    deploy(&bed, &project, 2);
    apply(bed.host(1), &project);
    wait_connected(&bed, SOON, 2, "both are connected");
    let webs = running_containers(&bed, "shop");
    let to = (webs[1].on("front"), 9000);
    let listener = webs[1].namespace().enter(|| TcpListener::bind(to));
    let listener = listener.unwrap().unwrap();
    let sender = webs[0].namespace().enter(|| TcpStream::connect(to));
    let mut sender = sender.unwrap().unwrap();
    let mut bytes = [7; 8_000];
    sender.write_all(&bytes).unwrap();
    let (mut receiver, _) = listener.accept().unwrap();
    receiver.set_read_timeout(Some(SOON)).unwrap();
    receiver.read_exact(&mut bytes).unwrap();
    let checked = bed.host(1).jaco_text(&["network", "check"]).unwrap();
    assert!(checked.contains("1376 bytes"), "{checked}");
}

#[test]
fn mesh_recovers_from_engine_restart_and_partition() {
    let bed = bed("mesh", 3);
    bed.form_cluster().unwrap();
    let project = Project::new("shop").unwrap();
    deploy(&bed, &project, 3);
    apply(bed.host(1), &project);
    wait_connected(&bed, SOON, 3, "all are connected");

    bed.partition(&[3], &[1, 2]).unwrap();
    let webs = running_containers(&bed, "shop");
    let on = |host: usize| {
        webs.iter()
            .find(|container| container.host == host)
            .unwrap()
    };
    // The probe starts on the isolated host, since the others forward its address to a replica.
    assert!(!on(3).connects((on(1).on("front"), 80).into()));
    assert!(on(1).connects((on(2).on("front"), 80).into()));
    bed.heal().unwrap();
    wait_connected(&bed, SOON, 3, "all are connected after the partition");

    bed.host(2).stop_engine().unwrap();
    bed.host(2).start_engine().unwrap();
    wait_connected(
        &bed,
        SOON,
        3,
        "all are connected after the engine's restart",
    );
    // The host's replicas have moved away; new replicas there must join the mesh.
    bed.host(1).jaco_text(&["scale", "shop/web=6"]).unwrap();
    wait_connected(&bed, SOON, 6, "the host takes part again");
    assert!(
        running_containers(&bed, "shop")
            .iter()
            .any(|container| container.host == 2)
    );
}

/// Returns a host's mesh routes and its engine's networks.
fn kernel(host: &Host) -> (BTreeSet<String>, BTreeSet<String>) {
    let show = ["route", "show", "dev", "jaco-wg"];
    let routes = host.run(Command::new("ip").args(show)).unwrap();
    let routes = String::from_utf8(routes.stdout).unwrap();
    let first = |line: &str| line.split_whitespace().next().map(str::to_owned);
    let containers = |address: &String| address.starts_with("10.244.");
    let routes = routes.lines().filter_map(first).filter(containers);
    let filter = "label=jaco.cluster_id";
    let networks = ["network", "ls", "--filter", filter, "--format", "{{.Name}}"];
    let networks = host.docker_text(&networks).unwrap();
    (
        routes.collect(),
        networks.lines().map(str::to_owned).collect(),
    )
}

/// Returns true if the host's kernel state matches the cluster status exactly. A former address
/// of a service has a route for as long as the firewall forwards it.
fn is_clean(host: &Host) -> bool {
    let status = host.jaco_json(&["status"]).unwrap_or_default();
    let rows = status["replicas"].as_array().cloned().unwrap_or_default();
    let here = |row: &&Value| row["host"] == host.name();
    let elsewhere = rows.iter().filter(|row| !here(row));
    let address = |row: &Value| row["address"].as_str().map(str::to_owned);
    let mut routes: BTreeSet<String> = elsewhere.filter_map(address).collect();
    routes.extend(forwarded_addresses(host));

    let networks = if rows.iter().any(|row| here(&row)) {
        BTreeSet::from(["jaco_shop_front".to_owned()])
    } else {
        BTreeSet::new()
    };
    kernel(host) == (routes, networks)
}

fn forwarded_addresses(host: &Host) -> Vec<String> {
    table(host)
        .lines()
        .filter(|rule| rule.contains("former address ") && rule.contains(" dnat ip to "))
        .filter_map(|rule| rule.split_once("ip daddr ")?.1.split(' ').next())
        .map(str::to_owned)
        .collect()
}

fn table(host: &Host) -> String {
    let output = host.run(Command::new("nft").args(["list", "table", "inet", "jaco"]));
    String::from_utf8(output.unwrap().stdout).unwrap()
}

#[test]
fn replica_churn_leaks_nothing() {
    let bed = bed("churn", 3);
    bed.form_cluster().unwrap();
    let host = bed.host(1);
    let without = table(host);
    let project = Project::new("shop").unwrap();
    deploy(&bed, &project, 3);
    apply(host, &project);
    wait_connected(&bed, SOON, 3, "all are connected");

    let start = Instant::now();
    let churned = churn::churn(&bed, |_| start.elapsed() < CHURN).unwrap();
    host.jaco_text(&["scale", "shop/web=3"]).unwrap();
    wait_connected(&bed, SOON, 3, "all are connected after the churn");
    for host in bed.hosts() {
        poll_until(SOON, "no route or network is stale", || is_clean(host)).unwrap();
        // The remaining replicas can still be rebalanced, one at a time.
        poll_until(SOON, "the name resolves to the running replicas", || {
            let webs = running_containers(&bed, "shop");
            // A container that is being stopped has no address.
            let addresses = webs
                .iter()
                .filter_map(|container| container.addresses.get("front"));
            let addresses: BTreeSet<Ipv4Addr> = addresses.copied().collect();
            named(host, &webs).is_none_or(|names| names == addresses)
        })
        .unwrap();
    }
    churn::check_hosts_match_state(&bed).unwrap();
    assert!(!churned.named_for.is_empty());
    eprintln!("{churned:?}");

    host.jaco_text(&["delete", "shop"]).unwrap();
    for host in bed.hosts() {
        poll_until(SOON, "nothing is left", || {
            is_clean(host) && kernel(host).0.is_empty() && table(host) == without
        })
        .unwrap();
    }
}
