//! Decides whether hosts can become nodes, and what each of them lacks (spec 09, `up`).
//!
//! A host is looked at once, before anything is changed there; everything that is in the way is
//! told together.

mod facts;
mod package;
mod ready;
mod upgrade;

use std::collections::{BTreeMap, BTreeSet};

use crate::id::ClusterId;
use crate::time::Timestamp;
use crate::view::doctor::{Diagnosis, Finding};

pub use facts::Facts;
pub use package::Package;
pub use ready::{apart, unready};
pub use upgrade::{Upgrade, upgrades};

/// How far clocks may be apart, in milliseconds.
const MAX_CLOCK_DIFFERENCE: i64 = 1_000;
/// What came of looking at a host.
#[derive(Clone, Debug)]
pub enum HostInspection {
    /// Nobody could log in; why.
    Unreachable(String),
    /// The user is not root, and cannot become root without a password.
    NotRoot,
    /// What the host is like.
    Host(Box<Facts>),
}

/// The former name of [`HostInspection`].
pub use HostInspection as Answer;

/// One look at a host, with the caller's time before and after it.
#[derive(Clone, Debug)]
pub struct Visit {
    /// The host as the operator named it.
    pub target: String,
    pub begin: Timestamp,
    pub end: Timestamp,
    pub answer: HostInspection,
}

impl Visit {
    /// What the host is like, if it told.
    pub fn facts(&self) -> Option<&Facts> {
        match &self.answer {
            HostInspection::Host(facts) => Some(facts),
            HostInspection::Unreachable(_) | HostInspection::NotRoot => None,
        }
    }

    /// The cluster that the host is a member of.
    pub fn cluster(&self) -> Option<&ClusterId> {
        self.facts()?.status.as_ref()?.cluster_id.as_ref()
    }

    /// By how much its clock may be ahead of the caller's, at least and at most; milliseconds.
    fn clock(&self) -> Option<(i64, i64)> {
        let ahead = |of: Timestamp, clock: Timestamp| clock.0.cast_signed() - of.0.cast_signed();
        let time = self.facts()?.time;
        Some((ahead(self.end, time), ahead(self.begin, time)))
    }
}

/// Everything that keeps these hosts from becoming nodes of one cluster. `package` is what the
/// caller has to install, and `takes_public` whether nodes may reach each other over public
/// addresses.
pub fn examine(visits: &[Visit], package: Option<&Package>, takes_public: bool) -> Diagnosis {
    let mut found = Vec::new();
    let lacks_package = |visit: &Visit| visit.facts().is_some_and(|it| it.jaco.is_none());
    if package.is_none() && visits.iter().any(lacks_package) {
        found.push(Finding {
            node: None,
            problem: "no package to install: this `jaco` was not installed from one".to_owned(),
            advice: "name one with --package <file>, or a release with --release-url <url>"
                .to_owned(),
        });
    }
    let clocks = clocks(visits);
    let mut names: BTreeMap<&str, &str> = BTreeMap::new();
    let member = visits.iter().find(|visit| visit.cluster().is_some());
    for visit in visits {
        let Some(facts) = visit.facts() else {
            found.extend(silent(visit));
            continue;
        };
        let mut tell = |problem: String, advice: &str| {
            found.push(Finding::on(&visit.target, problem, advice));
        };
        if let Some(other) = names.insert(&facts.hostname, &visit.target) {
            let problem = format!("its hostname, {}, is also that of {other}", facts.hostname);
            tell(
                problem,
                "if they are two hosts, rename one: `hostnamectl set-hostname <name>`",
            );
        }
        if let Some(difference) = clocks.get(visit.target.as_str()) {
            let problem = format!("its clock is {difference} s away from those of the others");
            tell(
                problem,
                "run `timedatectl set-ntp true`, and look at `timedatectl`",
            );
        }
        match (visit.cluster(), member) {
            // What a member lacks, `jaco doctor` tells.
            (Some(own), Some(first)) if Some(own) != first.cluster() => {
                let problem = format!("it is a member of another cluster than {}", first.target);
                let down = format!("leave it out, or run `jaco down {}` first", visit.target);
                tell(problem, &down);
            }
            (Some(_), _) => {}
            (None, _) => facts.lacks(package, takes_public, &mut tell),
        }
    }
    Diagnosis { findings: found }
}

/// Whether a host is a member of a cluster that hosts other than `all` keep.
pub fn goes_on_without(visit: &Visit, all: &[Visit]) -> bool {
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

/// Why nothing can be done on a host, if that is so.
pub fn silent(visit: &Visit) -> Option<Finding> {
    let (problem, advice) = match &visit.answer {
        HostInspection::Unreachable(reason) => (
            format!("cannot log in: {reason}"),
            format!(
                "`ssh {} true` must work without a question",
                ssh_word(&visit.target)
            ),
        ),
        HostInspection::NotRoot => (
            "the user is not root, and sudo needs a password or is not there".to_owned(),
            "log in as root, or allow the user sudo without a password".to_owned(),
        ),
        HostInspection::Host(_) => return None,
    };
    Some(Finding::on(&visit.target, problem, &advice))
}

/// Why nobody knows whether a host is a member, if that is so. Removed all the same, it would be a
/// lost node of its cluster for good.
pub fn deaf(visit: &Visit) -> Option<Finding> {
    let facts = visit.facts()?;
    let is_deaf = facts.jaco.is_some() && facts.status.is_none();
    is_deaf.then(|| {
        let problem = "its daemon does not answer, so it cannot leave its cluster".to_owned();
        let advice = "look at `journalctl --unit jaco` there; or add --force, and remove it on \
                      another node: `jaco node remove <hostname> --force`";
        Finding::on(&visit.target, problem, advice)
    })
}

/// A target as `ssh` takes it: only a URL may have a port.
fn ssh_word(target: &str) -> String {
    if target.contains(':') {
        format!("ssh://{target}")
    } else {
        target.to_owned()
    }
}

/// The hosts whose clocks are wrong for sure, with the seconds: logging in takes its time, so that
/// a clock is known to lie in a range only. Compared with the one in the middle.
fn clocks(visits: &[Visit]) -> BTreeMap<&str, i64> {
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
