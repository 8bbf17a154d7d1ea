//! Tests the preflight checks of `jaco cluster up`.

use std::collections::BTreeSet;

use jaco_core::health::view::cluster::ClusterStatus;
use jaco_core::id::NodeName;
use jaco_core::network::view::check::{CheckKind, CheckRow, NetworkCheck};
use jaco_core::provision::{
    Facts, HostInspection, InspectedHost, Package, cluster_survives_without, examine, not_ready,
    unreachable_peers, unresponsive_daemon_finding, upgrades,
};
use jaco_core::release::Release;
use jaco_core::time::Timestamp;

const TARBALL: &str = "jaco-v0.1.0-linux-amd64.tar.gz";

/// The probe output of a host that meets all requirements.
const GOOD: &str = "time=1000.500000000
hostname=HOST
machine=x86_64
kernel=6.1.0-18-amd64
systemd=yes
apt=yes
engine=20.10.24+dfsg1
listener=tcp LISTEN 0 128 0.0.0.0:22 0.0.0.0:* users:((\"sshd\",pid=1,fd=3))
free_kib=9000000
interfaces=[{\"ifname\":\"eth0\",\"addr_info\":[{\"local\":\"10.0.0.5\"}]},\
{\"ifname\":\"docker0\",\"linkinfo\":{\"info_kind\":\"bridge\"},\
\"addr_info\":[{\"local\":\"172.17.0.1\"}]}]
advertised=
";

/// Returns a host whose probe output also contains `lines`. The last value of a repeated key wins.
fn host(name: &str, lines: &str) -> InspectedHost {
    let text = GOOD.replace("HOST", name) + lines;
    InspectedHost {
        target: format!("root@{name}"),
        begin: Timestamp(1_000_000),
        end: Timestamp(1_000_900),
        answer: HostInspection::Host(Box::new(Facts::parse(&text))),
    }
}

fn found(visits: &[InspectedHost], package: &str, takes_public: bool) -> Vec<String> {
    let package = Package::of_file(package).unwrap();
    let findings = examine(visits, Some(&package), takes_public).findings;
    let line = findings.into_iter().map(|it| {
        assert!(!it.advice.is_empty(), "{} has no advice", it.problem);
        format!("{}: {}", it.node.unwrap(), it.problem)
    });
    line.collect()
}

/// Asserts the problems found on a single host.
fn check(lines: &str, expect: &[&str]) {
    let expect = expect.iter().map(|it| format!("root@a: {it}"));
    let got = found(&[host("a", lines)], TARBALL, false);
    assert_eq!(got, expect.collect::<Vec<_>>(), "{lines}");
}

fn member(cluster: &str) -> String {
    let status = format!(
        "{{\"initialized\":true,\"cluster_id\":\"{cluster}\",\"raft_index\":1,\"raft_term\":1,\
         \"nodes\":[]}}"
    );
    format!("jaco=jaco 0.1.0\nstatus={status}\n")
}

#[test]
fn all_missing_requirements_are_reported() {
    check("", &[]);
    check(
        "machine=aarch64",
        &["the host is aarch64, but the package is for x86_64"],
    );
    check("kernel=3.10.0-1160", &["kernel 3.10.0-1160 is too old"]);
    check(
        "no_nftables=Operation not supported",
        &["the kernel does not support nftables: Operation not supported"],
    );
    check(
        "no_cgroup=memory",
        &["the kernel lacks the memory cgroup controller"],
    );
    check("engine=", &["Docker is not responding"]);
    check("engine=19.03.15", &["Docker 19.03.15 is too old"]);
    check(
        "engine_firewall=nftables",
        &[
            "Docker's firewall backend is nftables, which blocks traffic between nodes on \
           internal networks",
        ],
    );
    check("engine_firewall=iptables", &[]);
    check(
        r#"listener=udp UNCONN 0 0 0.0.0.0:51820 0.0.0.0:*
interfaces=[{"ifname": "eth0", "addr_info": [{"local": "10.0.0.1"}]}, {"ifname": "jaco-wg"}]"#,
        &[],
    );
    check("free_kib=1000000", &["only 1024 MB of disk space is free"]);
    check(
        "listener=tcp LISTEN 0 511 *:80 *:* users:((\"nginx\",pid=7,fd=6),(\"nginx\",pid=6,fd=6))\n\
         listener=tcp LISTEN 0 511 *:443 *:* users:((\"docker-proxy\",pid=7,fd=6))\n\
         listener=tcp LISTEN 0 511 *:7000 *:* users:((\"jacod\",pid=8,fd=6))\n\
         listener=udp UNCONN 0 0 0.0.0.0:443 0.0.0.0:*\n\
         listener=udp UNCONN 0 0 0.0.0.0:51820 0.0.0.0:*\n\
         engine=18.9",
        &[
            "Docker 18.9 is too old",
            "nginx uses tcp port 80",
            "another program uses udp port 51820",
        ],
    );
    check(
        "jaco=jaco 0.1.0\nstatus=",
        &["jaco 0.1.0 is installed, but its daemon is not responding"],
    );
}

#[test]
fn each_host_gets_the_package_for_its_system() {
    let file = |facts: &str| Facts::parse(facts).package_file("1.2.3".parse().unwrap());
    assert_eq!(file("machine=x86_64\napt=yes"), "jaco_1.2.3_amd64.deb");
    assert_eq!(file("machine=aarch64\napt=yes"), "jaco_1.2.3_arm64.deb");
    assert_eq!(file("machine=aarch64"), "jaco-v1.2.3-linux-arm64.tar.gz");
}

#[test]
fn requirements_installed_by_the_package_are_not_reported() {
    let bare = GOOD.replace("engine=20.10.24+dfsg1\n", "") + "missing=nft\n";
    let visit = |text: &str| InspectedHost {
        answer: HostInspection::Host(Box::new(Facts::parse(text))),
        ..host("a", "")
    };
    assert!(found(&[visit(&bare)], TARBALL, false).is_empty());
    let other = visit(&bare.replace("apt=yes\n", "").replace("systemd=yes\n", ""));
    let expect = [
        "root@a: it does not run systemd",
        "root@a: it does not support Debian packages",
        "root@a: it lacks nft",
        "root@a: Docker Engine is not installed",
    ];
    assert_eq!(found(&[other], "jaco_0.1.0_amd64.deb", false), expect);
}

#[test]
fn public_address_is_used_only_when_allowed() {
    let public = "interfaces=[{\"ifname\":\"eth0\",\"addr_info\":[{\"local\":\"203.0.113.7\"}]}]\n";
    let visit = [host("a", public)];
    let problem = "root@a: this host has public addresses only: 203.0.113.7 (eth0)";
    assert_eq!(found(&visit, TARBALL, false), [problem]);
    assert!(found(&visit, TARBALL, true).is_empty());
    let facts = visit[0].facts().unwrap();
    assert_eq!(facts.address(true).unwrap().unwrap(), "203.0.113.7");
    // The configuration can name an address explicitly.
    check(&format!("{public}advertised=node.example"), &[]);
}

#[test]
fn problems_of_all_hosts_are_reported_together() {
    let mut locked = host("b", "");
    locked.answer = HostInspection::NotRoot;
    let mut away = host("c", "");
    away.answer = HostInspection::Unreachable("Connection refused".to_owned());
    let visits = [host("a", "engine="), locked, away];
    let expect = [
        "root@a: Docker is not responding",
        "root@b: not root, and passwordless sudo is not available",
        "root@c: cannot log in: Connection refused",
    ];
    assert_eq!(found(&visits, TARBALL, false), expect);

    let twins = [host("a", ""), host("b", "hostname=a")];
    let expect = ["root@b: hostname a is already used by root@a"];
    assert_eq!(found(&twins, TARBALL, false), expect);

    // Problems on existing members do not block new hosts.
    let members = [
        host("a", &(member("one") + "engine=")),
        host("b", &member("two")),
        host("c", ""),
    ];
    let expect = ["root@b: it belongs to a different cluster than root@a"];
    assert_eq!(found(&members, TARBALL, false), expect);
}

#[test]
fn clock_skew_is_reported_only_beyond_login_latency() {
    let clocks = |seconds: [&str; 3]| {
        let names = ["a", "b", "c"].into_iter().zip(seconds);
        let visits: Vec<InspectedHost> = names
            .map(|(name, seconds)| host(name, &format!("time={seconds}")))
            .collect();
        found(&visits, TARBALL, false)
    };
    assert!(clocks(["1000.1", "1001.9", "1000.5"]).is_empty());
    let late = clocks(["1000.5", "1000.5", "1010.5"]);
    assert_eq!(late, ["root@c: clock differs by 9 s from the other hosts"]);
    let early = clocks(["990.5", "1000.5", "1000.5"]);
    assert_eq!(early, ["root@a: clock differs by 9 s from the other hosts"]);
}

#[test]
fn hosts_need_jaco_installed_if_no_package_is_given() {
    let bare = examine(&[host("a", "")], None, false).findings;
    assert!(bare[0].advice.contains("--package"), "{bare:?}");
    let installed = examine(&[host("a", &member("one"))], None, false).findings;
    assert!(installed.is_empty(), "{installed:?}");
    assert!(Package::of_file("jaco.rpm").is_err());
}

/// Returns the status JSON of a cluster with the given node names and states.
fn cluster(nodes: &[(&str, &str)]) -> String {
    let node = |(name, status): &(&str, &str)| {
        format!(
            "{{\"hostname\":\"{name}\",\"address\":\"{name}:7000\",\"status\":\"{status}\",\
             \"suffrage\":\"voter\"}}"
        )
    };
    let nodes: Vec<String> = nodes.iter().map(node).collect();
    let nodes = nodes.join(",");
    format!(
        "{{\"initialized\":true,\"cluster_id\":\"one\",\"raft_index\":1,\"raft_term\":1,\
         \"nodes\":[{nodes}]}}"
    )
}

#[test]
fn ready_node_runs_containers_and_reaches_its_peers() {
    let states = [("a", "ready"), ("b", "joining"), ("d", "unreachable")];
    let status: ClusterStatus = serde_json::from_str(&cluster(&states)).unwrap();
    let names = BTreeSet::from(["a", "b", "c"]);
    let waits = not_ready(&status, &names).into_iter();
    let waits: Vec<String> = waits.map(|it| it.node.unwrap().to_string()).collect();
    assert_eq!(waits, ["b", "c"], "d was already a member");

    let row = |node: &str, check, target: &str, ok| CheckRow {
        node: NodeName::new(node),
        check,
        target: target.to_owned(),
        ok,
        detail: "no answer".to_owned(),
        round_trip_micros: None,
    };
    let check = |rows: &[CheckRow], expect: &[&str]| {
        let found = unreachable_peers(&NetworkCheck::of(rows.to_vec()), &names);
        let found: Vec<String> = found.into_iter().map(|it| it.problem).collect();
        assert_eq!(found, expect);
    };
    let mtu = row("a", CheckKind::Mtu, "b", false);
    check(&[row("a", CheckKind::Mesh, "b", true)], &[]);
    check(&[row("d", CheckKind::Mesh, "e", false)], &[]);
    check(
        std::slice::from_ref(&mtu),
        &["large packets do not reach b: no answer"],
    );
    // A problem caused by another problem is not reported.
    let mesh = row("a", CheckKind::Mesh, "b", false);
    check(&[mtu, mesh], &["cannot reach b over the mesh: no answer"]);
}

#[test]
fn cluster_survives_while_one_member_remains() {
    let status = cluster(&[("a", "ready"), ("b", "ready")]);
    let member = |name| host(name, &format!("jaco=jaco 0.1.0\nstatus={status}\n"));
    let all = [member("a"), member("b"), host("c", "")];
    assert!(cluster_survives_without(&all[0], &all[..1]));
    assert!(!cluster_survives_without(&all[0], &all));
    assert!(!cluster_survives_without(&all[2], &all), "not a member");
    assert!(
        all.iter()
            .all(|host| unresponsive_daemon_finding(host).is_none())
    );
    assert!(unresponsive_daemon_finding(&host("d", "jaco=jaco 0.1.0\nstatus=\n")).is_some());
}

#[test]
fn nodes_upgrade_sequentially_with_the_leader_last() {
    let url = "https://example.com/jaco-v0.2.0-linux-amd64.tar.gz";
    let release = Release::at(url).unwrap();
    let status = cluster(&[("a", "ready"), ("b", "ready"), ("c", "ready")]);
    let status = status.replacen('{', "{\"leader\":\"a\",", 1);
    let with = |name, version, status: &str, rest| {
        host(
            name,
            &format!("jaco=jaco {version}\nstatus={status}\n{rest}"),
        )
    };
    let node = |name, version| with(name, version, &status, "");
    let order = |visits: &[InspectedHost]| {
        let found = upgrades(visits, &release);
        found.map(|it| it.iter().map(|it| it.host).collect::<Vec<_>>())
    };
    let all = [node("a", "0.1.0"), node("b", "0.1.3"), node("c", "0.1.0")];
    assert_eq!(order(&all), Ok(vec![1, 2, 0]));
    let [a, b, _] = &all;
    // An interrupted upgrade resumes with the remaining nodes.
    let rest = [a.clone(), node("b", "0.2.0"), node("c", "0.1.0")];
    assert_eq!(order(&rest), Ok(vec![2, 0]));
    let arm = with("c", "0.1.0", &status, "machine=aarch64\n");
    let upgrade = &upgrades(&[a.clone(), b.clone(), arm], &release).unwrap()[1];
    assert_eq!(upgrade.url, url.replace("amd64", "arm64"));

    let refused = |visits: &[InspectedHost], expect: &[&str]| {
        let found = upgrades(visits, &release).unwrap_err().into_iter();
        let line = |it: jaco_core::health::doctor::Finding| {
            let node = it.node.map_or_else(String::new, |node| node.to_string());
            format!("{node}: {}", it.problem)
        };
        let found: Vec<String> = found.map(line).collect();
        assert_eq!(found.len(), expect.len(), "{found:?}");
        for (found, expect) in found.iter().zip(expect) {
            assert!(found.contains(expect), "{found}");
        }
    };
    refused(&all[..2], &["c: the node is not among the hosts"]);
    let bare = host("d", "");
    refused(
        &[&all[..], &[bare]].concat(),
        &["root@d: the host is not a member"],
    );
    let new = [a.clone(), b.clone(), node("c", "0.3.0")];
    refused(&new, &["0.2.0 is older than the installed 0.3.0"]);
    let lost = cluster(&[("a", "ready"), ("b", "unreachable")]);
    let all = ["a", "b"].map(|name| with(name, "0.1.0", &lost, ""));
    refused(
        &all,
        &["b: the cluster has no contact", "there is no leader"],
    );
}
