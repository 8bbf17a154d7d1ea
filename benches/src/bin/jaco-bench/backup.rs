//! `make bench-backup`: a second backup of a large volume of which 1 % has changed, compared with
//! restic on the same files. The changes are single megabytes, spread over all files.

use std::fs::{self, File, OpenOptions};
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use jaco_benches::Row;
use jaco_benches::peer::setting;
use jaco_testkit::bed::{Bed, Host};
use jaco_testkit::project::Project;

const MB: u64 = 1_000_000;
const FILE_MB: u64 = 1_000;
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The cost of one backup.
struct BackupCost {
    seconds: f64,
    sent_mb: f64,
    memory_mb: f64,
}

pub(crate) fn main() -> Result<()> {
    let bed = Bed::builder().name("bbackup").hosts(1).build()?;
    bed.form_cluster()?;
    let (host, project) = (bed.host(1), Project::new("bbackup")?);
    let data = deploy(&bed, &project)?;
    let files = (0..setting("JACO_BENCH_GIGABYTES", 20)).map(|it| data.join(it.to_string()));
    let files: Vec<PathBuf> = files.collect();
    overwrite(&files, 0, 1)?;
    let change = |first| overwrite(&files, first, 100);

    let store = host.directory().join("backups");
    host.jaco_text(&["volume", "store", &store.to_string_lossy()])?;
    let first = ours(host, &project, &store)?;
    change(10)?;
    let second = ours(host, &project, &store)?;
    // The disk need not hold both repositories.
    host.stop_daemon()?;
    fs::remove_dir_all(&store)?;

    restic(&store, &["init"])?;
    let arguments = ["backup", "--quiet", &*data.to_string_lossy()];
    let peer_first = restic(&store, &arguments)?;
    change(60)?;
    let peer_second = restic(&store, &arguments)?;
    for (name, ours, peer) in [
        ("first", first, peer_first),
        ("second", second, peer_second),
    ] {
        for (figure, unit, ours, peer) in [
            ("time", "s", ours.seconds, peer.seconds),
            ("sent", "MB", ours.sent_mb, peer.sent_mb),
            ("memory", "MB", ours.memory_mb, peer.memory_mb),
        ] {
            let figure = Row::new(&format!("backup_{name}_{figure}"), ours, unit);
            figure.with_peer("restic", peer).print();
        }
    }
    Ok(())
}

/// Deploys a service with a volume, and returns the volume's directory.
fn deploy(bed: &Bed, project: &Project) -> Result<PathBuf> {
    let image = bed.image("sleep:1");
    let compose = format!(
        "services: {{db: {{image: '{image}', volumes: ['db:/db']}}}}\nvolumes: {{db: {{}}}}\n"
    );
    project.write("compose.yaml", &compose)?;
    project.write("jaco.yaml", "deployment: big\n")?;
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

/// Writes random bytes to every `step`th megabyte of each file, starting at `first`.
fn overwrite(files: &[PathBuf], first: u64, step: usize) -> Result<()> {
    let (mut random, mut block) = (File::open("/dev/urandom")?, vec![0; MB as usize]);
    for path in files {
        let file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        for megabyte in (first..FILE_MB).step_by(step) {
            random.read_exact(&mut block)?;
            file.write_all_at(&block, megabyte * MB)?;
        }
        file.sync_all()?;
    }
    Ok(())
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

/// Returns the peak resident memory of the processes whose arguments contain `marker`, in MB.
fn peak_of(marker: &str) -> f64 {
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let peaks = processes.filter_map(|it| {
        let arguments = fs::read_to_string(it.path().join("cmdline")).ok()?;
        let status = arguments
            .contains(marker)
            .then(|| fs::read_to_string(it.path().join("status")))?;
        let status = status.ok()?;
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

/// Takes one backup. The schedule is removed again before a test restore fills the disk.
fn ours(host: &Host, project: &Project, store: &Path) -> Result<BackupCost> {
    let apply = |text: &str| {
        project.write("jaco.yaml", &format!("deployment: big\n{text}"))?;
        host.jaco_text(&["apply", &project.path("jaco.yaml"), "--wait"])
    };
    let row =
        || Ok::<_, anyhow::Error>(host.jaco_json(&["volume", "status"])?["volumes"][0].take());
    apply("backup: '0 0 1 1 *'\n")?;
    let (before, last) = (megabytes_in(store)?, row()?["backup"].take());
    host.jaco_text(&["volume", "snapshot", "big", "--no-wait"])?;
    let daemon = host.daemon().config_file();
    let cost = measure(
        store,
        &["volume-worker", &daemon.to_string_lossy()],
        before,
        || {
            let row = row()?;
            ensure!(row["errors"]["backup"].is_null(), "{row}");
            Ok(row["backup"] != last)
        },
    );
    apply("")?;
    cost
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
