//! `make bench NAME=commands`: every everyday command and console document, at a usual size and at
//! ten times that size. Each command is one or a few API calls, so this times those too.
//!
//! Prints the time, the processor time of `jaco` and of all daemons, the peak memory of `jaco`, and
//! the growth of the time. The slowest row comes first.

mod inputs;

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use jaco_benches::clusters::{daemon_time, wait_for_jaco};
use jaco_benches::median;
use jaco_benches::peer::{install, setting};
use jaco_testkit::bed::{Bed, Host, memory_of};
use jaco_testkit::project::Project;

const SIZES: [usize; 2] = [1, 10];

/// Commands that can be repeated. Those on one line run in turn, and undo each other.
const COMMANDS: &[&str] = &[
    "status",
    "status shop",
    "ps shop",
    "ls",
    "get replicas",
    "get routes",
    "get deployment shop",
    "why shop/files",
    "history shop",
    "history shop --diff",
    "rollout status shop",
    "logs shop --tail 20",
    "logs shop/talker",
    "logs shop/talker --grep product=77",
    "logs shop/talker --grep product=77$",
    "top",
    "doctor",
    "network check",
    "network list",
    "cluster status",
    "node list",
    "audit",
    "token list",
    "secret list",
    "env list shop",
    "image list",
    "volume list",
    "volume status",
    "cert list",
    "dns list",
    "registry list",
    "notify list",
    "preview list",
    "source list",
    "backup list",
    "backup status",
    "validate",
    "plan",
    "plan --lose node-2",
    "deploy",
    "rollback shop --previous --dry-run",
    "exec shop/files true",
    "cp word shop/files:/word",
    "run shop/app0 true",
    "scale shop/app0=2; scale shop/app0=1",
    "restart shop/files",
    "stop shop/files --yes; start shop/files",
    "maintenance on shop; maintenance off shop",
    "lock shop --message busy; unlock shop",
    "env set shop A=1; env remove shop A",
    "secret set word word; secret remove word",
    "token issue bench --all; token revoke bench",
    "node label node-1 zone=north; node label node-1 zone-",
    "backup create shop",
    "backup export shop/data -",
    "cluster export -",
];

/// The paths below `api/` that the console's pages read.
const DOCUMENTS: &[&str] = &[
    "cluster",
    "doctor",
    "status",
    "status/shop",
    "top",
    "usage/3600/shop",
    "previews",
    "sources",
    "audit/1h",
    "history/shop",
    "rollout/shop",
    "changes/shop/2",
    "volumes",
    "copies/shop",
    "snapshots/shop",
    "variables/shop",
    "deployment/shop",
];

/// The cost of one call. Times are in milliseconds.
#[derive(Default)]
struct CallCost {
    time: f64,
    client_time: f64,
    daemon_time: f64,
    client_mib: f64,
}

pub(crate) fn main() -> Result<()> {
    install(&["time"])?;
    let bed = Bed::builder().name("bcmd").hosts(3).engine("28").build()?;
    bed.form_cluster()?;
    wait_for_jaco(&bed)?;

    let project = Project::new("bench-commands")?;
    let mut runs = Vec::new();
    for size in SIZES {
        inputs::grow(&bed, &project, size)?;
        runs.push(measure(&bed, &project)?);

        let pid = bed.host(1).daemon().pid().context("jacod has exited")?;
        let mib = memory_of(pid, "VmHWM")? >> 20;
        println!("bench commands_daemon_peak_{size}x ours={mib} unit=MiB");
    }

    let mut rows = Vec::from_iter(runs[0].iter().zip(&runs[1]));
    rows.sort_by(|(_, (_, left)), (_, (_, right))| right.time.total_cmp(&left.time));

    println!("       time, ms growth  jaco, cpu ms jacod, cpu ms   jaco, MiB");
    for ((name, usual), (_, large)) in rows {
        let both =
            |figure: fn(&CallCost) -> f64| format!("{:6.0} {:6.0}", figure(usual), figure(large));
        println!(
            "{} {:8.1} {} {} {} {name}",
            both(|cost| cost.time),
            large.time / usual.time,
            both(|cost| cost.client_time),
            both(|cost| cost.daemon_time),
            both(|cost| cost.client_mib),
        );
    }
    Ok(())
}

