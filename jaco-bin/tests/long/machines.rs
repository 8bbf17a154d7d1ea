//! The package on virtual machines with Debian's own kernel: WireGuard, the journal, AppArmor and
//! cgroup v2. `make check NAME=machines` runs this.
//!
//! A boot takes minutes under emulation, so one test goes through all steps on the same machines.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use jaco_adapters::wireguard::WireGuardMesh;
use jaco_core::cluster::node::MeshBackend;
use jaco_core::ports::Mesh;
use jaco_testkit::bed::{Bed, VirtualMachine, poll_ok};
use jaco_testkit::contract::host_network;
use jaco_testkit::project::Project;

use crate::support::builder;
use crate::support::laptop::Laptop;
use crate::support::packages::package;
use crate::support::releases::INSTALLED;
use crate::support::ssh::use_config;

/// The deadline of every wait. One container takes most of a minute to start under emulation.
const EVENTUALLY: Duration = Duration::from_secs(600);

/// Two virtual machines, and a third host that runs WireGuard in user space.
struct Site<'a> {
    bed: &'a Bed,
    machines: Vec<VirtualMachine<'a>>,
    laptop: Laptop,
    package: PathBuf,
}

type MachineStep = fn(&Site<'_>) -> Result<()>;

const STEPS: &[(&str, MachineStep)] = &[
    ("contract of the mesh", mesh_contract),
    ("upgrade", released_package_is_upgraded),
    ("new cluster", new_cluster_has_no_finding),
    ("journal", journal_shows_fields),
    ("second node", second_node_joins),
    ("published port", published_port_shows_the_client),
    ("floating address", floating_address_moves),
    ("MTU", mtu_survives_a_restart),
    ("user-space peer", user_space_node_joins),
    ("removal", removed_node_is_added_again),
    ("out of memory", why_reports_an_oom_kill),
    ("restore", volume_is_restored),
    ("guard", guard_kills_before_the_promotion),
    ("power cut", data_survives_a_power_cut),
    ("reboot", reboot_is_no_crash),
    ("networkd", networkd_leaves_interfaces_alone),
];

#[test]
#[ignore = "boots virtual machines; run `make check NAME=machines`"]
fn package_works_on_debians_kernel() {
    let bed = builder("machines", 3).build().unwrap();
    let laptop = Laptop::new(&bed);
    use_config(&laptop, &bed.ssh_config());

    let package = package(&bed).0;
    let disk = shared_disk(&package).unwrap();

    let started_at = Instant::now();
    let site = Site {
        package,
        machines: bed.boot_virtual_machines(2, disk.dir()).unwrap(),
        bed: &bed,
        laptop,
    };
    println!("boot: {:.0?}", started_at.elapsed());

    for (name, step) in STEPS {
        let started_at = Instant::now();
        if let Err(error) = step(&site) {
            let journal = site.first().shell("journalctl --unit jaco --lines 60");
            panic!("{name}: {error:#}\n{}", journal.unwrap_or_default());
        }
        println!("{name}: {:.0?}", started_at.elapsed());
    }
}

#[tokio::test]
#[ignore = "needs a kernel with WireGuard; runs in a virtual machine of `make check NAME=machines`"]
async fn kernel_mesh_satisfies_contract() {
    let mesh = WireGuardMesh::new([5; 32], 51820);
    host_network::mesh(&mesh).await;

    let end = mesh.ensure(Ipv4Addr::new(10, 245, 0, 1)).await.unwrap();
    assert_eq!(end.backend, MeshBackend::Kernel);
}

/// Collects the files that the machines find on their second disk.
fn shared_disk(package: &Path) -> Result<Project> {
    let disk = Project::new("machines-files")?;
    let released = std::env::var("JACO_RELEASED_PACKAGE").expect("`make check` sets this variable");
    fs::copy(released, disk.path("released.deb"))?;
    fs::copy(package, disk.path("jaco.deb"))?;

    // The machines run `kernel_mesh_satisfies_contract` from a copy of this program.
    let mut strip = Command::new("strip");
    strip.args(["-o", &disk.path("tests")]);
    ensure!(strip.arg(std::env::current_exe()?).status()?.success());

    Ok(disk)
}

impl Site<'_> {
    fn first(&self) -> &VirtualMachine<'_> {
        &self.machines[0]
    }

    fn second(&self) -> &VirtualMachine<'_> {
        &self.machines[1]
    }

    /// Runs `jaco` on the laptop, which reaches the cluster through SSH.
    fn jaco(&self, words: &[&str]) -> Result<String> {
        let (code, output, errors) = self.laptop.jaco(words, "");
        ensure!(code == 0, "jaco {words:?}: {output}{errors}");
        Ok(output)
    }

    /// Repeats a command until its output contains `expected`.
    fn wait_for(&self, words: &[&str], expected: &str) -> Result<()> {
        poll_ok(EVENTUALLY, &format!("{words:?} shows {expected:?}"), || {
            let (_, output, errors) = self.laptop.jaco(words, "");
            let printed = output + &errors;
            ensure!(printed.contains(expected), "{printed}");
            Ok(())
        })
    }

    fn add(&self, machine: &VirtualMachine<'_>) -> Result<()> {
        let host = format!("root@{}", machine.name());
        let package = self.package.to_string_lossy();
        self.jaco(&["cluster", "up", &host, "--yes", "--package", &package])
            .map(drop)
    }

    fn wait_for_network(&self) -> Result<String> {
        poll_ok(EVENTUALLY, "all network checks pass", || {
            self.jaco(&["network", "check"])
        })
    }

    /// Returns a compose file whose service `app` has these keys.
    fn compose(&self, keys: &str) -> String {
        format!(
            "services: {{app: {{image: \"{}\", {keys}}}}}\nvolumes: {{data: {{}}}}\n",
            self.bed.image("sleep:1")
        )
    }

    /// Applies a deployment whose service `app` has these compose keys and runs on `node`.
    fn apply_on(&self, node: &str, name: &str, keys: &str) -> Result<()> {
        let settings = format!(
            "backup: '0 0 1 1 *'\nservices: [{{name: app, placement: hosts, hosts: [{node}]}}]"
        );
        self.apply(name, keys, &settings)
    }

    fn apply(&self, name: &str, keys: &str, settings: &str) -> Result<()> {
        let project = Project::new(&format!("machines-{name}"))?;
        project
            .write("compose.yaml", &self.compose(keys))?
            .write("jaco.yaml", &format!("deployment: {name}\n{settings}\n"))?;
        self.jaco(&["apply", &project.path("jaco.yaml"), "--no-wait"])
            .map(drop)
    }

    /// Waits until the service that [`volume_is_restored`] has deployed runs on this data.
    fn wait_for_data(&self, expected: &str) -> Result<()> {
        self.wait_for(&["exec", "store/app", "--", "cat", "/data/file"], expected)
    }

    fn write_data(&self, text: &str) -> Result<()> {
        let script = format!("echo {text} >/data/file && sync");
        self.jaco(&["exec", "store/app", "--", "sh", "-c", &script])
            .map(drop)
    }
}

