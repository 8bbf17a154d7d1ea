//! The output of `jaco api` and of `jaco console --link`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::ClusterState;
use crate::cluster::exposure::ApiExposure;
use crate::time::Timestamp;

/// The output of `jaco api status`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExposureStatus {
    /// `None` unless the API is exposed.
    pub exposure: Option<ApiExposure>,
}

/// A single-use link to the shared console.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ConsoleLink {
    pub url: String,
    pub expires_at: Timestamp,
}

/// Returns the settings of the exposed API.
pub fn status(state: &ClusterState) -> ExposureStatus {
    ExposureStatus {
        exposure: state.exposure.as_ref().map(ApiExposure::without_secret),
    }
}
