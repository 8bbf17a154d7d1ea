//! `make bench NAME=everyday`: small commands compared with docker compose, an export compared with
//! `tar`, and the daemons at rest. JACO has three hosts, and docker compose a fourth.

use std::fs::{self, File};
use std::io::Read;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use jaco_benches::clusters::{jaco_leader, others, processor_time};
use jaco_benches::peer::setting;
use jaco_benches::{Row, median};
use jaco_testkit::bed::{Bed, Host, checked};
use jaco_testkit::project::Project;

/// The name of each row, with the commands of JACO and of docker compose.
const PAIRS: [(&str, &str, &str); 4] = [
    ("unchanged_deploy", "deploy", "up -d"),
    ("ps", "ps", "ps"),
    ("logs_tail", "logs --tail 20", "logs --tail 20"),
    ("exec", "exec api true", "exec -T api true"),
];
const FILES: usize = 100_000;
const FILE_BYTES: usize = 420;

pub(crate) fn main() -> Result<()> {
    let compose = std::env::var("JACO_COMPOSE").context("JACO_COMPOSE is not set")?;
    let bed = Bed::builder().name("bday").hosts(4).engine("28").build()?;
    bed.form_cluster_of(3)?;

    let project = Project::new("bench-everyday")?;
    let (web, idle) = (bed.image("web:1"), bed.image("sleep:1"));
    let services = format!(
        "name: shop\nvolumes: {{data: {{}}}}\nservices:\n  \
         web: {{image: '{web}', volumes: ['data:/data']}}\n  \
         api: {{image: '{web}', scale: 2}}\n  \
         worker: {{image: '{idle}'}}\n"
    );
    let routes =
        "deployment: shop\nroutes: [{domain: shop.test, service: web, port: 80, tls: off}]";
    project
        .write("compose.yaml", &services)?
        .write("jaco.yaml", routes)?;

    for (name, ours, theirs) in PAIRS {
        let sides = [(1, "jaco", ours), (4, compose.as_str(), theirs)];
        let mut times = [Vec::new(), Vec::new()];

        // The first round deploys, or fills the caches.
        for _ in 0..=setting("JACO_BENCH_ROUNDS", 21) {
            for (times, (host, program, words)) in times.iter_mut().zip(sides) {
                times.push(timed(bed.host(host), &project, program, words.split(' '))?);
            }
        }
        let [ours, theirs] = times.map(|mut times| median(&mut times[1..]) * 1e3);
        Row::new(name, ours, "ms")
            .with_peer("compose", theirs)
            .print();
    }

    rest(&bed)?;
    export(&bed, &project)
}

/// Runs a program in the project's folder, and returns the seconds that it has taken.
pub(crate) fn timed<'a>(
    host: &Host,
    project: &Project,
    program: &str,
    words: impl IntoIterator<Item = &'a str>,
) -> Result<f64> {
    let begin = Instant::now();
    checked(&host.run(Command::new(program).args(words).current_dir(project.dir()))?)?;

    Ok(begin.elapsed().as_secs_f64())
}

fn rest(bed: &Bed) -> Result<()> {
    let members = Vec::from_iter(&bed.hosts()[..3]);
    let leader = jaco_leader(bed, &members)?;
    let roles = [("leader", leader), ("follower", others(bed, leader)[0])];
    let span = Duration::from_secs(setting("JACO_BENCH_SECONDS", 30) as u64);

    let before = roles.map(|(_, host)| processor_time(host));
    sleep(span);

    for ((role, host), before) in roles.into_iter().zip(before) {
        let share = (processor_time(host)? - before?).div_duration_f64(span);
        Row::new(&format!("rest_{role}"), share * 1e3, "ms/s").print();
    }
    Ok(())
}

/// Exports a volume that is in use. `tar` reads the same files on their host.
fn export(bed: &Bed, project: &Project) -> Result<()> {
    let folder = fill_volume(bed, FILES)?;

    let mut times = [Vec::new(), Vec::new()];
    for _ in 0..3 {
        let export = ["backup", "export", "shop/data", "ours.tar.gz"];
        times[0].push(timed(bed.host(1), project, "jaco", export)?);

        let tar = ["-I", "gzip -1", "-cf", "tar.tar.gz", "-C", &folder, "."];
        times[1].push(timed(bed.host(1), project, "tar", tar)?);
        fs::remove_file(project.path("ours.tar.gz"))?;
    }

    let [ours, tar] = times.map(|mut times| median(&mut times));
    Row::new("export", ours, "s").with_peer("tar", tar).print();
    Ok(())
}

/// Writes files of random letters into the volume `shop/data`, and returns its folder.
pub(crate) fn fill_volume(bed: &Bed, files: usize) -> Result<String> {
    let inspect = [
        "volume",
        "inspect",
        "-f",
        "{{.Mountpoint}}",
        "jaco_shop_data",
    ];
    let mut hosts = bed.hosts().iter();
    let folder = hosts.find_map(|host| host.docker_text(&inspect).ok());
    let folder = folder.context("no host has the volume")?;

    let mut random = File::open("/dev/urandom")?;
    let mut contents = [0; FILE_BYTES];
    for number in 0..files {
        random.read_exact(&mut contents)?;
        let parent = format!("{folder}/{}", number / 1_000);

        fs::create_dir_all(&parent)?;
        fs::write(
            format!("{parent}/{number}"),
            contents.map(|byte| b'a' + byte % 26),
        )?;
    }
    Ok(folder)
}
