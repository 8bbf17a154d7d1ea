//! Faults at each step of copies, backups, moves, restores and promotions of a volume in use.
//!
//! After each fault: there never were two writers, the service never started on an incomplete copy,
//! it has everything older than the stated time of its data, and newer data still exists.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};
use std::{fs, thread};

use anyhow::{Result, ensure};
use jaco_core::time::Timestamp;
use jaco_testkit::bed::{Bed, Host, SOON, poll_ok, poll_until};
use jaco_testkit::project::Project;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use crate::support::{apply, bed};

/// Writes a file, then its checksum, then a line of 32 bytes with its number and the time. At its
/// start, it checks the files of the last 30 lines.
const WRITER: &str = r#"cd /data; trap exit TERM
for old in $(tail -n 30 log | cut -c1-10); do md5sum -cs $old.sum || echo $old >>BROKEN; done
while sleep 0.2; do
    lines=$(cat log | wc -l); new=$((1000000000 + lines))
    head -c 65536 /dev/urandom >$new && md5sum $new >$new.sum &&
        printf '%d %d %9d\n' $new $(date +%s) $RANDOM >>log &&
        rm -f $((new - 40)) $((new - 40)).sum
done
"#;
/// The size of the disk that holds a host's volumes.
const VOLUME_DISK: u64 = 96 << 20;
/// Maximum time to wait for a step of an operation.
const AIM_TIMEOUT: Duration = Duration::from_secs(30);
const OPERATIONS: [&str; 6] = ["move", "promotion", "restore", "backup", "standby", "move"];
const FAULTS: [&str; 11] = [
    "daemon",
    "partition",
    "worker",
    "volume disk",
    "data disk",
    "dead engine",
    "hung engine",
    "removed volume",
    "damaged pack",
    "missing pack",
    "unmounted store",
];
const VOLUME: &str = "jaco_cuts_db";

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |it| it.parse().unwrap())
}

/// A xorshift generator, so that a seed repeats the choices of a run.
struct Dice(u64);

impl Dice {
    fn below(&mut self, limit: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 16) as usize % limit
    }

    fn wait(&mut self, max_millis: usize) {
        thread::sleep(Duration::from_millis(self.below(max_millis) as u64));
    }
}

/// Returns the folder of a host's volumes.
fn volumes(host: &Host) -> PathBuf {
    let root = host.docker_text(&["info", "--format", "{{.DockerRootDir}}"]);
    Path::new(&root.unwrap()).join("volumes")
}

fn log(host: &Host) -> String {
    let data = volumes(host).join("jaco_cuts_db/_data");
    assert!(
        !data.join("BROKEN").exists(),
        "started on an incomplete copy"
    );
    fs::read_to_string(data.join("log")).unwrap_or_default()
}

/// Returns the number of containers on this machine whose command has `marker`.
fn writers(marker: &str) -> usize {
    let processes = fs::read_dir("/proc").unwrap().flatten().map(|it| it.path());
    let has_marker = |it: &PathBuf| {
        fs::read_to_string(it.join("cmdline")).is_ok_and(|line| line.contains(marker))
    };
    let namespaces = processes
        .filter(has_marker)
        .map(|it| fs::read_link(it.join("ns/pid")));
    namespaces.flatten().collect::<BTreeSet<_>>().len()
}

fn status(host: &Host) -> Result<Value> {
    Ok(host.jaco_json(&["volume", "status", "--consistent"])?["volumes"][0].take())
}

fn named<'a>(bed: &'a Bed, name: &Value) -> &'a Host {
    bed.hosts().iter().find(|it| *name == it.name()).unwrap()
}

/// Waits until all nodes are ready and the service writes again, and returns the volume's status.
fn settled(bed: &Bed) -> Value {
    poll_ok(SOON, "the service writes, and no transfer is left", || {
        let nodes = bed.host(1).jaco_json(&["node", "list", "--consistent"])?;
        ensure!(
            (0..3).all(|it| nodes["nodes"][it]["status"] == "ready"),
            "{nodes}"
        );
        let row = status(bed.host(1))?;
        ensure!(row["transfer"].is_null(), "{row}");
        restore_if_lost(bed, &row)?;

        let home = named(bed, &row["node"]);
        let before = log(home).len();
        thread::sleep(Duration::from_millis(400));
        ensure!(log(home).len() > before, "no writes: {row}");
        Ok(row)
    })
    .unwrap()
}

