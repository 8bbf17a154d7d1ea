//! A cluster that grows from 3 to 30 hosts, runs a site on all of them, and loses a third.
//!
//! Prints the processor time and memory of the leader and of the followers at rest, next to those
//! of the same cluster with three hosts. Both sizes run one replica per host. `JACO_BENCH_HOSTS`
//! sets the size, which must be at least 7, and `JACO_BENCH_SECONDS` the time at rest.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use jaco_benches::clusters::{
    CONVERGENCE_TIMEOUT, alarms, jaco_leader, others, processor_time, wait_for_containers,
};
use jaco_benches::peer::setting;
use jaco_benches::{Row, median};
use jaco_testkit::bed::{Bed, Host, cluster_status, join, memory_of, poll_ok};
use jaco_testkit::project::Project;

const USUAL_SIZE: usize = 3;
const DOMAIN: &str = "page.test";
const REPLICA_LABEL: &str = "jaco.deployment=site";
const REQUEST_PAUSE: Duration = Duration::from_millis(50);
/// The name and unit of each figure of a daemon at rest.
const FIGURES: [(&str, &str); 3] = [
    ("processor", "ms/s"),
    ("memory", "MiB"),
    ("memory_anonymous", "MiB"),
];

/// The [`FIGURES`] of the leader, and their medians over the followers.
struct RestingCost {
    leader: [f64; 3],
    follower: [f64; 3],
}

pub(super) fn main() -> Result<()> {
    let size = setting("JACO_BENCH_HOSTS", 30);
    ensure!(size >= 7, "JACO_BENCH_HOSTS must be at least 7, got {size}");

    let bed = Bed::builder().name("bhosts").hosts(size).build()?;
    let hosts: Vec<&Host> = bed.hosts().iter().collect();
    bed.form_cluster_of(USUAL_SIZE)?;
    deploy(&bed, "web:1", USUAL_SIZE)?;
    let usual = rest(&bed, &hosts[..USUAL_SIZE])?;

    timed("hosts_join", || {
        for host in &hosts[USUAL_SIZE..] {
            host.start_daemon()?;
            join(bed.host(1), host)?;
            wait_until_ready(bed.host(1), host.index())?;
        }
        Ok(())
    })?;
    timed("hosts_apply", || {
        deploy(&bed, "web:1", size)?;
        hosts.iter().try_for_each(|host| fetch(host).map(drop))
    })?;
    print_costs(&rest(&bed, &hosts)?, &usual);

    roll_out(&bed)?;
    let [elections, unreachable] = alarms(&bed)?;
    // The founding of the cluster counts as an election.
    let false_alarms = elections.saturating_sub(1) + unreachable;
    Row::new("hosts_false_alarms", false_alarms as f64, "events").print();

    lose_a_third(&bed, jaco_leader(&bed, &hosts)?)
}

fn timed(row: &str, work: impl FnOnce() -> Result<()>) -> Result<()> {
    let begin = Instant::now();
    work().with_context(|| format!("{row} failed"))?;
    Row::new(row, begin.elapsed().as_secs_f64(), "s").print();
    Ok(())
}

fn deploy(bed: &Bed, image: &str, replicas: usize) -> Result<()> {
    let jaco = format!(
        "deployment: site\n\
         routes: [{{domain: {DOMAIN}, service: page, port: 80, tls: off}}]\n\
         services: [{{name: page, replicas: {replicas}}}]\n"
    );
    let compose = format!("services: {{page: {{image: '{}'}}}}\n", bed.image(image));

    let project = Project::new("bench-hosts")?;
    project.write("jaco.yaml", &jaco)?;
    project.write("compose.yaml", &compose)?;
    bed.host(1)
        .jaco_text(&["apply", &project.path("jaco.yaml"), "--wait"])?;
    Ok(())
}

/// Returns the page that the ingress of a host serves.
fn fetch(host: &Host) -> Result<String> {
    let response = host.http_get(DOMAIN, &format!("{}:80", host.address()), "/")?;
    let status = response.status;
    ensure!(status == 200, "{} answered with {status}", host.name());
    Ok(response.text())
}

fn wait_until_ready(witness: &Host, count: usize) -> Result<()> {
    poll_ok(CONVERGENCE_TIMEOUT, "all nodes are ready", || {
        let status = cluster_status(witness)?;
        let nodes = status["nodes"].as_array().context("no list of nodes")?;
        let ready = nodes
            .iter()
            .filter(|node| node["status"] == "ready")
            .count();
        ensure!(ready == count, "{ready} of {count} nodes are ready");
        Ok(())
    })
}

