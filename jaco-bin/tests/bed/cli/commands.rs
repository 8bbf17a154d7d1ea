//! The command line against a real daemon and engine: its effects and its output.

use std::net::TcpListener;
use std::process::Command;

use jaco_testkit::bed::http::Request;
use jaco_testkit::bed::{Bed, Host, SOON, poll_until};
use jaco_testkit::collector::collect;
use jaco_testkit::project::Project;
use serde_json::{Value, json};

use super::guides::ci_guide_deploys_with_one_secret;
use crate::support::console::Console;
use crate::support::{apply, bed, builder, deploy_web, refusal, replicas};

#[test]
fn commands_work_on_one_host() {
    let bed = bed("commands", 1);
    bed.start_daemons().unwrap();
    calls_fail_before_the_cluster_is_initialized(bed.host(1));

    bed.form_cluster().unwrap();
    rejected_commands_report_their_code_and_change_nothing(&bed);
    // This expects to have the only deployment.
    console_and_shell_completion_show_the_cluster(&bed);
    deploy_applies_a_folder_and_prints_its_url(&bed);
    ci_guide_deploys_with_one_secret(&bed);
    remote_callers_need_a_valid_token(&bed);
}

fn console_and_shell_completion_show_the_cluster(bed: &Bed) {
    let host = bed.host(1);
    let project = Project::new("console").unwrap();
    deploy_web(bed, &project, 1);
    apply(host, &project);
    check_console_rights(host, &project);
    check_shell_completion(host);
}

/// Returns the flags for remote access with a token and the cluster's CA.
fn remote_flags(host: &Host, project: &Project, token: &str) -> Vec<String> {
    let node = std::fs::read(host.daemon().data().join("node.json")).unwrap();
    let node: Value = serde_json::from_slice(&node).unwrap();
    let ca = node["ca_cert"].as_str().unwrap();
    project.write("ca.pem", ca).unwrap();
    let server = format!("{}:7000", host.address());
    let ca = project.path("ca.pem");
    let flags = ["--server", &server, "--ca-cert", &ca, "--token", token];
    flags.map(str::to_owned).to_vec()
}

fn check_shell_completion(host: &Host) {
    let completed = |line: &str| {
        let script = format!(
            "source <(jaco completion bash); COMP_WORDS=({line}); \
             COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1)); \
             _clap_complete_jaco jaco \"${{COMP_WORDS[-1]}}\"; echo \"${{COMPREPLY[*]}}\""
        );
        let answer = host.run(Command::new("bash").args(["-c", &script]));
        let answer = String::from_utf8(answer.unwrap().stdout).unwrap();
        answer.trim().replace('\u{b}', " ")
    };
    for (line, expected) in [
        ("jaco stat", "status"),
        ("jaco status w", "web web/web"),
        ("jaco scale w", "web/web="),
        ("jaco exec web/", "web/web"),
        ("jaco get route w", "web.example.com"),
        ("jaco node drain n", "node-1"),
        ("jaco --socket /nowhere node drain n", ""),
        ("jaco explain reserved", "reserved_port"),
    ] {
        assert_eq!(completed(line), expected, "{line}");
    }
}

fn check_console_rights(host: &Host, project: &Project) {
    let console = Console::open(host, &[]);
    let page = Request::get(&console.address, &console.path);
    let answer = console.send(&page);
    assert_eq!(answer.status, 200);
    assert!(answer.text().contains("main.js"), "{answer:?}");
    let policy = answer.header("content-security-policy").unwrap();
    assert!(policy.starts_with("default-src 'none'"), "{policy}");
    assert_eq!(console.read("status")["replicas"][0]["state"], "running");
    assert_eq!(console.read("top")["nodes"][0]["hostname"], "node-1");
    assert_eq!(console.read("rights")["role"], "admin");

    let wrong_path = Request::get(&console.address, "/0123/api/status");
    let wrong_host = Request::get("evil.example", &console.path);
    let wrong_origin = page.clone().header("Origin", "http://evil.example");
    let refused = [&wrong_path, &wrong_host, &wrong_origin].map(|it| console.send(it).status);
    assert_eq!(refused, [404, 403, 403]);

    let scale = |replicas: u32| {
        let (deployment, service) = ("web", "web");
        json!({"action": "scale", "deployment": deployment, "service": service,
            "replicas": replicas})
    };
    // Repeating an earlier change after a different one must not be deduplicated.
    for count in [2, 1, 2] {
        let answer = console.send(&console.change(&scale(count)));
        assert_eq!(answer.status, 200, "{answer:?}");
        let has_scaled = || replicas(host, "web", "running") == count as usize;
        poll_until(SOON, "the console has scaled", has_scaled).unwrap();
    }

    let issue = [
        "token", "issue", "--all", "--name", "looker", "--role", "read",
    ];
    let issued = host.jaco_json(&issue).unwrap();
    let flags = remote_flags(host, project, issued["token"].as_str().unwrap());
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let console = Console::open(host, &flags);
    assert_eq!(console.read("rights")["role"], "read");
    assert_eq!(console.read("status")["deployments"][0]["name"], "web");
    let answer = console.send(&console.change(&scale(3)));
    assert_eq!(answer.status, 403, "{answer:?}");
    assert!(answer.text().contains("permission_denied"), "{answer:?}");
}

