//! `jaco self-upgrade` and `jaco cluster upgrade` on plain Debian hosts with systemd.

use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use jaco_testkit::bed::http::{Request, send};
use jaco_testkit::bed::{Host, Machine, SOON, poll_until};
use serde_json::{Value, json};

use crate::support::laptop::Laptop;
use crate::support::releases::{INSTALLED, Releases, SERVER};
use crate::support::{bed, is_first_release, released_binaries, released_version, ssh};

/// Sends requests to each host while `work` runs. They can be delayed, but none may fail.
fn under_load(hosts: &[Host], work: impl FnOnce()) {
    let is_done = AtomicBool::new(false);
    let visit = || {
        let request = Request::get("web.test", "/health").timeout(Duration::from_secs(60));
        let mut statuses = Vec::new();
        while !is_done.load(Ordering::Relaxed) {
            let answer = send("127.0.0.1:80", &request).map(|answer| answer.status);
            statuses.push(answer.map_err(|error| format!("{error:#}")));
            // A new daemon has a deadline, so leave it some processor time.
            thread::sleep(Duration::from_millis(10));
        }
        statuses
    };
    thread::scope(|scope| {
        let clients: Vec<_> = hosts
            .iter()
            .map(|host| scope.spawn(move || host.enter(visit).unwrap()))
            .collect();
        let worked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work));
        is_done.store(true, Ordering::Relaxed);
        let statuses: Vec<_> = clients
            .into_iter()
            .flat_map(|client| client.join().unwrap())
            .collect();
        if let Err(panic) = worked {
            std::panic::resume_unwind(panic);
        }
        let count = statuses.len();
        let failed: Vec<_> = statuses
            .iter()
            .filter(|status| **status != Ok(200))
            .collect();
        println!("{count} requests, {} failed", failed.len());
        assert!(count > 0 && failed.is_empty(), "of {count}: {failed:?}");
    });
}

#[test]
fn regression_upgrade_is_verified_and_rolled_back_on_failure() {
    let bed = bed("upgrade", 1);
    let host = bed.host(1);
    let machine = Machine::boot(host, bed.registry().address()).unwrap();
    let releases = Releases::new(host.directory().join("releases"));
    releases.forge("resigned", "minisign -S -s ../other.key -m SHA256SUMS");
    releases.forge("relisted", "echo >> SHA256SUMS");
    releases.forge("altered", "echo | tee -a *.tar.gz");
    releases.publish("exits", "exit 1");
    releases.publish("hangs", "trap '' TERM; while :; do sleep 1; done");
    releases.serve(host);

    let shell = |line: &str| machine.shell(line).unwrap();
    machine.put(&releases.package(), "/root/jaco.deb").unwrap();
    shell("dpkg --install /root/jaco.deb && jaco cluster init");
    shell(&format!(
        "cd /root && echo 'services: {{web: {{image: \"{}\"}}}}' > compose.yaml && \
         echo 'deployment: web\nservices: [{{name: web}}]\n\
         routes: [{{domain: web.test, service: web, port: 80, tls: off}}]' > jaco.yaml && \
         jaco apply jaco.yaml --wait",
        bed.image("web:1")
    ));
    let fetch = "curl -fsS --max-time 5 -H 'Host: web.test' http://127.0.0.1/health";
    poll_until(SOON, "an answer", || {
        machine.run(fetch).unwrap().status.success()
    })
    .unwrap();

    let upgrade = |release: &str| {
        let url = format!("http://{SERVER}/{release}/{}.tar.gz", releases.name());
        let done = machine
            .run(&format!("jaco self-upgrade --url {url}"))
            .unwrap();
        let printed = [done.stdout, done.stderr].concat();
        String::from_utf8(printed).unwrap()
    };
    let programs = || shell("sha256sum $(ls /usr/bin/jaco* | grep -v failed)");
    let daemon = || shell("systemctl show --property MainPID jaco");
    let before = (programs(), daemon());

    let refuse = |release: &str| {
        let refused = upgrade(release);
        let code = "upgrade_verification_failed";
        assert!(refused.contains(code), "{release}: {refused}");
        assert_eq!((programs(), daemon()), before, "{release}");
    };
    // The host does not trust the release key yet.
    refuse("good");
    let key = releases.directory.join("release.pub");
    machine.put(&key, "/etc/jaco-release.pub").unwrap();
    for release in ["resigned", "relisted", "altered", "absent"] {
        refuse(release);
    }

    under_load(bed.hosts(), || {
        for (count, release) in (1..).zip(["exits", "hangs"]) {
            let failed = upgrade(release);
            let outcome = format!("does not respond; {INSTALLED} was restored");
            assert!(failed.contains("upgrade_failed"), "{release}: {failed}");
            assert!(failed.contains(&outcome), "{release}: {failed}");
            assert_eq!(programs(), before.0, "{release}");
            let events = || shell("jaco audit --type upgrade_failed");
            let is_audited = || events().matches("upgrade_failed").count() == count;
            poll_until(SOON, "an event", is_audited).unwrap();
        }
        let done = upgrade("good");
        let outcome = format!("upgraded {INSTALLED} to {}", releases.version);
        assert!(done.contains(&outcome), "{done}");
    });
    let running = shell("/proc/$(systemctl show --property MainPID --value jaco)/exe --version");
    assert_eq!(running.trim(), format!("jacod {}", releases.version));
    let is_audited = || shell("jaco audit").contains("upgrade_succeeded");
    poll_until(SOON, "an event", is_audited).unwrap();
    let kept = shell("/usr/bin/jacod.prev --version");
    assert_eq!(kept.trim(), format!("jacod {INSTALLED}"));
    let again = upgrade("good");
    assert!(again.contains("is already installed"), "{again}");

    // Roll back manually, then upgrade again while the daemon is stopped.
    let back = "cd /usr/bin && mv jaco.prev jaco && mv jacod.prev jacod";
    shell(&format!(
        "{back} && systemctl restart jaco && systemctl stop jaco"
    ));
    assert_eq!(programs(), before.0);
    let done = upgrade("good");
    assert!(done.contains("restart jacod to run it"), "{done}");

    // The package still owns the binaries, so removing it deletes them all.
    shell("dpkg --remove jaco");
    assert!(machine.run("ls /usr/bin/jaco*").unwrap().stdout.is_empty());
}