/// Restores a volume that has vanished without a standby copy, as an operator would.
fn restore_if_lost(bed: &Bed, row: &Value) -> Result<()> {
    let host = bed.host(1);
    if row["standby_node"].is_null()
        && host
            .jaco_text(&["volume", "status"])?
            .contains("is missing")
    {
        host.jaco_text(&[
            "backup",
            "restore",
            "cuts/db",
            "--snapshot",
            "latest",
            "--no-wait",
        ])?;
    }
    Ok(())
}

fn isolate(bed: &Bed, host: &Host) {
    let others: Vec<usize> = (1..=3).filter(|it| *it != host.index()).collect();
    bed.partition(&[host.index()], &others).unwrap();
}

/// Begins an operation, and returns once it is under way.
fn begin(bed: &Bed, operation: &str, row: &Value, dice: &mut Dice) {
    let (home, standby) = (named(bed, &row["node"]), named(bed, &row["standby_node"]));
    let run = |line: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        poll_ok(SOON, line, || standby.jaco_text(&words)).unwrap();
    };
    match operation {
        "move" => run("volume move cuts/db --no-wait"),
        "backup" => run("backup create cuts/db --no-wait"),
        "restore" => run("backup restore cuts/db --no-wait"),
        "standby" => {}
        _ => {
            // In both cases, the container is still running.
            match dice.below(2) {
                0 => isolate(bed, home),
                _ => home.kill_daemon().unwrap(),
            }
            poll_ok(SOON, "the promotion begins", || {
                let now = status(standby)?;
                ensure!(
                    now["transfer"].is_object() || now["node"] != row["node"],
                    "{now}"
                );
                Ok(())
            })
            .unwrap();
        }
    }
}

/// Waits for a random step of an operation, and returns its name. A step that is too short to be
/// seen ends the wait at the next one.
fn aim(bed: &Bed, operation: &str, row: &Value, dice: &mut Dice) -> &'static str {
    let steps: &[&str] = match operation {
        "move" => &["sending", "loading", "stopping", "finishing"],
        "restore" => &["loading", "stopping", "finishing"],
        "promotion" => &["finishing"],
        _ => &["worker"],
    };
    let target = dice.below(steps.len());
    let (home, standby) = (named(bed, &row["node"]), named(bed, &row["standby_node"]));

    let deadline = Instant::now() + AIM_TIMEOUT;
    while Instant::now() < deadline {
        if steps[target] == "worker" {
            if !workers(home).is_empty() {
                return "worker";
            }
        } else if let Ok(now) = status(standby) {
            let Some(stage) = steps
                .iter()
                .position(|step| now["transfer"]["stage"] == *step)
            else {
                break;
            };
            if stage >= target {
                return steps[stage];
            }
        }
    }
    "end"
}

fn workers(host: &Host) -> Vec<String> {
    let listed = host.docker_text(&["ps", "--quiet", "--filter", "name=jaco-worker"]);
    listed.unwrap().lines().map(str::to_owned).collect()
}

fn store(bed: &Bed) -> PathBuf {
    bed.host(1).directory().join("backups")
}

/// Removes the volume from a host, as the replacement of Docker's disk would.
fn remove_volume(host: &Host) {
    // A promotion begins with the death of a daemon.
    let is_running = host.daemon().pid().is_some();
    if is_running {
        host.daemon().pause().unwrap();
    }

    let filter = format!("volume={VOLUME}");
    let users = host.docker_text(&["ps", "--all", "--quiet", "--filter", &filter]);
    for id in users.unwrap().lines() {
        drop(host.docker(&["rm", "--force", id]));
    }
    drop(host.docker(&["volume", "rm", VOLUME]));

    if is_running {
        host.daemon().resume().unwrap();
    }
}

/// Damages or removes a random pack below `root`. Returns its path if it was damaged.
fn spoil_pack(root: &Path, fault: &str, dice: &mut Dice) -> Option<PathBuf> {
    let entries = |folder: &Path| fs::read_dir(folder).into_iter().flatten().flatten();
    let folders = entries(&root.join("cuts").join(VOLUME).join("data"));
    let packs: Vec<_> = folders.flat_map(|folder| entries(&folder.path())).collect();
    let pack = packs.get(dice.below(packs.len().max(1)))?.path();

    if fault == "missing pack" {
        drop(fs::remove_file(pack));
        return None;
    }

    let file = fs::File::options().write(true).open(&pack).ok()?;
    let middle = file.metadata().ok()?.len() / 2;
    file.write_all_at(b"damage", middle).ok().map(|()| pack)
}

