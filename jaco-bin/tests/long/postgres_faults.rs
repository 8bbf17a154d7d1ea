//! Faults of a PostgreSQL with `standby: sync`, while a client on each host records its commits.
//!
//! `JACO_SOAK_ROUNDS` sets the number of rounds, and `JACO_SOAK_SEED` their order.

use std::collections::BTreeSet;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use jaco_testkit::bed::{Bed, Host, SOON, VolumeDisk, install, poll_ok, poll_until};
use jaco_testkit::postgres::{programs, query};
use jaco_testkit::postgres_pair::{CommitClient, PORT, await_pair, deploy, push_official_image};
use jaco_testkit::project::Project;
use jaco_testkit::soak::Random;

use crate::support::bed;

const COMMIT_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq)]
enum HostFault {
    PowerLoss,
    Partition,
    /// Only the packets from the host are dropped.
    Mute,
    /// Only those to it.
    Deaf,
    /// Only those between it and the other host of the pair.
    PairCut,
    KilledServer,
    KilledDaemon,
    FrozenDaemon,
    FrozenEngine,
    FrozenDisk,
    Switchover,
}

const FAULTS: [HostFault; 11] = {
    use HostFault::*;
    [
        PowerLoss,
        Partition,
        Mute,
        Deaf,
        PairCut,
        KilledServer,
        KilledDaemon,
        FrozenDaemon,
        FrozenEngine,
        FrozenDisk,
        Switchover,
    ]
};

struct FaultedPair {
    clients: Vec<CommitClient>,
    disks: Vec<VolumeDisk>,
    _project: Project,
    bed: Bed,
}

impl FaultedPair {
    fn new(name: &str, client_options: &str) -> Result<Self> {
        install("gosu")?;
        install("libnss-wrapper")?;
        let (bed, project) = (bed(name, 3), Project::new(name)?);
        let disks = bed
            .hosts()
            .iter()
            .map(|host| VolumeDisk::mount(host, "ext4"));
        let disks = disks.collect::<Result<_>>()?;

        bed.form_cluster()?;
        deploy(
            &bed,
            &project,
            &push_official_image(&bed, "15", "postgres:15")?,
        )?;
        let clients = bed
            .hosts()
            .iter()
            .map(|host| CommitClient::on(host, client_options, COMMIT_INTERVAL));

        Ok(Self {
            clients: clients.collect::<Result<_>>()?,
            disks,
            _project: project,
            bed,
        })
    }

    /// Applies a fault to one host of `hosts`, which are in the order of `await_pair`.
    fn inject(&self, fault: HostFault, hosts: &[&Host], role: usize) -> Result<()> {
        let host = hosts[role];
        let own = [host.index()];
        let others = Vec::from_iter((1..=3).filter(|index| *index != host.index()));

        match fault {
            HostFault::PowerLoss => host.power_off(),
            HostFault::Partition => self.bed.partition(&own, &others),
            HostFault::Mute => self.bed.block(&own, &others),
            HostFault::Deaf => self.bed.block(&others, &own),
            HostFault::PairCut => self.bed.partition(&[hosts[0].index()], &[hosts[1].index()]),
            HostFault::KilledServer => {
                let id = host.docker_text(&["ps", "--quiet", "--filter", "name=shop-db"])?;
                host.docker(&["kill", &id]).map(drop)
            }
            HostFault::KilledDaemon => host.kill_daemon(),
            HostFault::FrozenDaemon => host.daemon().pause(),
            HostFault::FrozenEngine => signal_engine(host, "STOP"),
            HostFault::FrozenDisk => self.disks[host.index() - 1].freeze(),
            // The cluster may have no leader.
            HostFault::Switchover => host.jaco(&["restart", "shop/db", "--no-wait"]).map(drop),
        }
    }

