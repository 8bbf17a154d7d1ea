//! `make bench NAME=failover`: recovery time after the loss of the leader or of a host, compared
//! with Docker Swarm on the same three hosts. In every five rounds, JACO loses its leader five
//! times and a host twice; Swarm loses each once.
//!
//! Leader loss: the leading process gets SIGKILL, and the clock stops when another node accepts a
//! write. Host loss: a host that leads neither cluster is disconnected, and the clock stops when
//! the other hosts run all replicas. The two are measured separately because engines do not answer
//! network queries while their swarm has no leader, and that delay must not count against JACO.

use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use jaco_benches::clusters::{
    CONVERGENCE_TIMEOUT, form_swarm, jaco_leader, others, swarm_leader, wait_for_containers,
    wait_for_jaco, wait_for_swarm,
};
use jaco_benches::peer::setting;
use jaco_benches::{Row, median};
use jaco_testkit::bed::{Bed, Host, poll_ok};
use jaco_testkit::project::Project;

const REPLICAS: usize = 6;
const OURS: &str = "jaco.deployment=bench";
const SWARM: &str = "com.docker.swarm.service.name=bench";

pub(crate) fn main() -> Result<()> {
    let rounds = setting("JACO_BENCH_ROUNDS", 10);
    let bed = Bed::builder().name("bfail").hosts(3).build()?;
    bed.form_cluster()?;
    form_swarm(&bed)?;
    let image = bed.image("sleep:1");
    for host in bed.hosts() {
        host.docker_text(&["pull", "-q", &image])?;
    }
    let project = Project::new("bench-failover")?;
    project.write(
        "compose.yaml",
        &format!("services:\n  idle:\n    image: {image}\n"),
    )?;
    let bench = Bench {
        bed,
        image,
        project,
    };
    let (mut writes, mut swarm_writes) = (Vec::new(), Vec::new());
    let (mut moves, mut swarm_moves) = (Vec::new(), Vec::new());
    for round in 1..=rounds {
        let writing = bench.lose_leader(round)?;
        eprintln!("round {round}: a write after {writing:.2} s");
        writes.push(writing);
        // Host loss takes longer to measure than leader loss, and Swarm takes longer than both.
        if round % 5 == 1 || round % 5 == 3 {
            let moving = bench.lose_host()?;
            eprintln!("round {round}: the replicas after {moving:.2} s");
            moves.push(moving);
        }
        if round % 5 == 1 {
            let (writing, moving) = (bench.lose_swarm_leader(round)?, bench.lose_swarm_host()?);
            eprintln!("round {round}: swarm after {writing:.2} s and {moving:.2} s");
            swarm_writes.push(writing);
            swarm_moves.push(moving);
        }
    }
    print("failover_write", &mut writes, &mut swarm_writes);
    print("failover_replicas", &mut moves, &mut swarm_moves);
    Ok(())
}

fn print(name: &str, ours: &mut [f64], swarm: &mut [f64]) {
    let worst = ours.iter().copied().fold(0.0, f64::max);
    Row::new(name, median(ours), "s")
        .with_peer("swarm", median(swarm))
        .worst(worst)
        .print();
}

struct Bench {
    bed: Bed,
    image: String,
    project: Project,
}

impl Bench {
    /// Kills JACO's leader and returns the seconds until a write is accepted.
    fn lose_leader(&self, round: usize) -> Result<f64> {
        self.settle()?;
        self.describe("write", 0, round)?;
        let path = self.project.path("jaco.yaml");
        let leader = self.leader()?;
        let other = others(&self.bed, leader)[0];
        kill(leader.daemon().pid())?;
        let took = accepted(|| {
            other.jaco_text(&["apply", &path, "--no-wait"])?;
            Ok(())
        })?;
        leader.start_daemon()?;
        Ok(took)
    }

    /// Kills the engine that leads the swarm and returns the seconds until a write is accepted.
    fn lose_swarm_leader(&self, round: usize) -> Result<f64> {
        self.settle()?;
        self.create_service(0)?;
        let leader = swarm_leader(&self.bed)?;
        let other = others(&self.bed, leader)[0];
        let label = format!("round={round}");
        let update = [
            "service",
            "update",
            "--detach",
            "--quiet",
            "--label-add",
            &label,
            "bench",
        ];
        kill(leader.engine().pid())?;
        let took = accepted(|| {
            other.docker_text(&update)?;
            Ok(())
        })?;
        leader.engine().kill()?;
        leader.engine().start()?;
        wait_for_swarm(&self.bed)?;
        self.remove_service()?;
        Ok(took)
    }

