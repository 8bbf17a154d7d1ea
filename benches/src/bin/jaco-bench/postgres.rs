//! `make bench NAME=postgres`: the rate of pgbench with and without the archived log, the age of
//! the newest commit in the store, and a restore of 2 GB to a time, compared with pgBackRest.
//! The rows of `standby` follow.
//!
//! Both tools get Debian's PostgreSQL 15, a backup and then the same number of transactions. Both
//! compress with zstd, encrypt, and keep their files in a directory. The time ends when the
//! restored server accepts a write.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use jaco_benches::peer::{install, setting};
use jaco_benches::{Row, median};
use jaco_core::time::Timestamp;
use jaco_core::volumes::wal_archive::pieces::WalFiles;
use jaco_testkit::bed::{Bed, Host, poll_ok};
use jaco_testkit::postgres::{DATA, pgbench, query};
use jaco_testkit::postgres_pair::push_official_image;
use jaco_testkit::project::Project;

use crate::pause::{PORT, SCALE_PER_GIGABYTE, apply, rate};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const TIMEOUT: Duration = Duration::from_secs(900);
/// The transactions of each of four clients between the backup and the time that is restored.
const TRANSACTIONS: &str = "25000";
const HISTORY: &str = "SELECT count(*) FROM pgbench_history";

pub(crate) fn main() -> Result<()> {
    install(&["gosu", "libnss-wrapper", "pgbackrest"])?;
    let scale = (setting("JACO_BENCH_GIGABYTES", 2) * SCALE_PER_GIGABYTE).to_string();

    let ours = measure_jaco(&scale)?;
    let script = format!("{ROOT}/benches/pgbackrest.sh");
    let peer = Command::new(script).args([&scale, TRANSACTIONS]).output()?;
    ensure!(peer.status.success(), "pgBackRest has failed: {peer:?}");

    let peer = String::from_utf8(peer.stdout)?.trim().parse()?;
    Row::new("restore_to_time", ours, "s")
        .with_peer("pgbackrest", peer)
        .print();
    crate::standby::main()
}

/// Prints the rows without a peer, and returns the seconds of the restore.
fn measure_jaco(scale: &str) -> Result<f64> {
    let bed = Bed::builder().name("bpg").hosts(1).build()?;
    bed.form_cluster()?;
    let host = bed.host(1);
    let project = Project::new("bpg")?;
    let store = host.directory().join("backups");

    host.jaco_text(&["backup", "store", &store.to_string_lossy()])?;
    deploy_database(&bed, &project, scale)?;
    let seconds = time_restore(host, &project)?;
    compare_rates(host, &project, &store)?;
    Ok(seconds)
}

fn deploy_database(bed: &Bed, project: &Project, scale: &str) -> Result<()> {
    let host = bed.host(1);
    let image = push_official_image(bed, "15", "postgres:15")?;

    let compose = format!(
        "services:\n  db:\n    image: {image}\n    ports: ['{PORT}:{PORT}']\n    \
         environment: {{POSTGRES_PASSWORD: unused}}\n    volumes: ['db:{DATA}']\n\
         volumes: {{db: {{}}}}\n"
    );
    project.write("compose.yaml", &compose)?;
    archive(host, project, "off")?;

    let trust = "sed -i s/scram-sha-256/trust/ $PGDATA/pg_hba.conf && kill -HUP 1";
    poll_ok(TIMEOUT, "the database answers", || {
        host.jaco_text(&["exec", "shop/db", "--", "sh", "-c", trust])?;
        query(host, PORT, "SELECT 1")
    })?;
    pgbench(host, PORT, &["--initialize", "--scale", scale]).map(drop)
}

/// Sets `backup.wal`. The first backup is taken on request, so that none runs during a measurement.
fn archive(host: &Host, project: &Project, window: &str) -> Result<()> {
    let settings = format!("backup: {{schedule: '0 0 1 1 *', wal: '{window}'}}\n");
    apply(host, project, &settings)
}