/// Repeats a script until it succeeds.
fn wait_on(machine: &VirtualMachine<'_>, script: &str) -> Result<()> {
    poll_ok(EVENTUALLY, script, || machine.shell(script)).map(drop)
}

fn mesh_contract(site: &Site<'_>) -> Result<()> {
    let printed = site.second().shell(
        "mount -o ro /dev/vdb /mnt
         unshare --net /mnt/tests --ignored kernel_mesh_satisfies_contract",
    )?;
    ensure!(printed.contains("1 passed"), "{printed}");
    Ok(())
}

fn released_package_is_upgraded(site: &Site<'_>) -> Result<()> {
    let machine = site.second();
    machine.shell("dpkg --install /mnt/released.deb")?;
    wait_on(machine, "jaco cluster init")?;
    machine.shell(&format!(
        "echo '{}' >compose.yaml; echo 'deployment: old' >jaco.yaml
         jaco apply jaco.yaml --no-wait",
        site.compose("stop_grace_period: 1s")
    ))?;

    let is_running = "jaco exec old/app -- true";
    let container = "docker inspect --format '{{.Id}} {{.State.StartedAt}}' $(docker ps --quiet)";
    wait_on(machine, is_running)?;
    let before = machine.shell(container)?;

    machine.shell("dpkg --install /mnt/jaco.deb")?;
    wait_on(machine, &format!("jaco node list | grep -F {INSTALLED}"))?;
    wait_on(machine, "jaco network check")?;
    wait_on(machine, is_running)?;
    ensure!(
        machine.shell(container)? == before,
        "the container restarted"
    );

    down_names_the_password_of_backups(site)?;
    machine.shell("test ! -e /sys/class/net/jaco-wg").map(drop)
}

