//! `make bench NAME=limits`: time and peak memory for manifests beyond each limit, in `jaco
//! validate` and in a daemon that receives them from a `read` token. Both are capped at 512 MB.

use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context, Result, ensure};
use jaco_adapters::api::client::{Client, Trust, messages};
use jaco_testkit::bed::{Bed, Host, memory_of};
use jaco_testkit::manifests::{Sample, fuzz, oversized};
use jaco_testkit::project::Project;
use serde_json::Value;

const MEMORY_CAP: u64 = 512_000_000;
/// Time for the daemon's threads to end and return the memory of the previous request.
const REST: Duration = Duration::from_secs(11);

pub(crate) fn main() -> Result<()> {
    let bed = Bed::builder().name("blimits").hosts(1).build()?;
    bed.form_cluster()?;
    let host = bed.host(1);
    let issued = host.jaco_json(&[
        "token", "issue", "--all", "--name", "reader", "--role", "read",
    ])?;
    let identity: Value =
        serde_json::from_slice(&fs::read(host.daemon().data().join("node.json"))?)?;
    let node = Node {
        host,
        pid: host.limit_daemon_memory(MEMORY_CAP)?,
        token: issued["token"].as_str().context("no token")?,
        ca: identity["ca_cert"].as_str().context("no CA")?,
    };
    println!(
        "jacod at rest: {} MB",
        memory_of(node.pid, "VmRSS")? / 1_000_000
    );
    println!("| input | KB | `jaco validate` | `jacod` |\n|---|---|---|---|");
    let row = |sample: &Sample, by_client, by_daemon: Option<&str>| {
        let client = validate(host, sample, by_client)?;
        let daemon = by_daemon
            .map(|expected| node.measure(|| expect(sample, &node.plan(sample)?, expected)));
        let daemon = daemon.transpose()?.unwrap_or_default();
        println!(
            "| {} | {} | {client} | {daemon} |",
            sample.name,
            sample.bytes() / 1_000
        );
        anyhow::Ok(())
    };
    let mut all = Vec::new();
    for case in oversized::all() {
        row(&case.sample, case.by_client, case.by_daemon)?;
        all.extend(case.by_daemon.and(Some(case.sample)));
    }
    // A plan has a lower limit for replicas than a deployment.
    let planned = ["planned"; 3];
    let largest = ["at most", "planned", "planned"];
    for (count, answers) in [(150, planned), (600, planned), (5_000, largest)] {
        for (sample, by_daemon) in oversized::growing(count).into_iter().zip(answers) {
            row(&sample, "valid: ", Some(by_daemon))?;
            all.push(sample);
        }
    }
    let together = node.measure(|| {
        thread::scope(|scope| {
            let calls: Vec<_> = all
                .iter()
                .map(|it| scope.spawn(|| node.plan(it).map(drop)))
                .collect();
            calls
                .into_iter()
                .try_for_each(|call| call.join().expect("calls do not panic"))
        })
    })?;
    println!("| all at once | | | {together} |");
    host.jaco_text(&["cluster", "status"])?;
    ensure!(
        host.daemon().pid() == Some(node.pid),
        "the daemon has restarted"
    );
    Ok(())
}

/// Runs all fuzz targets of manifests, each on a thread.
pub(crate) fn fuzz() -> Result<()> {
    thread::scope(|scope| {
        for (name, run) in fuzz::TARGETS {
            scope.spawn(move || {
                run();
                println!("passed: {name}");
            });
        }
    });
    let peak = memory_of(std::process::id().try_into()?, "VmHWM")?;
    println!("peak memory: {} MB", peak / 1_000_000);
    Ok(())
}

fn validate(host: &Host, sample: &Sample, expected: &str) -> Result<String> {
    let project = Project::new("limits")?;
    sample.write(project.dir())?;
    let start = Instant::now();
    let output = Command::new("prlimit")
        .arg(format!("--as={MEMORY_CAP}"))
        .args(["time", "--quiet", "--format=%M", "--output=peak"])
        .arg(host.daemon().binary("jaco")?)
        .arg("validate")
        .current_dir(project.dir())
        .output()?;
    let took = start.elapsed();
    expect(
        sample,
        &String::from_utf8([output.stderr, output.stdout].concat())?,
        expected,
    )?;
    let kib: u64 = fs::read_to_string(project.path("peak"))?.trim().parse()?;
    Ok(cell(took, kib * 1_024))
}

struct Node<'a> {
    host: &'a Host,
    pid: i32,
    token: &'a str,
    ca: &'a str,
}

impl Node<'_> {
    fn measure(&self, work: impl FnOnce() -> Result<()>) -> Result<String> {
        thread::sleep(REST);
        // Reset the peak to the current size.
        fs::write(format!("/proc/{}/clear_refs", self.pid), "5")?;
        let start = Instant::now();
        work()?;
        Ok(cell(start.elapsed(), memory_of(self.pid, "VmHWM")?))
    }

    /// Returns the daemon's error, or "planned".
    fn plan(&self, sample: &Sample) -> Result<String> {
        let request = messages::PlanRequest {
            bundle: serde_json::to_vec(&sample.unchecked_bundle())?,
            ..Default::default()
        };
        self.host.enter(|| {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()?;
            runtime.block_on(async {
                let address = format!("{}:7000", self.host.address());
                let client = Client::remote(&[address], Trust::Certificate(self.ca), self.token)?;
                let answer = client.plan(request).await;
                Ok(answer.map_or_else(|error| format!("{error:?}"), |_| "planned".to_owned()))
            })
        })?
    }
}

fn expect(sample: &Sample, answer: &str, expected: &str) -> Result<()> {
    ensure!(
        answer.contains(expected),
        "{}: no {expected:?} in {answer:.500}",
        sample.name
    );
    Ok(())
}

fn cell(took: Duration, bytes: u64) -> String {
    format!("{:.2} s, {} MB", took.as_secs_f64(), bytes / 1_000_000)
}
