//! `make bench NAME=push`: the bytes and the time that bring a new version of a 600 MB image to
//! three nodes, compared with `docker push` and `docker pull`. A host outside the cluster builds.

use std::fs::{self, File};
use std::io::{self, Read};
use std::process::Command;
use std::thread;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use jaco_benches::peer::setting;
use jaco_benches::{Row, median};
use jaco_testkit::bed::{Bed, Host};
use jaco_testkit::project::Project;
use serde_json::Value;

const MEGABYTE: u64 = 1_000_000;
/// Size of the file in the layer that changes.
const CHANGE_BYTES: u64 = MEGABYTE;

pub(crate) fn main() -> Result<()> {
    let rounds = setting("JACO_BENCH_ROUNDS", 5);
    let megabytes: usize = setting("JACO_BENCH_MEGABYTES", 600);
    let bed = Bed::builder().name("bpush").hosts(4).build()?;
    bed.form_cluster_of(3)?;

    let nodes = &bed.hosts()[..3];
    let builder = BuildHost::new(&bed, megabytes as u64 * MEGABYTE)?;
    let mut ours = Vec::new();
    let mut registry = Vec::new();
    let mut exports = Vec::new();
    let mut received = Vec::new();

    // Round 0 sends the base, and is reported separately.
    for round in 0..=rounds {
        let name = format!("jaco/bench/web:{round}");
        builder.build_version(&name)?;
        let before = received_bytes(nodes)?;
        ours.push(timed(|| builder.push_with_jaco(&name))?);

        let after = received_bytes(nodes)?;
        let growth = after
            .iter()
            .zip(before)
            .map(|(after, before)| after - before);
        received.push(growth.max().unwrap_or(0) as f64 / MEGABYTE as f64);
        exports.push(timed(|| builder.export(&name))?);

        let name = bed.image(&format!("bench:{round}"));
        builder.build_version(&name)?;
        registry.push(timed(|| builder.push_and_pull(&name, nodes))?);
    }

    let worst = received[1..].iter().copied().fold(0.0, f64::max);
    Row::new("push_received", median(&mut received[1..]), "MB")
        .worst(worst)
        .print();
    Row::new("push_time", median(&mut ours[1..]), "s")
        .with_peer("registry", median(&mut registry[1..]))
        .with_peer("docker_save", median(&mut exports[1..]))
        .print();
    Row::new("first_push_time", ours[0], "s")
        .with_peer("registry", registry[0])
        .print();
    Ok(())
}

/// The host that builds, with a token for one deployment.
struct BuildHost<'a> {
    host: &'a Host,
    project: Project,
    connection_flags: [String; 3],
}

impl<'a> BuildHost<'a> {
    fn new(bed: &'a Bed, base_bytes: u64) -> Result<Self> {
        let project = Project::new("bench-push")?;
        let server = bed.host(1);
        let issue = [
            "token",
            "issue",
            "--name=ci",
            "--role=deploy",
            "--deployment=bench",
        ];
        let issued = server.jaco_json(&issue)?;
        let identity = fs::read(server.daemon().data().join("node.json"))?;
        let identity: Value = serde_json::from_slice(&identity)?;
        project.write("ca.pem", identity["ca_cert"].as_str().context("no CA")?)?;

        let builder = Self {
            host: bed.host(4),
            connection_flags: [
                format!("--server={}:7000", server.address()),
                format!("--ca-cert={}", project.path("ca.pem")),
                format!("--token={}", issued["token"].as_str().context("no token")?),
            ],
            project,
        };
        builder.build("base", "FROM scratch\nCOPY data /base\n", base_bytes)?;
        Ok(builder)
    }

    fn build_version(&self, name: &str) -> Result<()> {
        self.build(name, "FROM base\nCOPY data /app\n", CHANGE_BYTES)
    }

    /// Builds an image from a file of random bytes.
    fn build(&self, name: &str, dockerfile: &str, bytes: u64) -> Result<()> {
        self.project.write("image/Dockerfile", dockerfile)?;
        let mut data = File::create(self.project.path("image/data"))?;
        io::copy(&mut File::open("/dev/urandom")?.take(bytes), &mut data)?;

        let context = self.project.path("image");
        self.host
            .docker_text(&["build", "--quiet", "--tag", name, &context])
            .map(drop)
    }

    fn push_with_jaco(&self, name: &str) -> Result<()> {
        let mut words = vec!["image", "push", name];
        words.extend(self.connection_flags.iter().map(String::as_str));
        let pushed = self.host.jaco_json(&words)?;

        let outcomes = pushed["nodes"].as_object().context("no nodes")?.values();
        ensure!(outcomes.eq(["loaded"; 3]), "{pushed}");
        Ok(())
    }

    fn push_and_pull(&self, name: &str, nodes: &[Host]) -> Result<()> {
        self.host.docker_text(&["push", "--quiet", name])?;

        thread::scope(|scope| {
            let pulls: Vec<_> = nodes
                .iter()
                .map(|node| scope.spawn(|| node.docker_text(&["pull", "--quiet", name])))
                .collect();
            pulls
                .into_iter()
                .try_for_each(|pull| pull.join().expect("a pull does not panic").map(drop))
        })
    }

    fn export(&self, name: &str) -> Result<()> {
        let script = format!("docker save {name} >/dev/null");
        let saved = self.host.run(Command::new("sh").args(["-c", &script]))?;
        ensure!(saved.status.success(), "{saved:?}");
        Ok(())
    }
}

fn timed(work: impl FnOnce() -> Result<()>) -> Result<f64> {
    let begin = Instant::now();
    work()?;
    Ok(begin.elapsed().as_secs_f64())
}

/// Returns the bytes that the network interface of each host has received.
fn received_bytes(hosts: &[Host]) -> Result<Vec<u64>> {
    let of_host = |host: &Host| {
        let output =
            host.run(Command::new("ip").args(["-json", "-stats", "link", "show", "eth0"]))?;
        let links: Value = serde_json::from_slice(&output.stdout)?;
        links[0]["stats64"]["rx"]["bytes"]
            .as_u64()
            .context("no counter")
    };
    hosts.iter().map(of_host).collect()
}
