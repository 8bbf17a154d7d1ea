//! The checks of the smoke suite. Later ones use the deployments of earlier ones.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::bed::{Bed, Host, poll_ok};
use crate::project::Project;

/// The ports that a user opens in the host's firewall: JACO's own and the published port.
pub(super) const OPEN_PORTS: [(&str, u16); 6] = [
    ("tcp", 80),
    ("tcp", 443),
    ("tcp", 7000),
    ("tcp", 7001),
    ("tcp", PUBLISHED),
    ("udp", 51820),
];
const PUBLISHED: u16 = 8080;
/// The timeout of one check. It is short because several checks can fail on one kind of host.
const TIMEOUT: Duration = Duration::from_secs(40);
const DOMAIN: &str = "smoke.example.com";
/// An image that is not in any registry.
const LOCAL_IMAGE: &str = "local-app:latest";

const MANIFEST: &str = "\
deployment: smoke
routes:
  - {domain: smoke.example.com, service: web, port: 80, tls: off}
";
const COMPOSE: &str = "\
services:
  web:
    image: IMAGE
    ports: ['8080:80']
    hostname: web
    dns_opt: ['ndots:1']
    restart: on-failure
    networks: [default, inside]
    stop_grace_period: 1s
    deploy: {replicas: 2, update_config: {monitor: 1s, parallelism: 0}}
  db:
    image: IMAGE
    command: sh -c 'echo ready to serve; exec sh /start'
    networks: [inside]
    volumes: ['data:/data']
    stop_grace_period: 1s
  setup:
    image: IMAGE
    command: sh -c 'echo done'
    restart: 'no'
networks: {inside: {internal: true}}
volumes: {data: {}}
";
const LOCAL_COMPOSE: &str = "\
services:
  app:
    image: LOCAL
    stop_grace_period: 1s
    deploy: {replicas: 2, update_config: {monitor: 1s, parallelism: 0}}
";
const BUILT_COMPOSE: &str = "\
services:
  page:
    build: ./page
    stop_grace_period: 1s
    deploy: {update_config: {monitor: 1s, parallelism: 0}}
";

type Check = fn(&Cluster<'_>) -> Result<()>;

/// All checks, each with its name.
pub(super) const CHECKS: [(&str, Check); 16] = [
    ("apply", apply),
    ("traffic between nodes", traffic),
    ("names", names),
    ("published ports", published_ports),
    ("ingress", ingress),
    ("internal networks", internal_networks),
    ("network check", net_check),
    ("exec", exec),
    ("logs", logs),
    ("volumes", volumes),
    ("image push", image_push),
    ("apply --pull", apply_pull),
    ("build", apply_build),
    ("build on a node", apply_on_node),
    ("engine restart", engine_restart),
    ("clean-up", clean_up),
];

/// The cluster under test, and the folder of its projects.
pub(super) struct Cluster<'a> {
    bed: &'a Bed,
    project: &'a Project,
}

/// A running container on one host.
struct Container<'a> {
    host: &'a Host,
    id: String,
}

impl<'a> Cluster<'a> {
    pub(super) fn new(bed: &'a Bed, project: &'a Project) -> Self {
        Self { bed, project }
    }

    /// Writes a deployment of this name and applies it.
    fn apply(&self, name: &str, manifest: &str, compose: &str, flags: &[&str]) -> Result<Value> {
        let compose = compose.replace("IMAGE", &self.bed.image("web:1"));
        let compose = compose.replace("LOCAL", &self.bed.image(LOCAL_IMAGE));
        let folder = |file: &str| format!("{name}/{file}");
        self.project.write(&folder("jaco.yaml"), manifest)?;
        self.project.write(&folder("compose.yaml"), &compose)?;
        let file = self.project.path(&folder("jaco.yaml"));
        self.bed
            .host(1)
            .jaco_json(&[&["deploy", &file], flags].concat())
    }

