//! A forecast with the revision that it starts from.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::{ClusterState, expected_revision};
use crate::id::ServiceName;
use crate::manifest::spec::DeploymentSpec;
use crate::scheduler::forecast::Forecast;

/// The output of `jaco plan`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct DetailedForecast {
    #[serde(flatten)]
    pub forecast: Forecast,
    /// The number for `--if-revision`, which is 0 for a new deployment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current_revision: Option<u64>,
    /// The names of the variables that each existing service would gain, lose or see changed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub changed_variables: BTreeMap<ServiceName, BTreeSet<String>>,
    /// The effect of the lost node on the clients of each domain.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clients: Vec<String>,
}

impl DetailedForecast {
    /// Compares `spec` with the current revision.
    pub(crate) fn compare(&mut self, state: &ClusterState, spec: &DeploymentSpec) {
        self.current_revision = Some(expected_revision::current(state, &spec.name));
        let Some(current) = state
            .deployments
            .get(&spec.name)
            .filter(|current| !current.deleting)
        else {
            return;
        };

        for (service, planned) in &spec.services {
            let Some(running) = current.spec().services.get(service) else {
                continue;
            };
            let old = &running.container.environment;
            let new = &planned.container.environment;

            let names = old.keys().chain(new.keys());
            for name in names.filter(|name| old.get(*name) != new.get(*name)) {
                self.changed_variables
                    .entry(service.clone())
                    .or_default()
                    .insert(name.clone());
            }
        }
    }
}
