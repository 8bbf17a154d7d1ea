//! The clients of the soak. They apply, scale and delete deployments, fetch pages, and write data.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use parking_lot::Mutex;

use super::super::{DEPLOYMENT, Random};
use crate::bed::http::Request;
use crate::bed::{Bed, Host};
use crate::project::Project;

/// Pauses between requests of the same kind, which leave CPU time for the cluster.
const BETWEEN_CHANGES: Duration = Duration::from_millis(500);
const BETWEEN_VISITS: Duration = Duration::from_millis(50);
const BETWEEN_NOTES: Duration = Duration::from_millis(200);
/// Longer than any successful write takes.
const NOTE_TIMEOUT: Duration = Duration::from_secs(5);

/// A CGI script that appends its query string to the data and then confirms it.
const NOTE: &str = "#!/bin/sh
printf 'Content-Type: text/plain\\r\\n\\r\\n'
echo \"$QUERY_STRING\" >> /data/record && echo \"noted $QUERY_STRING\"
";

/// The clients' requests and their results.
#[derive(Clone, Debug, Default)]
pub struct Used {
    /// The revisions whose apply was acknowledged.
    pub applied: BTreeSet<u64>,
    /// The number of applies, scales and deletes that failed.
    pub refused: usize,
    /// The numbers whose write the service confirmed, in order.
    pub noted: Vec<u64>,
    /// The number of successful page requests.
    pub served: usize,
    /// The number of failed requests through a host during its fault.
    pub failed: usize,
    /// The number of failed requests through any other host.
    pub failed_elsewhere: usize,
}

impl Used {
    /// Adds the results of a later period.
    pub(super) fn add(&mut self, later: Self) {
        self.applied.extend(later.applied);
        self.noted.extend(later.noted);
        self.refused += later.refused;
        self.served += later.served;
        self.failed += later.failed;
        self.failed_elsewhere += later.failed_elsewhere;
    }
}

/// The clients that use the cluster.
#[derive(Debug)]
pub(super) struct Usage<'a> {
    bed: &'a Bed,
    project: &'a Project,
    seed: u64,
    /// The number of the host that currently has a fault, or 0.
    harmed: AtomicUsize,
    /// Held during each apply, scale or delete.
    changing: Mutex<()>,
    /// A counter over the whole run, which keeps revisions and notes unique.
    count: AtomicUsize,
}

impl<'a> Usage<'a> {
    /// Writes the manifests:
    ///
    /// - `shop`: pages on every host, a service with data, and a job every minute;
    /// - `stream`: revisions of a service without replicas;
    /// - `guest`: a deployment with its own network that is repeatedly created and deleted.
    pub(super) fn new(bed: &'a Bed, project: &'a Project, seed: u64) -> Result<Self> {
        project.write("shop/note", NOTE)?;
        let route = |name| format!("{{domain: {name}.test, service: {name}, port: 80, tls: off}}");
        let shop = format!(
            "deployment: shop\nservices:\n  - {{name: web, replicas: 3}}\n  - {{name: store}}\n  \
             - {{name: nightly, schedule: '* * * * *'}}\nroutes: [{}, {}]\n",
            route("web"),
            route("store")
        );
        project.write("shop/jaco.yaml", &shop)?;
        let idle = |name| format!("deployment: {name}\nservices: [{{name: idle, replicas: 0}}]\n");
        project.write("stream/jaco.yaml", &idle(DEPLOYMENT))?;
        let compose = format!(
            "services: {{idle: {{image: '{}'}}}}\n",
            bed.image("sleep:1")
        );
        project.write("guest/compose.yaml", &compose)?;
        project.write(
            "guest/jaco.yaml",
            "deployment: guest\nservices: [{name: idle}]\n",
        )?;
        Ok(Self {
            bed,
            project,
            seed,
            harmed: AtomicUsize::new(0),
            changing: Mutex::default(),
            count: AtomicUsize::new(0),
        })
    }

    /// Applies a new revision of the permanent deployments, deletes the rest, and waits until it
    /// runs.
    pub(super) fn declare(&self, revision: &str) -> Result<()> {
        let host = self.bed.host(1);
        let status = host.jaco_json(&["status"])?;
        let mut deployments = status["deployments"].as_array().into_iter().flatten();
        if deployments.any(|it| it["name"] == "guest" && it["status"] != "deleting") {
            host.jaco_text(&["delete", "guest"])?;
        }
        self.write_shop(revision)?;
        let path = self.project.path("shop/jaco.yaml");
        host.jaco_text(&["apply", &path, "--wait"])?;
        Ok(())
    }

    /// Runs the clients while `work` executes.
    pub(super) fn during<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<(Used, T)> {
        let over = AtomicBool::new(false);
        thread::scope(|scope| {
            let changes = scope.spawn(|| self.change(&over));
            let visits = scope.spawn(|| self.visit_often(&over));
            let notes = scope.spawn(|| self.note(&over));
            let done = work();
            over.store(true, Ordering::Relaxed);
            let panicked = |_| anyhow!("a client panicked");
            let mut used = changes.join().map_err(panicked)??;
            used.add(visits.join().map_err(panicked)?);
            used.noted = notes.join().map_err(panicked)?;
            Ok((used, done?))
        })
    }

    /// Suspends deployment changes while `work` executes. Requests and writes continue.
    pub(super) fn without_changes<T>(&self, work: impl FnOnce() -> T) -> T {
        let _changing = self.changing.lock();
        work()
    }

