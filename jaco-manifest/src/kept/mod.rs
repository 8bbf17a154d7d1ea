//! Gives an older release the protection of a newer one.
//!
//! A password may have been rotated because it has leaked, and a route may have got its login for
//! the same reason. Going back to old code must undo neither.
//!
//! | module | keeps | in |
//! |---|---|---|
//! | `variables` | the values of variables from every source | the bundle |
//! | `secrets` | the values of the project's secrets | the bundle |
//! | `env_files` | the env files that services mount | the bundle |
//! | `settings` | access rules, closed routes and ports, and backup settings | the spec |
//! | `access` | nothing: it finds the protection that old code may not run with | the spec |

mod access;
mod env_files;
mod secrets;
mod settings;
pub(crate) mod value;
mod variables;

use std::collections::BTreeSet;

pub use self::access::RegainedAccess;
pub use self::value::KeptValue;
use crate::bundle::Bundle;
use crate::values::error::Error;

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

        let files = env_files::keep(self, newer, !variables.is_empty())?;

        let secrets = secrets.into_iter().map(KeptValue::Secret);
        let variables = variables.into_iter().map(KeptValue::Variable);
        Ok(secrets.chain(variables).chain(files).collect())
    }
}