/// Measures the daemons once the cluster has settled.
fn rest(bed: &Bed, members: &[&Host]) -> Result<RestingCost> {
    let span = Duration::from_secs(setting("JACO_BENCH_SECONDS", 60) as u64);
    let leader = jaco_leader(bed, members)?;
    let pids: Option<Vec<i32>> = members.iter().map(|host| host.daemon().pid()).collect();
    let pids = pids.context("a daemon has exited")?;

    sleep(span / 2);
    let before = members.iter().copied().map(processor_time);
    let before: Vec<Duration> = before.collect::<Result<_>>()?;
    sleep(span);

    let mut figures = Vec::new();
    for ((host, pid), before) in members.iter().zip(pids).zip(before) {
        figures.push([
            (processor_time(host)? - before).as_secs_f64() * 1e3 / span.as_secs_f64(),
            memory_of(pid, "VmRSS")? as f64 / f64::from(1 << 20),
            memory_of(pid, "RssAnon")? as f64 / f64::from(1 << 20),
        ]);
    }

    Ok(RestingCost {
        leader: figures.remove(leader.index() - 1),
        follower: std::array::from_fn(|column| {
            let mut values: Vec<f64> = figures.iter().map(|row| row[column]).collect();
            median(&mut values)
        }),
    })
}

fn print_costs(large: &RestingCost, usual: &RestingCost) {
    let roles = [
        ("leader", large.leader, usual.leader),
        ("follower", large.follower, usual.follower),
    ];

    for (role, large, usual) in roles {
        for (column, (figure, unit)) in FIGURES.into_iter().enumerate() {
            Row::new(&format!("hosts_{role}_{figure}"), large[column], unit)
                .with_peer("three_hosts", usual[column])
                .print();
        }
    }
}

/// Replaces every replica while a client requests the page from each host in turn.
fn roll_out(bed: &Bed) -> Result<()> {
    let is_done = AtomicBool::new(false);
    let client = || -> Result<usize> {
        let hosts = bed.hosts().iter().cycle();
        let mut requests = 0;
        for host in hosts.take_while(|_| !is_done.load(Ordering::Relaxed)) {
            fetch(host).context("a request failed during the rollout")?;
            requests += 1;
            sleep(REQUEST_PAUSE);
        }
        Ok(requests)
    };

    let requests = thread::scope(|scope| {
        let client = scope.spawn(client);
        let rollout = timed("hosts_rollout", || deploy(bed, "web:2", bed.hosts().len()));
        is_done.store(true, Ordering::Relaxed);
        rollout.and(client.join().expect("the client does not panic"))
    })?;
    Row::new("hosts_rollout_requests", requests as f64, "requests").print();

    for host in bed.hosts() {
        let page = fetch(host)?;
        ensure!(page.starts_with("web 2"), "{} serves {page}", host.name());
    }
    Ok(())
}

/// Disconnects the leader and every third of the other hosts at once, and then reconnects them.
/// The first seven hosts vote, so three voters are lost, which is the most that a cluster survives.
fn lose_a_third(bed: &Bed, leader: &Host) -> Result<()> {
    let size = bed.hosts().len();
    let mut lost = vec![leader];
    let mut left = Vec::new();
    for group in others(bed, leader).chunks(3) {
        lost.push(group[0]);
        left.extend_from_slice(&group[1..]);
    }

    lost.iter().try_for_each(|host| host.link_down())?;
    let begin = Instant::now();
    let print_time = |row| Row::new(row, begin.elapsed().as_secs_f64(), "s").print();

    let witness = left[0];
    poll_ok(CONVERGENCE_TIMEOUT, "a write is accepted", || {
        witness.jaco_text(&["node", "label", &witness.name(), "survived=true"])
    })?;
    print_time("hosts_loss_to_write");

    wait_for_containers(&left, REPLICA_LABEL, size)?;
    print_time("hosts_loss_to_replicas");
    left.iter().try_for_each(|host| fetch(host).map(drop))?;

    timed("hosts_return", || {
        lost.iter().try_for_each(|host| host.link_up())?;
        wait_until_ready(witness, size)
    })?;
    for host in lost {
        poll_ok(CONVERGENCE_TIMEOUT, "the page is served", || fetch(host))?;
    }
    Ok(())
}
