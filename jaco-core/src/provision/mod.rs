//! Checks whether hosts can become nodes, and lists what is missing (`jaco cluster up`).
//!
//! Each host is probed once, before any change, and all problems are reported together.
//!
//! These are the main modules:
//!
//! | modules | subject |
//! |---|---|
//! | `facts` | the requirements for a host |
//! | `package` | the package to install |
//! | `upgrade` | the order in which nodes are upgraded |

mod facts;
mod package;
mod ready;
mod upgrade;

use std::collections::{BTreeMap, BTreeSet};

use crate::health::doctor::{Diagnosis, Finding};
use crate::id::ClusterId;
use crate::shell::Suggestion;
use crate::time::Timestamp;

pub use facts::Facts;
pub use package::Package;
pub use ready::{not_ready, unreachable_peers};
pub use upgrade::{Upgrade, upgrades};

/// Maximum clock difference between hosts, in milliseconds.
const MAX_CLOCK_DIFFERENCE: i64 = 1_000;
/// The outcome of probing a host.
#[derive(Clone, Debug)]
pub enum HostInspection {
    /// The login failed for this reason.
    Unreachable(String),
    /// The user is not root, and cannot become root without a password.
    NotRoot,
    /// The host was probed successfully.
    Host(Box<Facts>),
}

/// A probe of one host, with the caller's clock readings before and after it.
#[derive(Clone, Debug)]
pub struct InspectedHost {
    /// The host as the operator specified it.
    pub target: String,
    pub begin: Timestamp,
    pub end: Timestamp,
    pub answer: HostInspection,
}

impl InspectedHost {
    /// Returns the facts about the host, if the probe succeeded.
    pub fn facts(&self) -> Option<&Facts> {
        match &self.answer {
            HostInspection::Host(facts) => Some(facts),
            HostInspection::Unreachable(_) | HostInspection::NotRoot => None,
        }
    }

    /// Returns the id of the cluster that the host is a member of.
    pub fn cluster(&self) -> Option<&ClusterId> {
        self.facts()?.status.as_ref()?.cluster_id.as_ref()
    }

    /// Returns the lower and upper bound of the host's clock offset from the caller's, in
    /// milliseconds.
    fn clock(&self) -> Option<(i64, i64)> {
        let ahead = |of: Timestamp, clock: Timestamp| clock.0.cast_signed() - of.0.cast_signed();
        let time = self.facts()?.time;
        Some((ahead(self.end, time), ahead(self.begin, time)))
    }
}

/// Returns all problems that prevent these hosts from forming one cluster.
///
/// `package` is the package to install, and `takes_public` allows nodes to reach each other over
/// public addresses.
pub fn examine(
    visits: &[InspectedHost],
    package: Option<&Package>,
    takes_public: bool,
) -> Diagnosis {
    let mut found = Vec::new();
    let lacks_package = |visit: &InspectedHost| visit.facts().is_some_and(|it| it.jaco.is_none());
    if package.is_none() && visits.iter().any(lacks_package) {
        found.push(Finding::new(
            "no package to install: this `jaco` was not installed from one",
            "pass --package <file>, or --release-url <url> for a release",
        ));
    }
    let clocks = clocks(visits);
    let mut names: BTreeMap<&str, &str> = BTreeMap::new();
    let member = visits.iter().find(|visit| visit.cluster().is_some());
    for visit in visits {
        let Some(facts) = visit.facts() else {
            found.extend(unreachable_finding(visit));
            continue;
        };
        let mut report = |problem: String, advice: &str| {
            found.push(Finding::on(&visit.target, problem, advice));
        };
        if let Some(other) = names.insert(&facts.hostname, &visit.target) {
            let problem = format!("hostname {} is already used by {other}", facts.hostname);
            report(
                problem,
                "if they are two hosts, rename one: `hostnamectl set-hostname <name>`",
            );
        }
        if let Some(difference) = clocks.get(visit.target.as_str()) {
            let problem = format!("clock differs by {difference} s from the other hosts");
            report(
                problem,
                "run `timedatectl set-ntp true`, then check `timedatectl`",
            );
        }
        match (visit.cluster(), member) {
            // Existing members are not checked here; `jaco doctor` reports their problems.
            (Some(own), Some(first)) if Some(own) != first.cluster() => {
                let problem = format!("it belongs to a different cluster than {}", first.target);
                let down = Suggestion::new("jaco cluster down").arg(&visit.target);
                report(problem, &format!("omit it, or run {down} first"));
            }
            (Some(_), _) => {}
            (None, _) => facts.report_missing_requirements(package, takes_public, &mut report),
        }
    }
    Diagnosis { findings: found }
}

