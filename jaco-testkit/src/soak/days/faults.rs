//! Injects and heals faults on one host at a time, so that a majority is always healthy.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::super::Random;
use super::usage::Usage;
use crate::bed::{Bed, Daemon, Host, SOON, cluster_status, poll_ok, poll_until};
use crate::project::Project;

/// The size of a clock jump.
const LEAP_SECONDS: i64 = 3_600;

/// One kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// SIGKILL of the daemon.
    Kill,
    /// SIGKILL of the engine.
    Engine,
    /// The host is partitioned from the others.
    Partition,
    /// Traffic to or from the host is dropped in one direction only.
    OneWay,
    /// The data directory's disk stays full until the daemon has exited.
    Disk,
    /// The host's clock jumps an hour ahead or back.
    Clock,
    /// All rules of the host's firewall are flushed.
    Firewall,
    /// The daemon is replaced by another version.
    Upgrade,
    /// The host is drained.
    Drain,
    /// A panic in a random loop of the daemon.
    Panic,
}

impl Fault {
    const ALL: [Self; 10] = [
        Self::Kill,
        Self::Engine,
        Self::Partition,
        Self::OneWay,
        Self::Disk,
        Self::Clock,
        Self::Firewall,
        Self::Upgrade,
        Self::Drain,
        Self::Panic,
    ];

    fn ends_daemon(self) -> bool {
        matches!(self, Self::Kill | Self::Disk | Self::Upgrade | Self::Panic)
    }
}

/// A seeded sequence of faults.
pub(super) struct Faults<'a> {
    bed: &'a Bed,
    random: Random,
    /// A copy of the daemon with a later version number.
    later: PathBuf,
    /// For each host, true if it runs the later version.
    upgraded: Vec<bool>,
    /// The number of faults of each kind so far.
    pub(super) struck: BTreeMap<Fault, usize>,
}

impl<'a> Faults<'a> {
    /// Prepares the later version of the daemon.
    pub(super) fn new(bed: &'a Bed, project: &Project, seed: u64) -> Result<Self> {
        Ok(Self {
            bed,
            random: Random(seed | 1),
            later: later_version(bed, project)?,
            upgraded: vec![false; bed.hosts().len()],
            struck: BTreeMap::new(),
        })
    }

    /// Pauses, then injects and heals one fault.
    pub(super) fn next(&mut self, usage: &Usage<'_>) -> Result<()> {
        thread::sleep(self.some_seconds(1, 4));
        let fault = Fault::ALL[self.random.below(Fault::ALL.len())];
        // The last host's daemon is never restarted, so that leaks accumulate there.
        let hosts = self.bed.hosts().len() - usize::from(fault.ends_daemon());
        let host = &self.bed.hosts()[self.random.below(hosts)];
        let time = self.some_seconds(2, 10);
        eprintln!("{fault:?} on {} for {time:?}", host.name());
        usage.harmed(Some(host));
        self.strike(fault, host, time)
            .with_context(|| format!("{fault:?} on {}", host.name()))?;
        *self.struck.entry(fault).or_default() += 1;
        for host in self.bed.hosts() {
            let runs = host.daemon().pid().is_some();
            ensure!(runs, "jacod on {} exited unexpectedly", host.name());
        }
        Ok(())
    }

