//! A PostgreSQL with `standby: sync` on a test cluster, and clients that record their commits.

use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;

use crate::bed::{Bed, Host, poll_ok};
use crate::postgres::{DATA, programs, query};
use crate::project::Project;

/// The published port of the database.
pub const PORT: u16 = 5432;
/// The table that a [`CommitClient`] writes to.
pub const COMMITS: &str = "CREATE TABLE commits (token uuid PRIMARY KEY DEFAULT gen_random_uuid())";

const IMAGE_SCRIPT: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../jaco-bin/tests/postgres/image.sh"
);
const TIMEOUT: Duration = Duration::from_secs(240);

/// Commits at the interval `$2`, and connects again after each failure.
const CLIENT: &str = r#"while :; do
    "$0" -XAtq "$1 connect_timeout=2" 2>/dev/null <<END
INSERT INTO commits DEFAULT VALUES
RETURNING token, pg_postmaster_start_time(), (extract(epoch FROM clock_timestamp()) * 1e6)::int8
\watch $2
END
    sleep "$2"
done"#;

/// Builds an image like the official one of a major version, and pushes it under `name`.
pub fn push_official_image(bed: &Bed, major: &str, name: &str) -> Result<String> {
    let host = bed.host(1);
    let image = bed.image(name);
    let engine = host.environment().into_iter();

    let built = Command::new(IMAGE_SCRIPT)
        .args([major, &image])
        .envs(engine.filter(|(name, _)| *name == "DOCKER_HOST"))
        .output()?;
    ensure!(built.status.success(), "cannot build {name}: {built:?}");

    host.docker_text(&["push", "--quiet", &image])?;
    Ok(image)
}

/// Deploys `shop` with such an image, and waits until it has a standby and the table of commits.
pub fn deploy(bed: &Bed, project: &Project, image: &str) -> Result<()> {
    let compose = format!(
        "services:\n  db:\n    image: {image}\n    ports: ['{PORT}:{PORT}']\n    \
         environment: {{POSTGRES_PASSWORD: unused, POSTGRES_HOST_AUTH_METHOD: trust}}\n    \
         healthcheck: {{test: pg_isready -h 127.0.0.1, interval: 5s, start_period: 1m}}\n    \
         volumes: ['db:{DATA}']\nvolumes: {{db: {{}}}}\n"
    );
    project.write("compose.yaml", &compose)?;
    project.write(
        "jaco.yaml",
        "deployment: shop\nbackup: off\nvolumes: {db: {standby: sync}}\n",
    )?;

    bed.host(1)
        .jaco_text(&["apply", &project.path("jaco.yaml")])?;
    await_pair(bed)?;
    query(bed.host(1), PORT, COMMITS).map(drop)
}

/// Waits until all nodes are ready and the standby is synchronous. Returns the hosts of the primary
/// and the standby, and then the others.
pub fn await_pair(bed: &Bed) -> Result<Vec<&Host>> {
    poll_ok(TIMEOUT, "the standby is synchronous", || {
        let list = bed.host(1).jaco_json(&["node", "list"])?;
        let mut nodes = list["nodes"].as_array().into_iter().flatten();
        ensure!(nodes.all(|node| node["status"] == "ready"), "{list}");

        let status = bed.host(1).jaco_json(&["volume", "status"])?;
        let mut rows = status["volumes"].as_array().into_iter().flatten();
        let row = rows
            .find(|row| row["sync"].is_object())
            .context("no volume has one")?;
        let sync = &row["sync"];
        ensure!(
            sync["is_synchronous"] == true && sync["is_taking_over"] == false,
            "{row}"
        );

        let mut hosts = Vec::from_iter(bed.hosts());
        hosts.sort_by_key(|host| (row["node"] != host.name(), sync["node"] != host.name()));
        Ok(hosts)
    })
}

/// A commit that a server has acknowledged.
#[derive(Clone, Debug)]
pub struct AcknowledgedCommit {
    pub token: String,
    /// The start time of the server, which identifies it.
    pub server: String,
    /// The time of the statement, in microseconds. All hosts of a test have one clock.
    pub executed_at: u64,
    pub received_at: Instant,
}

/// A client that keeps committing until it is dropped.
#[derive(Debug)]
pub struct CommitClient {
    shell: Child,
    commits: Arc<Mutex<Vec<AcknowledgedCommit>>>,
    reader: Option<JoinHandle<()>>,
}

impl CommitClient {
    /// Starts a client on a host, which uses that host's published port.
    pub fn on(host: &Host, options: &str, interval: Duration) -> Result<Self> {
        let address = format!(
            "host={} port={PORT} user=postgres {options}",
            host.address()
        );

        host.enter(|| Self::start(&address, interval))?
    }

    /// Starts a client with a connection string.
    pub fn start(address: &str, interval: Duration) -> Result<Self> {
        let mut shell = Command::new("sh")
            .args(["-c", CLIENT])
            .arg(programs()?.join("psql"))
            .arg(address)
            .arg(interval.as_secs_f64().to_string())
            .stdout(Stdio::piped())
            .process_group(0)
            .spawn()?;

        let lines = BufReader::new(shell.stdout.take().context("no output")?).lines();
        let commits = Arc::<Mutex<Vec<_>>>::default();
        let recorded = Arc::clone(&commits);
        let reader = std::thread::spawn(move || {
            for commit in lines.map_while(Result::ok).filter_map(|line| parse(&line)) {
                recorded.lock().push(commit);
            }
        });
        Ok(Self {
            shell,
            commits,
            reader: Some(reader),
        })
    }

    /// Returns the commits so far.
    pub fn commits(&self) -> Vec<AcknowledgedCommit> {
        self.commits.lock().clone()
    }

    /// Waits for the first commit after `since` on another server than `former`.
    pub fn await_commit(&self, since: Instant, former: Option<&str>) -> Result<AcknowledgedCommit> {
        poll_ok(TIMEOUT, "a client commits", || {
            let commits = self.commits.lock();
            let later = &commits[commits.partition_point(|commit| commit.received_at < since)..];

            let found = later
                .iter()
                .find(|commit| Some(commit.server.as_str()) != former);
            found.cloned().context("it has not")
        })
    }
}

impl Drop for CommitClient {
    fn drop(&mut self) {
        let group = format!("kill -KILL -{}", self.shell.id());
        drop(Command::new("sh").args(["-c", &group]).status());
        drop(self.shell.wait());
        drop(self.reader.take().map(JoinHandle::join));
    }
}

fn parse(line: &str) -> Option<AcknowledgedCommit> {
    let mut columns = line.split('|');

    Some(AcknowledgedCommit {
        token: columns.next()?.to_owned(),
        server: columns.next()?.to_owned(),
        executed_at: columns.next()?.parse().ok()?,
        received_at: Instant::now(),
    })
}
