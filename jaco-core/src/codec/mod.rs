//! Translates between the model and the released types, which are the storage schema. See
//! `docs/adr/0031-growing-without-breaks.md`.
//!
//! `Command` and `ClusterState` cannot get new variants or fields, so newer operations and records
//! are stored inside their strings. Only this module has the prefixes and the reserved keys
//! (`jaco-testkit/tests/reserved_literals.rs`). It adds methods to the types that it translates,
//! so most code never names it.
//!
//! | file | model | stored in |
//! |---|---|---|
//! | `commands` | `Operation` | the service of a restart, a file's name, a failure's reason |
//! | `records`, `file_keys` | sources, previews, logins, settings, variables | cluster files |
//! | `revisions` | `UpdateRecord`, `TagRecords` | a revision's bundle |
//! | `annotations`, `applies` | facts about an apply | its bundle |
//! | `extras` | `ServiceExtras` | a label of the container |
//! | `restores` | `RestoreOptions` | a label of the transfer's volume |
//! | `causes` | `RevisionCause` | the text that `jaco history` shows |
//! | `names`, `runs` | kinds of deployment, identity and run | their names |
//! | `scopes` | `TokenScope` | the deployments of a token |
//! | `addresses` | `AddressKeeper` | the replica ID of an address |
//! | `events`, `incidents` | their exact kinds | the nearest released kind, and a mark |
//! | `messages` | causes and details that have no code | their text |
//!
//! # Invariants
//!
//! - A proposal is decoded strictly: an unknown command or field is refused.
//! - A committed entry is decoded as the released versions did, so it keeps its effect.
//! - An unreadable record permits nothing, and `jaco doctor` reports it.
//!
//! # Example
//!
//! `jaco rollout promote shop` is `Operation::SteerUpdate("shop", Promote)`. The log stores a
//! restart of the service `@update:"promote"`. No manifest can have that name, and `jaco restart`
//! refuses it. A leader that receives `@update:"pause"` refuses it too. If an earlier version has
//! committed such an entry, it remains the restart of a service that does not exist.

mod addresses;
mod annotations;
mod applies;
mod causes;
pub(crate) mod commands;
mod events;
mod extras;
pub(crate) mod file_keys;
mod incidents;
pub(crate) mod messages;
pub(crate) mod names;
pub(crate) mod payload;
pub(crate) mod records;
mod restores;
mod revisions;
mod runs;
mod scopes;
#[cfg(test)]
mod tests;
