//! A real application on a test cluster, and the client that uses it. See `apps/README.md`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use jaco_testkit::bed::{Bed, Host, SOON, checked, poll_ok};
use jaco_testkit::project::Project;
use serde::Deserialize;
use serde_json::Value;

const APPS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/apps");
/// The Debian root and the images that are cut from it.
const CACHE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/apps");
/// The pause between two requests of a client.
const THINK_TIME: Duration = Duration::from_millis(250);

/// An event in the life of a stack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    Update,
    BadUpdate,
    DatabaseRestart,
    Scale,
    Drain,
    HostLoss,
    DatabaseHostLoss,
}

/// The contents of a stack's `test.yaml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StackPlan {
    images: Vec<String>,
    pub database: String,
    pub scaled: String,
    /// True if the application works without the host of `database`.
    #[serde(default)]
    pub is_replicated: bool,
    /// The steps in which requests may fail, in addition to the loss of a host.
    #[serde(default)]
    gaps: Vec<Step>,
}

/// One run of the client.
struct Attempt {
    start: Instant,
    end: Instant,
    error: Option<String>,
}

/// A copy of a stack's folder, and the record of its client's requests.
pub struct Stack<'a> {
    pub plan: StackPlan,
    bed: &'a Bed,
    name: &'a str,
    project: Project,
    release: usize,
    /// The hosts that receive requests and commands.
    entrances: Vec<&'a Host>,
    /// The time after which the client abandons a request.
    timeout: Duration,
    requests: AtomicUsize,
    acknowledged: Mutex<Vec<String>>,
    violations: Vec<String>,
}

impl<'a> Stack<'a> {
    /// Copies the stack's folder and pushes its images to the cluster's registry.
    pub fn new(bed: &'a Bed, name: &'a str) -> Self {
        // Two tests in one process can have the same stack, but not the same cluster.
        let project = Project::new(bed.name()).unwrap();
        let mut copy = Command::new("cp");
        copy.arg("-r").arg(format!("{APPS}/stacks/{name}/."));
        checked(&copy.arg(project.dir()).output().unwrap()).unwrap();

        let plan = fs::read_to_string(project.path("test.yaml")).unwrap();
        let plan: StackPlan = serde_saphyr::from_str(&plan).unwrap();

        let mut push = Command::new(format!("{APPS}/push-images.sh"));
        push.args([CACHE, bed.registry().address()])
            .args(&plan.images);
        checked(&bed.host(1).run(&mut push).unwrap()).unwrap();

        let mut stack = Self {
            plan,
            bed,
            name,
            project,
            release: 0,
            entrances: bed.hosts().iter().collect(),
            timeout: Duration::from_secs(60),
            requests: AtomicUsize::new(0),
            acknowledged: Mutex::default(),
            violations: Vec::new(),
        };
        stack.raise_release();
        stack
    }

    /// Changes `RELEASE` in `.env`, and adds the files of `releases/<number>` to the project.
    pub fn raise_release(&mut self) {
        self.release += 1;

        let registry = self.bed.registry().address();
        let variables = format!("REGISTRY={registry}\nRELEASE={}\n", self.release);
        self.project.write(".env", &variables).unwrap();

        self.add_files(&format!("releases/{}", self.release));
    }

    /// Copies the files of one of the stack's folders over the project, if that folder exists.
    pub fn add_files(&self, folder: &str) {
        let additions = format!("{APPS}/stacks/{}/{folder}/.", self.name);
        if Path::new(&additions).exists() {
            let mut copy = Command::new("cp");
            copy.arg("-r").arg(additions).arg(self.project.dir());
            checked(&copy.output().unwrap()).unwrap();
        }
    }

    /// Runs `work`, which undoes the writes that are made while it runs.
    pub fn losing_writes(&self, work: impl FnOnce()) {
        let kept = self.acknowledged.lock().unwrap().len();
        work();

        self.acknowledged.lock().unwrap().truncate(kept);
    }

    /// Checks that the application has every acknowledged write.
    pub fn verify(&self) -> Result<()> {
        let keys = self.acknowledged.lock().unwrap().clone();
        let mut words = vec!["verify"];
        words.extend(keys.iter().map(String::as_str));

        self.client(&words)
    }

    /// Runs `jaco deploy` in the project's folder.
    pub fn deploy(&self) -> Result<()> {
        self.jaco(&["deploy"])
    }

    /// Deploys with `broken.yaml` as the override file.
    pub fn deploy_broken(&self) -> Result<()> {
        let override_file = self.project.path("compose.override.yaml");
        fs::copy(self.project.path("broken.yaml"), &override_file).unwrap();

        let outcome = self.deploy();
        fs::remove_file(override_file).unwrap();
        outcome
    }