    /// Returns the containers of a service on all hosts.
    fn containers(&self, service: &str) -> Result<Vec<Container<'a>>> {
        let filter = format!("label=jaco.service={service}");
        let mut found = Vec::new();
        for host in self.bed.hosts() {
            let ids = host.docker_text(&["ps", "--quiet", "--filter", &filter])?;
            let ids = ids.lines().map(str::to_owned);
            found.extend(ids.map(|id| Container { host, id }));
        }
        ensure!(!found.is_empty(), "no container of {service} is running");
        Ok(found)
    }

    /// Waits until a shell command prints `expected` in every container of a service.
    fn wait_for_output(&self, service: &str, line: &str, expected: &str) -> Result<()> {
        poll_ok(TIMEOUT, &format!("{service} prints {expected:?}"), || {
            for container in self.containers(service)? {
                let printed = container.run(line)?;
                ensure!(printed.contains(expected), "{line}: {printed}");
            }
            Ok(())
        })
    }
}

impl Container<'_> {
    /// Runs a shell command in the container, fails on a non-zero status, and returns the output.
    fn run(&self, line: &str) -> Result<String> {
        self.host.docker_text(&["exec", &self.id, "sh", "-c", line])
    }

    /// Fetches a page without a name lookup; `to` is an address and a port.
    fn fetch(&self, to: &str, path: &str) -> Result<String> {
        let to = to.replace(':', " ");
        let request = format!("printf 'GET {path} HTTP/1.0\\r\\n\\r\\n'");
        let answer = self.run(&format!("{request} | nc -w 3 {to}"))?;
        ensure!(answer.contains("200 OK"), "{to}: {answer:?}");
        Ok(answer)
    }

    /// Returns the container's address on a network of the deployment.
    fn address(&self, network: &str) -> Result<Ipv4Addr> {
        let format =
            format!("{{{{(index .NetworkSettings.Networks \"jaco_smoke_{network}\").IPAddress}}}}");
        let address = self
            .host
            .docker_text(&["inspect", "--format", &format, &self.id])?;
        address
            .parse()
            .with_context(|| format!("no address: {address:?}"))
    }
}

fn apply(cluster: &Cluster<'_>) -> Result<()> {
    cluster.apply("smoke", MANIFEST, COMPOSE, &[])?;
    let hosts = cluster.containers("web")?;
    ensure!(hosts.len() == 2, "{} replicas of web run", hosts.len());
    ensure!(
        hosts[0].host.index() != hosts[1].host.index(),
        "one host runs both"
    );
    Ok(())
}

fn traffic(cluster: &Cluster<'_>) -> Result<()> {
    let replicas = cluster.containers("web")?;
    for (from, to) in [(0, 1), (1, 0)] {
        let address = replicas[to].address("_default")?;
        poll_ok(TIMEOUT, "the other node's replica answers", || {
            let page = replicas[from].fetch(&format!("{address}:80"), "/")?;
            ensure!(page.contains("web 1"), "{page}");
            Ok(())
        })?;
    }
    Ok(())
}

fn names(cluster: &Cluster<'_>) -> Result<()> {
    for replica in cluster.containers("web")? {
        let mut addresses = replica.host.addresses_of(&replica.id, "web")?;
        // Two replicas with an address on each of two networks.
        ensure!(addresses.len() == 4, "web has the addresses {addresses:?}");
        addresses = replica.host.addresses_of(&replica.id, "db")?;
        ensure!(addresses.len() == 1, "db has the addresses {addresses:?}");
    }
    // Resolve from a container that is only on an internal network.
    for database in cluster.containers("db")? {
        let addresses = database.host.addresses_of(&database.id, "web")?;
        ensure!(
            addresses.len() == 2,
            "web has the addresses {addresses:?} for db"
        );
    }
    Ok(())
}

fn serves(cluster: &Cluster<'_>, port: u16) -> Result<()> {
    let (one, two) = (cluster.bed.host(1), cluster.bed.host(2));
    for (from, to) in [(one, two), (two, one), (one, one)] {
        let address = format!("{}:{port}", to.address());
        poll_ok(
            TIMEOUT,
            &format!("{address} answers {}", from.name()),
            || {
                let page = from.http_get(DOMAIN, &address, "/")?;
                ensure!(page.text().starts_with("web 1"), "{page:?}");
                Ok(())
            },
        )?;
    }
    Ok(())
}

fn published_ports(cluster: &Cluster<'_>) -> Result<()> {
    serves(cluster, PUBLISHED)
}

fn ingress(cluster: &Cluster<'_>) -> Result<()> {
    serves(cluster, 80)
}

