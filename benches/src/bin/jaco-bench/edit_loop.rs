//! `make bench NAME=edit`: the time from an edit of the Django stack until its new page is served,
//! compared with `docker compose up --build`. Each has one host, and builds there with buildx.

use std::fs;
use std::process::Command;
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use jaco_benches::clusters::CONVERGENCE_TIMEOUT;
use jaco_benches::peer::setting;
use jaco_benches::{Row, median};
use jaco_testkit::bed::{Bed, Host, checked};
use jaco_testkit::project::Project;

use crate::everyday::timed;

const APPS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../jaco-bin/tests/apps");
const CACHE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/apps");
const VIEW: &str = "gallery/urls.py";
const REQUEST_PAUSE: Duration = Duration::from_millis(100);
/// The volume has uploads, which two versions can share. docker compose ignores this.
const START_FIRST: &str = "services: {web: {deploy: {update_config: {order: start-first}}}}";

const RESOLVING_NGINX: &str = "server { listen 80; resolver 127.0.0.11 valid=1s; \
    location / { set $app web:8000; proxy_pass http://$app; proxy_set_header Host $host; } }";

/// One of the two tools, with its host and its copy of the project.
struct EditedStack<'a> {
    host: &'a Host,
    project: Project,
    command: String,
    seconds: Vec<f64>,
    failed_requests: u32,
}

pub(crate) fn main() -> Result<()> {
    let compose = std::env::var("JACO_COMPOSE").context("JACO_COMPOSE is not set")?;
    let bed = Bed::builder().name("bedit").hosts(2).engine("28").build()?;
    bed.form_cluster_of(1)?;

    let mut push = Command::new(format!("{APPS}/push-images.sh"));
    push.args([CACHE, bed.registry().address()])
        .args(["nginx", "python", "postgres", "redis"]);
    checked(&bed.host(1).run(&mut push)?)?;

    let mut stacks = [
        EditedStack::new(&bed, 1, "jaco deploy")?,
        EditedStack::new(&bed, 2, &format!("{compose} up --build --detach"))?,
    ];
    // Under docker compose, a new container can get another address, which nginx would not follow.
    stacks[1].project.write("nginx.conf", RESOLVING_NGINX)?;

    for round in 0..=setting("JACO_BENCH_ROUNDS", 5) {
        stacks.iter_mut().try_for_each(|stack| stack.edit(round))?;
    }

    let [ours, theirs] = &mut stacks;
    Row::new("edit_to_live", median(&mut ours.seconds), "s")
        .with_peer("compose", median(&mut theirs.seconds))
        .print();
    Row::new("edit_failed", ours.failed_requests.into(), "requests")
        .with_peer("compose", theirs.failed_requests.into())
        .print();
    Ok(())
}

impl<'a> EditedStack<'a> {
    fn new(bed: &'a Bed, index: usize, command: &str) -> Result<Self> {
        let host = bed.host(index);
        let project = Project::new(&format!("bench-edit-{index}"))?;

        let prepare = format!(
            "cp -r {APPS}/stacks/django/. . && mkdir -p .docker/cli-plugins && \
             ln -s $(command -v docker-buildx) .docker/cli-plugins/"
        );
        timed(host, &project, "sh", ["-c", &prepare])?;
        let variables = format!("REGISTRY={}\nRELEASE=1\n", bed.registry().address());
        project
            .write(".env", &variables)?
            .write(".dockerignore", ".docker\n")?
            .write("compose.override.yaml", START_FIRST)?;

        Ok(Self {
            host,
            project,
            command: format!("DOCKER_CONFIG=$PWD/.docker {command}"),
            seconds: Vec::new(),
            failed_requests: 0,
        })
    }

    /// Changes one line and deploys. Round zero is the first deploy, which does not count.
    fn edit(&mut self, round: usize) -> Result<()> {
        let text = format!("edit {round}.");
        let view = fs::read_to_string(format!("{APPS}/stacks/django/{VIEW}"))?;
        self.project.write(VIEW, &view.replace("release ", &text))?;

        let (seconds, failed) = thread::scope(|scope| {
            let deploy =
                scope.spawn(|| timed(self.host, &self.project, "sh", ["-c", &self.command]));
            let begin = Instant::now();
            let (mut served_after, mut failed) = (None, 0);

            while !deploy.is_finished() {
                self.request(&text, begin, &mut served_after, &mut failed);
            }
            deploy.join().expect("the deploy does not panic")?;
            while served_after.is_none() {
                ensure!(
                    begin.elapsed() < CONVERGENCE_TIMEOUT,
                    "{} does not serve {text}",
                    self.host.name()
                );
                self.request(&text, begin, &mut served_after, &mut failed);
            }
            Ok((served_after, failed))
        })?;

        if round > 0 {
            self.seconds.extend(seconds);
            self.failed_requests += failed;
        }
        Ok(())
    }

    fn request(
        &self,
        text: &str,
        begin: Instant,
        served_after: &mut Option<f64>,
        failed: &mut u32,
    ) {
        let address = format!("{}:80", self.host.address());

        match self.host.http_get("gallery.test", &address, "/") {
            Ok(page) if page.status == 200 && page.text().contains(text) => {
                served_after.get_or_insert_with(|| begin.elapsed().as_secs_f64());
            }
            Ok(page) if page.status == 200 => {}
            _ => *failed += 1,
        }
        sleep(REQUEST_PAUSE);
    }
}