    /// Runs `jaco` in the project's folder.
    pub fn jaco(&self, words: &[&str]) -> Result<()> {
        let host = self.entrances[0];
        let mut jaco = Command::new(host.daemon().binary("jaco")?);

        checked(&host.run(jaco.args(words).current_dir(self.project.dir()))?)
    }

    /// Does the first-run setup of the application, and waits until it accepts writes.
    pub fn prepare(&self) {
        poll_ok(SOON, "the setup succeeds", || self.client(&["prepare"])).unwrap();
        self.wait_until_usable();
    }

    /// Sends requests and commands to all hosts but this one, and shortens the client's timeout.
    pub fn expect_loss_of(&mut self, lost: &Host) {
        // A request that is in flight on a lost host gets no response. With a long timeout, the
        // client would measure that timeout instead of the outage.
        self.timeout = Duration::from_secs(5);

        let hosts = self.bed.hosts().iter();
        self.entrances = hosts.filter(|host| host.index() != lost.index()).collect();
    }

    /// Runs `work` while one client reads and another writes, until the deployment has settled.
    pub fn under_load(&mut self, step: Step, work: impl FnOnce(&Self)) {
        let start = Instant::now();
        let is_done = AtomicBool::new(false);

        let [reads, writes] = thread::scope(|scope| {
            let reader = scope.spawn(|| repeat(&is_done, || self.client(&["fetch"])));
            let writer = scope.spawn(|| repeat(&is_done, || self.write()));

            let stop_clients = SetOnDrop(&is_done);
            work(self);
            self.wait_until_settled();
            self.wait_until_usable();
            drop(stop_clients);

            [reader, writer].map(|client| client.join().unwrap())
        });

        self.record(step, start.elapsed(), &reads, &writes);
    }

    /// Waits until the application works through every host, and has every acknowledged write.
    pub fn wait_until_usable(&self) {
        let usable = poll_ok(SOON, "the application is usable", || {
            for _ in &self.entrances {
                self.write()?;
            }

            self.verify()
        });

        usable.unwrap_or_else(|error| panic!("{error:#}\n{}", self.diagnosis()));
    }

    /// Waits until `jaco node list` shows a host with this status.
    pub fn wait_for_node(&self, host: &Host, status: &str) {
        poll_ok(SOON, &format!("{} is {status}", host.name()), || {
            let list = self.entrances[0].jaco_json(&["node", "list"])?;
            ensure!(
                list["nodes"][host.index() - 1]["status"] == status,
                "{list}"
            );
            Ok(())
        })
        .unwrap();
    }

    /// Waits until the current revision is an automatic rollback.
    pub fn wait_for_rollback(&self) {
        poll_ok(SOON, "the deployment is rolled back", || {
            let history = self.entrances[0].jaco_json(&["history", self.name])?;
            let cause = text(&history["revisions"][0]["cause"]);
            ensure!(cause.starts_with("rollback"), "{history}");
            Ok(())
        })
        .unwrap_or_else(|error| panic!("{error:#}\n{}", self.diagnosis()));
    }

    /// Waits until a service has `count` running replicas.
    pub fn wait_for_replicas(&self, service: &str, count: usize) {
        poll_ok(SOON, &format!("{service} has {count} replicas"), || {
            let mut replicas = self.replicas();
            replicas.retain(|replica| replica["service"] == service);
            replicas.retain(|replica| replica["state"] == "running");
            ensure!(replicas.len() == count, "{replicas:?}");
            Ok(())
        })
        .unwrap_or_else(|error| panic!("{error:#}\n{}", self.diagnosis()));
    }

    /// Returns the nodes that have a replica of `service`.
    pub fn nodes_of(&self, service: &str) -> BTreeSet<String> {
        let mut replicas = self.replicas();
        replicas.retain(|replica| replica["service"] == service);

        replicas
            .iter()
            .map(|replica| text(&replica["host"]))
            .collect()
    }

    /// Returns the nodes that have a volume of the stack.
    pub fn nodes_with_volumes(&self) -> BTreeSet<String> {
        let list = self.entrances[0].jaco_json(&["volume", "list"]).unwrap();
        let volumes = list["volumes"].as_array().unwrap();

        volumes.iter().map(|volume| text(&volume["node"])).collect()
    }

    /// Counts the stack's replicas on a host.
    pub fn replicas_on(&self, host: &Host) -> usize {
        let mut replicas = self.replicas();
        replicas.retain(|replica| replica["host"] == host.name());
        replicas.len()
    }

    /// Prints the number of writes, and asserts that requests failed only where they may.
    pub fn finish(&self) {
        let writes = self.acknowledged.lock().unwrap().len();
        println!(
            "{}: all {writes} acknowledged writes are present",
            self.name
        );

        assert!(self.violations.is_empty(), "{}", self.violations.join("\n"));
    }

