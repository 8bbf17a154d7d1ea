//! Applies the commands that the core's tests leave out. They are JSON, so that this file compiles
//! with every release. A release may reject any of them: its answer is what gets recorded.

use std::time::Duration;

use jaco_core::cluster::apply;
use jaco_core::hash::sha256_hex;
use jaco_core::manifest::parse;
use jaco_testkit::builders::{Cluster, bundle, capacity, deployment, node_report, service};
use serde_json::{Value, from_value, json};

/// Authors. Any other is the hash of a token.
const SOCKET: &str = "socket";
const MEMBER: &str = "member";

fn main() {
    let mut scenarios: Vec<(&str, fn(&mut Script))> = vec![
        ("incidents", incidents),
        ("findings", findings),
        ("annotations", annotations),
        ("junk in bundles", junk_in_bundles),
        ("junk in names", junk_in_names),
    ];
    if env!("CARGO_PKG_VERSION") != "0.1.0" {
        scenarios.push(("settings", settings));
        scenarios.push(("sessions", sessions));
        scenarios.push(("sources", sources));
        scenarios.push(("variables", variables));
        scenarios.push(("rehearsals", rehearsals));
        scenarios.push(("rights", rights));
        scenarios.push(("change of format", change_of_format));
    }

    for (name, scenario) in scenarios {
        // The capture names its file after the thread.
        let thread = std::thread::Builder::new().name(format!("scenario: {name}"));
        let running = thread.spawn(move || scenario(&mut Script(Cluster::of(1))));
        running.unwrap().join().unwrap();
    }
}

struct Script(Cluster);

impl Script {
    fn write(&mut self, author: &str, command: Value) {
        let author = match author {
            SOCKET => json!({"local": {"node": "n1", "uid": 0, "user": "root"}}),
            MEMBER => json!({"member": "n1"}),
            hash => json!({"token": hash}),
        };
        self.wait(1);

        let proposal =
            json!({"at": self.0.now, "identity": "script", "author": author, "command": command});
        let entry = json!({"index": self.0.state.index + 1, "proposal": proposal});
        let _ = apply(&mut self.0.state, &from_value(entry).unwrap());
    }

    fn wait(&mut self, seconds: u64) {
        self.0.now = self.0.now + Duration::from_secs(seconds);
    }

    fn run(&mut self) {
        for _ in 0..5 {
            self.0.schedule();
            self.0.obey();
            self.wait(10);
        }
    }

    fn restart(&mut self, author: &str, deployment: &str, service: &str) {
        let restart = json!({"deployment": deployment, "service": service});
        self.write(author, json!({"restart": restart}));
    }

    fn extension(&mut self, author: &str, deployment: &str, payload: Value) {
        self.restart(author, deployment, &format!("@extension:{payload}"));
    }

    fn deploy(&mut self, author: &str, tag: usize, variables: Value) {
        let compose = json!({"services": {"web": {"image": format!("web:{tag}")}}});
        let routes = "routes: [{domain: shop.test, service: web, port: 80}]";
        self.deploy_files(author, routes, compose, variables);
    }

    fn deploy_files(&mut self, author: &str, settings: &str, compose: Value, variables: Value) {
        let mut bundle = bundle();
        bundle.jaco = format!("deployment: shop\n{settings}");
        bundle.compose = compose.to_string();
        let spec = parse(&bundle).unwrap();
        bundle.variables = from_value(variables).unwrap();

        let command = json!({"bundle": bundle, "spec": spec, "privileged": false});
        self.write(author, json!({"apply": command}));
    }

    fn scale(&mut self, replicas: u32) {
        let scale = json!({"deployment": "shop", "service": "web", "replicas": replicas});
        self.write(SOCKET, json!({"scale": scale}));
    }

    fn issue_token(&mut self, name: &str, role: &str, deployments: Value) {
        let token = json!({"hash": name, "name": name, "role": role, "deployments": deployments});
        self.write(SOCKET, json!({"token_issue": token}));
    }

    fn revoke_token(&mut self, name: &str) {
        let revoke = json!({"name": name, "force": false});
        self.write(SOCKET, json!({"token_revoke": revoke}));
    }

    fn expose(&mut self, allow: &[&str], sign_on: Value) {
        let exposure =
            json!({"domain": "ops.test", "allow": allow, "console": true, "sign_on": sign_on});
        self.extension(SOCKET, "", json!({"expose": exposure}));
    }

    /// Issues a link, and opens a session whose cookie and token have the hash `person`.
    fn open_session(&mut self, issuer: &str, person: &str) {
        let hash = sha256_hex(person.as_bytes());
        let link = json!({"hash": hash, "person": person, "role": "admin"});

        self.extension(issuer, "", json!({"issue_link": link}));
        self.log_in(json!({"link": hash}), person);
    }