fn measure(bed: &Bed, project: &Project) -> Result<Vec<(String, CallCost)>> {
    let mut costs = Vec::new();

    for line in COMMANDS {
        let run = |cost: &mut CallCost| {
            line.split("; ")
                .try_for_each(|command| run_command(bed.host(1), project, command, cost))
        };
        costs.push(((*line).to_owned(), repeat(bed, run)?));
    }

    let host = bed.host(1);
    let mut console = Command::new(host.daemon().binary("jaco")?);
    console.arg("console").envs(host.environment());
    console.stdout(Stdio::piped()).stderr(Stdio::null());
    let mut console = host.enter(|| console.spawn())??;
    let output = console.stdout.take().context("no output")?;

    let read = read_documents(bed, BufReader::new(output), &mut costs);
    console.kill()?;
    console.wait()?;
    read.map(|()| costs)
}

fn read_documents(
    bed: &Bed,
    mut console: impl BufRead,
    costs: &mut Vec<(String, CallCost)>,
) -> Result<()> {
    let mut url = String::new();
    console.read_line(&mut url)?;
    let parts = url
        .trim()
        .strip_prefix("http://")
        .and_then(|url| url.split_once('/'));
    let (address, secret) = parts.with_context(|| format!("the console has printed {url:?}"))?;

    for document in DOCUMENTS {
        let path = format!("/{secret}api/{document}");
        let cost = repeat(bed, |_| {
            let response = bed.host(1).http_get(address, address, &path)?;
            ensure!(response.status == 200, "{document}: {}", response.text());
            Ok(())
        })?;
        costs.push((format!("console: {document}"), cost));
    }
    Ok(())
}

/// Returns the median time and the mean processor time of some calls. Slow ones run only once.
fn repeat(bed: &Bed, call: impl Fn(&mut CallCost) -> Result<()>) -> Result<CallCost> {
    let began = Instant::now();
    let before = daemon_time(bed)?;
    let mut cost = CallCost::default();
    let mut times = Vec::new();

    while times.len() < setting("JACO_BENCH_ROUNDS", 7) && began.elapsed() < Duration::from_secs(1)
    {
        let start = Instant::now();
        call(&mut cost)?;
        times.push(start.elapsed().as_secs_f64() * 1e3);
    }

    let rounds = times.len() as f64;
    Ok(CallCost {
        time: median(&mut times),
        client_time: cost.client_time / rounds,
        daemon_time: (daemon_time(bed)? - before).as_secs_f64() * 1e3 / rounds,
        ..cost
    })
}

/// Runs `jaco` in the project's folder, and adds its processor time and memory to `cost`.
fn run_command(host: &Host, project: &Project, words: &str, cost: &mut CallCost) -> Result<()> {
    let mut command = Command::new("/usr/bin/time");
    command.args(["--format", "%U %S %M", "jaco"]);
    let output = host.run(command.args(words.split(' ')).current_dir(project.dir()))?;

    let errors = String::from_utf8_lossy(&output.stderr);
    // `doctor` exits with 1 for any advice.
    ensure!(
        output.status.success() || words == "doctor",
        "{words}: {errors}"
    );
    let figures = errors.lines().last().unwrap_or_default().split(' ');
    let figures: Vec<f64> = figures.map(str::parse).collect::<Result<_, _>>()?;

    cost.client_time += (figures[0] + figures[1]) * 1e3;
    cost.client_mib = cost.client_mib.max(figures[2] / 1_024.0);
    Ok(())
}