fn calls_fail_before_the_cluster_is_initialized(host: &Host) {
    for words in [
        &["node", "list"][..],
        &["status"],
        &["token", "list"],
        &["audit"],
    ] {
        let answer = refusal(host, words);
        assert_eq!(
            answer["code"], "cluster_uninitialized",
            "{words:?}: {answer}"
        );
        let hint = answer["hint"].as_str().unwrap();
        assert!(
            hint.contains("cluster init") && hint.contains("node join"),
            "{hint}"
        );
    }
}

fn rejected_commands_report_their_code_and_change_nothing(bed: &Bed) {
    let host = bed.host(1);
    let cases: &[(&[&str], &str)] = &[
        (&["cluster", "init"], "cluster_already_initialized"),
        (&["delete", "nothing"], "deployment_not_found"),
        (&["rollback", "nothing"], "deployment_not_found"),
        (&["history", "nothing"], "deployment_not_found"),
        (&["get", "replica", "nothing"], "replica_not_found"),
        (&["get", "route", "nothing.example"], "route_not_found"),
        (&["node", "remove", "nothing"], "node_not_found"),
        (&["node", "remove", "node-1"], "validation_failed"),
        (&["token", "revoke", "nobody"], "token_invalid"),
        (&["token", "revoke", "bootstrap"], "validation_failed"),
        (
            &["token", "issue", "--all", "--name", "bootstrap"],
            "validation_failed",
        ),
        (&["audit", "--type", "nonsense"], "validation_failed"),
        (&["audit", "--since", "03/04/2026"], "validation_failed"),
        (&["logs", "nothing/web"], "deployment_not_found"),
        (&["explain", "nonsense"], "validation_failed"),
    ];
    for (words, code) in cases {
        let answer = refusal(host, words);
        assert_eq!(answer["code"], *code, "{words:?}: {answer}");
        assert!(!answer["hint"].as_str().unwrap().is_empty(), "{words:?}");
    }
    let page = host.jaco_text(&["explain", "reserved_port"]).unwrap();
    assert!(page.contains("reserved_port"), "{page}");
    let unreachable = host.jaco(&["status", "--socket", "/nowhere.sock"]).unwrap();
    assert_eq!(unreachable.status.code(), Some(3));
    let usage = host.jaco(&["scale", "web"]).unwrap();
    assert_eq!(usage.status.code(), Some(2));
}

fn remote_callers_need_a_valid_token(bed: &Bed) {
    let host = bed.host(1);
    let issued = host
        .jaco_json(&["token", "issue", "--all", "--name", "dev"])
        .unwrap();
    let token = issued["token"].as_str().unwrap().to_owned();
    let project = Project::new("remote").unwrap();
    let remote = |token: &str, words: &[&'static str]| -> Vec<String> {
        let words = words.iter().map(|word| (*word).to_owned());
        words.chain(remote_flags(host, &project, token)).collect()
    };
    let call = |words: Vec<String>| {
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        host.jaco_json(&words)
    };
    call(remote(&token, &["status"])).unwrap();
    let refused = |words: Vec<String>| {
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        refusal(host, &words)["code"].as_str().unwrap().to_owned()
    };
    assert_eq!(refused(remote("00", &["status"])), "token_invalid");
    assert_eq!(
        refused(remote(&token, &["cluster", "init"])),
        "permission_denied"
    );
    host.jaco_text(&["token", "revoke", "dev"]).unwrap();
    assert_eq!(refused(remote(&token, &["status"])), "token_revoked");
    assert_eq!(refused(remote(&token, &["node", "list"])), "token_revoked");
    // A server with another CA is not trusted and never receives the token.
    let other = another_ca();
    let with_other = remote(&token, &["status"]);
    project.write("ca.pem", other).unwrap();
    assert_eq!(refused(with_other), "tls_untrusted");
}

/// Returns the certificate of an unrelated CA.
fn another_ca() -> &'static str {
    include_str!("../../support/other-ca.pem")
}

