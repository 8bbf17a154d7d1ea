//! Today's daemons continue from the disks that each release has recorded.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::ensure;
use jaco_testkit::bed::{Bed, Host, SOON, poll_ok, poll_until};
use serde_json::Value;

use crate::support::bed;
use crate::support::recordings::{RELEASES, assert_contains, hosts, printed, state, unpack};

/// The commands whose output does not depend on the engines: as recorded, and as typed today.
const VIEWS: [(&str, &str); 8] = [
    ("history site", "history site"),
    ("history shop", "history shop"),
    ("get deployment site", "get deployment site"),
    ("get deployment shop", "get deployment shop"),
    ("token list", "token list"),
    ("secret list", "secret list"),
    ("env list shop", "env list shop"),
    (
        "audit --type apply,token_issue,token_revoke",
        "audit --type apply,scale,token_issue,token_revoke",
    ),
];

#[test]
fn first_release_continues() {
    check_release("38146f6");
}

#[test]
fn format_1_continues_and_restores() {
    check_release("41f3bcd");
}

#[test]
fn format_2_continues_and_restores() {
    check_release("42c1003");
}

#[test]
fn format_3_continues_and_restores() {
    check_release("76709851");
}

#[test]
fn recorded_work_in_progress_continues() {
    for release in &RELEASES[1..] {
        let recording = unpack(release);
        let busy = recording.path().join("busy");
        let bed = bed("inprogress", 3);
        start_without_engines(&bed, &busy);
        // The deletion of `site` may end at any time.
        let views = VIEWS.iter().filter(|(view, _)| !view.ends_with("site"));
        check_views(bed.host(1), &busy, views);

        if let Some(rollout) = printed(&busy, "rollout status shop") {
            assert!(rollout.to_string().contains("canary"), "{rollout}");
            bed.host(1)
                .jaco_text(&["rollout", "abort", "shop", "--no-wait"])
                .unwrap();
        }

        let newest_key = |host: &Path| {
            let keys = fs::read_to_string(host.join("state.key")).unwrap();
            keys.lines().next().unwrap().to_owned()
        };
        let former = newest_key(&recording.path().join("settled/1"));
        poll_until(SOON, "each host has the rotated key", || {
            bed.hosts()
                .iter()
                .all(|host| newest_key(host.directory()) != former)
        })
        .unwrap();
    }
}

fn check_release(release: &str) {
    let recording = unpack(release);
    let settled = recording.path().join("settled");
    // The state has the path of the store, which is in the folder of a cluster with this name.
    let bed = bed(&format!("r{release}"), 3);
    let store = recording.path().join("store");
    if store.exists() {
        copy(&store, bed.host(1).directory().parent().unwrap());
    }
    start_without_engines(&bed, &settled);

    check_views(bed.host(1), &settled, VIEWS.iter());
    check_redeploy(bed.host(1), &settled);
    if store.exists() {
        restore_rows(&bed, &settled);
    }
}

fn check_views<'a>(host: &Host, stage: &Path, views: impl Iterator<Item = &'a (&'a str, &'a str)>) {
    for (recorded, command) in views {
        if let Some(mut old) = printed(stage, recorded) {
            remove_changed_fields(&mut old);
            let new = host.jaco_json(&Vec::from_iter(command.split(' '))).unwrap();
            assert_contains(&new, &old, command);
        }
    }
}

/// Checks that the same files give the spec hashes of the recorded containers.
fn check_redeploy(host: &Host, stage: &Path) {
    let recorded = state(&stage.join("1"));
    for name in recorded.deployments.keys() {
        let project = format!("{}/projects/{name}", stage.display());
        host.jaco_text(&["deploy", &project, "--no-wait"]).unwrap();
    }

    host.stop_daemon().unwrap();
    let deployed = state(host.directory());
    assert!(deployed.index > recorded.index);
    for replica in recorded
        .replicas()
        .filter(|replica| !replica.service.is_one_off())
    {
        let service = &deployed.deployments[&replica.deployment].spec().services[&replica.service];
        assert_eq!(service.spec_hash, replica.spec_hash, "{}", replica.id);
    }
    host.start_daemon().unwrap();
}

fn remove_changed_fields(view: &mut Value) {
    // No replica is ready without an engine.
    let fields = view.as_object_mut().unwrap();
    fields.retain(|key, _| !["status", "status_details", "services"].contains(&key.as_str()));

    // A scale had the type `apply` before version 0.4.
    for event in fields
        .get_mut("events")
        .into_iter()
        .flat_map(|events| events.as_array_mut().unwrap())
    {
        event["payload"]
            .as_object_mut()
            .unwrap()
            .remove("exact_type");
        if event["type"] == "apply" {
            event.as_object_mut().unwrap().remove("type");
        }
    }
}

/// Starts the daemons at the time of the recording, since its certificates and tokens expire.
fn start_without_engines(bed: &Bed, stage: &Path) {
    for (host, recorded) in bed.hosts().iter().zip(hosts(stage)) {
        host.stop_engine().unwrap();
        copy(&recorded.join("data"), host.directory());
        copy(&recorded.join("state.key"), host.directory());

        let saved = stage.join("3/volumes.jsonl").metadata().unwrap();
        let age = saved.modified().unwrap().elapsed().unwrap().as_secs();
        host.daemon().own_clock().unwrap();
        host.daemon().set_clock(-age.cast_signed()).unwrap();
    }

    bed.start_daemons().unwrap();
    poll_ok(SOON, "the cluster has a leader", || {
        bed.host(1).jaco_text(&["status", "--consistent"])
    })
    .unwrap();
}

/// Restores the backup to engines without any volume. The service cannot start, since the digest
/// of its image differs on each machine.
fn restore_rows(bed: &Bed, stage: &Path) {
    for host in bed.hosts() {
        host.start_engine().unwrap();
    }
    let listed = poll_ok(SOON, "the store is read", || {
        bed.host(1).jaco_json(&["backup", "list", "shop"])
    });
    let recorded = printed(stage, "volume snapshots shop").unwrap();
    assert_contains(&listed.unwrap(), &recorded, "backups");

    let restore = ["backup", "restore", "shop/db", "--yes", "--no-wait"];
    poll_ok(SOON, "the restore begins", || {
        bed.host(1).jaco_text(&restore)
    })
    .unwrap();

    let rows = String::from_iter((1..=1000).map(|row| format!("{row}\n")));
    poll_ok(SOON, "a volume has the rows", || {
        let restored = bed.hosts().iter().any(|host| {
            let inspect = [
                "volume",
                "inspect",
                "--format={{.Mountpoint}}",
                "jaco_shop_db",
            ];
            host.docker_text(&inspect).is_ok_and(|folder| {
                fs::read_to_string(format!("{folder}/rows")).is_ok_and(|text| text == rows)
            })
        });
        ensure!(
            restored,
            "{}",
            bed.host(1).jaco_text(&["volume", "status"])?
        );
        Ok(())
    })
    .unwrap();
}

fn copy(from: &Path, folder: &Path) {
    let copied = Command::new("cp").arg("-a").args([from, folder]).status();

    assert!(copied.unwrap().success(), "{from:?}");
}
