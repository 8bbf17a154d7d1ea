//! Images that a node pre-pulls for the replacements of its replicas. The scheduler stops an old
//! replica only once its node has the new image.

use crate::cluster::deployment::{Deployment, Phase, Replacement, Replica};
use crate::cluster::queries::succession::successor;
use crate::manifest::spec::ServiceSpec;

/// Returns the spec of a replica's replacement while a rollout replaces it.
pub fn next<'a>(deployment: &'a Deployment, replica: &Replica) -> Option<&'a ServiceSpec> {
    if replica.phase != Phase::Active || deployment.deleting {
        return None;
    }
    let name = successor(deployment, replica)?;
    let service = deployment.spec().services.get(name)?;
    let rollout = deployment.rollouts.get(name).filter(|it| it.is_moving())?;
    let is_outdated = replica.spec_hash != service.spec_hash || replica.service != *name;
    (is_outdated || rollout.renews(replica)).then_some(service)
}

/// Returns the report of a node that has the image of a replacement.
pub fn fetched(deployment: &Deployment, replica: &Replica) -> Option<Replacement> {
    next(deployment, replica).map(|next| Replacement {
        spec_hash: next.spec_hash.clone(),
        is_here: true,
        failure: None,
    })
}