fn down_names_the_password_of_backups(site: &Site<'_>) -> Result<()> {
    let host = format!("root@{}", site.second().name());
    let (code, output, errors) = site.laptop.jaco(&["cluster", "down", &host, "--yes"], "");

    ensure!(code == 0, "{output}{errors}");
    ensure!(errors.contains("only the password"), "{output}{errors}");
    Ok(())
}

fn new_cluster_has_no_finding(site: &Site<'_>) -> Result<()> {
    site.add(site.first())?;
    poll_ok(EVENTUALLY, "doctor finds nothing", || {
        site.jaco(&["doctor"])
    })
    .map(drop)
}

fn journal_shows_fields(site: &Site<'_>) -> Result<()> {
    let journal = site.first().shell("journalctl --unit jaco")?;
    ensure!(journal.contains("became leader term=1"), "{journal}");
    Ok(())
}

fn second_node_joins(site: &Site<'_>) -> Result<()> {
    site.add(site.second())?;
    site.wait_for_network()?;

    let nodes = site.jaco(&["node", "list"])?;
    ensure!(nodes.matches("KERNEL").count() == 2, "{nodes}");
    Ok(())
}

fn published_port_shows_the_client(site: &Site<'_>) -> Result<()> {
    let keys = "entrypoint: [httpd, -fv], command: [], ports: ['8080:80'], stop_signal: SIGKILL";
    site.apply_on("node-1", "mirror", keys)?;

    let client = site.bed.host(3);
    for (node, source) in [(1, client.address()), (2, Ipv4Addr::new(192, 88, 99, 2))] {
        let server = format!("{}:8080", site.bed.host(node).address());

        poll_ok(EVENTUALLY, "the replica logs the source", || {
            client.http_get("mirror", &server, "/")?;
            let log = site.jaco(&["logs", "mirror/app"])?;
            ensure!(log.contains(&source.to_string()), "{log}");
            Ok(())
        })?;
    }
    site.jaco(&["delete", "mirror", "--yes"]).map(drop)
}

fn mtu_survives_a_restart(site: &Site<'_>) -> Result<()> {
    let machine = site.second();
    let set_mtu = |mtu: u16| format!("ip link set $(cd /sys/class/net; echo en*) mtu {mtu}");
    let has_mtu = |mtu: u16| format!("grep -x {mtu} /sys/class/net/jaco-wg/mtu");

    machine.shell(&set_mtu(1450))?;
    wait_on(machine, &has_mtu(1376))?;

    // The daemon passes its own checks only after it has set up the mesh.
    machine.shell("systemctl restart jaco")?;
    site.wait_for(&["network", "check"], "1376 bytes")?;
    machine.shell(&has_mtu(1376))?;

    machine.shell(&set_mtu(1500)).map(drop)
}