/// Takes backups until one passes its test, which is the documented repair of a repository.
fn repair_store(bed: &Bed) {
    let snapshot = || bed.host(1).jaco_text(&["backup", "create", "cuts"]);
    poll_ok(SOON, "a good backup", snapshot).unwrap();
}

/// Waits until a damaged pack is gone, and the standby copy has been updated since.
fn await_repair(bed: &Bed, pack: Option<&Path>) {
    poll_until(SOON, "the damaged pack is removed", || {
        !pack.is_some_and(Path::exists)
    })
    .unwrap();

    let since = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
    poll_ok(SOON, "a new standby copy", || {
        let row = status(bed.host(1))?;
        let at: Timestamp = serde_json::from_value(row["standby_at"].clone())?;
        ensure!(at.0 > since, "{row}");
        Ok(())
    })
    .unwrap();
}

fn cut(bed: &Bed, fault: &str, victim: &Host, dice: &mut Dice) {
    let filler = match fault {
        "dead engine" => {
            victim.kill_engine().unwrap();
            dice.wait(4_000);
            return victim.start_engine().unwrap();
        }
        "hung engine" => {
            let engine = Pid::from_raw(victim.engine().pid().unwrap());
            kill(engine, Signal::SIGSTOP).unwrap();
            dice.wait(12_000);
            return kill(engine, Signal::SIGCONT).unwrap();
        }
        "removed volume" => return remove_volume(victim),
        "unmounted store" => {
            let (mount_point, aside) = (store(bed), store(bed).with_extension("aside"));
            fs::rename(&mount_point, &aside).unwrap();
            fs::create_dir(&mount_point).unwrap();
            dice.wait(4_000);

            fs::remove_dir(&mount_point).expect("nothing is written to the empty mount point");
            return fs::rename(aside, mount_point).unwrap();
        }
        "daemon" => return drop(victim.kill_daemon()),
        "partition" => {
            isolate(bed, victim);
            return dice.wait(7_000);
        }
        "worker" => {
            return workers(victim)
                .iter()
                .for_each(|id| drop(victim.docker(&["kill", id])));
        }
        "volume disk" => {
            let path = volumes(victim).join("filler");
            let mut file = fs::File::create(&path).unwrap();
            let filled = io::copy(&mut io::repeat(0).take(VOLUME_DISK * 2), &mut file);
            assert!(filled.is_err(), "the volumes are not on their own disk");
            path
        }
        _ => victim.daemon().fill_disk().unwrap(),
    };
    dice.wait(4_000);
    fs::remove_file(filler).unwrap();
}

/// Checks the data after a round, given the volume's status and its log before the round.
fn check(bed: &Bed, before: &Value, old_log: &str, after: &Value, fault: &str) {
    let keeps_old_data = fault != "removed volume";
    let has_arrived = after["arrival"] != before["arrival"];
    let data_at = serde_json::from_value::<Timestamp>(after["arrival"]["data_at"].clone()).ok();
    let until = data_at
        .filter(|_| has_arrived)
        .map_or(u64::MAX, |at| at.0 / 1_000);
    let new_log = log(named(bed, &after["node"]));
    let is_due = |line: &&str| line[11..21].parse::<u64>().unwrap() + 2 < until;
    let due: Vec<&str> = old_log.lines().take_while(is_due).collect();
    assert!(
        new_log.starts_with(&due.join("\n")),
        "lines were lost: {after}"
    );
    if has_arrived && after["arrival"]["kind"] == "promotion" && keeps_old_data {
        let mut aside = after["set_aside_on"].as_array().unwrap().iter();
        let is_kept = |node| log(named(bed, node)).starts_with(&due.join("\n"));
        assert!(aside.any(is_kept), "the newer data is gone: {after}");
    }
    for node in after["set_aside_on"].as_array().unwrap() {
        if *node == before["node"] && before["arrival"]["kind"] != "restore" && keeps_old_data {
            assert!(log(named(bed, node)).starts_with(old_log), "{after}");
        }
        let remove = [
            "volume",
            "remove",
            "cuts/db",
            "--node",
            node.as_str().unwrap(),
        ];
        poll_ok(SOON, "its removal", || bed.host(1).jaco_text(&remove)).unwrap();
    }
}

