//! Misuse of a running cluster by a token holder, an unauthenticated client and a removed node.
//! Each attempt must fail while the cluster keeps working.

use std::assert_matches;
use std::io::Read;
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use jaco_testkit::bed::{Bed, Host, SOON, memory_of, poll_until};
use jaco_testkit::project::Project;
use serde_json::Value;

use crate::support::{apply, bed, deploy_web, refusal, replicas};

/// Runs commands remotely with a token.
struct Holder<'a> {
    host: &'a Host,
    flags: [String; 6],
}

impl<'a> Holder<'a> {
    fn of(host: &'a Host, project: &Project, issue: &[&str]) -> Self {
        let words = [&["token", "issue"], issue].concat();
        let token = host.jaco_json(&words).unwrap()["token"].clone();
        let node = std::fs::read(host.daemon().data().join("node.json")).unwrap();
        let node: Value = serde_json::from_slice(&node).unwrap();
        project
            .write("ca.pem", node["ca_cert"].as_str().unwrap())
            .unwrap();
        let flags = [
            "--server",
            &format!("{}:7000", host.address()),
            "--ca-cert",
            &project.path("ca.pem"),
            "--token",
            token.as_str().unwrap(),
        ];
        Self {
            host,
            flags: flags.map(str::to_owned),
        }
    }