    /// Applies a fault to the primary, and waits until the clients on the other hosts commit again.
    fn outlast(&self, fault: HostFault, hosts: &[&Host]) -> Result<()> {
        let client = |role: usize| &self.clients[hosts[role].index() - 1];
        let before = client(2).await_commit(Instant::now(), None)?;

        self.inject(fault, hosts, 0)?;
        let since = Instant::now();
        if fault == HostFault::PairCut {
            sleep(Duration::from_secs(1));
            client(2).await_commit(Instant::now(), None)?;
        } else {
            client(1).await_commit(since, Some(&before.server))?;
            client(2).await_commit(since, Some(&before.server))?;
        }
        println!("commits have resumed after {:.1?}", since.elapsed());
        Ok(())
    }

    fn repair(&self, fault: HostFault, host: &Host) -> Result<()> {
        match fault {
            HostFault::PowerLoss => return host.power_on(),
            HostFault::KilledDaemon => return host.start_daemon(),
            HostFault::FrozenDaemon => return host.daemon().resume(),
            HostFault::FrozenEngine => return signal_engine(host, "CONT"),
            HostFault::FrozenDisk => self.disks[host.index() - 1].thaw(),
            _ => {}
        }
        self.bed.heal()
    }

    /// Waits until every client commits again, and checks all commits so far.
    fn check(&self) -> Result<usize> {
        let healed_at = Instant::now();
        for client in &self.clients {
            client.await_commit(healed_at, None)?;
        }
        await_pair(&self.bed)?;

        let mut commits = Vec::from_iter(self.clients.iter().flat_map(CommitClient::commits));
        let stored = poll_ok(SOON, "the rows are read", || {
            query(self.bed.host(1), PORT, "TABLE commits")
        })?;
        let stored = BTreeSet::from_iter(stored.lines());
        let missing = commits
            .iter()
            .filter(|commit| !stored.contains(commit.token.as_str()))
            .count();
        ensure!(missing == 0, "{missing} acknowledged commits are missing");

        commits.sort_by_key(|commit| commit.executed_at);
        commits.dedup_by(|later, earlier| later.server == earlier.server);
        let servers = BTreeSet::from_iter(commits.iter().map(|commit| &commit.server));
        ensure!(
            servers.len() == commits.len(),
            "two primaries have acknowledged: {commits:#?}"
        );

        println!("{} rows, {} primaries", stored.len(), servers.len());
        Ok(servers.len())
    }
}

fn signal_engine(host: &Host, signal: &str) -> Result<()> {
    let command = format!("kill -{signal} {}", host.engine().pid().unwrap());

    ensure!(
        Command::new("sh")
            .args(["-c", &command])
            .status()?
            .success()
    );
    Ok(())
}

fn setting(name: &str, default: usize) -> usize {
    std::env::var(name).map_or(default, |value| value.parse().unwrap())
}

