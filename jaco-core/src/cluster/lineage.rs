//! The identity that a replica with data passes on to its replacement.
//!
//! RabbitMQ names its database after its host, and Redis Sentinel takes each address for a server.
//! If `shop-db-1` is replaced by `shop-db-2`, the new replica therefore has the *origin* 1, and the
//! host name `shop-db-1`.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use super::deployment::Replica;
use crate::id::{DeploymentName, NetworkName, NodeName, ReplicaId, ServiceName};
use crate::manifest::bind_facts::ComposeOrigin;

/// Maximum length of a host name.
const MAX_HOSTNAME: usize = 63;
/// Maximum number of vacant identities of a deployment. The oldest are dropped.
const MAX_VACANT: usize = 256;

/// The identities of one deployment. They outlive it, as its volumes do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LineageRecord {
    /// The origin of each replica for which it differs from its own number.
    pub(crate) origins: BTreeMap<ReplicaId, u64>,
    /// The identities that wait for a replica, oldest first.
    pub(crate) vacant: Vec<VacantIdentity>,
    /// The names and hosts from docker compose. Its `node` is unset, since the data records that.
    pub(crate) compose: ComposeOrigin,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VacantIdentity {
    pub(crate) service: ServiceName,
    pub(crate) origin: u64,
    pub(crate) node: NodeName,
    /// The addresses to pass on, which no container has any more.
    pub(crate) addresses: BTreeMap<NetworkName, Ipv4Addr>,
}

impl LineageRecord {
    pub(crate) fn add_vacant(&mut self, identity: VacantIdentity) {
        self.vacant.push(identity);
        self.vacant
            .drain(..self.vacant.len().saturating_sub(MAX_VACANT));
    }

    pub(crate) fn origin(&self, replica: &Replica) -> u64 {
        self.origins
            .get(&replica.id)
            .copied()
            .unwrap_or(replica.number)
    }

    /// Returns a key that is lowest for the replica with the oldest data.
    ///
    /// A replacement that starts first cannot inherit the origin of its predecessor, which then
    /// stays vacant on their node.
    pub(crate) fn seniority(&self, replica: &Replica) -> (u64, u64) {
        let own = self.origin(replica);
        let oldest = self
            .vacant
            .iter()
            .filter(|vacant| vacant.service == replica.service && vacant.node == replica.node)
            .map(|vacant| vacant.origin)
            .fold(own, u64::min);

        (oldest, own)
    }

    /// Returns the lasting name of a replica. A preview has those of its parent, like its data.
    pub(crate) fn hostname(&self, replica: &Replica) -> String {
        match self.origin(replica) {
            0 => valid_hostname(replica.id.as_str()),
            origin => self.name_of(&replica.deployment, &replica.service, origin),
        }
    }

    pub(crate) fn name_of(
        &self,
        deployment: &DeploymentName,
        service: &ServiceName,
        origin: u64,
    ) -> String {
        let adopted = match origin.checked_sub(2) {
            None => self.compose.hostnames.get(service),
            Some(position) => self
                .compose
                .siblings
                .get(service)
                .and_then(|names| names.get(position as usize)),
        };
        if let Some(adopted) = adopted {
            return adopted.clone();
        }

        let parent = deployment.parent();
        let deployment = parent.as_ref().unwrap_or(deployment);
        valid_hostname(&format!("{deployment}-{service}-{origin}"))
    }
}

/// Keeps the end of a long name, which is what distinguishes replicas.
fn valid_hostname(name: &str) -> String {
    let name = name.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");

    name[name.len().saturating_sub(MAX_HOSTNAME)..]
        .trim_matches('-')
        .to_ascii_lowercase()
}
