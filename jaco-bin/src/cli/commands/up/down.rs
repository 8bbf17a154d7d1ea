//! `down`: from nodes to the hosts that they were.

use std::time::{Duration, Instant};

use futures::future::join_all;
use jaco_core::context::{ContextRow, Remote};
use jaco_core::provision::{Visit, deaf, goes_on_without, silent};
use jaco_core::view::cluster::ClusterStatus;
use jaco_core::view::doctor::Finding;
use serde::Serialize;

use super::steps::{all, check, confirm, hosts, say, unless_interrupted, visit};
use crate::cli::args::Down;
use crate::cli::contexts::Contexts;
use crate::cli::ssh::Host;
use crate::cli::{Context, Failure};

/// How long a daemon may take to leave its cluster once it is removed.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(in crate::cli) async fn run(context: &Context, args: Down) -> Result<(), Failure> {
    let hosts = hosts(&args.hosts);
    let visits = visit(context, &hosts).await;
    let in_the_way = |visit: &Visit| {
        if args.force {
            silent(visit)
        } else {
            silent(visit).or_else(|| deaf(visit))
        }
    };
    check(context, visits.iter().filter_map(in_the_way).collect())?;
    let leaves = |visit: &Visit| goes_on_without(visit, &visits);
    let has_jaco = |visit: &Visit| visit.facts().is_some_and(|it| it.has_traces);
    let plan = visits.iter().filter(|it| has_jaco(it)).map(|visit| {
        let leave = if leaves(visit) {
            "leave the cluster, "
        } else {
            ""
        };
        let name = &visit.target;
        format!("{name}: {leave}remove JACO with its containers, settings and state")
    });
    let plan: Vec<String> = plan.collect();
    if !plan.is_empty() {
        confirm(context, &plan, args.yes)?;
    }
    let work = async {
        // One after the other, so that a majority stays.
        for (host, visit) in hosts.iter().zip(&visits).filter(|(_, it)| leaves(it)) {
            let hostname = visit.facts().map_or("", |it| &it.hostname);
            say(context, host, "leaving the cluster");
            match leave(host, hostname, args.force).await {
                Ok(()) => say(context, host, "left the cluster"),
                // The cluster may have nobody left who could decide it.
                Err(finding) if args.force => {
                    let note = format!(
                        "{}\n  JACO is removed here all the same. If the cluster goes on, run \
                         `jaco node remove {hostname} --force` on another node.",
                        finding.problem
                    );
                    say(context, host, &note);
                }
                Err(finding) => return Err(vec![finding]),
            }
        }
        all(join_all(hosts.iter().map(purge)).await)
    };
    let bare = unless_interrupted(context, work).await?;
    context
        .printer
        .document(&BareHosts { hosts: bare }, render)?;
    context.printer.note("Docker Engine stays.");
    forget(context, &hosts, visits.iter().any(leaves))
}

/// What `down` leaves.
#[derive(Serialize)]
struct BareHosts {
    hosts: Vec<BareHost>,
}

#[derive(Serialize)]
struct BareHost {
    host: String,
    /// Those that hold data of deployments.
    volumes: Vec<String>,
    /// The path of the state key, which is kept if the host has backups.
    #[serde(skip_serializing_if = "Option::is_none")]
    state_key: Option<String>,
}

impl BareHost {
    /// Parses the output of `purge`: names of volumes, and the absolute path of a kept state key.
    fn parse(host: &str, output: &str) -> Self {
        let lines = output.lines().map(str::to_owned);
        let (mut paths, volumes): (Vec<_>, _) = lines.partition(|line| line.starts_with('/'));
        Self {
            host: host.to_owned(),
            volumes,
            state_key: paths.pop(),
        }
    }

    fn render(&self) -> String {
        let host = &self.host;
        let mut text = format!("{host}: JACO is removed");
        if !self.volumes.is_empty() {
            let volumes = self.volumes.join(" ");
            text += ", and data stays in Docker volumes\n";
            text += &format!("  -> to delete it: docker volume rm {volumes}");
        }
        if let Some(path) = &self.state_key {
            text += &format!(
                "\n{host}: backups stay in /var/backups/jaco, with the unencrypted state key that \
                 opens them\n  -> copy the key to a safe place, then: rm {path}"
            );
        }
        text + "\n"
    }
}

fn render(bare: &BareHosts) -> String {
    bare.hosts.iter().map(BareHost::render).collect()
}

async fn purge(host: &Host) -> Result<BareHost, Finding> {
    let output = host.run(&["purge"], &[]).await?;
    Ok(BareHost::parse(
        host.name(),
        &String::from_utf8_lossy(&output),
    ))
}

/// Removes the node, and waits until its daemon has handed over what it had.
async fn leave(host: &Host, hostname: &str, force: bool) -> Result<(), Finding> {
    let mut words = vec!["jaco_json", "node", "remove", hostname];
    words.extend(force.then_some("--force"));
    host.run(&words, &[]).await?;
    let begin = Instant::now();
    loop {
        let status: Result<ClusterStatus, Finding> = host.jaco(&["cluster", "status"]).await;
        if status.is_ok_and(|status| !status.initialized) {
            return Ok(());
        }
        if begin.elapsed() > LEAVE_TIMEOUT {
            let problem = "the node is removed, but its daemon goes on".to_owned();
            return Err(Finding::on(
                host.name(),
                problem,
                "look at `journalctl --unit jaco` there",
            ));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Has contexts lead through these hosts no more; one that is left without any goes.
fn forget(context: &Context, hosts: &[Host], goes_on: bool) -> Result<(), Failure> {
    let contexts = Contexts::of_user();
    for ContextRow {
        name, addresses, ..
    } in contexts.list()?.contexts
    {
        let is_bare = |url: &&String| hosts.iter().any(|host| host.url() == *url);
        let others: Vec<String> = addresses
            .iter()
            .filter(|it| !is_bare(it))
            .cloned()
            .collect();
        if others.len() == addresses.len() {
            continue;
        }
        if !others.is_empty() {
            contexts.write(&name, &Remote::Ssh(others))?;
            continue;
        }
        contexts.remove(&name)?;
        let url = addresses.join(" ");
        let note = format!("Removed the context {name}, which led through {url}.");
        context.printer.note(&note);
        if goes_on {
            let line = format!("jaco context add ssh://<host> --name {name}");
            let note = format!("To reach the cluster through another node:\n  {line}");
            context.printer.note(&note);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn down_reports_a_state_key_that_stays_on_the_host() {
        let text = BareHost::parse("n1", "/var/backups/jaco-state.key\njaco_shop_db\n").render();
        assert!(text.contains("docker volume rm jaco_shop_db\n"), "{text}");
        assert!(text.ends_with("rm /var/backups/jaco-state.key\n"), "{text}");
        assert_eq!(BareHost::parse("n1", "").render(), "n1: JACO is removed\n");
    }
}
