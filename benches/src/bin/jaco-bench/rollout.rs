//! `make bench NAME=rollout`: the duration of `jaco deploy` and of `docker service update` for a
//! new image, on three hosts that already have both images.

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
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReadySignal {
    /// A health check with this interval.
    HealthCheck(&'static str),
    Port,
    Uptime,
}

/// A service to update. Swarm starts first for three replicas, and has its defaults for more.
#[derive(Clone, Copy)]
struct UpdatedService {
    row: &'static str,
    signal: ReadySignal,
    replicas: usize,
    /// True if Swarm takes a minute or more, so that it gets only one round.
    is_slow: bool,
}

const fn service(row: &'static str, signal: ReadySignal, replicas: usize) -> UpdatedService {
    UpdatedService {
        row,
        signal,
        replicas,
        is_slow: replicas > 3,
    }
}

const SERVICES: [UpdatedService; 5] = [
    service("health_check", ReadySignal::HealthCheck("1s"), 3),
    service("port", ReadySignal::Port, 3),
    service("uptime", ReadySignal::Uptime, 3),
    service("30_replicas", ReadySignal::Port, 30),
    UpdatedService {
        is_slow: true,
        ..service("default_interval", ReadySignal::HealthCheck("30s"), 3)
    },
];

pub(crate) fn main() -> Result<()> {
    let rounds = setting("JACO_BENCH_ROUNDS", 3);
    let bed = Bed::builder().name("broll").hosts(3).engine("28").build()?;
    bed.form_cluster()?;
    wait_for_jaco(&bed)?;
    form_swarm(&bed)?;
    for host in bed.hosts() {
        for image in IMAGES.into_iter().chain([WITHOUT_PORTS]) {
            host.docker_text(&["pull", "-q", &bed.image(image)])?;
        }
    }

    for service in SERVICES {
        let mut theirs = swarm(&bed, service, if service.is_slow { 1 } else { rounds })?;
        let mut ours = jaco(&bed, service, rounds)?;

        let worst = ours.iter().copied().fold(0.0, f64::max);
        Row::new(&format!("rollout_{}", service.row), median(&mut ours), "s")
            .with_peer("swarm", median(&mut theirs))
            .worst(worst)
            .print();
    }
    Ok(())
}

/// Returns the seconds that each of `rounds` updates takes.
fn timed(rounds: usize, update: impl Fn(usize) -> Result<String>) -> Result<Vec<f64>> {
    let one = |round: usize| {
        let begin = Instant::now();
        update(round)?;
        Ok(begin.elapsed().as_secs_f64())
    };
    (1..=rounds).map(one).collect()
}

impl UpdatedService {
    /// Returns the image of a round. Each round also has its own variable.
    fn image(self, bed: &Bed, round: usize) -> String {
        bed.image(match self.signal {
            ReadySignal::Uptime => WITHOUT_PORTS,
            ReadySignal::HealthCheck(_) | ReadySignal::Port => IMAGES[round % 2],
        })
    }
}

fn jaco(bed: &Bed, service: UpdatedService, rounds: usize) -> Result<Vec<f64>> {
    let (routes, check) = match service.signal {
        ReadySignal::HealthCheck(every) => (ROUTES, format!("test: '{CHECK}', interval: {every}")),
        ReadySignal::Port => (ROUTES, "disable: true".to_owned()),
        ReadySignal::Uptime => ("", "disable: true".to_owned()),
    };
    let project = Project::new("bench-rollout")?;
    project.write("jaco.yaml", &format!("deployment: bench\n{routes}"))?;

    let deploy = |round| {
        let compose = format!(
            "services: {{web: {{image: '{}', scale: {}, environment: [ROUND={round}], \
             healthcheck: {{{check}}}}}}}",
            service.image(bed, round),
            service.replicas
        );
        project.write("compose.yaml", &compose)?;
        bed.host(1)
            .jaco_text(&["deploy", &project.path("jaco.yaml")])
    };
    deploy(0)?;
    let seconds = timed(rounds, deploy)?;

    bed.host(1).jaco_text(&["delete", "bench"])?;
    wait_until_removed(bed, "jaco.deployment=bench")?;
    Ok(seconds)
}

fn swarm(bed: &Bed, service: UpdatedService, rounds: usize) -> Result<Vec<f64>> {
    let host = bed.host(1);
    let create = format!(
        "service create --quiet --name bench --replicas {}",
        service.replicas
    );
    let first = service.image(bed, 0);

    let mut words: Vec<&str> = create.split(' ').collect();
    if service.replicas <= 3 {
        words.extend(["--update-order", "start-first"]);
    }
    if let ReadySignal::HealthCheck(interval) = service.signal {
        words.extend(["--health-cmd", CHECK, "--health-interval", interval]);
    }
    words.push(&first);
    host.docker_text(&words)?;

    let seconds = timed(rounds, |round| {
        let image = service.image(bed, round);
        let update =
            format!("service update --quiet --image {image} --env-add ROUND={round} bench");
        host.docker_text(&Vec::from_iter(update.split(' ')))
    })?;
    host.docker_text(&["service", "rm", "bench"])?;
    wait_until_removed(bed, "com.docker.swarm.service.name=bench")?;
    Ok(seconds)
}

fn wait_until_removed(bed: &Bed, label: &str) -> Result<()> {
    let all: Vec<&Host> = bed.hosts().iter().collect();
    wait_for_containers(&all, label, 0)
}