fn user_space_node_joins(site: &Site<'_>) -> Result<()> {
    // With a third voter, elections would depend on the speed of emulation.
    let host = site.bed.host(3);
    host.write_config(&[("node_labels", serde_json::json!({"jaco.voter": "false"}))])?;
    host.start_daemon()?;

    let line = site.jaco(&["node", "issue-join-token"])?;
    let words: Vec<&str> = line.split_whitespace().skip(1).collect();
    host.jaco_text(&words)?;

    site.wait_for(&["node", "list"], "USERSPACE")?;
    site.wait_for_network()?;
    site.jaco(&["node", "remove", &host.name()])?;
    host.stop_daemon()
}

fn removed_node_is_added_again(site: &Site<'_>) -> Result<()> {
    let machine = site.second();
    site.jaco(&["node", "remove", &machine.name()])?;
    wait_on(machine, "test ! -e /sys/class/net/jaco-wg")?;
    wait_on(machine, "jaco cluster status 2>&1 | grep 'not initialized'")?;

    second_node_joins(site)
}

fn why_reports_an_oom_kill(site: &Site<'_>) -> Result<()> {
    // Docker can miss a kill that ends the container at once. The shell therefore outlives its
    // children, until Docker has seen one of them killed.
    let script = "while true; do dd if=/dev/zero of=/dev/null bs=64M; sleep 5; done";
    let keys = format!("entrypoint: [sh, -c, '{script}'], mem_limit: 16m, restart: 'no'");
    site.apply_on("node-2", "hungry", &keys)?;

    wait_on(
        site.second(),
        "id=$(docker ps --quiet --filter name=hungry-app)
         docker inspect --format '{{.State.OOMKilled}}' $id | grep true && docker kill $id",
    )?;

    site.wait_for(&["why", "hungry/app"], "ran out of memory")
}

fn volume_is_restored(site: &Site<'_>) -> Result<()> {
    // The machines share no folder, so whatever uses the store runs on the node with the volume.
    let machine = site.first();
    machine.shell("jaco backup store /var/backups/jaco")?;

    site.apply_on("node-1", "store", "volumes: ['data:/data']")?;
    let profile = ["exec", "store/app", "--", "cat", "/proc/self/attr/current"];
    site.wait_for(&profile, "docker-default (enforce)")?;

    site.write_data("saved")?;
    machine.shell("jaco backup create store")?;
    site.write_data("later")?;

    machine.shell("jaco backup restore store/data --yes")?;
    site.wait_for_data("saved")
}

fn floating_address_moves(site: &Site<'_>) -> Result<()> {
    const ADDRESS: &str = "10.99.0.100";
    let has_address = format!("ip address | grep -F {ADDRESS}");
    let is_served_by = |machine| {
        wait_on(machine, &has_address)?;
        poll_ok(EVENTUALLY, "the floating address answers", || {
            let answer = site
                .bed
                .host(3)
                .http_get("float.test", &format!("{ADDRESS}:80"), "/")?;
            ensure!(answer.status == 200, "status {}", answer.status);
            Ok(())
        })
    };

    // The second node reaches the replica through the mesh.
    site.apply(
        "float",
        "entrypoint: [sh, -c, 'echo up >/index.html; exec busybox httpd -f -h /']",
        "services: [{name: app, placement: hosts, hosts: [node-1]}]\n\
         routes: [{domain: float.test, service: app, port: 80, tls: off}]",
    )?;
    site.wait_for(&["exec", "float/app", "--", "cat", "/index.html"], "up\n")?;

    for machine in [site.second(), site.first()] {
        machine.shell(&format!(
            "echo 'floating_addresses: [{{address: {ADDRESS}}}]' >>/etc/jaco/jacod.yaml
             systemctl restart jaco"
        ))?;
        site.wait_for(&["status"], ADDRESS)?;
    }

    // An emulated node can be silent for seconds, and is then not chosen. The stopped node has the
    // only vote, so it must start again for another attempt.
    let has_standby = format!("jaco status | grep -E '{ADDRESS} +node-. +node-.'");
    poll_ok(EVENTUALLY, "a stop hands the address over", || {
        site.first().shell("systemctl start jaco.socket jaco")?;
        wait_on(site.first(), &has_standby)?;

        println!("stopping the first node");
        site.first().shell("systemctl stop jaco.socket jaco")?;
        site.second().shell(&has_address)
    })?;
    is_served_by(site.second())?;
    site.first().shell("systemctl start jaco.socket jaco")?;
    site.wait_for_network()?;

    site.second().shell("systemctl kill --signal STOP jaco")?;
    wait_on(site.second(), &format!("! {has_address}"))?;
    is_served_by(site.first())?;
    site.second().shell("systemctl kill --signal CONT jaco")?;

    site.jaco(&["delete", "float", "--yes"])?;
    site.wait_for_network().map(drop)
}

