//! Address records in a real Knot DNS, while a host dies and returns.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use jaco_testkit::bed::{Bed, Host, poll_until};
use jaco_testkit::project::Project;
use serde_json::json;

use crate::support::guides::{Reader, blocks};
use crate::support::{apply, bed, leader, voters, write_web};

const SOON: Duration = Duration::from_secs(120);
const ZONE: &str = "example.com";
const SECRET: &str = "c2VjcmV0";
const MANAGED: [&str; 4] = [
    ZONE,
    "new.example.com",
    "*.apps.example.com",
    "shop.example.com",
];

/// The name server, given by its configuration file.
struct Knot(PathBuf);

impl Knot {
    fn control(&self, line: &str) -> String {
        let mut command = Command::new("/usr/sbin/knotc");
        let output = command
            .arg("--config")
            .arg(&self.0)
            .args(line.split(' '))
            .output()
            .unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn add(&self, record: &str) {
        self.control(&format!("zone-begin {ZONE}"));
        self.control(&format!("zone-set {ZONE} {record}"));
        self.control(&format!("zone-commit {ZONE}"));
    }

    /// Returns the lines of the zone that contain a text.
    fn lines(&self, text: &str) -> BTreeSet<String> {
        let zone = self.control(&format!("zone-read {ZONE}"));
        zone.lines()
            .filter(|line| line.contains(text))
            .map(str::to_owned)
            .collect()
    }

    fn wait_for(&self, hosts: &[&Host]) {
        let is_exact = |name: &&str| {
            let start = format!("[{ZONE}.] {name}. 60 A ");
            let expected = hosts
                .iter()
                .map(|host| format!("{start}{}", host.address()));
            self.lines(&start) == expected.collect()
        };
        let reached = poll_until(SOON, "the records", || MANAGED.iter().all(is_exact));
        assert!(reached.is_ok(), "{:#?}", self.lines(""));
    }
}

fn form(bed: &Bed) -> Knot {
    let acme = bed.acme();
    let knot = Knot(acme.start_name_server(&[ZONE], SECRET).unwrap());
    acme.start(&[]).unwrap();
    let key = json!({"server": acme.dns_address(), "key_name": "jaco", "key_secret": SECRET});
    let zone = json!({"zone": ZONE, "wait": "1s", "provider": {"rfc2136": key}});

    for host in bed.hosts() {
        host.write_config(&[
            ("acme_ca", json!(acme.directory_url())),
            ("acme_ca_root", json!(acme.root_file())),
            ("acme_dns", json!([zone])),
            ("http_addr", json!("[::]:80")),
            ("dns", json!({"forwarders": [acme.resolver()]})),
            (
                "node_labels",
                json!({"jaco.public-address": host.address()}),
            ),
        ])
        .unwrap();
    }
    bed.form_cluster().unwrap();
    poll_until(SOON, "three voters", || voters(bed) == Some(3)).unwrap();
    knot
}

fn wait_for_output(host: &Host, words: &[&str], text: &str) {
    let output = || String::from_utf8(host.jaco(words).unwrap().stdout).unwrap();
    let shown = poll_until(SOON, text, || output().contains(text));
    assert!(shown.is_ok(), "no {text:?} in {}", output());
}

#[test]
fn records_follow_the_nodes_and_foreign_ones_stay() {
    let bed = bed("records", 3);
    let knot = form(&bed);
    let lost = bed.host(leader(&bed).unwrap());
    let others = Vec::from_iter(
        bed.hosts()
            .iter()
            .filter(|host| host.index() != lost.index()),
    );
    let all = Vec::from_iter(bed.hosts());
    let host = others[0];

    // The TTL sets the foreign records apart.
    knot.add(&format!("manual 777 A {}", lost.address()));
    for record in [
        "* 777 TXT any",
        "*.cdn 777 CNAME ns",
        "alias 777 CNAME ns",
        "@ 777 TXT spf",
        "@ 777 MX 1 ns",
    ] {
        knot.add(record);
    }
    let foreign = knot.lines(" 777 ");
    knot.add(&format!("shop 3600 A {}", lost.address()));

    let project = Project::new("records").unwrap();
    let route =
        |domain, tls| format!("  - {{domain: '{domain}', service: web, port: 80, tls: {tls}}}\n");
    let mut routes = [
        ZONE,
        MANAGED[2],
        MANAGED[3],
        "manual.example.com",
        "alias.example.com",
        "a.cdn.example.com",
    ]
    .map(|domain| route(domain, "off"))
    .concat();
    write_web(&bed, &project, &routes, 1);
    apply(host, &project);
    wait_for_output(host, &["doctor"], "shop.example.com are sent only to");

    let reader = Reader {
        folder: project.dir().to_owned(),
    };
    for block in blocks("dns-records.md", "sh") {
        reader.types(host, &block).unwrap();
    }
    assert!(
        host.jaco_text(&["dns", "adopt", "alias.example.com"])
            .is_err()
    );

    routes += &route(MANAGED[1], "auto");
    write_web(&bed, &project, &routes, 1);
    apply(host, &project);
    knot.wait_for(&all);
    wait_for_output(host, &["cert", "list"], "ISSUED");
    let plan = ["plan", "--lose", &lost.name()];
    wait_for_output(host, &plan, "manual.example.com: all clients would fail");
    wait_for_output(host, &plan, "until JACO has changed the records");

    let began = Instant::now();
    lost.link_down().unwrap();
    knot.wait_for(&others);
    eprintln!(
        "the records of the lost leader were gone after {:.1?}",
        began.elapsed()
    );
    wait_for_output(
        host,
        &["doctor"],
        "clients of manual.example.com are sent to",
    );

    lost.link_up().unwrap();
    knot.wait_for(&all);

    for (ipv6, count) in [(",2001:db8::1", MANAGED.len()), ("", 0)] {
        let label = format!("jaco.public-address={}{ipv6}", host.address());
        host.jaco_text(&["node", "label", &host.name(), &label])
            .unwrap();
        poll_until(SOON, "the AAAA records", || {
            knot.lines(" AAAA ").len() == count
        })
        .unwrap();
    }
    assert!(knot.lines("a.cdn.").is_empty());
    assert_eq!(knot.lines(" 777 "), foreign);
}

#[test]
fn lost_node_leaves_a_hundred_dual_stack_names() {
    let bed = bed("hundred", 3);
    let knot = form(&bed);
    for host in bed.hosts() {
        let (ipv4, index) = (host.address(), host.index());
        let label = format!("jaco.public-address={ipv4},2001:db8::{index}");
        host.jaco_text(&["node", "label", &host.name(), &label])
            .unwrap();
    }

    let route = |n| format!("  - {{domain: site-{n}.{ZONE}, service: web, port: 80, tls: off}}\n");
    let project = Project::new("hundred").unwrap();
    write_web(&bed, &project, &String::from_iter((0..100).map(route)), 3);
    apply(bed.host(1), &project);
    bed.host(1).jaco_text(&["dns", "manage", ZONE]).unwrap();
    let await_nodes = |nodes: usize| {
        let count = |lines: &BTreeSet<String>, kind: &str| {
            lines.iter().filter(|line| line.contains(kind)).count()
        };
        poll_until(SOON, "the records", || {
            let lines = knot.lines("] site-");
            [" 60 A ", " 60 AAAA "].map(|kind| count(&lines, kind)) == [100 * nodes; 2]
        })
        .unwrap();
    };
    await_nodes(3);

    let (lost, began) = (bed.host(leader(&bed).unwrap()), Instant::now());
    lost.link_down().unwrap();
    await_nodes(2);
    eprintln!("the leader had left all after {:.1?}", began.elapsed());
    assert!(knot.lines(&format!(" 60 A {}", lost.address())).is_empty());
    assert!(knot.lines(&format!("db8::{}", lost.index())).is_empty());
}