    /// Records which host currently has a fault.
    pub(super) fn harmed(&self, host: Option<&Host>) {
        let number = host.map_or(0, Host::index);
        self.harmed.store(number, Ordering::Relaxed);
    }

    /// Fetches the page through a host.
    pub(super) fn visit(&self, host: &Host) -> Result<()> {
        let answer = host.http_get("web.test", "127.0.0.1:80", "/")?;
        ensure!(answer.status == 200, "{}: {}", host.name(), answer.status);
        Ok(())
    }

    /// Returns the stored numbers in the order in which they were written.
    pub(super) fn record(&self) -> Result<Vec<u64>> {
        let status = self.bed.host(1).jaco_json(&["status", "shop/store"])?;
        let row = &status["replicas"][0];
        let (id, name) = row["id"]
            .as_str()
            .zip(row["host"].as_str())
            .context("no store")?;
        let mut hosts = self.bed.hosts().iter();
        let host = hosts.find(|host| host.name() == name).context("its host")?;
        let text = host.docker_text(&["exec", id, "cat", "/data/record"])?;
        let numbers = text.lines().map(|line| Ok(line.parse()?));
        numbers.collect()
    }

    /// Applies revisions continuously, with an occasional scale or delete.
    fn change(&self, over: &AtomicBool) -> Result<Used> {
        let mut random = Random(self.seed.rotate_left(17) | 1);
        let mut used = Used::default();
        while !over.load(Ordering::Relaxed) {
            let changing = self.changing.lock();
            let host = self.any_host(&mut random);
            let apply = |name: &str| {
                let path = self.project.path(&format!("{name}/jaco.yaml"));
                host.jaco_json(&["apply", &path, "--no-wait"])
            };
            let changed = match random.below(12) {
                0 | 1 => {
                    let count = 2 + random.below(4);
                    host.jaco_json(&["scale", &format!("shop/web={count}")])
                }
                2 => {
                    self.write_shop(&self.next().to_string())?;
                    apply("shop")
                }
                3 => apply("guest"),
                4 => host.jaco_json(&["delete", "guest"]),
                _ => {
                    self.write_stream(self.next())?;
                    let answer = apply("stream");
                    let new = answer.iter().filter(|answer| answer["changed"] == true);
                    let revisions = new.filter_map(|answer| answer["revision"].as_u64());
                    used.applied.extend(revisions);
                    answer
                }
            };
            used.refused += usize::from(changed.is_err());
            drop(changing);
            thread::sleep(BETWEEN_CHANGES);
        }
        Ok(used)
    }

    fn visit_often(&self, over: &AtomicBool) -> Used {
        let mut random = Random(self.seed.rotate_left(31) | 1);
        let mut used = Used::default();
        while !over.load(Ordering::Relaxed) {
            let host = self.any_host(&mut random);
            let harmed = || self.harmed.load(Ordering::Relaxed);
            let before = harmed();
            match self.visit(host) {
                Ok(()) => used.served += 1,
                Err(_) if [before, harmed()].contains(&host.index()) => used.failed += 1,
                Err(_) => used.failed_elsewhere += 1,
            }
            thread::sleep(BETWEEN_VISITS);
        }
        used
    }

    /// Writes consecutive numbers. Unacknowledged writes are not retried.
    fn note(&self, over: &AtomicBool) -> Vec<u64> {
        let mut random = Random(self.seed.rotate_left(47) | 1);
        let mut noted = Vec::new();
        while !over.load(Ordering::Relaxed) {
            let number = self.next();
            let path = format!("/cgi-bin/note?{number}");
            let request = Request {
                method: "POST".to_owned(),
                body: b"note".to_vec(),
                ..Request::get("store.test", &path).timeout(NOTE_TIMEOUT)
            };
            let answer = self.any_host(&mut random).http("127.0.0.1:80", &request);
            let expected = format!("noted {number}\n");
            if answer.is_ok_and(|answer| answer.body == expected.as_bytes()) {
                noted.push(number);
            }
            thread::sleep(BETWEEN_NOTES);
        }
        noted
    }

    fn any_host(&self, random: &mut Random) -> &Host {
        &self.bed.hosts()[random.below(self.bed.hosts().len())]
    }

    fn next(&self) -> u64 {
        self.count.fetch_add(1, Ordering::Relaxed) as u64
    }

    fn write_shop(&self, revision: &str) -> Result<()> {
        let (web, job) = (self.bed.image("web:1"), self.bed.image("job:1"));
        let note = "{source: note, target: /www/cgi-bin/note, mode: 0555}";
        let compose = format!(
            "services:\n  web: {{image: '{web}', environment: {{N: '{revision}'}}}}\n  \
             store: {{image: '{web}', volumes: ['data:/data'], configs: [{note}]}}\n  \
             nightly: {{image: '{job}'}}\n\
             volumes: {{data: {{}}}}\nconfigs: {{note: {{file: ./note}}}}\n"
        );
        self.project.write("shop/compose.yaml", &compose)?;
        Ok(())
    }

    fn write_stream(&self, number: u64) -> Result<()> {
        let image = self.bed.image("sleep:1");
        let compose =
            format!("services: {{idle: {{image: '{image}', environment: {{N: '{number}'}}}}}}\n");
        self.project.write("stream/compose.yaml", &compose)?;
        Ok(())
    }
}