#[test]
fn cluster_upgrade_stops_at_the_first_failed_node() {
    let bed = bed("upgrades", 2);
    let boot = |host| Machine::boot(host, bed.registry().address()).unwrap();
    let machines: Vec<Machine> = bed.hosts().iter().map(boot).collect();
    let releases = Releases::new(bed.host(1).directory().join("releases"));
    releases.publish("exits", "exit 1");
    let laptop = Laptop::new(&bed);
    ssh::authorize(&laptop, &machines);
    let hosts: Vec<String> = machines
        .iter()
        .map(|machine| format!("root@{}", machine.address()))
        .collect();
    let hosts = [&*hosts[0], &*hosts[1]];
    for (machine, host) in machines.iter().zip(bed.hosts()) {
        releases.serve(host);
        let key = releases.directory.join("release.pub");
        machine.put(&key, "/etc/jaco-release.pub").unwrap();
    }
    let package = releases.package();
    let up = [
        "cluster",
        "up",
        "--yes",
        "--package",
        package.to_str().unwrap(),
    ];
    let (code, _, message) = laptop.jaco(&[&up[..], &hosts].concat(), "");
    assert_eq!(code, 0, "{message}");

    let upgrade = |release: &str, hosts: &[&str]| {
        let url = format!("http://{SERVER}/{release}/{}.tar.gz", releases.name());
        let words = ["cluster", "upgrade", "--yes", "--url", &url];
        laptop.json(&[&words[..], hosts].concat(), "")
    };
    let versions = || {
        let version = |machine: &Machine| machine.shell("jacod --version").unwrap();
        machines.iter().map(version).collect::<Vec<_>>()
    };
    let before = versions();
    let found = upgrade("good", &hosts[..1]);
    assert_eq!(found["findings"][0]["node"], "node-2", "{found}");
    let found = upgrade("exits", &hosts);
    assert_eq!(found["findings"].as_array().unwrap().len(), 1, "{found}");
    // The first node is the leader, so the other one is upgraded first.
    assert_eq!(found["findings"][0]["node"], hosts[1], "{found}");
    assert_eq!(versions(), before);

    let done = upgrade("good", &hosts);
    assert_eq!(done["hosts"], json!([hosts[1], hosts[0]]), "{done}");
    let now = format!("jacod {}\n", releases.version);
    assert_eq!(versions(), [now.clone(), now]);
    let again = upgrade("good", &hosts);
    assert_eq!(again["hosts"], json!([]), "{again}");
}