#[test]
fn foreign_or_reused_join_token_is_rejected() {
    let bed = bed("foreign", 3);
    bed.start_daemons().unwrap();
    bed.host(1).jaco_text(&["cluster", "init"]).unwrap();
    bed.host(2).jaco_text(&["cluster", "init"]).unwrap();
    let line = |host: usize| -> Vec<String> {
        let line = bed
            .host(host)
            .jaco_text(&["node", "issue-join-token"])
            .unwrap();
        line.split_whitespace().skip(1).map(str::to_owned).collect()
    };
    let (ours, theirs) = (line(1), line(2));
    // The token of cluster 1 is not sent to a node of cluster 2, because the CA differs.
    let mut crossed = ours.clone();
    crossed[3] = theirs[3].clone();
    let words: Vec<&str> = crossed.iter().map(String::as_str).collect();
    assert_eq!(refusal(bed.host(3), &words)["code"], "tls_untrusted");
    let words: Vec<&str> = ours.iter().map(String::as_str).collect();
    bed.host(3).jaco_text(&words).unwrap();
    assert_eq!(
        refusal(bed.host(2), &words)["code"],
        "cluster_already_initialized"
    );
}

fn deploy_applies_a_folder_and_prints_its_url(bed: &Bed) {
    let host = bed.host(1);
    let project = Project::new("deploy").unwrap();
    let compose = format!(
        "services: {{web: {{image: '{}', ports: ['80:80']}}}}\n",
        bed.image("web:1")
    );
    project.write("compose.yaml", &compose).unwrap();
    let folder = project.dir().to_str().unwrap();
    let deploy = |words: &[&str]| {
        let words = [&["deploy", folder], words].concat();
        let output = host.jaco(&words).unwrap();
        let printed = String::from_utf8(output.stderr).unwrap();
        (output.status.success(), printed)
    };
    let (is_done, printed) = deploy(&[]);
    assert!(is_done, "{printed}");
    let url = printed.split_once("web is at http://").unwrap().1;
    let domain = url.split_once('/').unwrap().0;
    assert!(domain.ends_with(".10-99-0-1.sslip.io"), "{printed}");
    poll_until(SOON, "the route answers", || {
        let answer = host.http_get(domain, "127.0.0.1:80", "/");
        answer.is_ok_and(|answer| answer.status == 200)
    })
    .unwrap();
    // `jaco.yaml` exists now and determines the domain.
    let (is_done, printed) = deploy(&[]);
    assert!(is_done && printed.contains(domain), "{printed}");
    assert!(!deploy(&["--domain", "shop.example.com"]).0);
}

#[test]
fn apply_and_container_starts_share_one_trace() {
    let collector = ("JACO_OTLP_ENDPOINT", "http://127.0.0.1:4318");
    let bed = builder("traces", 1).environment(collector.0, collector.1);
    let bed = bed.build().unwrap();
    let host = bed.host(1);
    let listener = host.enter(|| TcpListener::bind("127.0.0.1:4318").unwrap());
    let sent = collect(listener.unwrap());
    bed.form_cluster().unwrap();

    let project = Project::new("traces").unwrap();
    project.write("jaco.yaml", "deployment: traced\n").unwrap();
    let compose = format!("services: {{web: {{image: '{}'}}}}\n", bed.image("web:1"));
    project.write("compose.yaml", &compose).unwrap();
    let trace = [0xab; 16];
    let mut apply = Command::new(env!("CARGO_BIN_EXE_jaco"));
    apply.args(["apply", "--wait", &project.path("jaco.yaml")]);
    apply.envs(host.environment()).env(collector.0, collector.1);
    apply.env(
        "TRACEPARENT",
        format!("00-{}-{}-01", "ab".repeat(16), "cd".repeat(8)),
    );
    let applied = host.enter(|| apply.output()).unwrap().unwrap();
    assert!(applied.status.success(), "{applied:?}");

    // Span names and the trace ID appear verbatim in the protobuf encoding.
    let mut missing = vec![
        "cli.apply",
        "jaco.v1.Deploy/Apply",
        "raft.commit",
        "scheduler.reconcile.web",
        "start container",
        "runtime.start_container",
    ];
    let mut has_metrics = false;
    while !missing.is_empty() || !has_metrics {
        let sent = sent
            .recv_timeout(SOON)
            .unwrap_or_else(|_| panic!("{missing:?}"));
        let has = |part: &[u8]| sent.body.windows(part.len()).any(|window| window == part);
        has_metrics |= has(b"jaco_raft_commit_latency_seconds");
        missing.retain(|name| !has(&trace) || !has(name.as_bytes()));
    }
}