fn guard_kills_before_the_promotion(site: &Site<'_>) -> Result<()> {
    // The first node has the only vote, so the volume must start on the second one.
    let settings = "volumes: {data: {standby: 30s, promote_after: 90s}}";
    let mount = "volumes: ['data:/data'], \
                 deploy: {placement: {constraints: [node.labels.leased == yes]}}";
    site.jaco(&["node", "label", "node-2", "leased=yes"])?;
    site.apply("leased", mount, settings)?;

    let write = "echo copied >/data/file && cat /data/file";
    site.wait_for(&["exec", "leased/app", "--", "sh", "-c", write], "copied")?;
    site.jaco(&["node", "label", "node-1", "leased=yes"])?;
    let status = ["volume", "status", "leased", "-o", "json"];
    site.wait_for(&status, r#""promote_after_seconds": 90"#)?;

    let home = site.second();
    let process = home.shell(
        "docker inspect --format '{{.State.Pid}}' $(docker ps --quiet --filter name=leased-app)",
    )?;
    home.shell("systemctl stop jaco.socket jaco")?;

    site.wait_for(&status, r#""node": "node-1""#)?;
    home.shell(&format!("test ! -e /proc/{}/exe", process.trim()))?;
    site.wait_for(&["exec", "leased/app", "--", "cat", "/data/file"], "copied")?;

    home.shell("systemctl start jaco")?;
    site.jaco(&["delete", "leased", "--yes"]).map(drop)
}

fn data_survives_a_power_cut(site: &Site<'_>) -> Result<()> {
    site.write_data("synced")?;
    site.jaco(&["node", "label", "node-1", "written=last"])?;
    site.first().cut_power()?;

    wait_on(site.first(), "jaco node list | grep written=last")?;
    site.wait_for_data("synced")
}

fn reboot_is_no_crash(site: &Site<'_>) -> Result<()> {
    let crashes = || -> Result<usize> {
        // The other machine has a container that runs out of memory.
        let events = site.jaco(&["audit"])?;
        let crashes = events
            .lines()
            .filter(|event| event.contains("replica_crashed"));
        Ok(crashes.filter(|event| !event.contains("hungry")).count())
    };
    let before = crashes()?;

    site.first().reboot()?;
    site.wait_for_data("synced")?;

    ensure!(crashes()? == before, "the reboot was audited as a crash");
    site.wait_for_network().map(drop)
}

fn networkd_leaves_interfaces_alone(site: &Site<'_>) -> Result<()> {
    let machine = site.first();
    machine.shell(
        "printf '[Match]\\nName=*\\n[Network]\\nDHCP=ipv4\\n' >/etc/systemd/network/90-all.network
         networkctl reload",
    )?;
    wait_on(machine, "networkctl status docker0 | grep 90-all.network")?;

    let links = machine.shell("networkctl list --no-legend 'jaco-*' 'veth*'")?;
    let is_unmanaged = |link: &str| link.ends_with("unmanaged");
    ensure!(links.lines().all(is_unmanaged), "{links}");
    site.wait_for_network().map(drop)
}