#[test]
#[ignore = "needs the binaries of a release: make test-compat"]
fn released_cluster_upgrades_under_load() {
    let bed = bed("rolling", 3);
    let boot = |host| Machine::boot(host, bed.registry().address()).unwrap();
    let machines: Vec<Machine> = bed.hosts().iter().map(boot).collect();
    let laptop = Laptop::new(&bed);
    ssh::authorize(&laptop, &machines);

    let released = released_binaries();
    let releases = Releases::after(&released, bed.host(1).directory().join("releases"));
    for (machine, host) in machines.iter().zip(bed.hosts()) {
        releases.serve(host);
        let key = releases.directory.join("release.pub");
        machine.put(&key, "/etc/jaco-release.pub").unwrap();
    }

    // The released command line creates the cluster.
    let login = |machine: &Machine| format!("root@{}", machine.address());
    let logins: Vec<String> = machines.iter().map(login).collect();
    let mut up = Command::new(released.join("jaco"));
    up.args(["cluster", "up", "--yes", "--package"]);
    let (code, _, message) = laptop.run(up.arg(releases.package()).args(&logins), "");
    assert_eq!(code, 0, "{message}");

    let first = &machines[0];
    deploy_shop(first, &bed.image("web:1"));
    for machine in &machines {
        let fetch = "curl -fsS --max-time 5 -H 'Host: web.test' http://127.0.0.1/health";
        let is_served = || machine.run(fetch).unwrap().status.success();
        poll_until(SOON, "the route is served", is_served).unwrap();
    }
    let before: Vec<String> = machines.iter().map(container_starts).collect();

    under_load(bed.hosts(), || {
        let url = format!("http://{SERVER}/good/{}.tar.gz", releases.name());
        let mut words = vec!["cluster", "upgrade", "--yes", "--url", &url];
        words.extend(logins.iter().map(String::as_str));
        let done = laptop.json(&words, "");
        if released_version().works_with(INSTALLED.parse().unwrap()) {
            assert_eq!(done["hosts"].as_array().map(Vec::len), Some(3), "{done}");
        } else {
            let findings = done["findings"].to_string();
            assert!(findings.contains("one minor version at a time"), "{done}");
            upgrade_each_node(&machines, &url, &releases);
        }

        poll_until(SOON, "every node reports the new version", || {
            let list = first.shell("jaco node list -o json").unwrap();
            let list: Value = serde_json::from_str(&list).unwrap();
            (0..3).all(|node| list["nodes"][node]["version"] == INSTALLED)
        })
        .unwrap();

        let after: Vec<String> = machines.iter().map(container_starts).collect();
        assert_eq!(after, before);

        // The first apply stores the keys that version 0.1.0 did not honour.
        for is_changed in [is_first_release(), false] {
            let applied = first.shell("jaco apply /root/jaco.yaml --wait -o json");
            let applied: Value = serde_json::from_str(&applied.unwrap()).unwrap();
            assert_eq!(applied["changed"], is_changed, "{applied}");
        }
    });

    let after: Vec<String> = machines.iter().map(container_starts).collect();
    assert_eq!(after, before, "the first apply restarted a container");
}

/// Upgrades the followers with `jaco self-upgrade`, and then the first node with the package.
fn upgrade_each_node(machines: &[Machine], url: &str, releases: &Releases) {
    for (position, machine) in machines.iter().enumerate().rev() {
        let installed = machine.shell("jacod --version").unwrap();
        assert_eq!(installed.trim(), format!("jacod {}", released_version()));

        if position == 0 {
            machine
                .put(&releases.next_package(), "/root/next.deb")
                .unwrap();
            machine.shell("dpkg --install /root/next.deb").unwrap();
        } else {
            machine
                .shell(&format!("jaco self-upgrade --url {url}"))
                .unwrap();
        }

        poll_until(SOON, "the node has rejoined with the new version", || {
            let listed = machine.run("jaco node list --consistent -o json").unwrap();
            let list: Value = serde_json::from_slice(&listed.stdout).unwrap_or_default();
            let node = &list["nodes"][position];
            node["version"] == INSTALLED && node["status"] == "ready"
        })
        .unwrap();

        // The other nodes reach its replicas only once the mesh is up again.
        let is_connected = || machine.run("jaco network check").unwrap().status.success();
        poll_until(SOON, "the nodes reach each other", is_connected).unwrap();
    }
}

/// Deploys a routed service, two services that share a volume, and a job.
fn deploy_shop(machine: &Machine, image: &str) {
    let compose = json!({
        "services": {
            "web": {"image": image, "restart": "always", "deploy": {"replicas": 3}},
            "db": {
                "image": image,
                "hostname": "storage",
                "container_name": "shop-storage",
                "volumes": ["data:/data"],
                "healthcheck": {"test": "wget -qO- http://127.0.0.1/", "interval": "5s"},
            },
            "migrate": {"image": image, "command": "true", "restart": "no"},
            "worker": {
                "image": image,
                "volumes": ["data:/data"],
                "deploy": {"replicas": 2},
                "depends_on": {
                    "db": {"condition": "service_healthy", "restart": true},
                    "migrate": {"condition": "service_completed_successfully"},
                },
            },
        },
        "volumes": {"data": {}},
    });
    let settings = json!({
        "deployment": "shop",
        "routes": [{"domain": "web.test", "service": "web", "port": 80, "tls": "off"}],
    });

    let script = format!(
        "cd /root && echo '{compose}' > compose.yaml && echo '{settings}' > jaco.yaml && \
         jaco apply jaco.yaml --wait"
    );
    machine.shell(&script).unwrap();
}

/// Lists the ID, the state and the start time of each container on a machine.
fn container_starts(machine: &Machine) -> String {
    let format = "{{.Name}} {{.Id}} {{.State.Status}} {{.State.StartedAt}}";
    let script = format!("docker inspect --format '{format}' $(docker ps --all --quiet) | sort");
    let starts = machine.shell(&script).unwrap();

    assert!(starts.contains("running"), "{starts}");
    starts
}
