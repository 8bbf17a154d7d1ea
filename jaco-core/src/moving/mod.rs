//! Plans the move of a stack from docker compose to a cluster, and back. See
//! `docs/guides/from-compose.md`.

pub mod inbound;
pub mod outbound;