    /// Disconnects a host and returns the seconds until JACO runs all replicas on the others.
    fn lose_host(&self) -> Result<f64> {
        self.settle()?;
        self.describe("bench", REPLICAS, 0)?;
        let path = self.project.path("jaco.yaml");
        self.bed.host(1).jaco_text(&["apply", &path, "--wait"])?;
        let took = self.moved(self.bystander()?, OURS)?;
        wait_for_jaco(&self.bed)?;
        self.bed.host(1).jaco_text(&["delete", "bench"])?;
        self.wait_for_all(OURS, 0)?;
        Ok(took)
    }

    /// Disconnects a host and returns the seconds until Swarm runs all replicas on the others.
    fn lose_swarm_host(&self) -> Result<f64> {
        self.settle()?;
        self.create_service(REPLICAS)?;
        self.wait_for_all(SWARM, REPLICAS)?;
        let took = self.moved(self.bystander()?, SWARM)?;
        wait_for_swarm(&self.bed)?;
        self.remove_service()?;
        Ok(took)
    }

    fn moved(&self, lost: &Host, label: &str) -> Result<f64> {
        let left = others(&self.bed, lost);
        let before = jaco_benches::clusters::running(lost, label)?;
        ensure!(
            before > 0,
            "{} runs no container with label {label}",
            lost.name()
        );
        lost.link_down()?;
        let begin = Instant::now();
        let waited = wait_for_containers(&left, label, REPLICAS);
        let took = begin.elapsed().as_secs_f64();
        lost.link_up()?;
        waited.map(|()| took)
    }

    fn describe(&self, deployment: &str, count: usize, round: usize) -> Result<()> {
        let service = format!("{{name: idle, replicas: {count}}}");
        self.project.write(
            "jaco.yaml",
            &format!("deployment: {deployment}\nservices:\n  - {service}\n"),
        )?;
        let image = &self.image;
        self.project.write(
            "compose.yaml",
            &format!(
                "services:\n  idle:\n    image: {image}\n    environment: {{N: \"{round}\"}}\n"
            ),
        )?;
        Ok(())
    }

    fn create_service(&self, count: usize) -> Result<()> {
        let replicas = count.to_string();
        let host = self.bed.host(1);
        host.docker_text(&[
            "service",
            "create",
            "--detach",
            "--quiet",
            "--name",
            "bench",
            "--replicas",
            &replicas,
            &self.image,
        ])?;
        Ok(())
    }

    fn remove_service(&self) -> Result<()> {
        self.bed.host(1).docker_text(&["service", "rm", "bench"])?;
        self.wait_for_all(SWARM, 0)
    }

    fn wait_for_all(&self, label: &str, count: usize) -> Result<()> {
        let all: Vec<&Host> = self.bed.hosts().iter().collect();
        wait_for_containers(&all, label, count)
    }

    fn leader(&self) -> Result<&Host> {
        let all: Vec<&Host> = self.bed.hosts().iter().collect();
        jaco_leader(&self.bed, &all)
    }

    /// Returns a host that leads neither JACO nor the swarm.
    fn bystander(&self) -> Result<&Host> {
        let leaders = [self.leader()?.index(), swarm_leader(&self.bed)?.index()];
        let mut hosts = self.bed.hosts().iter();
        let other = hosts.find(|host| !leaders.contains(&host.index()));
        other.context("every host is a leader")
    }

    fn settle(&self) -> Result<()> {
        wait_for_jaco(&self.bed)?;
        wait_for_swarm(&self.bed)
    }
}

/// Retries a write until it is accepted, and returns the elapsed seconds.
fn accepted(write: impl FnMut() -> Result<()>) -> Result<f64> {
    let begin = Instant::now();
    poll_ok(CONVERGENCE_TIMEOUT, "a write is accepted", write)?;
    Ok(begin.elapsed().as_secs_f64())
}

/// Sends SIGKILL without any clean-up that would delay the start of the clock.
fn kill(pid: Option<i32>) -> Result<()> {
    let pid = pid.context("the leader is not running")?.to_string();
    let status = Command::new("kill").args(["-KILL", &pid]).status()?;
    ensure!(status.success(), "failed to kill {pid}");
    Ok(())
}
