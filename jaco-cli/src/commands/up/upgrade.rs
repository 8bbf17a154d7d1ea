//! `jaco cluster upgrade`: upgrades all nodes, one at a time.

use std::collections::BTreeSet;

use jaco_core::health::doctor::Finding;
use jaco_core::provision::{Upgrade, upgrades};
use jaco_core::release::{Release, Version};
use serde::Serialize;

use super::cluster::wait;
use super::steps::{check, confirm, hosts, print_step, unless_interrupted, visit};
use crate::args::ClusterUpgrade;
use crate::ssh::Host;
use crate::{Context, Failure};

/// Shell command that restores the previous version on a host.
const ROLLBACK_COMMAND: &str = "cd /usr/bin && mv jaco.prev jaco && mv jacod.prev jacod && \
                    systemctl restart jaco";

/// The result of `jaco cluster upgrade`.
#[derive(Serialize)]
struct Upgraded {
    version: String,
    /// Hosts that were running a different version.
    hosts: Vec<String>,
}

pub(crate) async fn run(context: &Context, args: ClusterUpgrade) -> Result<(), Failure> {
    let release = Release::at(&args.url)?;
    let hosts = hosts(&args.hosts);
    let visits = visit(context, &hosts).await;
    let order = match upgrades(&visits, &release) {
        Ok(order) => order,
        Err(findings) => return check(context, findings),
    };

    let version = release.version;
    let name = |upgrade: &Upgrade| hosts[upgrade.host].name().to_owned();
    if !order.is_empty() {
        let line =
            |step: &Upgrade| format!("{}: upgrade {} to {version}", name(step), step.installed);
        confirm(
            context,
            &order.iter().map(line).collect::<Vec<_>>(),
            args.yes,
        )?;
    }

    let names: BTreeSet<&str> = visits
        .iter()
        .filter_map(|visit| Some(&*visit.facts()?.hostname))
        .collect();
    let work = async {
        if let Some(first) = order.first() {
            // A node may still be recovering from a restart.
            wait(context, &hosts[first.host], &names).await?;
        }
        for (done, step) in order.iter().enumerate() {
            let upgraded = upgrade(context, (&hosts[step.host], step), version, &names).await;
            let done: Vec<String> = order[..done].iter().map(name).collect();
            upgraded.map_err(|findings| with_partial_upgrade(findings, &done, version))?;
        }
        Ok(())
    };
    unless_interrupted(context, work).await?;

    let upgraded = Upgraded {
        version: version.to_string(),
        hosts: order.iter().map(name).collect(),
    };
    context.printer.document(&upgraded, |upgraded| {
        format!("All nodes run {}\n", upgraded.version)
    })
}

/// Upgrades one node, then waits until the cluster can tolerate the restart of the next.
async fn upgrade(
    context: &Context,
    (host, upgrade): (&Host, &Upgrade),
    version: Version,
    names: &BTreeSet<&str>,
) -> Result<(), Vec<Finding>> {
    print_step(context, host, &format!("installing {version}"));
    let arguments = ["jaco_json", "self-upgrade", "--url", &upgrade.url];
    let installed = host.run(&arguments, &[]).await;
    installed.map_err(|finding| vec![finding])?;
    print_step(context, host, &format!("running {version}"));
    wait(context, host, names).await.map(drop)
}

/// Adds a finding that lists the hosts that were already upgraded.
fn with_partial_upgrade(
    mut findings: Vec<Finding>,
    done: &[String],
    version: Version,
) -> Vec<Finding> {
    if !done.is_empty() {
        findings.push(Finding::new(
            format!("{version} is already running on {}", done.join(", ")),
            format!(
                "the two versions are compatible: run the command again to continue, or roll back \
                 those hosts: {ROLLBACK_COMMAND}"
            ),
        ));
    }
    findings
}
