//! `make bench NAME=rollout`: the duration of `jaco apply --wait` for a new image of three
//! replicas, on three hosts that already have both images. Docker Swarm does the same update,
//! start-first.

use std::time::Instant;

use anyhow::Result;
use jaco_benches::clusters::{form_swarm, wait_for_containers, wait_for_jaco};
use jaco_benches::peer::setting;
use jaco_benches::{Row, median};
use jaco_testkit::bed::{Bed, Host};
use jaco_testkit::project::Project;

const IMAGES: [&str; 2] = ["web:1", "web:2"];
const WITHOUT_PORTS: &str = "sleep:1";
const CHECK: &str = "wget -q -O /dev/null http://127.0.0.1/health";
const ROUTES: &str = "routes: [{domain: web.test, service: web, port: 80, tls: off}]\n";

/// The signals that show JACO that a replica is ready.
#[derive(Clone, Copy)]
enum ReadySignal {
    HealthCheck,
    Port,
    ExposedPort,
    Uptime,
}

pub(crate) fn main() -> Result<()> {
    let rounds = setting("JACO_BENCH_ROUNDS", 3);
    let bed = Bed::builder().name("broll").hosts(3).build()?;
    bed.form_cluster()?;
    wait_for_jaco(&bed)?;
    form_swarm(&bed)?;
    for host in bed.hosts() {
        for image in IMAGES {
            host.docker_text(&["pull", "-q", &bed.image(image)])?;
        }
    }
    let (mut checked, mut unchecked) = (swarm(&bed, true, rounds)?, swarm(&bed, false, rounds)?);
    let (checked, unchecked) = (median(&mut checked), median(&mut unchecked));
    for (name, signal, swarm) in [
        ("health_check", ReadySignal::HealthCheck, checked),
        ("port", ReadySignal::Port, unchecked),
        ("exposed_port", ReadySignal::ExposedPort, unchecked),
        ("uptime", ReadySignal::Uptime, unchecked),
    ] {
        let mut ours = jaco(&bed, signal, rounds)?;
        let worst = ours.iter().copied().fold(0.0, f64::max);
        Row::new(&format!("rollout_{name}"), median(&mut ours), "s")
            .with_peer("swarm", swarm)
            .worst(worst)
            .print();
    }
    Ok(())
}

/// Returns the seconds that each of `rounds` updates takes.
fn timed(bed: &Bed, rounds: usize, update: impl Fn(&str) -> Result<String>) -> Result<Vec<f64>> {
    let one = |round: usize| {
        let begin = Instant::now();
        update(&bed.image(IMAGES[round % 2]))?;
        Ok(begin.elapsed().as_secs_f64())
    };
    (1..=rounds).map(one).collect()
}

fn jaco(bed: &Bed, signal: ReadySignal, rounds: usize) -> Result<Vec<f64>> {
    let project = Project::new("bench-rollout")?;
    let (routes, keys) = match signal {
        ReadySignal::HealthCheck => (ROUTES, format!("test: '{CHECK}', interval: 1s")),
        ReadySignal::Port => (ROUTES, "disable: true".to_owned()),
        ReadySignal::ExposedPort | ReadySignal::Uptime => ("", "disable: true".to_owned()),
    };
    let settings = format!("deployment: bench\n{routes}services: [{{name: web, replicas: 3}}]\n");
    project.write("jaco.yaml", &settings)?;
    let idle = bed.image(WITHOUT_PORTS);
    let apply = |image: &str| {
        let version = match signal {
            ReadySignal::Uptime => format!("image: '{idle}', environment: {{VERSION: '{image}'}}"),
            _ => format!("image: '{image}'"),
        };
        let compose = format!("services:\n  web: {{{version}, healthcheck: {{{keys}}}}}\n");
        project.write("compose.yaml", &compose)?;
        (bed.host(1)).jaco_text(&["apply", &project.path("jaco.yaml"), "--wait"])
    };
    apply(&bed.image(IMAGES[0]))?;
    let seconds = timed(bed, rounds, apply)?;
    bed.host(1).jaco_text(&["delete", "bench"])?;
    wait_until_removed(bed, "jaco.deployment=bench")?;
    Ok(seconds)
}

fn swarm(bed: &Bed, is_checked: bool, rounds: usize) -> Result<Vec<f64>> {
    let (host, first) = (bed.host(1), bed.image(IMAGES[0]));
    let create = "service create --quiet --name bench --replicas 3 --update-order start-first";
    let mut words: Vec<&str> = create.split(' ').collect();
    if is_checked {
        words.extend(["--health-cmd", CHECK, "--health-interval", "1s"]);
    }
    words.push(&first);
    host.docker_text(&words)?;
    let seconds = timed(bed, rounds, |image| {
        host.docker_text(&["service", "update", "--quiet", "--image", image, "bench"])
    })?;
    host.docker_text(&["service", "rm", "bench"])?;
    wait_until_removed(bed, "com.docker.swarm.service.name=bench")?;
    Ok(seconds)
}

fn wait_until_removed(bed: &Bed, label: &str) -> Result<()> {
    let all: Vec<&Host> = bed.hosts().iter().collect();
    wait_for_containers(&all, label, 0)
}
