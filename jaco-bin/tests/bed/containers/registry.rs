//! Private registries, tested against a real registry with TLS and authentication.

use std::process::{Command, Output};

use jaco_testkit::bed::{Host, SOON, USER, poll_until};
use jaco_testkit::project::Project;

use crate::support::guides::blocks;
use crate::support::{apply, bed, deploy_web, replicas};

/// Runs a code block of the guide on a host, with the password on stdin.
fn types(host: &Host, block: &str, registry: &str, password: &str) -> Output {
    let typed = block.replace("registry.example", registry);
    let line = format!("printf '%s\\n' \"$0\" | {{ {typed} }}");
    let mut shell = Command::new("bash");
    shell
        .args(["-ec", &line, password])
        .envs(host.environment());
    host.run(&mut shell).unwrap()
}

#[test]
fn login_lets_every_node_pull_private_images() {
    let bed = bed("private", 2);
    bed.form_cluster().unwrap();
    bed.registry().restart_private().unwrap();
    for host in bed.hosts() {
        host.stop_engine().unwrap();
        host.start_engine().unwrap();
    }
    let (first, second) = (bed.host(1), bed.host(2));
    let registry = bed.registry().address();

    let project = Project::new("private").unwrap();
    deploy_web(&bed, &project, 2);
    let manifest = project.path("jaco.yaml");
    let applied = first.jaco_json(&["apply", &manifest, "--no-wait"]).unwrap();
    let notice = applied["notices"][0].as_str().unwrap();
    assert!(notice.contains("jaco registry login"), "{notice}");
    poll_until(SOON, "pulls fail without a login", || {
        let status = first.jaco_text(&["status", "web"]).unwrap_or_default();
        status.contains("jaco registry login")
    })
    .unwrap();

    let (user, password) = USER;
    let guide = blocks("registries.md", "sh");
    let [login, rest] = guide.as_slice() else {
        panic!("the guide has other blocks: {guide:?}")
    };
    let refused = types(first, login, registry, "wrong");
    let reason = String::from_utf8_lossy(&refused.stderr);
    assert!(
        !refused.status.success() && reason.contains("cannot log in"),
        "{reason}"
    );
    let none = first.jaco_json(&["registry", "list"]).unwrap();
    assert_eq!(none["registries"].as_array().unwrap().len(), 0);

    // A login on one node applies to all, and failed pulls are retried immediately.
    let spelled = format!("https://{registry}/");
    let done = types(second, login, &spelled, password);
    assert!(
        done.status.success(),
        "{}",
        String::from_utf8_lossy(&done.stderr)
    );
    poll_until(SOON, "all nodes pull", || {
        replicas(first, "web", "running") == 2
    })
    .unwrap();
    let list = first
        .jaco_json(&["registry", "list", "--consistent"])
        .unwrap();
    assert_eq!(list["registries"][0]["registry"], registry, "{list}");
    assert_eq!(list["registries"][0]["username"], user, "{list}");
    assert!(!list.to_string().contains("sealed"), "{list}");

    // The tag can now be resolved to a digest.
    first
        .jaco_text(&["apply", &manifest, "--pull", "--wait"])
        .unwrap();
    let status = first.jaco_json(&["status", "web"]).unwrap();
    assert!(status["replicas"][0]["digest"].is_string(), "{status}");

    for host in bed.hosts() {
        let mut grep = Command::new("grep");
        grep.args(["-rl", password])
            .arg(host.directory().join("data"));
        let found = host.run(&mut grep).unwrap();
        assert_eq!(
            String::from_utf8_lossy(&found.stdout),
            "",
            "the password is readable"
        );
    }
    let events = first.jaco_text(&["audit"]).unwrap();
    assert!(events.contains("registry_credential_upsert") && !events.contains(password));

    // Logging out is idempotent.
    for _ in 0..2 {
        let done = types(first, rest, registry, "");
        assert!(done.status.success(), "{done:?}");
    }
    let again = apply(first, &project);
    assert_eq!(again["changed"], false, "{again}");
}