    fn log_in(&mut self, proof: Value, hash: &str) {
        let session = json!({"salt": "salt", "token_hash": hash});
        let login = json!({"proof": proof, "cookie_hash": hash, "session": session});
        self.extension(MEMBER, "", json!({"log_in": login}));
    }

    fn set_secret(&mut self, author: &str, name: &str, hash: &str) {
        let file = json!({"kind": "secret", "name": name, "hash": hash, "size": 2});
        self.write(author, json!({"file_set": file}));
    }

    fn report_version(&mut self, version: &str) {
        let mut report = node_report("n1", capacity());
        report.version = version.to_owned();

        let report = json!({"node": "n1", "report": report});
        self.write(MEMBER, json!({"node_report": report}));
    }

    /// Applies a commit as the source of `shop`, which the last entry must have changed.
    fn apply_commit(&mut self, tag: usize) {
        let poll = json!({"step": self.0.state.index, "fingerprint": "f", "notices": ["notice"]});
        let commit = json!({"id": format!("commit{tag}"), "dirty": false});
        let variables = json!({"jaco=source": poll.to_string(), "jaco=commit": commit.to_string()});
        self.deploy("git:shop", tag, variables);
    }
}

fn settings(script: &mut Script) {
    for is_on in [true, true, false, true] {
        script.extension(SOCKET, "", json!({"keep_history": is_on}));
    }

    script.extension(SOCKET, "", json!({"expose": null}));
    for allow in ["192.0.2.0/24", "192.0.2.0/24", "junk", "192.0.2.1"] {
        script.expose(&[allow], Value::Null);
    }
    script.write(SOCKET, json!({"rollback": {"deployment": "jaco_api"}}));
    script.extension(SOCKET, "", json!({"expose": null}));
    script.run();

    script.expose(&[], Value::Null);
    script.write(SOCKET, json!({"delete": {"deployment": "jaco_api"}}));

    let restart = json!({"deployment": "", "service": r#"@extension:{"keep_history":false}"#});
    let retried = json!({"once": {"id": "write", "command": {"restart": restart}}});
    script.write(SOCKET, retried.clone());
    script.write(SOCKET, retried);
}

fn sessions(script: &mut Script) {
    script.issue_token("ci", "deploy", json!(["shop"]));
    script.open_session("ci", "too early");
    script.expose(&[], Value::Null);
    script.open_session(SOCKET, "root (admin)");
    let logout = json!({"log_out": {"cookie_hash": "root (admin)"}});
    script.extension(MEMBER, "", logout);

    // A session issues a link, and then the token behind all of them is revoked. Version 0.2.0 ends
    // sessions in the order of their hashes, so it misses `abe`, which comes before its issuer.
    script.open_session("ci", "ann");
    script.log_in(json!({"link": sha256_hex(b"ann")}), "reused");
    script.open_session("ann", "bob");
    script.open_session("bob", "eve");
    script.open_session("ann", "abe");
    script.deploy("eve", 1, json!({}));
    script.revoke_token("ci");
    for person in ["ann", "bob", "eve", "abe"] {
        script.restart(person, "shop", "web");
    }
    script.open_session("abe", "joe");
    script.restart("joe", "shop", "web");

    // A session outlasts the lifetime of its token.
    let brief = json!({"hash": "brief", "name": "brief", "ttl": Duration::from_secs(600)});
    script.write(SOCKET, json!({"token_issue": brief}));
    script.open_session("brief", "kim");
    script.wait(700);
    script.restart("kim", "shop", "web");

    script.issue_token("staff", "read", Value::Null);
    let sign_on = json!({
        "url": "https://shop.test/auth",
        "user_header": "X-User",
        "groups_header": "X-Groups",
        "groups": [["staff", "staff"]],
    });
    script.expose(&[], sign_on);
    for (number, token) in ["staff"; 9].iter().chain(&["ci"]).enumerate() {
        let proof = json!({"sign_on": {"person": "lee", "token": token}});
        script.log_in(proof, &format!("lee{number}"));
    }
    script.revoke_token("lee (via staff)");

    script.wait(13 * 3_600);
    script.open_session("staff", "max");
}

fn sources(script: &mut Script) {
    let source = json!({
        "url": "https://git.test/shop",
        "branch": "main",
        "path": "",
        "every": Duration::from_secs(60),
        "username": "git",
        "host_keys": "",
        "allow_host": false,
    });
    let add = json!({"add_source": {"source": source, "credential": ["blob", 8]}});
    let steer = |action: &str| json!({"steer_source": action});
    script.extension(SOCKET, "shop", json!({"add_source": {"source": source}}));
    script.extension(SOCKET, "shop", add.clone());

    for outcome in [
        json!({"Err": {"unreachable": "timed out"}}),
        json!({"Err": {"unreachable": "refused"}}),
        json!({"Err": {"awaits_image": "web:1"}}),
        json!({"Err": {"rejected": {"commit": "commit0", "reason": "invalid"}}}),
        json!({"Ok": "commit0"}),
    ] {
        let poll = json!({"step": script.0.state.index, "outcome": outcome});
        script.extension(MEMBER, "shop", json!({"source_polled": poll}));
    }
    script.apply_commit(1);
    script.run();

    // One apply is stale, and one names no poll.
    script.apply_commit(2);
    script.deploy("git:shop", 2, json!({}));

    let drifts: [fn(&mut Script); 5] = [
        |script| script.restart(SOCKET, "shop", r#"@update:"abort""#),
        |script| script.scale(2),
        |script| script.restart(SOCKET, "shop", "web"),
        |script| script.deploy(SOCKET, 9, json!({})),
        |script| script.write(SOCKET, json!({"rollback": {"deployment": "shop"}})),
    ];
    for (tag, drift) in (2..).zip(drifts) {
        script.extension(SOCKET, "shop", steer("sync"));
        script.apply_commit(tag);
        drift(script);
        script.run();
    }

    for action in ["resume", "pause", "remove", "sync"] {
        script.extension(SOCKET, "shop", steer(action));
    }
    script.extension(SOCKET, "shop", add);
    script.revoke_token("git:shop");
    script.write(SOCKET, json!({"delete": {"deployment": "shop"}}));
}

fn variables(script: &mut Script) {
    script.issue_token("ci", "deploy", json!(["shop"]));

    for (name, hash) in [
        ("variables/shop@", "first"),
        ("variables/shop@", "stale"),
        ("variables/shop@first", "second"),
        ("variables/shop@second", &sha256_hex(b"{}")),
        ("variables/shop@", "third"),
        ("variables/shop.preview@", "first"),
        ("variables/other@", "first"),
        ("variables/shop", "first"),
        ("variables/@", "first"),
    ] {
        script.set_secret("ci", name, hash);
        script.set_secret(SOCKET, name, hash);
    }

    script.write("ci", json!({"show_secrets": {"deployment": "shop"}}));
    let file = json!({"kind": "secret", "name": "variables/shop"});
    script.write(SOCKET, json!({"file_remove": file}));
}

fn rehearsals(script: &mut Script) {
    script.deploy(SOCKET, 1, json!({}));

    for number in 1..6 {
        let opening = json!({"instance": number, "is_new": true, "transfers": []});
        let mut bundle = json!(bundle());
        bundle["variables"] = json!({"jaco=preview": opening.to_string()});

        let name = format!("shop.rehearsal-{number}");
        let spec = deployment(&name, [("web", service(1, "new"))]);
        let command = json!({"bundle": bundle, "spec": spec, "privileged": false});
        script.write(SOCKET, json!({"apply": command}));
    }
    script.run();

    script.write(
        SOCKET,
        json!({"delete": {"deployment": "shop.rehearsal-1"}}),
    );
    for _ in 0..2 {
        script.wait(7 * 3_600);
        script.extension(MEMBER, "", json!("expire_previews"));
        script.run();
    }
}

/// Sends commands from every kind of author, in both state formats.
fn rights(script: &mut Script) {
    script.report_version("0.1.0");
    script.deploy(SOCKET, 1, json!({}));
    script.issue_token("reader", "read", Value::Null);
    script.issue_token("ci", "deploy", json!(["shop"]));

    for version in ["0.1.0", "0.2.0"] {
        script.report_version(version);
        script.issue_token("domains", "deploy", json!(["shop", "domain:*.test"]));
        script.issue_token("previews", "deploy", json!(["previews:shop"]));
        script.issue_token("unknown", "deploy", json!(["later:shop"]));
        script.issue_token("empty", "deploy", json!(["domain:", "previews:"]));

        for author in ["reader", "ci", "domains", "previews", MEMBER, SOCKET] {
            for service in [
                r#"@extension:"expire_previews""#,
                r#"@extension:{"keep_history":true}"#,
                r#"@extension:{"steer_source":"pause"}"#,
                r#"@extension:{"steer_source":"remove"}"#,
                r#"@extension:{"log_out":{"cookie_hash":"ann"}}"#,
                r#"@extension:{"issue_link":{"hash":"short","role":"read"}}"#,
                r#"@extension:"later""#,
                r#"@update:"promote""#,
                r#"@images:{"revision":1,"step":{"checked":{}}}"#,
                r#"@images:{"revision":1,"step":"later"}"#,
            ] {
                script.restart(author, "shop", service);
            }
            script.set_secret(author, "variables/shop@", "first");
        }
    }
}

fn change_of_format(script: &mut Script) {
    script.report_version("0.1.0");
    findings(script);
    junk_in_bundles(script);

    // A rejected command must not change the format.
    script.report_version("0.2.0");
    script.restart(SOCKET, "shop", "@extension:junk");
    script.set_secret(SOCKET, "plain", "first");
    script.set_secret(SOCKET, "variables/shop@", "first");
    script.scale(3);
    script.run();
}

fn incidents(script: &mut Script) {
    for (number, (kind, subject)) in (0..).zip([
        ("crash_loop", "route shop.test"),
        ("rollout_failed", "outdated web:1"),
        ("rollout_failed", "unchecked web:1"),
        ("rollout_failed", "source of shop"),
        ("rollout_failed", "drift of shop"),
        ("replica_given_up", "later shop"),
    ]) {
        let topic = json!({"kind": kind, "subject": subject});
        let incident = json!({"topic": topic, "problem": "", "advice": "", "at": script.0.now});
        let change = json!({"begun": [incident], "over": [number]});
        script.write(MEMBER, json!({"incidents": change}));
    }
}

fn findings(script: &mut Script) {
    let compose = json!({
        "services": {"web": {"image": "web", "volumes": ["data:/data"]}},
        "volumes": {"data": {}},
    });
    script.deploy_files(SOCKET, "", compose, json!({}));
    script.run();

    for finding in [
        json!("volume_missing"),
        json!("volume_returned"),
        json!("standby_damaged"),
        json!("unguarded"),
        json!("backups_gone"),
        json!({"backups_removed": 2}),
        json!({"inexact": "a file changed"}),
    ] {
        let reason = format!("jaco.finding:{finding}");
        let failed = json!({"volumes": ["jaco_shop_data"], "kind": "backup", "reason": reason});
        let report = json!({"node": "n1", "deployment": "shop", "event": {"failed": failed}});
        script.write(MEMBER, json!({"volume_copies": {"report": report}}));
    }
}

fn annotations(script: &mut Script) {
    for (tag, (key, value)) in (1..).zip([
        ("jaco=commit", json!({"id": "commit1", "dirty": true})),
        ("jaco=expected-revision", json!(1)),
        ("jaco=expected-revision", json!(1)),
        (
            "jaco=promoted-images",
            json!({"web": {"index": "sha256:1"}}),
        ),
        ("jaco=secret-values", json!(["password"])),
        ("jaco=placeholders", json!(true)),
        ("jaco=reopen", json!(true)),
    ]) {
        script.deploy(SOCKET, tag, json!({key: value.to_string()}));
    }
}

/// Applies bundles in which a client has set the keys that belong to the cluster.
fn junk_in_bundles(script: &mut Script) {
    let hook = json!({"service": "web", "kind": "later", "step": 0, "spec_hash": "", "number": 1});
    let unknown_hook = json!({"hooks": [hook], "canaries": {"web": 50}}).to_string();

    for (tag, (key, value)) in (1..).zip([
        ("jaco=update", "junk"),
        ("jaco=update", &unknown_hook),
        ("jaco=update", r#"{"canaries":{"web":50},"later":1}"#),
        ("jaco=tags", "junk"),
        ("jaco=tags", r#"{"tags":{},"skipped":["a"],"later":1}"#),
        ("jaco=source", "junk"),
        ("jaco=preview", "junk"),
        ("jaco=later", "junk"),
        ("jaco=update", "junk"),
    ]) {
        script.deploy(SOCKET, tag, json!({key: value}));
        script.run();
        script.deploy(SOCKET, tag, json!({}));

        if key == "jaco=update" {
            script.restart(SOCKET, "shop", r#"@update:"promote""#);
            script.scale(2);
            script.restart(SOCKET, "shop", "web");
            script.restart(SOCKET, "shop", r#"@update:"abort""#);
            script.write(SOCKET, json!({"rollback": {"deployment": "shop"}}));
        }
    }
}

fn junk_in_names(script: &mut Script) {
    script.deploy(SOCKET, 1, json!({}));

    for prefix in [
        "@extension:",
        "@update:",
        "@images:",
        "@later:",
        "web@verify",
    ] {
        for payload in ["", "1", "null", "{}", r#""later""#] {
            script.restart(SOCKET, "shop", &format!("{prefix}{payload}"));
        }
    }
    for name in ["variables/", "variables/shop"] {
        script.set_secret(SOCKET, name, "first");
    }
}