    fn words<'b>(&'b self, words: &[&'b str]) -> Vec<&'b str> {
        let flags = self.flags.iter().map(String::as_str);
        words.iter().copied().chain(flags).collect()
    }

    fn can(&self, words: &[&str]) -> Value {
        self.host.jaco_json(&self.words(words)).unwrap()
    }

    fn refused(&self, words: &[&str]) -> String {
        let error = refusal(self.host, &self.words(words));
        error["code"].as_str().unwrap().to_owned()
    }
}

fn project(bed: &Bed, name: &str, service: &str, rest: &str) -> Project {
    let project = Project::new(name).unwrap();
    let image = bed.image("web:1");
    project
        .write("jaco.yaml", &format!("deployment: {name}\n"))
        .unwrap()
        .write(
            "compose.yaml",
            &format!("services:\n  web: {{image: {image}, {service}}}\n{rest}\n"),
        )
        .unwrap();
    project
}

/// Asserts that a token with `--domain` adds a route only for that domain.
fn assert_domains_are_limited(bed: &Bed, web: &Project) {
    let limits = ["--deployment", "site", "--domain", "*.site.test"];
    let issue = [&["--name", "site"], &limits[..]].concat();
    let holder = Holder::of(bed.host(1), web, &issue);

    let site = project(bed, "site", "init: true", "");
    let file = site.path("jaco.yaml");
    let route = |domain: &str| {
        let route = format!("{{domain: {domain}, service: web, port: 80, tls: off}}");
        let text = format!("deployment: site\nroutes: [{route}]\n");
        site.write("jaco.yaml", &text).unwrap();
    };

    route("other.test");
    assert_eq!(holder.refused(&["apply", &file]), "permission_denied");
    route("www.site.test");
    holder.can(&["apply", &file]);
}

/// Asserts that an escape sequence in a message of the engine does not reach the terminal.
fn assert_escapes_are_not_printed(bed: &Bed) {
    let host = bed.host(1);
    let escape = project(bed, "escape", r#"user: "a\e[31mb""#, "");
    host.jaco_json(&["apply", &escape.path("jaco.yaml"), "--no-wait"])
        .unwrap();

    let why = || host.jaco_text(&["why", "escape/web"]).unwrap_or_default();
    poll_until(SOON, "the reason is shown", || why().contains("[31mb")).unwrap();
    assert!(!why().contains('\u{1b}'));
}

/// Asserts that the cluster accepts a write and that its daemons use little memory.
fn assert_healthy(bed: &Bed, number: usize) {
    let scale = format!("web/web={}", 1 + number % 2);
    bed.host(1 + number % 2)
        .jaco_text(&["scale", &scale])
        .unwrap();
    for host in bed.hosts() {
        let Some(pid) = host.daemon().pid() else {
            continue;
        };
        let mib = memory_of(pid, "VmRSS").unwrap() >> 20;
        assert!(mib < 250, "{} holds {mib} MiB", host.name());
    }
}

#[test]
fn token_rights_are_enforced() {
    let bed = bed("rights", 2);
    bed.form_cluster().unwrap();
    let host = bed.host(1);
    let web = Project::new("web").unwrap();
    deploy_web(&bed, &web, 1);
    apply(host, &web);
    let dev = Holder::of(host, &web, &["--all", "--name", "dev"]);
    // The token cannot issue tokens, add members or remove nodes.
    for words in [
        &[
            "token",
            "issue",
            "--all",
            "--name",
            "root",
            "--allow-privileged",
        ][..],
        &["token", "revoke", "bootstrap"],
        &["node", "issue-join-token"],
        &["node", "remove", "node-2", "--force"],
        &["node", "drain", "node-2", "--no-wait"],
        &["token", "list"],
    ] {
        assert_eq!(dev.refused(words), "permission_denied", "{words:?}");
    }
    assert_healthy(&bed, 0);
    // The token cannot get host access through any compose key.
    for (number, (service, rest, code)) in [
        ("volumes: [\"/opt:/host\"]", "", "permission_denied"),
        ("cap_add: [SYS_ADMIN]", "", "permission_denied"),
        ("pid: host", "", "permission_denied"),
        ("devices: [\"/dev/null\"]", "", "permission_denied"),
        (
            "volumes: [\"v:/v\"]",
            "volumes: {v: {driver_opts: {type: none, o: bind, device: /opt}}}",
            "permission_denied",
        ),
        (
            "volumes: [\"/:/host\"], labels: {jaco.io/allow-privileged: \"true\"}",
            "",
            "permission_denied",
        ),
        (
            "volumes: [\"/var/run/docker.sock:/s\"]",
            "",
            "validation_failed",
        ),
        ("privileged: true", "", "validation_failed"),
        ("ports: [\"253:53/udp\"]", "", "reserved_port"),
        (
            "deploy: {replicas: 4294967295}, network_mode: none",
            "",
            "validation_failed",
        ),
        (
            &format!("networks: [{}]", "n".repeat(300)),
            &format!("networks: {{{}: {{}}}}", "n".repeat(300)),
            "validation_failed",
        ),
    ]
    .into_iter()
    .enumerate()
    {
        let attack = project(&bed, "pwn", service, rest);
        let output = host
            .jaco(&dev.words(&["apply", &attack.path("jaco.yaml")]))
            .unwrap();
        let printed = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(
            !output.status.success() && printed.contains(code),
            "{service}: {printed}"
        );
        assert_healthy(&bed, number);
    }
    assert_eq!(
        dev.refused(&["scale", "web/web=4294967295"]),
        "validation_failed"
    );
    assert_healthy(&bed, 1);
    // A token with the right can, and the node checks it again.
    let ops = Holder::of(host, &web, &["--all", "--name", "ops", "--allow-host"]);
    let bind = project(&bed, "bind", "volumes: [\"/opt:/host:ro\"]", "");
    ops.can(&["apply", &bind.path("jaco.yaml"), "--wait"]);
    assert_eq!(dev.refused(&["scale", "bind/web=2"]), "permission_denied");
    dev.can(&["restart", "bind"]);
    // A scoped token neither sees nor changes other deployments.
    let scoped = Holder::of(host, &web, &["--name", "scoped", "--deployment", "bind"]);
    let seen = scoped.can(&["get", "deployments"]).to_string();
    assert!(
        seen.contains("bind") && !seen.contains("\"name\":\"web\""),
        "{seen}"
    );
    assert_eq!(scoped.refused(&["scale", "web/web=1"]), "permission_denied");
    assert_domains_are_limited(&bed, &web);
    assert_escapes_are_not_printed(&bed);
    let reader = Holder::of(
        host,
        &web,
        &["--all", "--name", "reader", "--role", "read", "--ttl", "1d"],
    );
    reader.can(&["status"]);
    assert_eq!(reader.refused(&["restart", "web"]), "permission_denied");
    assert_eq!(
        reader.refused(&["get", "deployment", "web", "--show-secrets"]),
        "permission_denied"
    );
    let audit = host.jaco_json(&["audit"]).unwrap().to_string();
    for word in ["token_issue", "\"uid\":\"0\"", "\"user\":\"root\""] {
        assert!(audit.contains(word), "{word}");
    }

    // The gate refuses the first call, and the service refuses the second.
    poll_until(SOON, "the refusals are audited", || {
        let events = host
            .jaco_text(&["audit", "--type", "call_refused"])
            .unwrap();
        events.contains("Token/Issue") && events.contains("Deploy/Apply")
    })
    .unwrap();
    assert_commands_end_with_their_token(&bed, &web);
}

/// Runs a command through each node, so that one of them forwards it.
fn assert_commands_end_with_their_token(bed: &Bed, web: &Project) {
    let sleepers = || {
        let processes = bed
            .host(1)
            .jaco_text(&["exec", "web/web", "--", "ps"])
            .unwrap();
        processes
            .lines()
            .filter(|line| line.ends_with(" sleep 600"))
            .count()
    };

    for host in bed.hosts() {
        let holder = Holder::of(host, web, &["--all", "--name", "shell"]);
        let mut words = holder.words(&["exec", "web/web"]);
        words.extend([
            "--",
            "sh",
            "-c",
            "trap '' HUP TERM; (sleep 600 &); setsid sleep 600 & wait",
        ]);

        std::thread::scope(|scope| {
            let command = scope.spawn(|| host.jaco_text(&words));
            poll_until(SOON, "the command runs", || sleepers() == 2).unwrap();

            host.jaco_text(&["token", "revoke", "shell"]).unwrap();
            command.join().unwrap().unwrap_err();
            poll_until(SOON, "the command is killed", || sleepers() == 0).unwrap();
        });
    }
}

#[test]
fn values_are_redacted_and_showing_them_is_audited() {
    let bed = bed("redact", 1);
    bed.form_cluster().unwrap();
    let host = bed.host(1);
    let hidden = project(
        &bed,
        "web",
        "environment: {DB_PASSWORD: hunter2hunter2}",
        "",
    );
    apply(host, &hidden);
    let shown = host
        .jaco_json(&["get", "deployment", "web"])
        .unwrap()
        .to_string();
    assert!(!shown.contains("hunter2"), "{shown}");
    let asked = host
        .jaco_json(&["get", "deployment", "web", "--show-secrets"])
        .unwrap();
    assert!(asked.to_string().contains("hunter2hunter2"));
    let audit = host
        .jaco_json(&["audit", "--type", "secrets_shown"])
        .unwrap();
    assert_eq!(audit["events"].as_array().unwrap().len(), 1);
    // Neither private keys nor secrets are stored unencrypted.
    let data = host.daemon().data();
    let needle = Command::new("grep")
        .args(["-rlaE", "hunter2hunter2|PRIVATE KEY"])
        .arg(&data)
        .output()
        .unwrap();
    assert_eq!(String::from_utf8_lossy(&needle.stdout), "");
    let format = "{{.HostConfig.PidsLimit}} {{.HostConfig.CapDrop}} \
                  {{index .HostConfig.LogConfig.Config \"max-size\"}}";
    let limits = host.docker_text(&["inspect", "web-web-1", "--format", format]);
    assert_eq!(limits.unwrap().trim(), "4096 [NET_RAW] 10m");
    // The daemon does not start with a state key that other users can read.
    host.stop_daemon().unwrap();
    let key = host.daemon().state_key();
    let mode = |mode: &str| {
        let changed = Command::new("chmod").arg(mode).arg(&key).status();
        assert!(changed.unwrap().success());
    };
    mode("0644");
    assert!(host.start_daemon().is_err());
    mode("0600");
    host.start_daemon().unwrap();
    poll_until(SOON, "it is back", || replicas(host, "web", "running") == 1).unwrap();
}

#[test]
fn unauthenticated_load_does_not_exhaust_the_daemon() {
    let bed = bed("hostile", 2);
    bed.form_cluster().unwrap();
    let (host, web) = (bed.host(1), Project::new("web").unwrap());
    deploy_web(&bed, &web, 1);
    apply(host, &web);
    let dev = Holder::of(host, &web, &["--all", "--name", "dev"]);
    let before = host.jaco_json(&["cluster", "status"]).unwrap()["raft_term"].clone();
    // Open idle connections from the switch, which is not a member.
    let address = host.address();
    let silent = bed.switch().enter(|| {
        let dial = |port: u16| TcpStream::connect_timeout(&(address, port).into(), SOON).ok();
        let ports = [7000u16, 7001, 80]
            .into_iter()
            .flat_map(|port| (0..400).map(move |_| port));
        ports.filter_map(dial).collect::<Vec<_>>()
    });
    let mut silent = silent.unwrap();
    assert!(silent.len() > 1_000);
    for _ in 0..3 {
        dev.can(&["status"]);
        let page = bed
            .host(2)
            .http_get("web.example.com", &format!("{address}:80"), "/");
        assert_eq!(page.unwrap().status, 200);
    }
    assert_healthy(&bed, 0);
    // The oldest connections were closed.
    silent[0]
        .set_read_timeout(Some(Duration::from_secs(10)))
        .unwrap();
    assert_matches!(silent[0].read(&mut [0; 1]), Ok(0) | Err(_));
    drop(silent);
    // Repeated failed logins produce one audit event.
    for _ in 0..40 {
        let wrong = Holder {
            host,
            flags: dev.flags.clone().map(|flag| match flag.len() {
                64 => "00".repeat(32),
                _ => flag,
            }),
        };
        assert_eq!(wrong.refused(&["status"]), "token_invalid");
    }
    dev.can(&["status"]);
    let message = host
        .jaco_json(&["audit", "--type", "login_failed"])
        .unwrap();
    assert_eq!(message["events"].as_array().unwrap().len(), 1, "{message}");
    let after = host.jaco_json(&["cluster", "status"]).unwrap()["raft_term"].clone();
    assert_eq!(before, after, "there was an election");
    assert_healthy(&bed, 1);
}

#[test]
fn removed_member_is_rejected_immediately() {
    let bed = bed("removed", 3);
    bed.form_cluster().unwrap();
    let host = bed.host(1);

    let project = Project::new("removed").unwrap();
    let compose = format!(
        "x-agent: &agent {{image: '{}', init: true, deploy: {{mode: global}}}}\n\
         services: {{a: *agent, b: *agent}}\n",
        bed.image("sleep:1")
    );
    project.write("compose.yaml", &compose).unwrap();
    project.write("jaco.yaml", "deployment: agents\n").unwrap();
    apply(host, &project);

    // The node is frozen during its removal, and resumes with its connections still open.
    bed.host(3).daemon().pause().unwrap();
    poll_until(SOON * 3, "it is unreachable", || {
        let nodes = host.jaco_json(&["node", "list"]).unwrap_or_default();
        nodes.to_string().contains("unreachable")
    })
    .unwrap();
    host.jaco_text(&["node", "remove", "node-3", "--force"])
        .unwrap();
    let members = || {
        host.jaco_json(&["cluster", "status"]).unwrap()["nodes"]
            .as_array()
            .unwrap()
            .len()
    };
    assert_eq!(members(), 2);
    bed.host(3).daemon().resume().unwrap();

    // Writes through its local socket have no effect. The error depends on how far the node has
    // got with leaving, and has no code while the daemon restarts.
    let write = ["token", "issue", "--name", "ghost", "--role", "admin"];
    let error = refusal(bed.host(3), &write);
    let is_expected = match error["code"].as_str() {
        Some(code) => matches!(
            code,
            "no_leader" | "quorum_lost" | "outcome_unknown" | "cluster_uninitialized"
        ),
        None => error["hint"].to_string().contains("jacod is running"),
    };
    assert!(is_expected, "{error}");
    let tokens = host.jaco_json(&["token", "list"]).unwrap().to_string();
    assert!(!tokens.contains("ghost"), "{tokens}");

    // The other members no longer replicate to it, so it must detect its removal by itself.
    poll_until(SOON, "it has left", || {
        let status = bed.host(3).jaco_json(&["cluster", "status"]);
        status.is_ok_and(|status| status["initialized"] == false)
    })
    .unwrap();
    let error = refusal(bed.host(3), &write);
    assert_eq!(error["code"], "cluster_uninitialized", "{error}");

    // Its own state still had the replicas, which must not be started again.
    let left = bed.host(3).docker_text(&["ps", "--all", "--quiet"]);
    assert_eq!(left.unwrap(), "");
}