/// Checks that a container on an internal network reaches only that network.
fn internal_networks(cluster: &Cluster<'_>) -> Result<()> {
    let (web, db) = (cluster.containers("web")?, cluster.containers("db")?);
    let inside = format!("{}:80", web[0].address("inside")?);
    db[0].fetch(&inside, "/").context("db does not reach web")?;
    let outside = cluster.bed.registry().address();
    ensure!(
        db[0].fetch(outside, "/v2/").is_err(),
        "db reaches the outside"
    );
    web[0]
        .fetch(outside, "/v2/")
        .context("web does not reach the outside")?;
    Ok(())
}

/// Runs `network check`, which must also detect a firewall that drops only container traffic.
fn net_check(cluster: &Cluster<'_>) -> Result<()> {
    let (one, two) = (cluster.bed.host(1), cluster.bed.host(2));
    let checked = one.jaco_json(&["network", "check"])?;
    ensure!(checked["ok"] == true, "{checked}");
    let rules = [
        ["INPUT", "-i", "jaco-+", "-p", "udp", "-j", "DROP"],
        ["FORWARD", "-i", "jaco-wg", "-p", "icmp", "-j", "DROP"],
    ];
    let iptables = |verb: &str| -> Result<()> {
        for rule in rules {
            let mut command = Command::new("iptables");
            let done = two.run(command.args(["-w", verb]).args(rule))?;
            ensure!(done.status.success(), "{done:?}");
        }
        Ok(())
    };
    iptables("-I")?;
    let checked = one.jaco(&["network", "check", "--format", "json"]);
    iptables("-D")?;
    let checked: Value = serde_json::from_slice(&checked?.stdout)?;
    let rows = checked["checks"].as_array().context("no checks")?;
    let failed = rows.iter().filter(|row| row["ok"] == false);
    let failed: BTreeSet<&str> = failed.filter_map(|row| row["check"].as_str()).collect();
    ensure!(
        failed.contains("dns") && failed.contains("containers"),
        "{checked}"
    );
    Ok(())
}

fn exec(cluster: &Cluster<'_>) -> Result<()> {
    for host in cluster.bed.hosts() {
        let printed = host.jaco_text(&["exec", "smoke/db", "--", "echo", "hello"])?;
        ensure!(printed == "hello", "{printed}");
    }
    Ok(())
}

fn logs(cluster: &Cluster<'_>) -> Result<()> {
    for host in cluster.bed.hosts() {
        let logs = host.jaco_text(&["logs", "smoke/db"])?;
        ensure!(logs.contains("ready to serve"), "{logs}");
    }
    Ok(())
}

fn volumes(cluster: &Cluster<'_>) -> Result<()> {
    let host = cluster.bed.host(1);
    cluster.containers("db")?[0].run("echo kept > /data/file")?;
    let (first, second) = (
        cluster.project.path("a.tar.gz"),
        cluster.project.path("b.tar.gz"),
    );
    host.jaco_text(&["backup", "export", "smoke/data", &first])?;
    host.jaco_text(&["volume", "import", "copy/data", &first])?;
    host.jaco_text(&["backup", "export", "copy/data", &second])?;
    let mut read = Command::new("tar");
    let read = read.args(["--extract", "--to-stdout", "--file", &second, "volume/file"]);
    let text = String::from_utf8(read.output()?.stdout)?;
    ensure!(text == "kept\n", "{text:?}");
    Ok(())
}

/// Tags an image as the local one on the first host, and sends it to all.
fn push_local_image(cluster: &Cluster<'_>, image: &str) -> Result<()> {
    let host = cluster.bed.host(1);
    host.load_image(image)?;
    let local = cluster.bed.image(LOCAL_IMAGE);
    host.docker_text(&["tag", image, &local])?;
    let pushed = host.jaco_json(&["image", "push", &local])?;
    for host in cluster.bed.hosts() {
        let result = &pushed["nodes"][host.name()];
        ensure!(result == "loaded" || result == "present", "{pushed}");
    }
    Ok(())
}

fn image_push(cluster: &Cluster<'_>) -> Result<()> {
    push_local_image(cluster, "web:1")?;
    cluster.apply("local", "deployment: local\n", LOCAL_COMPOSE, &[])?;
    cluster.wait_for_output("app", "echo version $VERSION", "version 1")
}

