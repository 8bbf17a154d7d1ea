//! Gives an older release the protection of a newer one.
//!
//! A password may have been rotated because it has leaked, and a route may have got its login for
//! the same reason. Going back to old code must undo neither.
//!
//! | module | keeps | in |
//! |---|---|---|
//! | `variables` | the values of variables from every source | the bundle |
//! | `secrets` | the values of the project's secrets | the bundle |
//! | `settings` | access rules, closed routes and ports, and backup settings | the spec |

mod secrets;
mod settings;
mod variables;

use std::collections::BTreeSet;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::bundle::Bundle;
use crate::values::error::Error;

/// A current value that differs from the one in an older release.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", content = "name", rename_all = "snake_case")]
pub enum KeptValue {
    Secret(String),
    Variable(String),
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

impl Bundle {
    /// Takes the variables and the project's secrets of `newer`, and returns those that differed.
    ///
    /// # Errors
    ///
    /// `validation_failed` if these files cannot take one of the values.
    pub fn keep_values_of(&mut self, newer: &Self) -> Result<BTreeSet<KeptValue>, Error> {
        let mut variables = self.keep_stored_variables(newer)?;
        variables.extend(variables::keep(self, newer)?);
        let secrets = secrets::keep(self, newer);
        variables.extend(secrets::keep_mounted_variables(self, newer));

        let secrets = secrets.into_iter().map(KeptValue::Secret);
        let variables = variables.into_iter().map(KeptValue::Variable);
        Ok(secrets.chain(variables).collect())
    }
}
