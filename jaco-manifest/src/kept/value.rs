//! Names the values that an older release does not get back.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::values::error::Error;

/// A current value that differs from the one in an older release.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", content = "name", rename_all = "snake_case")]
pub enum KeptValue {
    Secret(String),
    Variable(String),
    /// This env file, which a service mounts.
    File(String),
    /// The access rules of this route.
    Access(String),
    /// This route or port is closed.
    Closed(String),
    /// The backup and standby settings of this volume.
    Backups(String),
    /// This setting of the deployment, such as `previews`.
    Setting(String),
    /// This service is stopped.
    Stop(String),
    /// The image of this database, which may have converted its data.
    Image(String),
}

impl fmt::Display for KeptValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Secret(name) => write!(f, "the secret {name}"),
            Self::Variable(name) => write!(f, "the variable {name}"),
            Self::File(path) => write!(f, "the file {path}"),
            Self::Access(route) => write!(f, "the access rules of {route}"),
            Self::Closed(address) => write!(f, "the closing of {address}"),
            Self::Backups(volume) => write!(f, "the backup settings of {volume}"),
            Self::Setting(key) => write!(f, "the setting `{key}`"),
            Self::Stop(service) => write!(f, "the stop of {service}"),
            Self::Image(service) => write!(f, "the image of the database {service}"),
        }
    }
}

impl KeptValue {
    /// Returns the error for an older release that cannot run with this value.
    pub fn refusal(&self, reason: &str) -> Error {
        let message = format!(
            "the earlier release cannot keep {self}: {reason}; choose another one from `jaco \
             history`, or pass --old-values to take the old secrets and settings too"
        );
        Error::invalid("old_values", message)
    }
}
