//! A node keeps its address across restarts, although its bridges add more addresses.

use std::process::Command;

use jaco_testkit::bed::{Host, SOON, cluster_status, poll_until};
use jaco_testkit::project::Project;
use serde_json::Value;

use crate::support::{apply, bed, refusal};

/// Runs `ip` on a host.
fn ip(host: &Host, words: &str) -> String {
    let output = host.run(Command::new("ip").args(words.split(' '))).unwrap();
    assert!(output.status.success(), "ip {words}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the cluster's record of its only node.
fn node(host: &Host) -> Value {
    let status = cluster_status(host).unwrap_or_default();
    status["nodes"][0].clone()
}

#[test]
fn regression_node_with_bridges_keeps_its_address() {
    let bed = bed("address", 1);
    let host = bed.host(1);
    bed.form_cluster().unwrap();
    let project = Project::new("address").unwrap();
    let compose = format!(
        "services:\n  web: {{image: '{}', networks: [a, b, c]}}\nnetworks: {{a: , b: , c: }}\n",
        bed.image("sleep:1")
    );
    project.write("jaco.yaml", "deployment: many\n").unwrap();
    project.write("compose.yaml", &compose).unwrap();
    apply(host, &project);
    let before = node(host);
    let address = before["address"].as_str().unwrap();
    assert!(address.starts_with(&host.address().to_string()), "{before}");

    // Stop everything. The engine's interfaces remain.
    host.stop_daemon().unwrap();
    host.stop_engine().unwrap();
    let bridges = ip(host, "-4 -br addr show type bridge");
    assert!(
        bridges.contains("docker0") && bridges.lines().count() >= 4,
        "{bridges}"
    );
    host.start_engine().unwrap();
    host.start_daemon().unwrap();
    poll_until(SOON, "the node is unchanged", || node(host) == before).unwrap();

    // No other node knows the old address.
    host.stop_daemon().unwrap();
    ip(host, &format!("addr del {}/24 dev eth0", host.address()));
    ip(host, "addr add 10.99.0.77/24 dev eth0");
    host.start_daemon().unwrap();
    poll_until(SOON, "the new address", || {
        node(host)["address"] == "10.99.0.77:7000"
    })
    .unwrap();
}

#[test]
fn regression_ambiguous_address_must_be_configured() {
    let bed = bed("several", 2);
    let host = bed.host(1);
    ip(host, "addr add 192.168.7.1/24 dev eth0");
    // The daemon starts; only membership needs an address.
    host.start_daemon().unwrap();
    let refused = refusal(host, &["cluster", "init", "--no-systemd-enable"]);
    assert_eq!(refused["code"], "config_invalid", "{refused}");
    let candidates = format!("{} (eth0), 192.168.7.1 (eth0)", host.address());
    assert_eq!(refused["details"]["candidates"], candidates, "{refused}");

    host.stop_daemon().unwrap();
    let own = host.address().to_string();
    host.write_config(&[("advertise_addr", own.into())])
        .unwrap();
    bed.form_cluster().unwrap();
}
