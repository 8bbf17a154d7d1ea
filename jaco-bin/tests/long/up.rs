//! `jaco cluster up` and `jaco cluster down` on plain Debian hosts, over SSH.

use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use jaco_testkit::bed::{Bed, Debian, Machine, SOON, poll_until};
use jaco_testkit::project::Project;
use serde_json::Value;

use crate::support::laptop::Laptop;
use crate::support::packages::{package, traces};
use crate::support::ssh::{SSH, authorize};
use crate::support::{bed, binaries, deploy_web, lets_encrypt, releases};

fn answers(machine: &Machine) {
    let fetch = "curl -fsS --max-time 5 -H 'Host: web.example.com' http://127.0.0.1/health";
    poll_until(SOON, "an answer", || machine.shell(fetch).is_ok()).unwrap();
}

/// Returns each node with its status.
fn nodes(status: &Value) -> Vec<String> {
    let nodes = status["nodes"].as_array();
    let nodes = nodes.unwrap_or_else(|| panic!("{status}")).iter();
    let word = |node: &Value, key: &str| node[key].as_str().unwrap().to_owned();
    nodes
        .map(|node| word(node, "hostname") + " " + &word(node, "status"))
        .collect()
}

fn machines(bed: &Bed) -> Vec<Machine> {
    let registry = bed.registry().address();
    let hosts = bed.hosts().iter();
    hosts
        .map(|host| Machine::boot(host, registry).unwrap())
        .collect()
}

#[test]
fn up_and_down_over_ssh() {
    let bed = bed("up", 2);
    let (file, _) = package(&bed);
    let machines = machines(&bed);
    let laptop = Laptop::new(&bed);
    authorize(&laptop, &machines);
    let (first, second) = (&machines[0], &machines[1]);
    let before = [traces(first), traces(second)];
    let at = |user: &str, machine: &Machine| format!("{user}@{}", machine.address());
    let (root, ops) = (at("root", first), at("ops", second));
    let package = ["--package", file.to_str().unwrap()];

    // All problems are reported at once, and nothing is changed.
    let web = "systemd-run --unit web systemd-socket-activate --listen 80 /bin/cat";
    first.shell(web).unwrap();
    let guest = at("guest", second);
    let up = [&["cluster", "up", &root, &guest, "--yes"], &package[..]].concat();
    let found = laptop.json(&up, "");
    let findings = found["findings"]
        .as_array()
        .unwrap_or_else(|| panic!("{found}"));
    let message: Vec<&str> = findings
        .iter()
        .filter_map(|it| it["node"].as_str())
        .collect();
    assert_eq!(message, [&root, &guest], "{found}");
    let has = |at: usize, part: &str| findings[at]["problem"].as_str().unwrap().contains(part);
    assert!(has(0, "tcp port 80") && has(1, "not root"), "{found}");
    first.shell("systemctl stop web").unwrap();
    assert_eq!([traces(first), traces(second)], before);

    // One of the hosts also lacks an engine.
    let remove = "DEBIAN_FRONTEND=noninteractive apt-get --yes remove docker.io";
    second.shell(remove).unwrap();

    // Without confirmation, nothing happens.
    let up = [&["cluster", "up", &root, &ops], &package[..]].concat();
    let refused = laptop.json(&up, "");
    assert_eq!(refused["details"]["field"], "--yes", "{refused}");
    let formed = laptop.json(&[&up[..], &["--yes"]].concat(), "");
    assert_eq!(nodes(&formed), ["node-1 ready", "node-2 ready"]);

    // The laptop now has a context for the cluster.
    let project = Project::new("up").unwrap();
    deploy_web(&bed, &project, 2);
    let apply = ["apply", &project.path("jaco.yaml"), "--wait"];
    let (code, _, message) = laptop.jaco(&apply, "");
    assert_eq!(code, 0, "{message}");
    machines.iter().for_each(answers);

    // A second run changes nothing and does not prompt.
    let events = || laptop.json(&["audit"], "");
    let known = events();
    let again = laptop.json(&["cluster", "up", &root, &ops], "");
    assert_eq!(nodes(&again), nodes(&formed));
    assert_eq!(events(), known);

    // One node leaves, and the other keeps running.
    let bare = laptop.json(&["cluster", "down", &ops, "--yes"], "");
    assert_eq!(bare["hosts"][0]["host"], *ops, "{bare}");
    assert_eq!(traces(second), before[1]);
    let alone = laptop.json(&["cluster", "status"], "");
    assert_eq!(nodes(&alone), ["node-1 ready"]);
    answers(first);

    // The host rejoins with a package copied from a node.
    let key = laptop.home.path("key");
    first.put(Path::new(&key), "/root/.ssh/id_ed25519").unwrap();
    let config = format!("chmod 600 /root/.ssh/id_ed25519; printf '{SSH}' > /root/.ssh/config");
    first.shell(&config).unwrap();
    let up = format!("jaco cluster up root@{} --yes", second.address());
    let message = first.shell(&up).unwrap();
    assert!(message.contains("node-2"), "{message}");
    answers(second);

    let (code, _, message) = laptop.jaco(&["cluster", "down", &root, &ops, "--yes"], "");
    assert_eq!(code, 0, "{message}");
    assert_eq!([traces(first), traces(second)], before);
    assert_eq!(
        laptop.json(&["context", "list"], "")["contexts"],
        Value::Array(Vec::new())
    );
}

