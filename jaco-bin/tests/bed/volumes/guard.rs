//! Leases, pauses and standby copies while the daemon, the engine or the disk of a node fails.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime};
use std::{fs, thread};

use anyhow::ensure;
use jaco_testkit::bed::{Bed, Host, SOON, poll_ok, poll_until};
use jaco_testkit::project::Project;
use serde_json::Value;

use crate::support::{apply, bed, builder};

/// Writes a large file once, and a small one all the time.
const WRITER: &str = "trap exit TERM; cd /data; \
    [ -e ledger ] || head -c 2000000 /dev/urandom >ledger; \
    while sleep 0.1; do date >>log; done";

fn deploy(bed: &Bed, project: &Project, settings: &str, keys: &str) {
    let compose = format!(
        "services:\n  db: {{image: '{}', volumes: ['data:/data'], command: [sh, -c, '{WRITER}'], \
         {keys}}}\nvolumes: {{data: {{}}}}\n",
        bed.image("sleep:1")
    );
    let jaco = format!("deployment: shop\nvolumes: {{data: {{{settings}}}}}\n");

    project.write("compose.yaml", &compose).unwrap();
    project.write("jaco.yaml", &jaco).unwrap();
    apply(bed.host(1), project);
}

/// Waits until the volume's row in `jaco volume status` satisfies a condition.
fn volume(host: &Host, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
    let row = poll_ok(SOON, what, || {
        let row = host.jaco_json(&["volume", "status"])?["volumes"][0].take();
        ensure!(holds(&row), "{row}");
        Ok(row)
    });
    row.unwrap()
}

/// Waits for a standby copy, and returns the volume's host and that of the copy.
fn hosts(bed: &Bed, is_ready: impl Fn(&Value) -> bool) -> (&Host, &Host) {
    let row = volume(bed.host(1), "a standby copy", is_ready);
    let named = |key: &str| bed.hosts().iter().find(|host| row[key] == host.name());

    (named("node").unwrap(), named("standby_node").unwrap())
}

fn wait_until_missing(host: &Host) {
    poll_until(SOON, "the volume is reported as missing", || {
        let status = host.jaco_text(&["volume", "status"]);
        status.is_ok_and(|text| text.contains("is missing"))
    })
    .unwrap();
}

fn inspect(host: &Host, format: &str) -> String {
    let id = host
        .docker_text(&["ps", "--quiet", "--filter", "name=shop-db"])
        .unwrap();
    host.docker_text(&["inspect", "--format", format, &id])
        .unwrap()
}

fn is_alive(pid: &str) -> bool {
    fs::read_link(format!("/proc/{pid}/exe")).is_ok()
}

/// Returns a file of a host's standby copy that holds the large file.
fn large_pack(host: &Host) -> Option<PathBuf> {
    let data = host
        .daemon()
        .data()
        .join("standby/shop/jaco_shop_data/data");
    let entries = |folder: &Path| fs::read_dir(folder).into_iter().flatten().flatten();

    let mut packs = entries(&data).flat_map(|folder| entries(&folder.path()));
    let large = packs.find(|pack| pack.metadata().is_ok_and(|file| file.len() > 1_000_000));
    large.map(|pack| pack.path())
}

#[test]
fn guard_kills_without_the_engine_and_the_daemon() {
    let bed = builder("fenced", 3)
        .engine_flag("--live-restore")
        .build()
        .unwrap();
    bed.form_cluster().unwrap();
    let project = Project::new("fenced").unwrap();
    deploy(&bed, &project, "standby: 5s, promote_after: 30s", "");

    let (home, standby) = hosts(&bed, |row| row["promote_after_seconds"] == 30);
    let writer = inspect(home, "{{.State.Pid}}");
    home.kill_engine().unwrap();
    home.kill_daemon().unwrap();
    assert!(is_alive(&writer));

    let has_begun = |row: &Value| row["transfer"].is_object() || row["node"] == standby.name();
    volume(standby, "the promotion begins", has_begun);
    assert!(!is_alive(&writer));

    home.start_engine().unwrap();
}

