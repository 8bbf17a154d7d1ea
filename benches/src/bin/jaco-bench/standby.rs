//! `make bench NAME=postgres`: the failover and the switchover of a database with `standby: sync`,
//! compared with Patroni, and the rate of pgbench, compared with a pair that is set up by hand.
//!
//! A client commits every 20 ms, and connects again after a failure. A time is its longest gap.
//! JACO's host is disconnected before it is killed, so the client gets no reset from there. Patroni
//! runs on loopback with its lowest `ttl`, and its client knows both servers.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use jaco_benches::peer::{install, setting};
use jaco_benches::{Row, median};
use jaco_testkit::bed::{Bed, Host, SOON, poll_ok};
use jaco_testkit::postgres::{pgbench, query};
use jaco_testkit::postgres_pair::{
    COMMITS, CommitClient, PORT, await_pair, deploy, push_official_image,
};
use jaco_testkit::project::Project;

use crate::pause::rate_on;

const COMMIT_INTERVAL: Duration = Duration::from_millis(20);
const PATRONI: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/patroni.sh");
const PATRONI_SERVERS: &str =
    "host=127.0.0.1,127.0.0.1 port=15431,15432 user=postgres target_session_attrs=read-write";
/// The published port of the pair that is set up by hand.
const PEER_PORT: u16 = 5433;

pub(crate) fn main() -> Result<()> {
    install(&["gosu", "libnss-wrapper"])?;
    let rounds = setting("JACO_BENCH_ROUNDS", 3);
    let ours = measure_jaco(rounds)?;

    let peer = measure_patroni(rounds);
    patroni(&["stop"])?;
    for ((name, mut ours), mut peer) in ["failover", "switchover"].into_iter().zip(ours).zip(peer?)
    {
        eprintln!("{name}: {ours:.2?}, Patroni {peer:.2?}");
        Row::new(name, median(&mut ours), "s")
            .with_peer("patroni", median(&mut peer))
            .print();
    }
    Ok(())
}

/// Prints the row of pgbench, and returns the seconds of each failover and each switchover.
fn measure_jaco(rounds: usize) -> Result<[Vec<f64>; 2]> {
    let bed = Bed::builder().name("bstandby").hosts(3).build()?;
    bed.form_cluster()?;
    let project = Project::new("bstandby")?;
    let image = push_official_image(&bed, "15", "postgres:15")?;
    deploy(&bed, &project, &image)?;

    let (mut failovers, mut switchovers) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        let hosts = await_pair(&bed)?;
        let client = CommitClient::on(hosts[2], "", COMMIT_INTERVAL)?;

        failovers.push(gap(&client, || hosts[0].power_off())?);
        hosts[0].power_on()?;
        await_pair(&bed)?;
        switchovers.push(gap(&client, || {
            hosts[2].jaco_text(&["volume", "move", "shop/db"]).map(drop)
        })?);
    }

    compare_rates(&await_pair(&bed)?, &image, rounds)?;
    Ok([failovers, switchovers])
}

fn measure_patroni(rounds: usize) -> Result<[Vec<f64>; 2]> {
    patroni(&["start", COMMITS])?;
    let client = CommitClient::start(PATRONI_SERVERS, COMMIT_INTERVAL)?;

    let (mut failovers, mut switchovers) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        failovers.push(gap(&client, || patroni(&["kill"]))?);
        patroni(&["heal"])?;
        switchovers.push(gap(&client, || patroni(&["switchover"]))?);
        patroni(&["heal"])?;
    }
    Ok([failovers, switchovers])
}

fn patroni(arguments: &[&str]) -> Result<()> {
    let output = Command::new(PATRONI).args(arguments).output()?;

    ensure!(output.status.success(), "Patroni has failed: {output:?}");
    Ok(())
}

/// Returns the longest time without a commit, from before `event` until another server has one.
fn gap(client: &CommitClient, event: impl FnOnce() -> Result<()>) -> Result<f64> {
    let before = client.await_commit(Instant::now(), None)?;
    event()?;
    let after = client.await_commit(before.received_at, Some(&before.server))?;

    let times = client
        .commits()
        .into_iter()
        .map(|commit| commit.received_at);
    let times =
        Vec::from_iter(times.filter(|at| (before.received_at..=after.received_at).contains(at)));
    let gaps = times.windows(2).map(|pair| pair[1] - pair[0]);
    Ok(gaps.max().unwrap_or(Duration::ZERO).as_secs_f64())
}

/// Alternates between both pairs, which are on the same two hosts.
fn compare_rates(hosts: &[&Host], image: &str, rounds: usize) -> Result<()> {
    set_up_by_hand(hosts[0], hosts[1], image)?;
    for port in [PORT, PEER_PORT] {
        pgbench(hosts[0], port, &["--initialize", "--scale", "20"])?;
    }

    let seconds = setting("JACO_BENCH_SECONDS", 30);
    let (mut ours, mut peer, mut ratios) = (Vec::new(), Vec::new(), Vec::new());
    for round in 0..rounds {
        ours.push(rate_on(hosts[0], PORT, seconds)?);
        peer.push(rate_on(hosts[0], PEER_PORT, seconds)?);
        ratios.push(ours[round] / peer[round]);
    }

    let states = query(hosts[0], PORT, "SELECT sync_state FROM pg_stat_replication")?;
    ensure!(states == "sync", "the standby was lost");
    Row::new("pgbench_with_standby", median(&mut ours), "1/s")
        .with_peer_by_round("by_hand", median(&mut peer), median(&mut ratios))
        .print();
    Ok(())
}

/// Starts a synchronous pair with `docker run`. Its log travels without encryption.
fn set_up_by_hand(primary: &Host, standby: &Host, image: &str) -> Result<()> {
    let options = "-e POSTGRES_PASSWORD=unused -e POSTGRES_HOST_AUTH_METHOD=trust";
    let run = format!("run --detach --name by-hand --publish {PEER_PORT}:5432 {options} {image}");
    primary.docker_text(&Vec::from_iter(run.split(' ')))?;
    poll_ok(SOON, "the primary answers", || {
        query(primary, PEER_PORT, "SELECT 1")
    })?;

    let admit = "echo host replication all all trust >>$PGDATA/pg_hba.conf && kill -HUP 1";
    primary.docker_text(&["exec", "by-hand", "sh", "-c", admit])?;
    let follow = format!(
        "pg_basebackup -h {} -p {PEER_PORT} -U postgres -R -c fast -D $PGDATA && \
         exec docker-entrypoint.sh postgres",
        primary.address()
    );
    standby.docker_text(&["run", "--detach", image, "sh", "-c", &follow])?;

    query(
        primary,
        PEER_PORT,
        "ALTER SYSTEM SET synchronous_standby_names = walreceiver",
    )?;
    poll_ok(SOON, "the standby is synchronous", || {
        query(primary, PEER_PORT, "SELECT pg_reload_conf()")?;
        let states = query(
            primary,
            PEER_PORT,
            "SELECT sync_state FROM pg_stat_replication",
        )?;
        ensure!(states == "sync", "{states}");
        Ok(())
    })
}
