//! Installs, upgrades, removes and purges the packages on plain Debian hosts with systemd.

use jaco_testkit::bed::{Machine, SOON, poll_until};

use crate::support::bed;
use crate::support::packages::{package, traces};

#[test]
fn package_forms_a_cluster_and_purges_cleanly() {
    let bed = bed("packages", 2);
    let registry = bed.registry().address();
    let hosts = bed.hosts().iter();
    let machines: Vec<_> = hosts
        .map(|host| Machine::boot(host, registry).unwrap())
        .collect();
    let (file, tarball) = package(&bed);
    let (first, second) = (&machines[0], &machines[1]);
    let before = traces(second);
    for machine in &machines {
        machine.put(&file, "/root/jaco.deb").unwrap();
        machine.shell("dpkg --install /root/jaco.deb").unwrap();
    }

    // The first command starts the daemon, under its own user.
    first.shell("jaco cluster init").unwrap();
    let user = "stat -c %U /proc/$(systemctl show --property MainPID --value jaco)";
    let user = first.shell(user).unwrap();
    assert_eq!(user.trim(), "jaco");
    // The journal can be filtered by subsystem.
    let raft = first
        .shell("journalctl --output cat SUBSYSTEM=raft")
        .unwrap();
    assert!(raft.contains("became leader term=1"), "{raft}");

    let token =
        "jaco node issue-join-token -o json | grep -o '\"token\": *\"[^\"]*' | cut -d'\"' -f4";
    let token = first.shell(token).unwrap();
    let peer = format!("{}:7000", first.address());
    let join = format!("jaco node join --peer {peer} --token {}", token.trim());
    second.shell(&join).unwrap();

    let compose = format!(
        "services: {{web: {{image: '{}', user: '1234', cap_drop: [ALL], secrets: [{{source: pw, \
         uid: '1234', mode: 0400}}]}}}}\nsecrets: {{pw: {{file: ./pw}}}}\n",
        bed.image("web:1")
    );
    let jaco = "deployment: web\nservices: [{name: web, replicas: 2}]\n\
                routes: [{domain: web.test, service: web, port: 80, tls: off}]\n";
    let write = format!(
        "mkdir web && cd web && echo hunter2 > pw && cat > compose.yaml <<'END'\n{compose}END\n\
         cat > jaco.yaml <<'END'\n{jaco}END\njaco apply jaco.yaml --wait"
    );
    second.shell(&format!("cd /root; {write}")).unwrap();
    let secret = "docker exec $(docker ps -q --filter label=jaco.service=web | head -n 1) \
                  cat /run/secrets/pw";
    assert_eq!(first.shell(secret).unwrap(), "hunter2\n");
    let fetch = "curl -fsS --max-time 5 -H 'Host: web.test' http://127.0.0.1/health";
    for machine in &machines {
        poll_until(SOON, "an answer", || machine.shell(fetch).is_ok()).unwrap();
    }

    let steps = first
        .shell("journalctl -p info SUBSYSTEM=scheduler")
        .unwrap();
    assert!(steps.contains("place"), "{steps}");

    // Upgrade and removal do not affect containers, and a reinstalled unit is enabled again.
    let containers = "docker ps --no-trunc -q | sort";
    let running = first.shell(containers).unwrap();
    first.shell("dpkg --install /root/jaco.deb").unwrap();
    poll_until(SOON, "the daemon is back", || {
        first.shell("jaco status web").is_ok()
    })
    .unwrap();
    first.shell("dpkg --remove jaco").unwrap();
    assert!(
        first.shell("pidof jacod").is_err(),
        "the daemon is still running"
    );
    first.shell("dpkg --install /root/jaco.deb").unwrap();
    first.shell("systemctl is-enabled jaco.service").unwrap();
    poll_until(SOON, "the member is back", || {
        first.shell("jaco status web").is_ok()
    })
    .unwrap();
    assert_eq!(first.shell(containers).unwrap(), running);

    second.shell("dpkg --purge jaco").unwrap();
    assert_eq!(traces(second), before);

    // The other node recovers alone, and its files keep the daemon's ownership.
    let recover = "systemctl stop jaco.socket jaco && \
                   index=$(jaco cluster recover --force-new-cluster -o json < /dev/null | \
                           grep '\"expected\"' | grep -o '[0-9]*') ; \
                   echo $index | jaco cluster recover --force-new-cluster && \
                   systemctl start jaco.socket jaco && jaco cluster status";
    let alone = first.shell(recover).unwrap();
    assert!(!alone.contains("node-2"), "{alone}");

    // Delete everything except a backup, a copy of the key, and the running containers.
    let restore = "jaco backup --output /root/jaco.backup && cp /etc/jaco/state.key /root && \
                   systemctl stop jaco.socket jaco && rm -r /var/lib/jaco /etc/jaco/state.key && \
                   jaco restore --input /root/jaco.backup --state-key /root/state.key && \
                   systemctl start jaco.socket jaco && jaco status web --consistent";
    first.shell(restore).unwrap();
    poll_until(SOON, "an answer", || first.shell(fetch).is_ok()).unwrap();

    // The tarball and the RPM run the same deployment.
    second.put(&tarball, "/root/jaco.tar.gz").unwrap();
    second
        .put(&file.with_extension("rpm"), "/root/jaco.rpm")
        .unwrap();
    for install in [
        "tar -xzf jaco.tar.gz && jaco-v*/install.sh",
        // The dependencies are installed, but recorded in the database of dpkg.
        "rpm --install --nodeps --force-debian jaco.rpm",
    ] {
        let deploy = "jaco cluster init && jaco apply web/jaco.yaml --wait";
        second
            .shell(&format!("cd /root && {install} && {deploy}"))
            .unwrap();
        poll_until(SOON, "an answer", || second.shell(fetch).is_ok()).unwrap();
        second.shell("/usr/lib/jaco/install.sh --purge").unwrap();
        assert_eq!(traces(second), before);
    }
}
