//! Backs up a cluster during writes and restores it on a new host.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output};
use std::sync::atomic::{AtomicBool, Ordering};

use jaco_testkit::bed::{Host, SOON, cluster_status, join, poll_until};
use jaco_testkit::project::Project;
use serde_json::Value;

use crate::support::replaced::{replace, serves};
use crate::support::{apply, bed, deploy_web, refusal, replicas, voters};

const SECRET: &str = "battery-staple";

fn restore(host: &Host, input: &str, words: &[&str]) -> Output {
    let mut command = Command::new(host.daemon().binary("jaco").unwrap());
    let config = host.daemon().config_file();
    command.env("JACO_STATE_KEY", host.daemon().state_key());
    command.args(["-o", "json", "restore", "--input", input, "--config"]);
    host.run(command.arg(config).args(words)).unwrap()
}

/// Returns the error code of a rejected restore, and checks that it left no files.
fn refused(host: &Host, input: &str, words: &[&str]) -> String {
    let output = restore(host, input, words);
    assert!(!output.status.success());
    assert!(!host.daemon().data().join("node.json").exists());
    assert!(!host.daemon().state_key().exists());
    let error: Value = serde_json::from_slice(&output.stdout).unwrap();
    error["code"].as_str().unwrap().to_owned()
}

fn issue_token(host: &Host, name: &str) {
    host.jaco_text(&["token", "issue", "--all", "--name", name])
        .unwrap();
}

/// Returns the names of the tokens in a host's state.
fn tokens(host: &Host) -> Vec<String> {
    let list = host.jaco_json(&["token", "list"]).unwrap();
    let tokens = list["tokens"].as_array().unwrap().iter();
    let names = tokens.map(|token| token["name"].as_str().unwrap().to_owned());
    names.collect()
}

#[test]
fn backup_during_writes_restores_on_a_new_host() {
    let bed = bed("backup", 3);
    bed.form_cluster().unwrap();
    poll_until(SOON, "three voters", || voters(&bed) == Some(3)).unwrap();
    let (first, second) = (bed.host(1), bed.host(2));
    let project = Project::new("backup").unwrap();
    deploy_web(&bed, &project, 3);
    apply(first, &project);
    let value = project.write("value", SECRET).unwrap().path("value");
    first.jaco_text(&["secret", "set", "key", &value]).unwrap();

    // The backup contains every write confirmed before it started, and none that started after it.
    let file = project.path("cluster.backup");
    fs::write(&file, "an older one").unwrap();
    let (is_saved, confirmed) = (AtomicBool::new(false), AtomicBool::new(false));
    let written = std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let mut written = Vec::new();
            while !is_saved.load(Ordering::Acquire) {
                let name = format!("during-{}", written.len());
                issue_token(first, &name);
                written.push(name);
                confirmed.store(true, Ordering::Release);
            }
            written
        });
        poll_until(SOON, "a write", || confirmed.load(Ordering::Acquire)).unwrap();
        issue_token(second, "before");
        let saved = second.jaco_json(&["backup", "--output", &file]);
        is_saved.store(true, Ordering::Release);
        assert_eq!(saved.unwrap()["file"], file.as_str());
        writer.join().unwrap()
    });
    issue_token(first, "after");
    let mode = fs::metadata(&file).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let bytes = fs::read(&file).unwrap();
    assert!(
        !bytes
            .windows(SECRET.len())
            .any(|part| part == SECRET.as_bytes())
    );
    let repeated = refusal(first, &["cluster", "export", &file]);
    assert!(
        repeated.to_string().contains("name a new file"),
        "{repeated}"
    );
    let refusal = refusal(first, &["backup", "--output", "/dev/null"]);
    assert!(
        refusal.to_string().contains("not a regular file"),
        "{refusal}"
    );

    // All hosts are lost. Only the archive and a copy of the key remain.
    let key = project.path("state.key");
    fs::copy(first.daemon().state_key(), &key).unwrap();
    for host in bed.hosts() {
        host.kill_daemon().unwrap();
        host.stop_engine().unwrap();
    }
    replace(second);
    assert_eq!(
        refused(second, &file, &["--state-key", &key]),
        "validation_failed"
    );
    second.stop_daemon().unwrap();
    assert_eq!(
        refused(second, &file, &[]),
        "config_invalid",
        "there is no key"
    );
    let wrong = project
        .write("wrong.key", &"ab".repeat(32))
        .unwrap()
        .path("wrong.key");
    assert_eq!(
        refused(second, &file, &["--state-key", &wrong]),
        "backup_invalid"
    );
    let mut changed = bytes.clone();
    changed[bytes.len() / 2] ^= 1;
    for (name, bytes) in [
        ("changed", changed.as_slice()),
        ("cut", &bytes[..bytes.len() / 2]),
    ] {
        fs::write(project.path(name), bytes).unwrap();
        let code = refused(second, &project.path(name), &["--state-key", &key]);
        assert_eq!(code, "backup_invalid", "{name}");
    }
    let elsewhere = ["--state-key", &key, "--name", "another"];
    assert_eq!(refused(second, &file, &elsewhere), "validation_failed");

    let output = restore(
        second,
        &file,
        &[
            "--state-key",
            &key,
            "--name",
            &second.name(),
            "--keep-tokens",
        ],
    );
    let printed = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{printed}");
    let restored: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(restored["former_nodes"].as_array().unwrap().len(), 3);
    assert!(restored["active_tokens"].to_string().contains("before"));
    second.start_daemon().unwrap();
    poll_until(SOON, "the only member is the leader", || {
        let status = cluster_status(second).unwrap_or_default();
        let nodes = status["nodes"].as_array().map_or(0, Vec::len);
        status["leader"] == second.name() && nodes == 1
    })
    .unwrap();
    let kept = tokens(second);
    assert!(kept.iter().any(|name| name == "before"), "{kept:?}");
    assert!(kept.contains(&written[0]), "{kept:?}");
    assert!(!kept.iter().any(|name| name == "after"), "{kept:?}");
    let during: Vec<&String> = kept.iter().filter(|name| written.contains(name)).collect();
    assert!(written.iter().zip(during).all(|(a, b)| a == b), "{kept:?}");
    poll_until(SOON, "all replicas run", || {
        replicas(second, "web", "running") == 3
    })
    .unwrap();

    for host in [bed.host(1), bed.host(3)] {
        replace(host);
        join(second, host).unwrap();
    }
    poll_until(SOON, "three voters", || voters(&bed) == Some(3)).unwrap();
    serves(&bed);
    let events = second.jaco_json(&["audit"]).unwrap().to_string();
    for event in ["backup_taken", "restore_completed"] {
        assert!(events.contains(event), "{event}");
    }
    assert!(Path::new(&file).exists());
}
