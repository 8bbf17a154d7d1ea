//! `jaco cluster down`: removes nodes from their cluster and uninstalls JACO.

use std::time::{Duration, Instant};

use futures::future::join_all;
use jaco_client::Contexts;
use jaco_core::context::{ContextRow, Remote};
use jaco_core::health::doctor::Finding;
use jaco_core::health::view::cluster::ClusterStatus;
use jaco_core::provision::{
    InspectedHost, cluster_survives_without, unreachable_finding, unresponsive_daemon_finding,
};
use serde::Serialize;

use super::steps::{all, check, confirm, hosts, print_step, unless_interrupted, visit};
use crate::args::Down;
use crate::ssh::Host;
use crate::{Context, Failure};

/// Maximum time to wait for the daemon of a removed node to leave the cluster.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const STORE_PASSWORD_NOTE: &str = "Any backups of volumes remain, but only the password from \
    `jaco backup store` opens them. The cluster's copy of it will be deleted.";

pub(crate) async fn run(context: &Context, args: Down) -> Result<(), Failure> {
    let hosts = hosts(&args.hosts);
    let visits = visit(context, &hosts).await;

    let blocker = |visit: &InspectedHost| {
        if args.force {
            unreachable_finding(visit)
        } else {
            unreachable_finding(visit).or_else(|| unresponsive_daemon_finding(visit))
        }
    };
    check(context, visits.iter().filter_map(blocker).collect())?;

    let leaves = |visit: &InspectedHost| cluster_survives_without(visit, &visits);
    let has_jaco = |visit: &InspectedHost| visit.facts().is_some_and(|facts| facts.has_traces);
    let plan: Vec<String> = visits
        .iter()
        .filter(|visit| has_jaco(visit))
        .map(|visit| {
            let leave = if leaves(visit) {
                "leave the cluster, "
            } else {
                ""
            };
            let name = &visit.target;
            format!("{name}: {leave}remove JACO with its containers, settings and state")
        })
        .collect();
    if !plan.is_empty() {
        if !visits.iter().any(leaves) {
            context.printer.note(STORE_PASSWORD_NOTE);
        }
        confirm(context, &plan, args.yes)?;
    }

    let work = async {
        // Remove one node at a time, so that the cluster keeps its quorum.
        for (host, visit) in hosts.iter().zip(&visits).filter(|(_, visit)| leaves(visit)) {
            let hostname = visit.facts().map_or("", |facts| &facts.hostname);
            print_step(context, host, "leaving the cluster");
            match leave(host, hostname, args.force).await {
                Ok(()) => print_step(context, host, "left the cluster"),
                // The cluster may have lost the quorum that a removal needs.
                Err(finding) if args.force => {
                    let note = format!(
                        "{}\n  JACO will be removed from this host anyway. If the cluster is \
                         still in use, run `jaco node remove {hostname} --force` on another node.",
                        finding.problem
                    );
                    print_step(context, host, &note);
                }
                Err(finding) => return Err(vec![finding]),
            }
        }
        all(join_all(hosts.iter().map(purge)).await)
    };
    let purged = unless_interrupted(context, work).await?;

    context
        .printer
        .document(&PurgedHosts { hosts: purged }, render)?;
    context.printer.note("Docker Engine remains installed.");
    remove_from_contexts(context, &hosts, visits.iter().any(leaves))
}

/// The state of the hosts after `jaco cluster down`.
#[derive(Serialize)]
struct PurgedHosts {
    hosts: Vec<PurgedHost>,
}

#[derive(Serialize)]
struct PurgedHost {
    host: String,
    /// Remaining volumes that contain deployment data.
    volumes: Vec<String>,
    /// The path of the state key, which is kept if the host has backups.
    #[serde(skip_serializing_if = "Option::is_none")]
    state_key: Option<String>,
}

impl PurgedHost {
    /// Parses the output of `purge`: volume names, and the absolute path of the state key if it was
    /// kept.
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
        let mut text = format!("{host}: JACO was removed");
        if !self.volumes.is_empty() {
            let volumes = self.volumes.join(" ");
            text += "; data remains in Docker volumes\n";
            text += &format!("  -> to delete it: docker volume rm {volumes}");
        }
        if let Some(path) = &self.state_key {
            text += &format!(
                "\n{host}: backups remain in /var/backups/jaco, along with the unencrypted state \
                 key, which decrypts those of the cluster\n  \
                 -> copy the key to a safe place, then run: rm {path}"
            );
        }
        text + "\n"
    }
}

fn render(purged: &PurgedHosts) -> String {
    purged.hosts.iter().map(PurgedHost::render).collect()
}

async fn purge(host: &Host) -> Result<PurgedHost, Finding> {
    let output = host.run(&["purge"], &[]).await?;
    Ok(PurgedHost::parse(
        host.name(),
        &String::from_utf8_lossy(&output),
    ))
}

/// Removes the node from its cluster and waits until its daemon has left.
async fn leave(host: &Host, hostname: &str, force: bool) -> Result<(), Finding> {
    let mut arguments = vec!["jaco_json", "node", "remove", hostname];
    arguments.extend(force.then_some("--force"));
    host.run(&arguments, &[]).await?;

    let begin = Instant::now();
    loop {
        let status: Result<ClusterStatus, Finding> = host.jaco(&["cluster", "status"]).await;
        if status.is_ok_and(|status| !status.initialized) {
            return Ok(());
        }
        if begin.elapsed() > LEAVE_TIMEOUT {
            let problem =
                "the node was removed, but its daemon has not left the cluster".to_owned();
            return Err(Finding::on(
                host.name(),
                problem,
                "check `journalctl --unit jaco` on that host",
            ));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Removes `hosts` from all contexts, and deletes contexts that have no host left.
fn remove_from_contexts(
    context: &Context,
    hosts: &[Host],
    cluster_survives: bool,
) -> Result<(), Failure> {
    let contexts = Contexts::of_user();
    for ContextRow {
        name, addresses, ..
    } in contexts.list()?.contexts
    {
        let is_purged = |url: &&String| hosts.iter().any(|host| host.url() == *url);
        let others: Vec<String> = addresses
            .iter()
            .filter(|url| !is_purged(url))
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
        let note = format!("Removed context {name}, which connected through {url}.");
        context.printer.note(&note);
        if cluster_survives {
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
    fn down_reports_kept_state_key() {
        let text = PurgedHost::parse("n1", "/var/backups/jaco-state.key\njaco_shop_db\n").render();
        assert!(text.contains("docker volume rm jaco_shop_db\n"), "{text}");
        assert!(text.ends_with("rm /var/backups/jaco-state.key\n"), "{text}");
        assert_eq!(
            PurgedHost::parse("n1", "").render(),
            "n1: JACO was removed\n"
        );
    }
}
