//! The JSON output of `jaco validate`.

use serde::{Deserialize, Serialize};

use super::classify::KeyUse;
use super::host_access::{Allowed, Class, HostAccessDemand, class, demands};
use super::resolve::Resolved;
use super::spec::DeploymentSpec;
use crate::values::error::Violation;
use crate::values::notice::FileNotice;

/// The output of `jaco validate -o json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValidateOutput {
    pub valid: bool,
    pub violations: Vec<Violation>,
    pub keys: Vec<KeyUse>,
    pub notices: Vec<FileNotice>,
    /// The host access of each service. Services that request none are omitted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub host_access: Vec<HostAccess>,
}

/// The host access that a service requests, which determines the rights needed to apply it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostAccess {
    pub service: String,
    pub class: Class,
    pub demands: Vec<HostAccessDemand>,
}

/// Returns the host access of each service, assuming that the nodes have empty allow lists.
pub fn host_access(spec: &DeploymentSpec) -> Vec<HostAccess> {
    let services = spec.services.iter().map(|(name, service)| {
        let demands = demands(spec, service, &Allowed::default());
        HostAccess {
            service: name.to_string(),
            class: class(&demands),
            demands,
        }
    });
    services
        .filter(|access| access.class > Class::Baseline)
        .collect()
}

impl From<Resolved> for ValidateOutput {
    fn from(resolved: Resolved) -> Self {
        Self {
            valid: resolved.report.is_empty(),
            violations: resolved.report.violations,
            host_access: resolved.spec.as_ref().map(host_access).unwrap_or_default(),
            keys: resolved.keys,
            notices: resolved.notices,
        }
    }
}
