//! Stores an [`AddressKeeper`] in place of the replica ID in `Subnet::used`. No replica ID contains
//! a slash.

use crate::cluster::addresses::AddressKeeper;
use crate::id::ReplicaId;

impl AddressKeeper {
    pub(crate) fn as_holder(&self) -> ReplicaId {
        ReplicaId::new(format!(
            "{}/{}/{}",
            self.deployment, self.service, self.node
        ))
    }

    /// Returns `None` if a replica holds the address.
    pub(crate) fn of(holder: &ReplicaId) -> Option<Self> {
        let (deployment, rest) = holder.as_str().split_once('/')?;
        let (service, node) = rest.split_once('/')?;

        Some(Self {
            deployment: deployment.into(),
            service: service.into(),
            node: node.into(),
        })
    }
}