#[test]
fn repaired_copy_takes_over_from_a_node_without_docker() {
    let bed = bed("nodocker", 2);
    bed.form_cluster().unwrap();
    let project = Project::new("nodocker").unwrap();
    deploy(&bed, &project, "standby: 5s, promote_after: 30s", "");

    let (home, standby) = hosts(&bed, |row| row["promote_after_seconds"] == 30);
    let checksum = ["exec", "shop/db", "--", "md5sum", "/data/ledger"];
    let before = poll_ok(SOON, "a checksum", || home.jaco_text(&checksum)).unwrap();

    poll_until(SOON, "the file is copied", || large_pack(standby).is_some()).unwrap();
    let pack = large_pack(standby).unwrap();
    let mut bytes = fs::read(&pack).unwrap();
    bytes[500_000] ^= 1;
    fs::write(&pack, &bytes).unwrap();

    poll_until(SOON, "the file is copied again", || {
        !pack.exists() && large_pack(standby).is_some()
    })
    .unwrap();
    let repairing = volume(standby, "the status", |_| true)["standby_at"].take();
    volume(standby, "a later copy", |row| {
        row["standby_at"] != repairing
    });

    home.stop_engine().unwrap();
    volume(standby, "the promotion", |row| {
        row["node"] == standby.name()
    });
    let after = poll_ok(SOON, "a checksum", || standby.jaco_text(&checksum)).unwrap();
    assert_eq!(after, before);
}

#[test]
fn pauses_end_and_health_checks_go_on() {
    let bed = bed("pauses", 2);
    bed.form_cluster().unwrap();
    let project = Project::new("pauses").unwrap();

    // The apply waits for a check, which Docker never runs between these pauses.
    let check = "healthcheck: {test: 'test -e /data/log', interval: 12s}";
    deploy(&bed, &project, "standby: 5s", check);

    let (home, _) = hosts(&bed, |row| row["standby_node"].is_string());
    let is_paused = || inspect(home, "{{.State.Paused}}") == "true";

    let run = |script: &str| home.jaco_text(&["exec", "shop/db", "--", "sh", "-c", script]);
    let grow = "head -c 50000000 /dev/urandom >/data/large";
    poll_ok(SOON, "a large file", || run(grow)).unwrap();

    // The container runs while the client of an export does not read.
    let mut export = Command::new(env!("CARGO_BIN_EXE_jaco"));
    export.args(["backup", "export", "shop/data", "-"]);
    export.envs(home.environment()).stdout(Stdio::piped());
    let mut export = export.spawn().unwrap();
    let archive = export.stdout.as_mut().unwrap();
    archive.read_exact(&mut [0; 100_000]).unwrap();
    poll_until(SOON, "the container runs", || !is_paused()).unwrap();
    assert!(export.wait_with_output().unwrap().status.success());

    // A pause lasts for as long as its worker is suspended. The busy file gives the time for that.
    run("while sleep 0.1; do touch /data/large; done >/dev/null 2>&1 &").unwrap();
    let hold_pause = || {
        let held = poll_ok(SOON * 2, "a pause is held", || {
            let worker = home.docker_text(&["ps", "--quiet", "--filter", "name=worker"])?;
            let worker = worker.trim().to_owned();
            home.docker_text(&["pause", &worker])?;
            if is_paused() {
                thread::sleep(Duration::from_secs(1));
            }
            if !is_paused() {
                home.docker_text(&["unpause", &worker])?;
                anyhow::bail!("the container runs");
            }
            Ok(worker)
        });
        held.unwrap()
    };

    // A command waits for the end of the pause. A refusal would arrive during the sleep.
    let worker = hold_pause();
    thread::scope(|scope| {
        let command = scope.spawn(|| run("true"));
        thread::sleep(Duration::from_secs(2));

        home.docker_text(&["unpause", &worker]).unwrap();
        command.join().unwrap().unwrap();
    });

    hold_pause();
    home.kill_daemon().unwrap();
    assert!(is_paused());
    poll_until(SOON, "the guard resumes the container", || !is_paused()).unwrap();
}

