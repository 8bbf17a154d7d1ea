//! Finds the service that caused a rollback.
//!
//! A rollback reverts the entire deployment, and stores the same cause in the rollout of every
//! service that it changes. The cause names the replica that failed.

use crate::cluster::deployment::{Cause, Deployment};
use crate::id::ServiceName;

/// Returns the service that a cause names, or else that of the first replica in its message.
pub(super) fn failed_service<'a>(
    deployment: &'a Deployment,
    cause: &Cause,
) -> Option<&'a ServiceName> {
    if let Some(named) = cause.details.get("service") {
        return deployment
            .rollouts
            .keys()
            .find(|service| service.as_str() == named);
    }

    let prefix = format!("{}-", deployment.name);

    cause.message.split_whitespace().find_map(|word| {
        let rest = word.strip_prefix(&prefix)?;
        let is_owner = |service: &&ServiceName| {
            let suffix = rest.strip_prefix(service.as_str());
            suffix.is_some_and(|suffix| suffix.starts_with('-'))
        };

        // The service may exist only in the revision that failed. The longest name wins, because
        // `shop-web-api-1` also starts like a replica of `web`.
        deployment
            .revisions
            .values()
            .flat_map(|revision| revision.spec.services.keys())
            .filter(is_owner)
            .max_by_key(|service| service.as_str().len())
    })
}
