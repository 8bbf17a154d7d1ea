//! `jaco cluster up`: turns hosts that are reachable over SSH into nodes of a cluster. Every step
//! checks the current state first, so the command can be interrupted and run again.

mod cluster;
pub(crate) mod down;
mod package;
mod steps;
pub(crate) mod upgrade;

use futures::future::join_all;
use jaco_core::health::doctor::Finding;
use jaco_core::provision::{InspectedHost, examine};

use super::cluster_status;
use crate::args::Up;
use crate::{Context, Failure};
use cluster::{CandidateHost, TargetCluster};
use package::{PackageFile, PackageSource};
use steps::{all, check, confirm, hosts, print_step, unless_interrupted, visit};

pub(crate) async fn run(context: &Context, args: Up) -> Result<(), Failure> {
    let hosts = hosts(&args.hosts);
    let mut source = PackageSource::find(&args)?;
    let visits = visit(context, &hosts).await;
    let about = source.as_ref().map(PackageSource::about);
    let found = examine(&visits, about.as_ref(), args.public);
    check(context, found.findings)?;

    let candidate = |(host, visit)| {
        let facts = InspectedHost::facts(visit)?;
        let is_member = visit.cluster().is_some();
        Some(CandidateHost {
            host,
            facts,
            is_member,
        })
    };
    let candidates: Vec<CandidateHost<'_>> =
        hosts.iter().zip(&visits).filter_map(candidate).collect();

    let target = TargetCluster::choose(context, &candidates, args.name).await?;
    let plan: Vec<String> = candidates
        .iter()
        .filter_map(|candidate| candidate.plan(&target))
        .collect();
    if plan.is_empty() {
        let note = format!(
            "These hosts are already nodes of cluster \"{}\"",
            target.cluster()
        );
        context.printer.note(&note);
    } else {
        confirm(context, &plan, args.yes)?;
    }

    // Verify all downloads before changing any host.
    let mut packages = Vec::new();
    for CandidateHost { facts, .. } in &candidates {
        packages.push(match source.as_mut().filter(|_| facts.jaco.is_none()) {
            Some(source) => Some(source.for_host(context, facts).await?),
            None => None,
        });
    }

    let work = async {
        let hosts = candidates.iter().zip(&packages);
        let prepared = hosts.map(|(candidate, package)| {
            candidate.prepare(context, package.as_deref(), args.public)
        });
        all(join_all(prepared).await)?;
        target.join_hosts(context, &candidates, args.public).await
    };
    let status = unless_interrupted(context, work).await?;

    context.printer.document(&status, cluster_status::render)?;
    cluster::save_context(context, &hosts, &status).await
}

impl CandidateHost<'_> {
    /// Describes the changes planned for this host, or returns `None` if there are none.
    fn plan(&self, target: &TargetCluster) -> Option<String> {
        let installs = [
            (self.facts.engine.is_none(), "install Docker Engine"),
            (self.facts.jaco.is_none(), "install JACO, git and buildx"),
        ];
        let needed = installs.into_iter().filter(|(is_needed, _)| *is_needed);
        let mut steps: Vec<String> = needed.map(|(_, step)| step.to_owned()).collect();
        if let Some(firewall) = self.closed_firewall() {
            steps.push(format!(
                "open ports 80, 443, 7000, 7001 and 51820 in {firewall}"
            ));
        }
        if !self.is_member {
            steps.push(target.to_string());
        }
        (!steps.is_empty()).then(|| format!("{}: {}", self.host.name(), steps.join(", ")))
    }

    /// Returns the firewall in which `up` must open ports. A member's firewall is never changed.
    fn closed_firewall(&self) -> Option<&str> {
        let closed = self.facts.closed_firewall.as_deref();
        closed.filter(|_| !self.is_member)
    }

    /// Installs missing software and configures the host's firewall and address.
    async fn prepare(
        &self,
        context: &Context,
        package: Option<&PackageFile>,
        allows_public: bool,
    ) -> Result<(), Finding> {
        let print_step = |text: &str| print_step(context, self.host, text);
        if self.facts.engine.is_none() {
            print_step("installing Docker Engine");
            self.host.run(&["engine"], &[]).await?;
            print_step("installed Docker Engine");
        }

        if let Some(package) = package {
            print_step("installing JACO");
            let arguments = ["install", package.hash(), package.extension()];
            self.host.run(&arguments, package.bytes()).await?;
            print_step("installed JACO");

            for tool in String::from_utf8_lossy(&self.host.run(&["tools"], &[]).await?).lines() {
                print_step(&format!(
                    "cannot install {tool}, which git sources and their builds use"
                ));
            }
        }

        if let Some(firewall) = self.closed_firewall() {
            self.host.run(&["open", firewall], &[]).await?;
            print_step(&format!("opened JACO's ports in {firewall}"));
        }

        // The daemon never chooses a public address by itself, so configure it.
        if let (false, Err(_), Ok(Some(address))) = (
            self.is_member,
            self.facts.address(false),
            self.facts.address(allows_public),
        ) {
            self.host.run(&["advertise", &address], &[]).await?;
        }
        Ok(())
    }
}
