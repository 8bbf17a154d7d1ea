//! A PostgreSQL under writes outlives its host: by a move, by its standby copy and by its backup.

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, SystemTime};

use anyhow::{Context, ensure};
use jaco_core::time::Timestamp;
use jaco_testkit::bed::{Bed, Host, SOON, poll_ok};
use jaco_testkit::project::Project;
use serde_json::Value;

use crate::store;
use crate::support::guides::Reader;
use crate::support::postgres::{DATA, push_image, query};
use crate::support::{apply, bed, refusal};

const PORT: u16 = 5432;

/// The time at which each row was acknowledged.
type Acknowledged = Mutex<BTreeMap<u64, Timestamp>>;

fn now() -> Timestamp {
    Timestamp(SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64)
}

fn time(value: &Value) -> Timestamp {
    serde_json::from_value(value.clone()).unwrap()
}

fn write_project(project: &Project, image: &str) {
    let compose = format!(
        "services:\n  db:\n    image: {image}\n    ports: ['{PORT}:{PORT}']\n    \
         stop_signal: SIGINT\n    volumes: ['db:{DATA}']\n    secrets: [word, file]\n\
         volumes: {{db: {{}}}}\n\
         secrets: {{word: {{external: true}}, file: {{file: ./file}}}}\n"
    );
    let jaco = "deployment: shop\nvolumes:\n  db:\n    standby: 5s\n    promote_after: 30s\n    \
        backup:\n      schedule: '0 0 1 1 *'\n      keep: 2\n      \
        before: pg_dump -U postgres -Fc -f $PGDATA/shop.dump\n      \
        after: rm $PGDATA/shop.dump\n      check: pg_restore --list $PGDATA/shop.dump\n";
    project.write("compose.yaml", &compose).unwrap();
    project.write("jaco.yaml", jaco).unwrap();
    project.write("file", "of the project").unwrap();
}

/// Serves the bucket to a test cluster, and sets it as the store.
fn set_store(bed: &Bed, project: &Project, arguments: &str) -> anyhow::Result<()> {
    let (address, _) = bed.registry().address().rsplit_once(':').unwrap();
    let listener = bed
        .switch()
        .enter(|| TcpListener::bind((address, 0)).unwrap());
    let listener = listener.unwrap();
    let endpoint = listener.local_addr().unwrap();
    store::serve(listener, project.dir());
    let (user, secret) = store::USER;
    let line = format!(
        "echo {secret} | jaco backup store s3://kept/volumes --access-key {user} \
         --endpoint http://{endpoint} {arguments}"
    );
    let folder = project.dir().to_owned();
    Reader { folder }.types(bed.host(1), &line).map(drop)
}

/// Waits until the volume's row in `jaco volume status` satisfies a condition.
fn volume(host: &Host, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
    poll_ok(SOON, what, || {
        let row = host.jaco_json(&["volume", "status"])?["volumes"][0].take();
        ensure!(holds(&row), "{row}");
        Ok(row)
    })
    .unwrap()
}

fn named<'a>(bed: &'a Bed, name: &Value) -> &'a Host {
    bed.hosts().iter().find(|it| *name == it.name()).unwrap()
}

fn rows(host: &Host) -> BTreeSet<u64> {
    let read = || query(host, PORT, "SELECT number FROM acked");
    let rows = poll_ok(SOON, "the database answers", read).unwrap();
    rows.lines().map(|it| it.parse().unwrap()).collect()
}

/// Checks that the database has every row that was acknowledged before a time.
fn check_rows(host: &Host, acked: &Acknowledged, until: Timestamp) {
    let acked = acked.lock().unwrap().clone().into_iter();
    let due: BTreeSet<u64> = acked.filter(|it| it.1 < until).map(|it| it.0).collect();
    let lost: Vec<u64> = due.difference(&rows(host)).copied().collect();
    assert!(
        !due.is_empty() && lost.is_empty(),
        "lost {lost:?} of {}",
        due.len()
    );
}

fn write_rows(bed: &Bed, acked: &Acknowledged, is_over: &AtomicBool) {
    for (number, host) in (1..).zip(bed.hosts().iter().cycle()) {
        if is_over.load(Ordering::Relaxed) {
            return;
        }
        if query(host, PORT, &format!("INSERT INTO acked VALUES ({number})")).is_ok() {
            acked.lock().unwrap().insert(number, now());
        }
        thread::sleep(Duration::from_millis(100));
    }
}

/// Stops the writer even if the test fails.
struct Over<'a>(&'a AtomicBool);

impl Drop for Over<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn drain_with_volumes(bed: &Bed, acked: &Acknowledged) {
    let host = bed.host(1);
    let from = named(
        bed,
        &volume(host, "a node", |it| it["node"].is_string())["node"],
    );
    (host.jaco_text(&["node", "drain", &from.name(), "--move-volumes"])).unwrap();
    volume(host, "another node", |it| it["node"] != from.name());
    check_rows(host, acked, now());
    poll_ok(SOON, "the moved volume is removed", || {
        ensure!(
            from.docker_text(&["volume", "inspect", "jaco_shop_db"])
                .is_err()
        );
        Ok(())
    })
    .unwrap();
    host.jaco_text(&["node", "undrain", &from.name()]).unwrap();
}

