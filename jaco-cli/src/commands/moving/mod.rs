//! Moves stacks and their data between docker compose and the cluster.

mod compose;
pub(super) mod import;
pub(super) mod inbound;
mod journal;
pub(crate) mod outbound;
mod sender;
