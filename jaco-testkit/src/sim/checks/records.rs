//! The DNS zone of a run, and what the cluster may do to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jaco_core::ingress::dns_records::{RecordSet, RecordSetKind};

use super::rule::{Broken, hold};
use crate::sim::world::host::SimHost;

/// The managed zones. Each is also the domain of a deployment.
pub(crate) const ZONES: [&str; 2] = ["web.test", FOREIGN_NAME];
/// A name that is managed whichever deployments a run has.
pub(crate) const ADOPTED_NAME: &str = "mail.web.test";
/// A name that has another owner's record.
const FOREIGN_NAME: &str = "site.test";

/// The records at a provider that accepts every change, even from a former leader.
#[derive(Default)]
pub(crate) struct ProviderRecords {
    pub(crate) is_managed: bool,
    sets: BTreeMap<(String, RecordSetKind), RecordSet>,
}

impl ProviderRecords {
    pub(crate) fn list(&self) -> Vec<RecordSet> {
        let foreign = RecordSet::new(FOREIGN_NAME, RecordSetKind::A, 300, ["198.51.100.1"]);
        self.sets.values().cloned().chain([foreign]).collect()
    }

    pub(crate) fn write(&mut self, set: RecordSet) -> Result<(), Broken> {
        let name = &set.name;
        hold!(
            self.is_managed && name != FOREIGN_NAME,
            "foreign record: {name} was changed"
        );
        hold!(
            name != ADOPTED_NAME || !set.values.is_empty(),
            "last record: {name} has no address"
        );

        self.sets.insert((name.clone(), set.kind), set);
        self.sets.retain(|_, set| !set.values.is_empty());
        Ok(())
    }

    /// Returns true if clients are sent to a host.
    pub(crate) fn lists(&self, host: &SimHost) -> bool {
        self.sets
            .values()
            .any(|set| set.values.contains(&host.address.to_string()))
    }

    /// Checks that all names have the same addresses, and that these belong to hosts. A host that
    /// has failed repeatedly may still be absent.
    pub(crate) fn check_converged(
        &self,
        hosts: &[Arc<SimHost>],
        has_web: bool,
    ) -> Result<(), Broken> {
        let all: BTreeSet<String> = hosts.iter().map(|host| host.address.to_string()).collect();
        let of = |name: &str| Some(&self.sets.get(&(name.to_owned(), RecordSetKind::A))?.values);

        let agree = of(ADOPTED_NAME).is_some_and(|listed| listed.is_subset(&all))
            && (!has_web || of(ZONES[0]) == of(ADOPTED_NAME));
        hold!(
            agree || !self.is_managed,
            "the DNS records are {:?}",
            self.sets
        );
        Ok(())
    }
}