    fn strike(&mut self, fault: Fault, host: &Host, time: Duration) -> Result<()> {
        let (bed, daemon, number) = (self.bed, host.daemon(), host.index());
        let others = (1..=bed.hosts().len()).filter(|other| *other != number);
        let others: Vec<usize> = others.collect();
        match fault {
            Fault::Kill => {
                host.kill_daemon()?;
                thread::sleep(time);
                host.start_daemon()
            }
            Fault::Engine => {
                host.kill_engine()?;
                thread::sleep(time);
                host.start_engine()
            }
            Fault::Partition => {
                bed.partition(&[number], &others)?;
                thread::sleep(time);
                bed.heal()
            }
            Fault::OneWay => {
                match self.random.below(2) {
                    0 => bed.block(&[number], &others)?,
                    _ => bed.block(&others, &[number])?,
                }
                thread::sleep(time);
                bed.heal()
            }
            Fault::Disk => {
                let filler = daemon.fill_disk()?;
                thread::sleep(time);
                fs::remove_file(filler)?;
                self.revive(host)
            }
            Fault::Clock => {
                let ahead = [LEAP_SECONDS, -LEAP_SECONDS][self.random.below(2)];
                daemon.set_clock(ahead)?;
                thread::sleep(time);
                daemon.set_clock(0)
            }
            // The daemon must repair this by itself.
            Fault::Firewall => {
                host.namespace().nft("flush ruleset")?;
                thread::sleep(time);
                Ok(())
            }
            Fault::Upgrade => {
                let is_later = &mut self.upgraded[number - 1];
                *is_later = !*is_later;
                host.stop_daemon()?;
                daemon.replace_program(is_later.then_some(&self.later));
                host.start_daemon()
            }
            // There is no service manager here: the daemon has to replace its own process.
            Fault::Panic => {
                let starts = || {
                    let log = fs::read_to_string(daemon.log()).unwrap_or_default();
                    log.matches("resumed cluster membership").count()
                };
                let before = starts();
                let name = Daemon::LOOPS[self.random.below(Daemon::LOOPS.len())];
                daemon.inject_fault(name, "panic")?;
                poll_until(SOON, "jacod restarts", || starts() > before)
            }
            Fault::Drain => {
                self.order(host, &["node", "drain", &host.name(), "--no-wait"])?;
                thread::sleep(time);
                self.order(host, &["node", "undrain", &host.name()])
            }
        }
    }

    /// Restarts the daemon whenever the full disk stops it, as its service manager would, until it
    /// has caught up.
    fn revive(&self, host: &Host) -> Result<()> {
        let index = |host: &Host| {
            let status = cluster_status(host)?;
            status["raft_index"].as_u64().context("no index")
        };
        let newest = poll_ok(SOON, "the other members respond", || {
            index(self.other_than(host))
        })?;
        poll_ok(SOON * 3, "it has caught up", || {
            if host.daemon().pid().is_none() {
                host.start_daemon()?;
            }
            let index = index(host)?;
            ensure!(
                index > newest,
                "it is at {index}, the others were at {newest}"
            );
            Ok(())
        })
    }

    /// Runs a command on another host, retrying through leader changes.
    fn order(&self, host: &Host, words: &[&str]) -> Result<()> {
        let other = self.other_than(host);
        poll_ok(SOON, "the command succeeds", || other.jaco_text(words)).map(drop)
    }

    fn other_than(&self, host: &Host) -> &Host {
        self.bed.host(host.index() % self.bed.hosts().len() + 1)
    }

    fn some_seconds(&mut self, least: usize, most: usize) -> Duration {
        let millis = least * 1_000 + self.random.below((most - least) * 1_000);
        Duration::from_millis(millis as u64)
    }
}

/// Copies the daemon under test and patches its version number.
fn later_version(bed: &Bed, project: &Project) -> Result<PathBuf> {
    let jacod = bed.host(1).daemon().binary("jacod")?;
    let printed = Command::new(&jacod).arg("--version").output()?;
    let printed = String::from_utf8(printed.stdout)?;
    let version = printed
        .trim()
        .strip_prefix("jacod ")
        .context("no version")?;
    // The version must keep its length.
    let later = format!("{}9", &version[..version.len() - 1]);
    let replace = format!("s/{}/{later}/g", version.replace('.', r"\."));
    let mut sed = Command::new("sed");
    let written = sed.env("LC_ALL", "C").arg(replace).arg(&jacod).output()?;
    ensure!(written.status.success(), "sed: {}", written.status);
    let path = project.dir().join("jacod-later");
    fs::write(&path, written.stdout)?;
    fs::set_permissions(&path, fs::metadata(&jacod)?.permissions())?;
    Ok(path)
}
