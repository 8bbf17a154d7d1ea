//! `up`: from hosts that `ssh` reaches to nodes of one cluster. Each step looks at what is there
//! first, so that the command can be cut off and repeated.

mod cluster;
pub(in crate::cli) mod down;
mod package;
mod steps;
pub(in crate::cli) mod upgrade;

use futures::future::join_all;
use jaco_core::provision::{Visit, examine};
use jaco_core::view::doctor::Finding;

use super::cluster as members;
use crate::cli::args::Up;
use crate::cli::{Context, Failure};

use cluster::{CandidateHost, Goal};
use package::{PackageFile, PackageSource};
use steps::{all, check, confirm, hosts, say, unless_interrupted, visit};

pub(in crate::cli) async fn run(context: &Context, args: Up) -> Result<(), Failure> {
    let hosts = hosts(&args.hosts);
    let mut source = PackageSource::find(&args)?;
    let visits = visit(context, &hosts).await;
    let about = source.as_ref().map(PackageSource::about);
    let found = examine(&visits, about.as_ref(), args.public);
    check(context, found.findings)?;
    let candidate = |(host, visit)| {
        let facts = Visit::facts(visit)?;
        let is_member = visit.cluster().is_some();
        Some(CandidateHost {
            host,
            facts,
            is_member,
        })
    };
    let candidates: Vec<CandidateHost<'_>> =
        hosts.iter().zip(&visits).filter_map(candidate).collect();

    let goal = Goal::choose(context, &candidates, args.name).await?;
    let plan: Vec<String> = candidates.iter().filter_map(|it| it.plan(&goal)).collect();
    if plan.is_empty() {
        let note = format!(
            "These hosts are nodes of cluster \"{}\" already",
            goal.cluster()
        );
        context.printer.note(&note);
    } else {
        confirm(context, &plan, args.yes)?;
    }
    // All downloads are verified before any host changes.
    let mut packages = Vec::new();
    for CandidateHost { facts, .. } in &candidates {
        packages.push(match source.as_mut().filter(|_| facts.jaco.is_none()) {
            Some(source) => Some(source.for_host(context.printer, facts).await?),
            None => None,
        });
    }
    let work = async {
        let hosts = candidates.iter().zip(&packages);
        let prepared =
            hosts.map(|(it, package)| it.prepare(context, package.as_deref(), args.public));
        all(join_all(prepared).await)?;
        goal.reach(context, &candidates, args.public).await
    };
    let status = unless_interrupted(context, work).await?;
    context.printer.document(&status, members::render)?;
    cluster::leave_context(context, &hosts, &status).await
}

impl CandidateHost<'_> {
    /// What is about to be done there.
    fn plan(&self, goal: &Goal) -> Option<String> {
        let installs = [
            (self.facts.engine.is_none(), "install Docker Engine"),
            (self.facts.jaco.is_none(), "install JACO"),
        ];
        let installs = installs.into_iter().filter(|(is_needed, _)| *is_needed);
        let mut steps: Vec<String> = installs.map(|(_, step)| step.to_owned()).collect();
        if let Some(firewall) = self.closed_firewall() {
            steps.push(format!(
                "open ports 80, 443, 7000, 7001 and 51820 in {firewall}"
            ));
        }
        if !self.is_member {
            steps.push(goal.to_string());
        }
        (!steps.is_empty()).then(|| format!("{}: {}", self.host.name(), steps.join(", ")))
    }

    /// The firewall whose ports `up` opens. A member's firewall is left alone.
    fn closed_firewall(&self) -> Option<&str> {
        let closed = self.facts.closed_firewall.as_deref();
        closed.filter(|_| !self.is_member)
    }

    /// Installs what is missing.
    async fn prepare(
        &self,
        context: &Context,
        package: Option<&PackageFile>,
        takes_public: bool,
    ) -> Result<(), Finding> {
        let say = |text: &str| say(context, self.host, text);
        if self.facts.engine.is_none() {
            say("installing Docker Engine");
            self.host.run(&["engine"], &[]).await?;
            say("installed Docker Engine");
        }
        if let Some(package) = package {
            say("installing JACO");
            let words = ["install", package.hash(), package.ending()];
            self.host.run(&words, package.bytes()).await?;
            say("installed JACO");
        }
        if let Some(firewall) = self.closed_firewall() {
            self.host.run(&["open", firewall], &[]).await?;
            say(&format!("opened the ports of JACO in {firewall}"));
        }
        // What a daemon would not choose by itself.
        if let (false, Err(_), Ok(Some(address))) = (
            self.is_member,
            self.facts.address(false),
            self.facts.address(takes_public),
        ) {
            self.host.run(&["advertise", &address], &[]).await?;
        }
        Ok(())
    }
}
