//! Partitions a host and reconnects it. It must remove its stale containers before it is ready,
//! replicas must return one at a time, and data must stay on its node.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use jaco_core::cluster::deployment::ReplicaState;
use jaco_core::status::overview::Status;
use jaco_core::status::replica::ReplicaRow;

use crate::bed::{Bed, Host, SOON, StatusWatch, poll_until};
use crate::project::Project;

const DEPLOYMENT: &str = "cut";
const REPLICAS: usize = 6;

/// The time from the end of a partition until each part has recovered.
#[derive(Clone, Copy, Debug)]
pub struct Recovery {
    /// Time until containers on both sides reach each other over the mesh.
    pub mesh: Duration,
    /// Time until every host resolves exactly the running replicas.
    pub names: Duration,
    /// Time until the host is schedulable again.
    pub ready: Duration,
    /// Time until the replicas are spread as before.
    pub spread: Duration,
}

/// Deploys a spread service and a stateful one on a cluster of three.
///
/// # Errors
///
/// Fails if they do not start.
pub fn prepare(bed: &Bed, project: &Project) -> Result<()> {
    let image = bed.image("web:1");
    project.write(
        "compose.yaml",
        &format!(
            "services:\n  web:\n    image: {image}\n    deploy: {{replicas: {REPLICAS}}}\n  \
             store:\n    image: {image}\n    volumes: [data:/data]\nvolumes: {{data: {{}}}}\n"
        ),
    )?;
    project.write(
        "jaco.yaml",
        &format!("deployment: {DEPLOYMENT}\nservices:\n  - {{name: web}}\n  - {{name: store}}\n"),
    )?;
    let path = project.path("jaco.yaml");
    bed.host(1).jaco_text(&["apply", &path, "--wait"])?;
    Ok(())
}

/// Writes `mark` to the data, partitions its host until the other replicas have moved, and follows
/// the recovery.
///
/// # Errors
///
/// Fails if a replica runs on the wrong node, the data is lost, or the cluster does not recover.
pub fn partition_and_heal(bed: &Bed, mark: &str) -> Result<Recovery> {
    let before = rows(bed.host(1))?;
    let store = before.iter().find(|row| row.service.as_str() == "store");
    let store = store.context("a replica with data")?.clone();
    let mut hosts = bed.hosts().iter();
    let cut = hosts.find(|host| host.name() == store.host.as_str());
    let cut = cut.context("the host of the data")?;
    let others: Vec<&Host> = bed
        .hosts()
        .iter()
        .filter(|h| h.index() != cut.index())
        .collect();
    let survivor = *others.first().context("another host")?;
    let write = format!("echo {mark} > /data/mark");
    cut.docker_text(&["exec", store.id.as_str(), "sh", "-c", &write])?;

    let indexes: Vec<usize> = others.iter().map(|host| host.index()).collect();
    bed.partition(&[cut.index()], &indexes)?;
    poll_until(SOON, "the replicas run on the other hosts", || {
        rows(survivor).is_ok_and(|rows| {
            let mut webs = rows.iter().filter(|row| row.service.as_str() == "web");
            let count = webs.clone().count();
            count == REPLICAS && webs.all(|row| runs(row) && row.host.as_str() != cut.name())
        })
    })?;
    let left: BTreeSet<String> = before
        .iter()
        .filter(|row| row.service.as_str() == "web" && row.host.as_str() == cut.name())
        .map(|row| row.id.to_string())
        .collect();
    ensure!(!left.is_empty(), "nothing ran on {}", cut.name());
    ensure!(
        left.is_subset(&names(cut)?),
        "{left:?} exited during the partition"
    );

    let watch = StatusWatch::start(survivor, DEPLOYMENT)?;
    bed.heal()?;
    let mended = Instant::now();
    let mut seen = Seen::default();
    poll_until(
        SOON,
        "the host is ready and the cluster has recovered",
        || {
            let looked = look(bed, cut, survivor, &left, &store, mended, &mut seen);
            seen.problem = looked.err().map(|error| format!("{error:#}"));
            seen.problem.is_some() || seen.recovery().is_some()
        },
    )
    .with_context(|| format!("{seen:?}"))?;
    ensure!(seen.problem.is_none(), "{:?}", seen.problem);
    let recovery = seen.recovery().context("it recovered")?;
    one_move_at_a_time(&watch)?;
    data_is_there(bed, cut, &store, mark)?;
    Ok(recovery)
}

/// The time at which each part was first seen to have recovered.
#[derive(Debug, Default)]
struct Seen {
    mesh: Option<Duration>,
    names: Option<Duration>,
    ready: Option<Duration>,
    spread: Option<Duration>,
    problem: Option<String>,
}

impl Seen {
    fn recovery(&self) -> Option<Recovery> {
        Some(Recovery {
            mesh: self.mesh?,
            names: self.names?,
            ready: self.ready?,
            spread: self.spread?,
        })
    }
}