#[test]
fn unmounted_disk_of_a_volume_does_not_empty_its_copy() {
    let bed = bed("unmounted", 2);
    bed.form_cluster().unwrap();
    let project = Project::new("unmounted").unwrap();
    deploy(&bed, &project, "standby: 5s", "");

    let (home, standby) = hosts(&bed, |row| row["standby_node"].is_string());
    let checksum = ["exec", "shop/db", "--", "md5sum", "/data/ledger"];
    poll_until(SOON, "the file is copied", || large_pack(standby).is_some()).unwrap();
    let copying = volume(standby, "the status", |_| true)["standby_at"].take();
    volume(standby, "a later copy", |row| row["standby_at"] != copying);
    let before = home.jaco_text(&checksum).unwrap();

    // The host starts again with an old, empty directory in the place of the data.
    let data = home.directory().join("docker/volumes/jaco_shop_data/_data");
    let disk = data.with_file_name("disk");
    home.stop_daemon().unwrap();
    home.stop_engine().unwrap();
    fs::rename(&data, &disk).unwrap();
    fs::create_dir(&data).unwrap();
    let mount_point = fs::File::open(&data).unwrap();
    mount_point.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    home.start_engine().unwrap();
    home.start_daemon().unwrap();

    wait_until_missing(home);
    assert_eq!(fs::read_dir(&data).unwrap().count(), 0);

    fs::rename(&disk, &data).unwrap();
    let after = poll_ok(SOON, "the service is back", || home.jaco_text(&checksum)).unwrap();
    assert_eq!(after, before);
}

#[test]
fn disk_that_returns_after_a_restore_is_not_used() {
    let bed = bed("olddisk", 1);
    bed.form_cluster().unwrap();
    let project = Project::new("olddisk").unwrap();
    deploy(&bed, &project, "", "");

    let host = bed.host(1);
    let data = host.directory().join("docker/volumes/jaco_shop_data/_data");
    let disk = host.directory().join("disk");
    let reboot_with = |command: &str| {
        // The engine keeps running, because at its start it may hide the mounts in its directory.
        host.stop_daemon().unwrap();
        for id in host.docker_text(&["ps", "--quiet"]).unwrap().lines() {
            host.docker_text(&["stop", id]).unwrap();
        }

        let mut shell = Command::new("sh");
        shell.env("DATA", &data).env("DISK", &disk);
        assert!(shell.args(["-ec", command]).status().unwrap().success());

        host.start_daemon().unwrap();
    };
    let run = |script: &str| {
        let exec = ["exec", "shop/db", "--", "sh", "-c", script];
        poll_ok(SOON, "the service runs", || host.jaco_text(&exec)).unwrap()
    };

    // Docker still lists a volume without a directory.
    reboot_with("mv $DATA $DATA.away");
    wait_until_missing(host);
    fs::rename(data.with_extension("away"), &data).unwrap();
    run("true");

    reboot_with("mv $DATA $DISK; mkdir $DATA; mount --bind $DISK $DATA");
    run("echo old >/data/age");
    let archive = project.path("data.tar.gz");
    host.jaco_text(&["backup", "export", "shop/data", &archive])
        .unwrap();

    reboot_with("umount $DATA");
    wait_until_missing(host);
    let restore = ["volume", "import", "shop/data", &archive];
    poll_ok(SOON, "the restore", || host.jaco_text(&restore)).unwrap();
    run("echo new >/data/age");

    reboot_with("mount --bind $DISK $DATA");
    wait_until_missing(host);

    // The restored data can have a new disk.
    reboot_with("umount $DATA; cp -a $DATA $DISK.2; mount --bind $DISK.2 $DATA");
    assert_eq!(run("cat /data/age"), "new");

    // A newly formatted disk counts as a loss.
    reboot_with("umount $DATA; mkdir -p $DISK.3/lost+found; mount --bind $DISK.3 $DATA");
    wait_until_missing(host);
}

#[test]
fn removed_node_deletes_its_standby_copies() {
    let bed = bed("leftover", 2);
    bed.form_cluster().unwrap();
    let project = Project::new("leftover").unwrap();
    deploy(&bed, &project, "standby: 5s", "");

    let (home, standby) = hosts(&bed, |row| row["standby_node"].is_string());
    let repository = standby.daemon().data().join("standby/shop/jaco_shop_data");
    assert!(repository.exists());

    let remove = ["node", "remove", &standby.name(), "--yes"];
    poll_ok(SOON, "the removal", || home.jaco_text(&remove)).unwrap();
    poll_until(SOON, "the copy is gone", || !repository.exists()).unwrap();
}
