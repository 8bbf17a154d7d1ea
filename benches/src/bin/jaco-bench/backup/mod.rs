//! `make bench NAME=backup`: a first backup, a second one after 1 % has changed, and a restore,
//! compared with restic on the same files.

mod data_sets;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use jaco_benches::Row;
use jaco_testkit::bed::{Bed, Host};
use jaco_testkit::project::Project;

pub(crate) use data_sets::DataSet;
use data_sets::MB;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const CLEAN_UP_TIMEOUT: Duration = Duration::from_secs(300);
/// The request to the kernel to forget the peak memory of a process.
const RESET_PEAK: &str = "5";

/// The cost of one backup or restore.
struct BackupCost {
    seconds: f64,
    sent_mb: f64,
    memory_mb: f64,
}

/// Measures one data set, or all.
pub(crate) fn main(only: Option<DataSet>) -> Result<()> {
    match only {
        Some(data_set) => compare(data_set),
        None => DataSet::value_variants()
            .iter()
            .copied()
            .try_for_each(compare),
    }
}

fn compare(data_set: DataSet) -> Result<()> {
    let bed = Bed::builder().name("bbackup").hosts(1).build()?;
    bed.form_cluster()?;
    let host = bed.host(1);
    let project = Project::new("bbackup")?;
    let store = host.directory().join("backups");
    host.jaco_text(&["backup", "store", &store.to_string_lossy()])?;

    let data = deploy(&bed, &project)?;
    data_set.write(&data, 0, 1)?;
    let first = our_backup(host, &store)?;
    data_set.write(&data, 10, 100)?;
    let second = our_backup(host, &store)?;

    // A restore first saves the current data, which restic does not do.
    data_sets::empty(&data)?;
    let command = "backup restore big/db --yes";
    let is_in_place = || fs::read_dir(&data).is_ok_and(|mut files| files.next().is_some());
    let restore = ours(host, &store, command, is_in_place)?;

    // The disk need not hold both repositories.
    host.stop_daemon()?;
    fs::remove_dir_all(&store)?;

    restic(&store, &["init"])?;
    let target = data.to_string_lossy();
    let peer_first = restic(&store, &["backup", "--quiet", &target])?;
    data_set.write(&data, 60, 100)?;
    let peer_second = restic(&store, &["backup", "--quiet", &target])?;

    let arguments = ["restore", "latest", "--quiet", "--target", &target];
    data_sets::empty(&data)?;
    let peer_restore = restic(&store, &arguments)?;
    data_sets::empty(&data)?;
    let peer_verified = restic(&store, &[&arguments[..], &["--verify"]].concat())?;

    let prefix = data_set.prefix();
    for (name, ours, peer) in [
        ("first", first, peer_first),
        ("second", second, peer_second),
    ] {
        print_costs(&format!("{prefix}_{name}"), &ours, &peer);
        let sent = Row::new(&format!("{prefix}_{name}_sent"), ours.sent_mb, "MB");
        sent.with_peer("restic", peer.sent_mb).print();
    }

    // JACO always reads the restored files back, and restic only with `--verify`.
    print_costs(&format!("{prefix}_restore"), &restore, &peer_restore);
    print_costs(
        &format!("{prefix}_verified_restore"),
        &restore,
        &peer_verified,
    );
    Ok(())
}

fn print_costs(name: &str, ours: &BackupCost, peer: &BackupCost) {
    let time = Row::new(&format!("{name}_time"), ours.seconds, "s");
    time.with_peer("restic", peer.seconds).print();

    let memory = Row::new(&format!("{name}_memory"), ours.memory_mb, "MB");
    memory.with_peer("restic", peer.memory_mb).print();
}

/// Deploys a service with a volume, and returns the volume's directory.
fn deploy(bed: &Bed, project: &Project) -> Result<PathBuf> {
    let image = bed.image("sleep:1");
    let compose = format!(
        "services: {{db: {{image: '{image}', stop_signal: SIGKILL, volumes: ['db:/db']}}}}\n\
         volumes: {{db: {{}}}}\n"
    );
    project.write("compose.yaml", &compose)?;
    project.write("jaco.yaml", "deployment: big\nbackup: '0 0 1 1 *'\n")?;
    let host = bed.host(1);
    host.jaco_text(&["apply", &project.path("jaco.yaml"), "--wait"])?;
    let inspect = [
        "volume",
        "inspect",
        "--format",
        "{{.Mountpoint}}",
        "jaco_big_db",
    ];
    Ok(host.docker_text(&inspect)?.into())
}