/// Prints each command with its output and duration; `--no-capture` shows them.
#[test]
fn three_commands_from_release_to_https() {
    const DOMAIN: &str = "hello.test";
    let bed = bed("release", 3);
    let machines = machines(&bed);
    let laptop = Laptop::new(&bed);
    authorize(&laptop, &machines);

    // The hosts use JACO's defaults; their resolver points Let's Encrypt's names at Pebble.
    let acme = bed.acme();
    acme.start(&[]).unwrap();
    acme.start_staging(&[]).unwrap();
    lets_encrypt::start(acme);
    let addresses: Vec<_> = bed.hosts().iter().map(|host| host.address()).collect();
    acme.set_addresses(DOMAIN, &addresses).unwrap();
    let prepare = format!(
        "umount /etc/resolv.conf; echo nameserver {} >/etc/resolv.conf && \
         DEBIAN_FRONTEND=noninteractive apt-get --yes remove docker.io && update-ca-certificates",
        acme.resolver()
    );
    for machine in &machines {
        let root = "/usr/local/share/ca-certificates/test.crt";
        machine.put(&acme.root_file(), root).unwrap();
        machine.shell(&prepare).unwrap();
    }

    let home = &laptop.home;
    let url = format!("http://{}", releases::SERVER);
    let publish = format!(
        "minisign -G -W -p release.pub -s release.key
         export JACO_RELEASE_URL={url}/good MINISIGN_KEY=release.key COMPRESSION=1
         $PACKAGING/dist.sh {} good
         mkdir changed; cp good/*.deb good/SHA256SUMS* changed; truncate --size -1 changed/*.deb",
        binaries().display()
    );
    releases::shell(&home.dir().join("releases"), &publish);
    let listener = bed.switch().enter(|| TcpListener::bind(releases::SERVER));
    releases::serve(listener.unwrap().unwrap(), home.dir().join("releases"));
    let compose = format!(
        "services: {{web: {{image: '{}', ports: ['80:80'], deploy: {{replicas: 3}}}}}}",
        bed.image("web:1")
    );
    home.write("hello/compose.yaml", &compose).unwrap();
    home.write("root.pem", &acme.issuer_root().unwrap())
        .unwrap();

    let run = |line: &str, expected: &str| {
        let begin = Instant::now();
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("exec 2>&1; {line}")]);
        shell.current_dir(home.path("hello"));
        shell.env("JACO_PREFIX", home.dir()).env("no_proxy", "*");
        let (code, output, _) = laptop.run(&mut shell, "");
        println!("$ {line}\n{output}[{:.1?}]", begin.elapsed());
        assert!(code == 0 && output.contains(expected));
    };
    let hosts: Vec<_> = addresses.iter().map(|it| format!("root@{it}")).collect();
    let up = format!("jaco cluster up {} --yes", hosts.join(" "));
    run(
        &format!("curl -fsSL {url}/good/install.sh | sh"),
        "Installed jaco",
    );
    run(
        &format!("! {up} --release-url {url}/changed"),
        "checksum mismatch",
    );
    assert!(
        machines[0]
            .shell("command -v docker || command -v jaco")
            .is_err()
    );
    run(&up, "node-3");
    run(
        &format!("jaco deploy --domain {DOMAIN}"),
        "https://hello.test/",
    );
    for address in addresses {
        let curl = "curl -fs --retry 60 --retry-delay 1 --retry-all-errors --cacert ../root.pem";
        run(
            &format!("{curl} --resolve {DOMAIN}:443:{address} https://{DOMAIN}/"),
            "web 1",
        );
    }
}

const UFW: &str = "ufw allow 22/tcp && ufw allow 80,443/tcp && ufw --force enable";
const FIREWALL_RULES: &str = "ufw show added; firewall-cmd --permanent --list-all 2>&1 || true";

/// Forms a cluster of three plain hosts, each of which first runs one line of `setups`.
fn firewalled_hosts_become_a_cluster(name: &str, release: Debian, setups: [&str; 3]) {
    let bed = bed(name, 3);
    let (file, _) = package(&bed);
    let registry = bed.registry().address();
    let hosts = bed.hosts().iter();
    let machines: Vec<Machine> = hosts
        .map(|host| Machine::boot_release(host, registry, release).unwrap())
        .collect();
    let laptop = Laptop::new(&bed);
    authorize(&laptop, &machines);
    for (machine, setup) in machines.iter().zip(setups) {
        machine.shell(setup).unwrap();
    }
    let rules = || -> Vec<String> {
        let listed = machines.iter().map(|it| it.shell(FIREWALL_RULES));
        listed.map(Result::unwrap).collect()
    };
    let rules_before = rules();
    let at = |machine: &Machine| format!("root@{}", machine.address());
    let roots: Vec<String> = machines.iter().map(at).collect();
    let roots: Vec<&str> = roots.iter().map(String::as_str).collect();
    let package = ["--yes", "--package", file.to_str().unwrap()];
    let formed = laptop.json(&[&["cluster", "up"], &roots[..], &package].concat(), "");
    let ready = ["node-1 ready", "node-2 ready", "node-3 ready"];
    assert_eq!(nodes(&formed), ready, "{formed}");

    let project = Project::new(name).unwrap();
    deploy_web(&bed, &project, 3);
    let apply = ["apply", &project.path("jaco.yaml"), "--wait"];
    let (code, _, message) = laptop.jaco(&apply, "");
    assert_eq!(code, 0, "{message}");
    for machine in &machines {
        let resolve = "docker exec $(docker ps --quiet --filter label=jaco.service=web) \
                       nslookup web | grep --count '^Address.*: 10\\.244\\.'";
        let resolved = || {
            machine
                .shell(resolve)
                .is_ok_and(|count| count.trim() == "3")
        };
        poll_until(SOON, "containers resolve names", resolved).unwrap();
    }
    // Clients come from other hosts.
    for machine in &machines {
        let page =
            bed.host(1)
                .http_get("web.example.com", &format!("{}:80", machine.address()), "/");
        assert!(page.unwrap().text().contains("web 1"));
    }
    let checked = laptop.json(&["network", "check"], "");
    assert_eq!(checked["ok"], true, "{checked}");

    let (code, _, message) =
        laptop.jaco(&[&["cluster", "down"], &roots[..], &["--yes"]].concat(), "");
    assert_eq!(code, 0, "{message}");
    assert_eq!(rules(), rules_before);
}

#[test]
fn debian_12_with_ufw_becomes_a_cluster() {
    let legacy = format!(
        "update-alternatives --set iptables /usr/sbin/iptables-legacy && nft flush ruleset && \
         systemctl restart docker && {UFW}"
    );
    firewalled_hosts_become_a_cluster("ufw12", Debian::Bookworm, [UFW, &legacy, UFW]);
}

#[test]
fn debian_13_with_ufw_becomes_a_cluster() {
    let without = |packages: &str| {
        format!("DEBIAN_FRONTEND=noninteractive apt-get --yes remove {packages} && {UFW}")
    };
    let (no_command, no_engine) = (without("docker-cli"), without("docker.io docker-cli"));
    firewalled_hosts_become_a_cluster("ufw13", Debian::Trixie, [UFW, &no_command, &no_engine]);
}

#[test]
fn debian_12_with_firewalld_becomes_a_cluster() {
    let start = "systemctl start firewalld && firewall-cmd --state && systemctl restart docker";
    firewalled_hosts_become_a_cluster("firewalld", Debian::Bookworm, [start; 3]);
}
