//! The faults under which histories are recorded.

use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use jaco_benches::clusters::{CONVERGENCE_TIMEOUT, jaco_leader};
use jaco_testkit::bed::{Bed, Host, poll_ok, poll_until};
use jaco_testkit::soak::Random;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum HistoryFault {
    /// SIGKILL for one, two or all daemons.
    Kills,
    /// SIGTERM for one daemon, as in an upgrade.
    Restarts,
    /// SIGSTOP for one daemon.
    Freezes,
    /// One host loses one or both peers, in one or both directions.
    Partitions,
    /// The disk of one daemon is full while it runs, and when it starts again.
    FullDisks,
    /// One daemon returns with an earlier copy of its data directory.
    OldDisks,
}

impl HistoryFault {
    /// Returns the number of faults of this kind in a run with `rounds` kills.
    pub(super) fn count(self, rounds: usize) -> usize {
        match self {
            Self::Kills => rounds,
            Self::Partitions => rounds.div_ceil(3),
            Self::Restarts | Self::Freezes => rounds.div_ceil(6),
            Self::OldDisks => rounds.div_ceil(10),
            Self::FullDisks => rounds.div_ceil(30),
        }
    }

    /// Injects one fault, heals it, and waits until every node serves consistent reads.
    pub(super) fn inject(self, bed: &Bed, random: &mut Random) -> Result<()> {
        // The first host is the victim: the leader in half of the rounds.
        let mut hosts: Vec<&Host> = bed.hosts().iter().collect();
        let leader = jaco_leader(bed, &hosts)?;
        hosts.rotate_left((leader.index() - 1 + random.below(4)) % 3);
        let victim = hosts[0];

        // Some faults end before an election begins, and some after it.
        let duration = Duration::from_millis(random.below(2_500) as u64);
        match self {
            Self::Kills => {
                let killed = &hosts[..[1, 1, 1, 2, 3][random.below(5)]];
                killed.iter().try_for_each(|host| host.kill_daemon())?;
                sleep(duration / 3);
                killed.iter().try_for_each(|host| host.start_daemon())?;
            }
            Self::Restarts => {
                victim.stop_daemon()?;
                victim.start_daemon()?;
            }
            Self::Freezes => {
                victim.daemon().pause()?;
                sleep(duration);
                victim.daemon().resume()?;
            }
            Self::Partitions => {
                partition(bed, &hosts, random)?;
                sleep(duration);
                bed.heal()?;
            }
            Self::FullDisks => fill_disk(victim, duration)?,
            Self::OldDisks => revert_disk(victim, duration)?,
        }

        for host in hosts {
            let read = || host.jaco_text(&["node", "list", "--consistent"]);
            poll_ok(CONVERGENCE_TIMEOUT, "the node recovers", read).context(host.name())?;
        }
        Ok(())
    }
}

fn partition(bed: &Bed, hosts: &[&Host], random: &mut Random) -> Result<()> {
    let victim = [hosts[0].index()];
    let others = [hosts[1].index(), hosts[2].index()];

    match random.below(4) {
        0 => bed.partition(&victim, &others),
        1 => bed.partition(&victim, &others[..1]),
        2 => bed.block(&victim, &others),
        _ => bed.block(&others, &victim),
    }
}

fn fill_disk(host: &Host, duration: Duration) -> Result<()> {
    let filler = host.daemon().fill_disk()?;

    // The log first uses up the free pages of its file.
    let has_exited = || host.daemon().pid().is_none();
    poll_until(CONVERGENCE_TIMEOUT, "the log fails", has_exited)?;
    host.start_daemon()?;

    sleep(duration);
    Ok(std::fs::remove_file(filler)?)
}

/// Copies the data directory of a frozen daemon, as a VM snapshot does, and later starts from it.
fn revert_disk(host: &Host, age: Duration) -> Result<()> {
    let data = host.daemon().data();
    let copy = data.with_extension("old");

    host.daemon().pause()?;
    let copied = Command::new("cp").arg("-a").args([&data, &copy]).status()?;
    host.daemon().resume()?;
    ensure!(copied.success(), "cannot copy {}", data.display());

    sleep(age);
    host.kill_daemon()?;
    std::fs::remove_dir_all(&data)?;
    std::fs::rename(&copy, &data)?;
    host.start_daemon()
}