fn deploy(bed: &Bed, project: &Project, marker: &str) {
    for host in bed.hosts() {
        host.daemon().limit_disk(256 << 20).unwrap();
        let folder = volumes(host);
        let mut mount = Command::new("mount");
        mount
            .args(["-t", "tmpfs", "-o", &format!("size={VOLUME_DISK}"), "tmpfs"])
            .arg(folder);

        // A running engine would keep the labels of volumes in a file that the mount hides. After
        // a clean stop, it would mount its directory again, and hide this mount in turn.
        host.kill_engine().unwrap();
        assert!(mount.status().unwrap().success());
        host.start_engine().unwrap();
    }
    bed.form_cluster().unwrap();
    let compose = format!(
        "services:\n  db:\n    image: {}\n    command: [sh, /writer, {marker}]\n    \
         volumes: ['db:/data', './writer:/writer:ro']\n    restart: always\nvolumes: {{db: \
         {{}}}}\n",
        bed.image("sleep:1")
    );
    let jaco = "deployment: cuts\nbackup: {schedule: '0 0 1 1 *', keep: 2}\n\
        volumes: {db: {standby: 5s, promote_after: 15s}}\n";
    for (name, text) in [
        ("compose.yaml", &*compose),
        ("jaco.yaml", jaco),
        ("writer", WRITER),
    ] {
        project.write(name, text).unwrap();
    }
    let host = bed.host(1);
    host.jaco_text(&["backup", "store", store(bed).to_str().unwrap()])
        .unwrap();
    apply(host, project);
    host.jaco_text(&["backup", "create", "cuts"]).unwrap();
}

fn play(bed: &Bed, rounds: usize, dice: &mut Dice) {
    let mut outcomes: BTreeMap<String, usize> = BTreeMap::new();
    for (round, operation) in OPERATIONS.iter().cycle().take(rounds).enumerate() {
        let before = poll_ok(SOON, "a standby copy", || {
            let row = status(bed.host(1))?;
            ensure!(
                row["promote_after_seconds"] == 15 && row["transfer"].is_null(),
                "{row}"
            );
            Ok(row)
        })
        .unwrap();
        let old_log = log(named(bed, &before["node"]));
        begin(bed, operation, &before, dice);
        let step = aim(bed, operation, &before, dice);
        dice.wait(300);

        let fault = FAULTS[dice.below(FAULTS.len())];
        let victim = named(bed, &before[["node", "standby_node"][dice.below(2)]]);
        println!(
            "round {round}: {operation} at {step}, {fault} of {}",
            victim.name()
        );

        let uses_store = matches!(*operation, "backup" | "restore");
        let mut damaged = None;
        match fault {
            "damaged pack" | "missing pack" if uses_store => {
                drop(spoil_pack(&store(bed), fault, dice));
            }
            "damaged pack" | "missing pack" => {
                let copies = named(bed, &before["standby_node"])
                    .daemon()
                    .data()
                    .join("standby");
                damaged = spoil_pack(&copies, fault, dice);
            }
            _ => cut(bed, fault, victim, dice),
        }

        bed.heal().unwrap();
        for host in bed.hosts().iter().filter(|it| it.daemon().pid().is_none()) {
            host.start_daemon().unwrap();
        }
        let after = settled(bed);
        check(bed, &before, &old_log, &after, fault);

        // The next round must not meet a second fault in the same copy.
        if fault.ends_with("pack") && uses_store {
            repair_store(bed);
        } else if fault.ends_with("pack") {
            await_repair(bed, damaged.as_deref());
        }

        let end = if after["arrival"] == before["arrival"] {
            "stayed"
        } else {
            "replaced"
        };
        *outcomes.entry(format!("{operation}: {end}")).or_default() += 1;
    }
    println!("{rounds} faults: {outcomes:?}");
    // The store has survived too.
    repair_store(bed);
}

#[test]
fn no_fault_leaves_two_writers_or_half_a_copy() {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
    let seed = setting("JACO_SOAK_SEED", now);
    println!("JACO_SOAK_SEED={seed}");
    let name = format!("cuts{}", seed % 100);
    let (bed, project) = (bed(&name, 3), Project::new(&name).unwrap());
    let marker = format!("writer-of-{}", std::process::id());
    deploy(&bed, &project, &marker);
    let rounds = setting("JACO_SOAK_ROUNDS", 6) as usize;
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let watcher = scope.spawn(|| {
            let mut most = 0;
            while !is_over.load(Ordering::Relaxed) {
                most = writers(&marker).max(most);
                thread::sleep(Duration::from_millis(100));
            }
            most
        });
        let mut dice = Dice(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1);
        let (bed, dice) = (&bed, &mut dice);
        let played =
            std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| play(bed, rounds, dice)));
        is_over.store(true, Ordering::Relaxed);
        assert_eq!(watcher.join().unwrap(), 1, "writers at one time");
        played.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    });
}