#[test]
#[ignore = "run by `make check NAME=guides`"]
fn no_fault_loses_a_commit_or_leaves_two_primaries() {
    let seed = setting("JACO_SOAK_SEED", 1);
    let pair = FaultedPair::new(&format!("pgfault{seed}"), "").unwrap();
    let mut dice = Random((seed as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1);

    let mut primaries = 0;
    for round in 0..setting("JACO_SOAK_ROUNDS", FAULTS.len()) {
        let hosts = await_pair(&pair.bed).unwrap();

        // The first pass of the first seed hits the primary until commits resume. Other faults last
        // for a random time, most hit the primary, and every third has a second one.
        let is_first_pass = seed == 1 && round < FAULTS.len();
        let role = if is_first_pass {
            0
        } else {
            [0, 0, 0, 1, 1, 2][dice.below(6)]
        };
        let mut faults = vec![(FAULTS[round % FAULTS.len()], role)];
        if !is_first_pass && dice.below(3) == 0 {
            faults.push((
                FAULTS[dice.below(FAULTS.len())],
                (role + 1 + dice.below(2)) % 3,
            ));
        }

        println!("round {round}: {faults:?}");
        for (fault, role) in &faults {
            if is_first_pass {
                pair.outlast(*fault, &hosts).unwrap();
                continue;
            }
            pair.inject(*fault, &hosts, *role).unwrap();
            let is_slow = matches!(fault, HostFault::FrozenDisk | HostFault::FrozenEngine);
            let millis = dice.below(if is_slow { 20_000 } else { 9_000 });
            sleep(Duration::from_millis(millis as u64));
        }
        for (fault, role) in &faults {
            pair.repair(*fault, hosts[*role]).unwrap();
        }
        primaries = pair.check().unwrap();
    }
    assert!(primaries > 1);
}

#[test]
#[ignore = "run by `make check NAME=guides`"]
fn waiting_client_learns_of_a_crash_behind_a_partition() {
    let pair = FaultedPair::new("pgwaiting", "").unwrap();
    let hosts = await_pair(&pair.bed).unwrap();
    let sleepers = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
    let await_sleepers = |count: &str| {
        poll_until(SOON, "the sleeping sessions", || {
            query(hosts[0], PORT, sleepers).is_ok_and(|found| found.trim() == count)
        })
        .unwrap();
    };

    let mut psql = Command::new(programs().unwrap().join("psql"));
    let address = format!("host={} port={PORT} user=postgres", hosts[2].address());
    psql.args([&address, "-c", "SELECT pg_sleep(1000)"])
        .envs(hosts[2].environment());
    let mut client = hosts[2].enter(|| psql.spawn()).unwrap().unwrap();
    await_sleepers("1");

    pair.inject(HostFault::Partition, &hosts, 2).unwrap();
    pair.inject(HostFault::KilledServer, &hosts, 0).unwrap();
    await_sleepers("0");
    pair.bed.heal().unwrap();

    let has_ended = || client.try_wait().unwrap().is_some();
    poll_until(SOON, "the client's connection ends", has_ended).unwrap();
    assert!(!client.wait().unwrap().success());
}

#[test]
#[ignore = "run by `make check NAME=guides`"]
fn primary_does_not_start_on_an_old_disk() {
    replace_disk("pgolddisk", "rm -r $0/*; cp -a $0.old/* $0");
}

#[test]
#[ignore = "run by `make check NAME=guides`"]
fn primary_does_not_start_on_an_empty_disk() {
    replace_disk("pgnodisk", "rm -r $0/*; touch $0/.keep");
}

/// Runs a script on the primary's stopped data, with a copy of it from some seconds before.
fn replace_disk(name: &str, replacement: &str) {
    let pair = FaultedPair::new(name, "").unwrap();
    let (host, primary) = (pair.bed.host(1), await_pair(&pair.bed).unwrap()[0]);
    let inspect = [
        "volume",
        "inspect",
        "--format",
        "{{.Mountpoint}}",
        "jaco_shop_db",
    ];
    let data = primary.docker_text(&inspect).unwrap();
    let while_stopped = |script: &str| {
        host.jaco_text(&["stop", "shop"]).unwrap();
        let done = primary.run(Command::new("sh").args(["-ec", script, &data]));
        assert!(done.unwrap().status.success());
        host.jaco_text(&["start", "shop", "--no-wait"]).unwrap();
    };

    while_stopped("cp -a $0 $0.old");
    pair.check().unwrap();

    while_stopped(replacement);
    poll_ok(SOON, "the primary is stopped", || {
        let status = host.jaco_text(&["status", "shop"])?;
        ensure!(status.contains("jaco volume promote"), "{status}");
        Ok(())
    })
    .unwrap();

    host.jaco_text(&["volume", "promote", "shop/db", "--yes"])
        .unwrap();
    pair.check().unwrap();
}

/// A session with `synchronous_commit = local` does not wait for the standby, which is the fence.
#[test]
#[ignore = "run by `make check NAME=guides`"]
fn check_fails_for_clients_that_bypass_the_fence() {
    let pair = FaultedPair::new("pgunfenced", "options=-csynchronous_commit=local").unwrap();
    let hosts = await_pair(&pair.bed).unwrap();
    let client = &pair.clients[hosts[1].index() - 1];
    let before = client.await_commit(Instant::now(), None).unwrap();

    pair.inject(HostFault::Partition, &hosts, 0).unwrap();
    client
        .await_commit(before.received_at, Some(&before.server))
        .unwrap();
    pair.bed.heal().unwrap();

    let error = pair.check().unwrap_err().to_string();
    assert!(
        error.contains("acknowledged commits are missing"),
        "{error}"
    );
}