/// Deploys a new image under the same tag, as a team without a registry does.
fn apply_pull(cluster: &Cluster<'_>) -> Result<()> {
    push_local_image(cluster, "web:2")?;
    let applied = cluster.apply("local", "deployment: local\n", LOCAL_COMPOSE, &["--pull"])?;
    ensure!(applied["changed"] == true, "nothing changed: {applied}");
    cluster.wait_for_output("app", "echo version $VERSION", "version 2")
}

fn apply_build(cluster: &Cluster<'_>) -> Result<()> {
    let local = cluster.bed.image(LOCAL_IMAGE);
    let dockerfile = format!("FROM {local}\nCOPY page /built\n");
    cluster
        .project
        .write("built/page/Dockerfile", &dockerfile)?;
    cluster.project.write("built/page/page", "made here")?;
    let apply = || cluster.apply("built", "deployment: built\n", BUILT_COMPOSE, &[]);
    apply()?;
    cluster.wait_for_output("page", "cat /built", "made here")?;
    let again = apply()?;
    ensure!(
        again["changed"] == false,
        "nothing changed, but the service is updated: {again}"
    );

    cluster.project.write("built/page/page", "made again")?;
    apply_one_layer(cluster, &[], "node-2")?;
    cluster.wait_for_output("page", "cat /built", "made again")
}

/// Builds the next version on the second host, and sends only its top layer to the first.
fn apply_on_node(cluster: &Cluster<'_>) -> Result<()> {
    cluster.project.write("built/page/page", "made there")?;
    apply_one_layer(cluster, &["--on", "node-2"], "node-1")?;
    cluster.wait_for_output("page", "cat /built", "made there")
}

/// Builds and applies, and checks that only one layer is read and sent to `receiver`.
fn apply_one_layer(cluster: &Cluster<'_>, flags: &[&str], receiver: &str) -> Result<()> {
    let file = cluster.project.path("built/jaco.yaml");
    let words = [&["deploy", &file], flags].concat();
    let applied = cluster.bed.host(1).jaco(&words)?;

    let log = String::from_utf8_lossy(&applied.stderr);
    ensure!(applied.status.success(), "{log}");
    ensure!(log.contains(&format!("{receiver}: 1 of ")), "{log}");
    ensure!(
        !log.contains("all layers") && !log.contains("complete image"),
        "{log}"
    );
    Ok(())
}

fn engine_restart(cluster: &Cluster<'_>) -> Result<()> {
    let host = cluster.bed.host(2);
    host.stop_engine()?;
    host.start_engine()?;
    poll_ok(TIMEOUT, "everything runs again", || {
        let status = host.jaco_json(&["status", "smoke"])?;
        let replicas = status["replicas"].as_array().context("no replicas")?;
        let running = replicas.iter().filter(|row| row["state"] == "running");
        ensure!(running.count() == 3, "{status}");
        Ok(())
    })?;
    serves(cluster, 80)?;
    traffic(cluster)
}

/// Checks that a deleted deployment leaves nothing behind, except images that are not in a
/// registry.
fn clean_up(cluster: &Cluster<'_>) -> Result<()> {
    let host = cluster.bed.host(1);
    host.jaco_text(&["delete", "smoke"])?;
    poll_ok(TIMEOUT, "containers and networks are gone", || {
        for host in cluster.bed.hosts() {
            for kind in ["container", "network"] {
                let filter = "label=jaco.deployment=smoke";
                let left = host.docker_text(&[kind, "ls", "--quiet", "--filter", filter])?;
                ensure!(
                    left.is_empty(),
                    "a {kind} of {} is left: {left}",
                    host.name()
                );
            }
        }
        Ok(())
    })?;
    host.jaco_text(&["scale", "local/app=1"])?;
    host.jaco_text(&["image", "prune"])?;
    for host in cluster.bed.hosts() {
        let local = cluster.bed.image(LOCAL_IMAGE);
        let inspect = ["image", "inspect", "--format", "{{.Id}}", &local];
        host.docker_text(&inspect)
            .with_context(|| format!("{} lost the image", host.name()))?;
    }
    Ok(())
}
