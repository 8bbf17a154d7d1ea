//! Reads the messages that released types store in place of a code. Their words can never change.

use std::collections::BTreeSet;

use crate::cluster::backup::schedule::BackupFailure;
use crate::cluster::deployment::{Cause, Deployment, Observation, SILENT_PORTS};
use crate::cluster::failed_run::{FailedRun, LastLine};
use crate::engine::LogLine;
use crate::error::ErrorCode;
use crate::id::ServiceName;

/// The cause of a container that became unhealthy without ever being healthy.
pub(crate) const NEVER_HEALTHY: &str =
    "its health check is failing and has never passed; if it starts slowly, raise `start_period`";
/// The cause of a container that ran until its host went down.
pub(crate) const HOST_RESTARTED: &str = "the container stopped because its host restarted";
/// The reason of a standby copy's failure while it is sent again in full.
pub(crate) const STANDBY_DAMAGED: &str = "it was damaged on its node, and is being sent again";

/// The beginning of the line that a node adds to the log of a failed run, if its check has failed.
const CHECK_OUTPUT: &str = "health check: ";

/// Splits an entry of a node's report on its host into the problem and the advice.
pub(crate) fn host_problem(text: &str) -> (&str, &str) {
    text.split_once("; ").unwrap_or((text, ""))
}

impl BackupFailure {
    pub(crate) fn is_damaged_standby(&self) -> bool {
        self.reason == STANDBY_DAMAGED
    }
}

impl LastLine {
    /// Returns the line that records the output of a failed health check. It must be the last one.
    pub fn of_check(output: &LogLine) -> Self {
        Self {
            at: output.at,
            stderr: true,
            text: format!("{CHECK_OUTPUT}{}", output.text),
        }
    }
}

impl FailedRun {
    /// Returns the output of the container's last health check, if that check has failed.
    pub(crate) fn check_output(&self) -> Option<&str> {
        let last = self.lines.last().filter(|line| line.stderr)?;
        last.text.strip_prefix(CHECK_OUTPUT)
    }
}

impl Observation {
    /// Returns true if the container is unhealthy and has not passed any check since its start.
    pub(crate) fn was_never_healthy(&self) -> bool {
        let cause = self.cause.as_ref();
        cause.is_some_and(|cause| cause.message == NEVER_HEALTHY)
    }

    /// Returns the routed and published ports that are known to have no listener.
    pub fn silent_ports(&self) -> BTreeSet<u16> {
        let cause = self.cause.as_ref();
        let cause = cause.filter(|cause| cause.code == Some(ErrorCode::PortNotListening));
        let ports = cause.and_then(|cause| cause.details.get(SILENT_PORTS));
        let ports = ports.into_iter().flat_map(|ports| ports.split(", "));
        ports.filter_map(|port| port.parse().ok()).collect()
    }

    /// Returns true if the container has stopped with its host, and not by itself.
    pub(crate) fn is_stopped_by_boot(&self) -> bool {
        let cause = self.cause.as_ref();
        cause.is_some_and(|cause| cause.message == HOST_RESTARTED)
    }
}

impl Deployment {
    /// Returns the service that a rollout's cause names, or else that of the first replica in it.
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
