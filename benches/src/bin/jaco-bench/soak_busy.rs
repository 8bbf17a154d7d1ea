//! `make soak NAME=busy`: counts false alarms on hosts that have no CPU time to spare.
//!
//! Spinning threads compete with a cluster that keeps replacing its replicas. In each round, a
//! follower and then the leader also get no CPU time at all, for longer than it takes to give up a
//! member that is gone. No node may become unreachable, and the leader must not change.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use jaco_benches::clusters::{alarms, jaco_leader, others, wait_for_jaco};
use jaco_benches::peer::setting;
use jaco_testkit::bed::{Bed, Host};
use jaco_testkit::project::Project;

const THREADS_PER_CORE: usize = 4;
const FOLLOWER_STALL: Duration = Duration::from_millis(3_500);
const LEADER_STALL: Duration = Duration::from_millis(650);

pub(crate) fn main() -> Result<()> {
    let rounds = setting("JACO_SOAK_ROUNDS", 10);
    let bed = Bed::builder().name("sbusy").hosts(3).build()?;
    bed.form_cluster()?;
    wait_for_jaco(&bed)?;
    let project = Project::new("soak-busy")?;
    let settings = "deployment: busy\nservices: [{name: idle, replicas: 3}]\n";
    project.write("jaco.yaml", settings)?;
    let (before, is_over) = (alarms(&bed)?, AtomicBool::new(false));
    let threads = THREADS_PER_CORE * thread::available_parallelism()?.get();
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            });
        }
        let ran = (1..=rounds).try_for_each(|number| round(&bed, &project, number));
        is_over.store(true, Ordering::Relaxed);
        ran
    })?;
    let after = alarms(&bed)?;
    let (elections, unreachable) = (after[0] - before[0], after[1] - before[1]);
    println!("soak busy rounds={rounds} elections={elections} unreachable={unreachable}");
    ensure!(elections + unreachable == 0, "there were false alarms");
    Ok(())
}

fn round(bed: &Bed, project: &Project, number: usize) -> Result<()> {
    let image = bed.image("sleep:1");
    let compose = format!(
        "services:\n  idle:\n    image: {image}\n    environment: [ROUND={number}]\n    \
         deploy: {{update_config: {{parallelism: 0, monitor: 0s}}}}\n"
    );
    project.write("compose.yaml", &compose)?;
    let apply = |wait| (bed.host(1)).jaco_text(&["apply", &project.path("jaco.yaml"), wait]);
    apply("--no-wait")?;
    let all: Vec<&Host> = bed.hosts().iter().collect();
    let leader = jaco_leader(bed, &all)?;
    stall(others(bed, leader)[number % 2], FOLLOWER_STALL)?;
    apply("--wait")?;
    stall(leader, LEADER_STALL)
}

fn stall(host: &Host, time: Duration) -> Result<()> {
    host.daemon().pause()?;
    thread::sleep(time);
    host.daemon().resume()
}