/// Destroys the host of the database, and brings it back once another has taken over.
fn lose_host(bed: &Bed, acked: &Acknowledged) {
    let is_ready = |it: &Value| it["promote_after_seconds"] == 30;
    let before = volume(bed.host(1), "a standby copy", is_ready);
    let (lost, standby) = (
        named(bed, &before["node"]),
        named(bed, &before["standby_node"]),
    );
    let plan = standby
        .jaco_text(&["plan", "--lose", &lost.name()])
        .unwrap();
    let promised = format!("shop/db continues on {} after 30 s", standby.name());
    assert!(plan.contains(&promised), "{plan}");
    let refused = refusal(standby, &["volume", "promote", "shop/db", "--yes"]);
    assert!(refused.to_string().contains("has newer data"), "{refused}");
    lost.kill_daemon().unwrap();
    lost.stop_engine().unwrap();
    let after = volume(standby, "the promotion", |it| it["node"] == standby.name());
    let data_at = time(&after["arrival"]["data_at"]);
    assert!(data_at >= time(&before["standby_at"]), "{after}");
    check_rows(standby, acked, data_at);

    lost.start_engine().unwrap();
    lost.start_daemon().unwrap();
    poll_ok(SOON, "the node returns with its data set aside", || {
        let list = standby.jaco_json(&["volume", "list"])?;
        let mut volumes = list["volumes"].as_array().context("a list")?.iter();
        let aside = volumes.find(|it| it["node"] == lost.name());
        ensure!(aside.is_some_and(|it| it["used_by"][0].is_null()), "{list}");
        Ok(())
    })
    .unwrap();
    let doctor = standby.jaco(&["doctor"]).unwrap().stdout;
    let doctor = String::from_utf8_lossy(&doctor);
    assert!(doctor.contains("which may be newer"), "{doctor}");
    let running = lost.docker_text(&["ps", "--quiet", "--filter", "name=shop-db"]);
    assert_eq!(running.unwrap(), "");
}

fn check_with_restic(project: &Project) {
    let restic = |arguments: &[&str]| {
        let mut command = Command::new("restic");
        command.args(["--no-cache", "--no-lock", "--password-file", "password"]);
        command.args(["--repo", "kept/volumes/shop/jaco_shop_db"]);
        let output = command.args(arguments).current_dir(project.dir()).output();
        let output = output.unwrap();
        assert!(output.status.success(), "{arguments:?}: {output:?}");
    };
    restic(&["check", "--read-data"]);
    restic(&[
        "restore", "latest", "--tag", "backup", "--target", "restored",
    ]);
    for file in ["restored/volume/shop.dump", "restored/deployment.json"] {
        assert!(Path::new(&project.path(file)).is_file(), "{file}");
    }
}

/// Restores the deployment into a new cluster, then its volume over newer data and back.
fn restore_elsewhere(bed: &Bed, project: &Project, acked: &Acknowledged, backup_at: Timestamp) {
    let host = bed.host(1);
    let refused = set_store(bed, project, "").unwrap_err();
    assert!(refused.to_string().contains("--password-file"), "{refused}");
    set_store(bed, project, "--password-file password").unwrap();
    host.jaco_text(&["backup", "restore", "shop"]).unwrap();
    check_rows(host, acked, backup_at);
    let secrets = [
        "exec",
        "shop/db",
        "--",
        "cat",
        "/run/secrets/word",
        "/run/secrets/file",
    ];
    assert_eq!(
        host.jaco_text(&secrets).unwrap(),
        "of the clusterof the project"
    );

    query(host, PORT, "INSERT INTO acked VALUES (0)").unwrap();
    host.jaco_text(&["backup", "restore", "shop/db", "--at", &now().to_string()])
        .unwrap();
    assert!(!rows(host).contains(&0));
    let list = host.jaco_json(&["backup", "list", "shop"]).unwrap();
    let replaced = list["volumes"]["jaco_shop_db"]
        .as_array()
        .unwrap()
        .last()
        .unwrap();
    assert_eq!(replaced["is_replaced"], true, "{list}");
    let id = replaced["id"].as_str().unwrap();
    host.jaco_text(&["backup", "restore", "shop/db", "--snapshot", &id[..8]])
        .unwrap();
    assert!(rows(host).contains(&0));
}

#[test]
fn postgres_outlives_its_host_and_its_cluster() {
    let first = bed("copies", 3);
    first.form_cluster().unwrap();
    let (host, project) = (first.host(1), Project::new("copies").unwrap());
    let image = push_image(&first, &project).unwrap();
    write_project(&project, &image);
    project.write("word", "of the cluster").unwrap();
    host.jaco_text(&["secret", "set", "word", &project.path("word")])
        .unwrap();
    set_store(&first, &project, "--save-password password").unwrap();
    apply(host, &project);
    let create = || query(host, PORT, "CREATE TABLE IF NOT EXISTS acked (number int)");
    poll_ok(SOON, "the database answers", create).unwrap();

    let (acked, is_over) = (Acknowledged::default(), AtomicBool::new(false));
    let backup_at = thread::scope(|scope| {
        let _over = Over(&is_over);
        scope.spawn(|| write_rows(&first, &acked, &is_over));
        host.jaco_text(&["backup", "create", "shop"]).unwrap();
        drain_with_volumes(&first, &acked);
        let taken = host.jaco_json(&["backup", "create", "shop/db"]).unwrap();
        let backup = &taken["volumes"][0]["backup"];
        assert_eq!(taken["volumes"][0]["tested_at"], backup["at"], "{taken}");
        let bytes = |key: &str| backup[key].as_u64().unwrap();
        assert!(bytes("added_bytes") < bytes("bytes") / 10, "{taken}");
        lose_host(&first, &acked);
        time(&backup["at"])
    });
    drop(first);
    check_with_restic(&project);

    // The new cluster has the same addresses, so the image has the same name.
    let second = bed("copies2", 1);
    second.form_cluster().unwrap();
    let images = Project::new("copies2").unwrap();
    assert_eq!(push_image(&second, &images).unwrap(), image);
    restore_elsewhere(&second, &project, &acked, backup_at);
}
