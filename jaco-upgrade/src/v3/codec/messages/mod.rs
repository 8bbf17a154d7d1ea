use std::collections::BTreeSet;

use crate::v3::cluster::deployment::{Cause, Deployment, Observation, SILENT_PORTS};
use crate::v3::cluster::failed_run::FailedRun;
use crate::v3::error::ErrorCode;
use crate::v3::id::ServiceName;

pub(crate) const NEVER_HEALTHY: &str =
    "its health check is failing and has never passed; if it starts slowly, raise `start_period`";
pub(crate) const HOST_RESTARTED: &str = "the container stopped because its host restarted";
pub(crate) const STANDBY_DAMAGED: &str = "it was damaged on its node, and is being sent again";

const CHECK_OUTPUT: &str = "health check: ";

pub(crate) fn host_problem(text: &str) -> (&str, &str) {
    text.split_once("; ").unwrap_or((text, ""))
}

impl FailedRun {
    pub(crate) fn check_output(&self) -> Option<&str> {
        let last = self.lines.last().filter(|line| line.stderr)?;
        last.text.strip_prefix(CHECK_OUTPUT)
    }
}

impl Observation {
    pub fn silent_ports(&self) -> BTreeSet<u16> {
        let cause = self.cause.as_ref();
        let cause = cause.filter(|cause| cause.code == Some(ErrorCode::PortNotListening));
        let ports = cause.and_then(|cause| cause.details.get(SILENT_PORTS));
        let ports = ports.into_iter().flat_map(|ports| ports.split(", "));
        ports.filter_map(|port| port.parse().ok()).collect()
    }
}

impl Deployment {
    pub(crate) fn failed_service(&self, cause: &Cause) -> Option<&ServiceName> {
        if let Some(named) = cause.details.get("service") {
            return self
                .rollouts
                .keys()
                .find(|service| service.as_str() == named);
        }

        let prefix = format!("{}-", self.name);

        cause.message.split_whitespace().find_map(|word| {
            let rest = word.strip_prefix(&prefix)?;
            let is_owner = |service: &&ServiceName| {
                let suffix = rest.strip_prefix(service.as_str());
                suffix.is_some_and(|suffix| suffix.starts_with('-'))
            };

            // The service may exist only in the revision that failed. The longest name wins:
            // `shop-web-api-1` also starts like a replica of `web`.
            self.revisions
                .values()
                .flat_map(|revision| revision.spec.services.keys())
                .filter(is_owner)
                .max_by_key(|service| service.as_str().len())
        })
    }
}
