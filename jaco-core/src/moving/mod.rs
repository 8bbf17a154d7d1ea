//! Plans the move of a stack from docker compose to a cluster, and back. See
//! `docs/guides/from-compose.md`.

mod comparison;
mod compose_file;
mod destination;
pub mod inbound;
pub mod leftovers;
pub mod outbound;
pub mod stack;
mod unmounted;
