use crate::v3::cluster::addresses::AddressKeeper;
use crate::v3::id::ReplicaId;

impl AddressKeeper {
    pub(crate) fn as_holder(&self) -> ReplicaId {
        ReplicaId::new(format!(
            "{}/{}/{}",
            self.deployment, self.service, self.node
        ))
    }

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