fn look(
    bed: &Bed,
    cut: &Host,
    survivor: &Host,
    left: &BTreeSet<String>,
    store: &ReplicaRow,
    mended: Instant,
    seen: &mut Seen,
) -> Result<()> {
    if seen.ready.is_none() && is_ready(survivor, cut) {
        seen.ready = Some(mended.elapsed());
        let still: Vec<String> = names(cut)?.intersection(left).cloned().collect();
        ensure!(still.is_empty(), "{} is ready with {still:?}", cut.name());
    }
    let rows = rows(survivor)?;
    let home = rows.iter().find(|row| row.service.as_str() == "store");
    let home = home.context("the stateful replica is missing")?;
    ensure!(
        home.id == store.id && home.host == store.host,
        "{home:?} was {store:?}"
    );
    let webs: Vec<&ReplicaRow> = rows
        .iter()
        .filter(|row| row.service.as_str() == "web")
        .collect();
    let all_run = webs.len() == REPLICAS && webs.iter().all(|row| runs(row));
    if seen.mesh.is_none() && runs(home) {
        let web = webs.iter().find(|row| row.host != home.host && runs(row));
        let both = web.is_some_and(|web| fetches(bed, web, home) && fetches(bed, home, web));
        seen.mesh = both.then(|| mended.elapsed());
    }
    if seen.names.is_none() && all_run {
        let wanted: BTreeSet<Ipv4Addr> = webs.iter().filter_map(|row| row.address).collect();
        let known = |host: &Host| named(host, &rows).is_none_or(|names| names == wanted);
        seen.names = bed.hosts().iter().all(known).then(|| mended.elapsed());
    }
    if seen.spread.is_none() && all_run && seen.ready.is_some() {
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for row in &webs {
            *counts.entry(row.host.as_str()).or_default() += 1;
        }
        let even = counts.len() == bed.hosts().len() && counts.values().all(|count| *count == 2);
        seen.spread = even.then(|| mended.elapsed());
    }
    Ok(())
}

/// Checks that no status of the survivor showed more than one replica moving.
fn one_move_at_a_time(watch: &StatusWatch) -> Result<()> {
    for (_, status) in watch.pending() {
        let webs = |status: &Status| {
            let rows = status.replicas.iter();
            rows.filter(|row| row.service.as_str() == "web").count()
        };
        ensure!(webs(&status) <= REPLICAS + 1, "{:?}", status.replicas);
    }
    Ok(())
}

/// Checks that the volume still holds the marker, and that no other host created such a volume.
fn data_is_there(bed: &Bed, home: &Host, store: &ReplicaRow, mark: &str) -> Result<()> {
    let read = ["exec", store.id.as_str(), "cat", "/data/mark"];
    let found = home.docker_text(&read)?;
    ensure!(
        found.trim() == mark,
        "the data contains {found:?}, expected {mark:?}"
    );
    for host in bed
        .hosts()
        .iter()
        .filter(|host| host.index() != home.index())
    {
        let filter = format!("label=jaco.deployment={DEPLOYMENT}");
        let volumes = host.docker_text(&["volume", "ls", "--quiet", "--filter", &filter])?;
        ensure!(volumes.is_empty(), "{} has {volumes}", host.name());
    }
    Ok(())
}

fn rows(host: &Host) -> Result<Vec<ReplicaRow>> {
    let status = host.jaco_json(&["status", DEPLOYMENT])?;
    let status: Status = serde_json::from_value(status)?;
    Ok(status.replicas)
}

fn runs(row: &ReplicaRow) -> bool {
    row.state == ReplicaState::Running
}

fn is_ready(by: &Host, host: &Host) -> bool {
    let list = by.jaco_json(&["node", "list"]).unwrap_or_default();
    let nodes = list["nodes"].as_array().cloned().unwrap_or_default();
    let mut nodes = nodes.iter();
    nodes.any(|node| node["hostname"] == host.name() && node["status"] == "ready")
}

/// Returns the names of the deployment's containers on a host, in any state.
fn names(host: &Host) -> Result<BTreeSet<String>> {
    let filter = format!("label=jaco.deployment={DEPLOYMENT}");
    let words = ["ps", "--all", "--filter", &filter, "--format", "{{.Names}}"];
    let names = host.docker_text(&words)?;
    Ok(names.lines().map(str::to_owned).collect())
}

/// Returns true if one container can fetch the page of another by address.
fn fetches(bed: &Bed, from: &ReplicaRow, to: &ReplicaRow) -> bool {
    let mut hosts = bed.hosts().iter();
    let host = hosts.find(|host| host.name() == from.host.as_str());
    let Some((host, address)) = host.zip(to.address) else {
        return false;
    };
    let get = format!("printf 'GET / HTTP/1.0\\r\\n\\r\\n' | nc -w 1 {address} 80 | grep -q web");
    let words = ["exec", from.id.as_str(), "sh", "-c", &get];
    host.docker(&words)
        .is_ok_and(|output| output.status.success())
}

/// Resolves `web` from a container on a host, if the host runs one.
fn named(host: &Host, rows: &[ReplicaRow]) -> Option<BTreeSet<Ipv4Addr>> {
    let here = |row: &&ReplicaRow| row.host.as_str() == host.name() && runs(row);
    let asker = rows.iter().find(here)?;
    host.addresses_of(asker.id.as_str(), "web").ok()
}