    fn wait_until_settled(&self) {
        poll_ok(SOON, "the deployment has settled", || {
            let status = self.entrances[0].jaco_json(&["status", self.name, "--consistent"])?;
            let mut replicas = status["replicas"].as_array().unwrap().iter();
            let is_stable =
                |replica: &Value| replica["state"] == "running" || replica["state"] == "completed";

            ensure!(
                status["deployments"][0]["status"] != "progressing",
                "{status}"
            );
            ensure!(replicas.all(is_stable), "{status}");
            Ok(())
        })
        .unwrap_or_else(|error| panic!("{error:#}\n{}", self.diagnosis()));
    }

    fn replicas(&self) -> Vec<Value> {
        let status = self.entrances[0].jaco_json(&["status", self.name]).unwrap();
        status["replicas"].as_array().unwrap().clone()
    }

    /// Returns the stack's status and the end of its logs.
    fn diagnosis(&self) -> String {
        let commands = [
            &["status", self.name][..],
            &["logs", self.name, "--tail", "15"],
        ];
        let outputs = commands.map(|words| {
            let output = self.entrances[0].jaco_text(words);
            output.unwrap_or_else(|error| error.to_string())
        });

        outputs.join("\n")
    }

    /// Writes under a new key, and remembers the key if the application acknowledges it.
    fn write(&self) -> Result<()> {
        static KEYS: AtomicUsize = AtomicUsize::new(0);
        let key = format!("k{:05}", KEYS.fetch_add(1, Ordering::Relaxed));

        self.client(&["store", &key])?;
        self.acknowledged.lock().unwrap().push(key);
        Ok(())
    }

    /// Calls a function of the stack's client from outside the cluster, through the next host.
    fn client(&self, words: &[&str]) -> Result<()> {
        let turn = self.requests.fetch_add(1, Ordering::Relaxed);
        let host = self.entrances[turn % self.entrances.len()];

        let mut client = Command::new(format!("{APPS}/client.sh"));
        client.args(words).current_dir(self.project.dir());
        client.env("NODE", host.address().to_string());
        client.env("TIMEOUT", self.timeout.as_secs().to_string());
        client.env("RELEASE", self.release.to_string());
        client.env("DEBIAN_ROOT", PathBuf::from(CACHE).join("root"));

        checked(&self.bed.switch().output(&mut client)?)
    }

    /// Prints the figures of a step, and remembers failures that it must not have.
    fn record(&mut self, step: Step, duration: Duration, reads: &[Attempt], writes: &[Attempt]) {
        let attempts = || reads.iter().chain(writes);
        let errors: Vec<&str> = attempts()
            .filter_map(|attempt| attempt.error.as_deref())
            .collect();
        let gap = longest_gap(reads).max(longest_gap(writes));
        let successes = attempts().filter(|attempt| attempt.error.is_none());
        let slowest = successes.map(|attempt| attempt.end - attempt.start).max();

        println!(
            "{:<10} {:<16} {:>3.0} s, {:>3} requests, {:>3} failed, gap {:.1} s, slowest {:.1} s",
            self.name,
            format!("{step:?}"),
            duration.as_secs_f32(),
            attempts().count(),
            errors.len(),
            gap.as_secs_f32(),
            slowest.unwrap_or_default().as_secs_f32(),
        );

        let is_host_loss = matches!(step, Step::HostLoss | Step::DatabaseHostLoss);
        if !errors.is_empty() && !is_host_loss && !self.plan.gaps.contains(&step) {
            let first = &errors[..errors.len().min(3)];
            let violation = format!("requests failed in {step:?}, first with {first:#?}");
            eprintln!("{violation}");
            self.violations.push(violation);
        }
    }
}

/// Repeats a request until `is_done` is set.
fn repeat(is_done: &AtomicBool, request: impl Fn() -> Result<()>) -> Vec<Attempt> {
    let mut attempts = Vec::new();

    while !is_done.load(Ordering::Relaxed) {
        let start = Instant::now();
        let error = request().err().map(|error| error.to_string());
        let end = Instant::now();

        attempts.push(Attempt { start, end, error });
        thread::sleep(THINK_TIME);
    }

    attempts
}

/// Returns the duration of the longest run of failed requests.
fn longest_gap(attempts: &[Attempt]) -> Duration {
    let outages = attempts.split(|attempt| attempt.error.is_none());
    let gaps = outages.filter_map(|failures| Some(failures.last()?.end - failures.first()?.start));

    gaps.max().unwrap_or_default()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}

/// Sets a flag on drop, so that the clients also stop if the test fails.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