/// Returns true if the host's cluster has members other than the hosts in `all`.
pub fn cluster_survives_without(visit: &InspectedHost, all: &[InspectedHost]) -> bool {
    let Some(status) = visit.facts().and_then(|it| it.status.as_ref()) else {
        return false;
    };
    let going = all.iter().filter(|it| it.cluster() == visit.cluster());
    let going: BTreeSet<&str> = going
        .filter_map(|it| Some(&*it.facts()?.hostname))
        .collect();
    let mut members = status.nodes.iter();
    members.any(|row| !going.contains(row.hostname.as_str()))
}

/// Returns a finding if the host could not be probed, because the login or sudo failed.
pub fn unreachable_finding(visit: &InspectedHost) -> Option<Finding> {
    let (problem, advice) = match &visit.answer {
        HostInspection::Unreachable(reason) => (
            format!("cannot log in: {reason}"),
            format!(
                "{} must succeed without a prompt",
                Suggestion::new("ssh")
                    .arg(ssh_argument(&visit.target))
                    .literal("true")
            ),
        ),
        HostInspection::NotRoot => (
            "not root, and passwordless sudo is not available".to_owned(),
            "log in as root, or allow passwordless sudo for the user".to_owned(),
        ),
        HostInspection::Host(_) => return None,
    };
    Some(Finding::on(&visit.target, problem, &advice))
}

/// Returns a finding if the host's membership is unknown because its daemon does not respond.
/// Removing JACO from it could leave a dead member behind.
pub fn unresponsive_daemon_finding(visit: &InspectedHost) -> Option<Finding> {
    let facts = visit.facts()?;
    let is_unresponsive = facts.jaco.is_some() && facts.status.is_none();
    is_unresponsive.then(|| {
        let problem = "its daemon is not responding, so it cannot leave its cluster".to_owned();
        let advice = "check `journalctl --unit jaco` on the host; or pass --force, and remove it \
            from another node: `jaco node remove <hostname> --force`";
        Finding::on(&visit.target, problem, advice)
    })
}

/// Formats a target as an argument for `ssh`, which accepts a port only in a URL.
fn ssh_argument(target: &str) -> String {
    if target.contains(':') {
        format!("ssh://{target}")
    } else {
        target.to_owned()
    }
}

/// Returns the hosts whose clocks definitely differ from the median host's, with the difference in
/// seconds. Each offset is known only as a range, because logging in takes time.
fn clocks(visits: &[InspectedHost]) -> BTreeMap<&str, i64> {
    let known = visits
        .iter()
        .filter_map(|it| Some((it.clock()?, &*it.target)));
    let mut known: Vec<((i64, i64), &str)> = known.collect();
    known.sort_by_key(|((least, most), _)| least + most);
    let Some(&((least, most), _)) = known.get(known.len().saturating_sub(1) / 2) else {
        return BTreeMap::new();
    };
    let apart = known.into_iter().map(|((own_least, own_most), target)| {
        let apart = (own_least - most).max(least - own_most);
        (target, apart)
    });
    apart
        .filter(|(_, apart)| *apart > MAX_CLOCK_DIFFERENCE)
        .map(|(target, apart)| (target, apart / 1_000))
        .collect()
}