fn megabytes_in(directory: &Path) -> Result<f64> {
    let output = Command::new("du")
        .arg("-sb")
        .arg(directory)
        .output()?
        .stdout;
    let bytes = String::from_utf8(output)?
        .split('\t')
        .next()
        .and_then(|it| it.parse().ok());
    Ok(bytes.unwrap_or(0.0) / MB as f64)
}

/// Returns the directories in `/proc` of the processes whose arguments contain `marker`.
fn processes(marker: &str) -> impl Iterator<Item = PathBuf> {
    let all = fs::read_dir("/proc").into_iter().flatten().flatten();
    all.map(|entry| entry.path()).filter(move |process| {
        fs::read_to_string(process.join("cmdline")).is_ok_and(|line| line.contains(marker))
    })
}

/// Returns the peak resident memory of the processes whose arguments contain `marker`, in MB.
fn peak_of(marker: &str) -> f64 {
    let peaks = processes(marker).filter_map(|process| {
        let status = fs::read_to_string(process.join("status")).ok()?;
        let line = status.lines().find_map(|it| it.strip_prefix("VmHWM:"))?;
        line.trim().trim_end_matches(" kB").parse::<f64>().ok()
    });
    peaks.fold(0.0, f64::max) * 1_024.0 / MB as f64
}

/// Measures until `is_done`. The memory is the sum of the peaks of the processes with `markers`.
fn measure(
    store: &Path,
    markers: &[&str],
    before: f64,
    mut is_done: impl FnMut() -> Result<bool>,
) -> Result<BackupCost> {
    let (start, mut memory_mb) = (Instant::now(), 0.0_f64);
    while !is_done()? {
        memory_mb = memory_mb.max(markers.iter().map(|it| peak_of(it)).sum());
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(BackupCost {
        seconds: start.elapsed().as_secs_f64(),
        sent_mb: megabytes_in(store)? - before,
        memory_mb,
    })
}

/// Measures a backup until its snapshot is in the store. Its test restore, which restic does not
/// have, ends before the next step begins.
fn our_backup(host: &Host, store: &Path) -> Result<BackupCost> {
    let snapshots = store.join("big/jaco_big_db/snapshots");
    let count = || fs::read_dir(&snapshots).map_or(0, Iterator::count);

    let before = count();
    let cost = ours(host, store, "backup create big", || count() > before)?;

    // The command returns before the scratch volume of that test is removed.
    let deadline = Instant::now() + CLEAN_UP_TIMEOUT;
    while host.docker_text(&["volume", "ls", "--quiet"])? != "jaco_big_db" {
        ensure!(Instant::now() < deadline, "a scratch volume remains");
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(cost)
}

/// Runs a command of `jaco`, and measures until it ends or `is_done`.
fn ours(
    host: &Host,
    store: &Path,
    command: &str,
    is_done: impl Fn() -> bool,
) -> Result<BackupCost> {
    let config = host.daemon().config_file();
    let daemon = config.to_string_lossy();
    for process in processes(&daemon) {
        fs::write(process.join("clear_refs"), RESET_PEAK)?;
    }

    let arguments: Vec<&str> = command.split(' ').collect();
    let before = megabytes_in(store)?;
    std::thread::scope(|scope| {
        let running = scope.spawn(|| host.jaco_text(&arguments));
        let cost = measure(store, &["volume-worker", &daemon], before, || {
            Ok(running.is_finished() || is_done())
        });

        running.join().expect("running a command does not panic")?;
        cost
    })
}

fn restic(store: &Path, arguments: &[&str]) -> Result<BackupCost> {
    let (before, mut command) = (megabytes_in(store)?, Command::new("restic"));
    command
        .args(["--no-cache", "--repo"])
        .arg(store)
        .args(arguments);
    let mut child = command
        .env("RESTIC_PASSWORD", "bench")
        .spawn()
        .context("run restic")?;
    measure(store, &["restic\0--no-cache"], before, || {
        let status = child.try_wait()?;
        ensure!(status.is_none_or(|it| it.success()), "restic failed");
        Ok(status.is_some())
    })
}