/// Turns the archive on, and takes a backup in its stream.
fn begin_stream(host: &Host, project: &Project) -> Result<()> {
    archive(host, project, "24h")?;
    query(host, PORT, "CHECKPOINT")?;

    poll_ok(TIMEOUT, "the log has a backup", || {
        host.jaco_text(&["backup", "create", "shop"])?;
        let status = host.jaco_json(&["backup", "status"])?;
        ensure!(status["volumes"][0]["wal"]["since"].is_string(), "{status}");
        Ok(())
    })
}

fn time_restore(host: &Host, project: &Project) -> Result<f64> {
    begin_stream(host, project)?;
    pgbench(
        host,
        PORT,
        &["--client", "4", "--transactions", TRANSACTIONS],
    )?;
    let rows = query(host, PORT, HISTORY)?;

    let at = now()?.to_string();
    query(host, PORT, "TRUNCATE pgbench_history")?;
    query(host, PORT, "CHECKPOINT")?;
    std::thread::sleep(Duration::from_secs(10));

    let began = Instant::now();
    host.jaco_text(&["backup", "restore", "shop/db", "--no-save", "--at", &at])?;
    poll_ok(TIMEOUT, "the database accepts a write", || {
        query(host, PORT, "CREATE TABLE restored ()")
    })?;
    let seconds = began.elapsed().as_secs_f64();

    ensure!(
        query(host, PORT, HISTORY)? == rows,
        "the restore is not exact"
    );
    Ok(seconds)
}

/// Alternates between both settings, since the machine's speed drifts.
fn compare_rates(host: &Host, project: &Project, store: &Path) -> Result<()> {
    let seconds = setting("JACO_BENCH_SECONDS", 30);
    let mut with = Vec::new();
    let mut without = Vec::new();
    let mut oldest = Duration::ZERO;

    for _ in 0..setting("JACO_BENCH_ROUNDS", 3) {
        begin_stream(host, project)?;
        with.push(std::thread::scope(|scope| {
            let load = scope.spawn(|| rate(host, seconds));
            // An idle database has written its last piece up to a minute ago.
            std::thread::sleep(Duration::from_secs(10));
            while !load.is_finished() {
                oldest = oldest.max(age_of_store(store)?);
                std::thread::sleep(Duration::from_millis(250));
            }
            load.join().expect("pgbench does not panic")
        })?);

        archive(host, project, "off")?;
        without.push(rate(host, seconds)?);
    }

    let ratios = with
        .iter()
        .zip(&without)
        .map(|(with, without)| with / without);
    let by_round = median(&mut Vec::from_iter(ratios));
    Row::new("pgbench_with_archive", median(&mut with), "1/s")
        .with_peer_by_round("no_archive", median(&mut without), by_round)
        .print();
    Row::new("oldest_missing_commit", oldest.as_secs_f64(), "s").print();
    Ok(())
}

/// Returns the age of the oldest commit that the store may lack, to a tenth of a second.
fn age_of_store(store: &Path) -> Result<Duration> {
    let mut files = WalFiles::default();
    for day in children(&store.join("shop/jaco_shop_db/wal"))?
        .iter()
        .flat_map(|stream| children(stream))
        .flatten()
    {
        let paths = children(&day)?;
        let names = paths.iter().filter_map(|path| path.file_name()?.to_str());
        files.add(&Vec::from_iter(names.map(str::to_owned)));
    }

    let now = now()?;
    let mut ages = (0..36_000).map(|tenths| Duration::from_millis(100 * tenths));
    ages.find(|age| files.reaches(now - *age))
        .context("the store has no log")
}

fn children(folder: &Path) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(folder)?;
    entries.map(|entry| Ok(entry?.path())).collect()
}

fn now() -> Result<Timestamp> {
    Ok(Timestamp(0) + SystemTime::now().duration_since(UNIX_EPOCH)?)
}
