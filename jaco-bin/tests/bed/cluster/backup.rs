//! Backs up a cluster during writes and restores it on a new host.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

use jaco_testkit::bed::{Bed, Host, SOON, cluster_status, join, poll_ok, poll_until};
use jaco_testkit::project::Project;
use serde_json::Value;

use crate::store;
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

/// Checks that the leader uploads one backup for the cluster and test-restores it.
fn check_backup_in_store(bed: &Bed) {
    let registry = bed.registry().address();
    let (address, _) = registry.rsplit_once(':').unwrap();
    let listen = || TcpListener::bind((address, 0)).unwrap();
    let listener = bed.switch().enter(listen).unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let place = tempfile::tempdir().unwrap();
    store::serve(listener, place.path());

    let host = bed.host(3);
    let (user, secret) = store::USER;
    let mut command = Command::new(host.daemon().binary("jaco").unwrap());
    command.args(["backup", "schedule", "s3://kept/shop", "--access-key", user]);
    command
        .args(["--endpoint", &endpoint])
        .envs(host.environment());
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = host.enter(|| command.spawn()).unwrap().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    writeln!(stdin, "{secret}").unwrap();
    drop(stdin);
    assert!(child.wait_with_output().unwrap().status.success());
    poll_until(SOON, "a backup in the store", || {
        let shown = host.jaco_json(&["backup", "schedule"]).unwrap();
        assert!(!shown.to_string().contains(secret));
        let file = shown["members"][0]["file"].as_str().map(str::to_owned);
        file.is_some_and(|file| place.path().join("kept/shop").join(file).exists())
    })
    .unwrap();
}

/// Checks that every member keeps the configured number of test-restored backups.
fn keeps_scheduled_backups(bed: &Bed, directory: &str) {
    let host = bed.host(2);
    let kept = || -> BTreeSet<String> {
        let entries = fs::read_dir(directory).into_iter().flatten();
        entries
            .map(|it| it.unwrap().file_name().into_string().unwrap())
            .collect()
    };
    let mut earlier = BTreeSet::new();
    for _ in 0..2 {
        let words = ["backup", "schedule", directory, "--keep", "1"];
        assert_eq!(host.jaco_json(&words).unwrap()["destination"], directory);
        poll_ok(SOON, "a new backup of each member", || {
            let shown = host.jaco_json(&["backup", "schedule"]).unwrap();
            let members = shown["members"].as_array().unwrap().iter();
            let files = members.filter_map(|it| Some(it["file"].as_str()?.to_owned()));
            let files: BTreeSet<String> = files.collect();
            let kept = kept();
            let is_done = files.len() == 3 && files.is_disjoint(&earlier) && files == kept;
            anyhow::ensure!(is_done, "{shown}\nkept: {kept:?}\nearlier: {earlier:?}");
            Ok(())
        })
        .unwrap();
        earlier = kept();
    }
    check_backup_in_store(bed);
    let status = host.jaco_text(&["cluster", "status"]).unwrap();
    assert!(status.contains("last backup "), "{status}");
    let refused = refusal(host, &["backup", "schedule", "/proc/backups"]);
    assert_eq!(refused["code"], "validation_failed", "{refused}");

    // A new interval must not reset the number of backups to keep.
    host.jaco_text(&["backup", "schedule", directory, "--every", "12h"])
        .unwrap();
    let changed = host
        .jaco_json(&["backup", "schedule", "--consistent"])
        .unwrap();
    assert_eq!(changed["schedule"]["keep"], 1);
    assert_eq!(changed["schedule"]["every_seconds"], 12 * 3_600);

    host.jaco_text(&["backup", "schedule", "remove"]).unwrap();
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

    let scheduled = first.directory().parent().unwrap().join("scheduled");
    keeps_scheduled_backups(&bed, scheduled.to_str().unwrap());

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
    let repeated = refusal(first, &["backup", "export-state", &file]);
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
