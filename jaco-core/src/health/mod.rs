//! Finds the cluster's problems, and notifies operators of those that last.
//!
//! | modules | subject |
//! |---|---|
//! | `doctor` | the findings of `jaco doctor`, each with its remedy |
//! | `notify` | the incidents that follow from them, and their messages |
//! | `view` | the status of nodes, their usage, and the receivers |
//!
//! The health of one deployment comes from its [verdict](crate::status::verdict). A problem becomes
//! an incident once it has lasted, and is resolved once it has stayed away. Incidents and their
//! delivery are stored, so a new leader continues with them (`tests/notify_props.rs`).

pub(crate) mod decide;
pub mod doctor;
pub mod notify;
pub mod view;
