//! One node's network: bridges, the mesh, isolation and DNS. See `docs/concepts/networking.md`.

pub mod advertise;
pub mod bridges;
pub mod checks;
pub mod dns;
pub(crate) mod error;
pub mod firewall;
pub mod floating;
pub mod forwarding;
pub mod mesh;
pub mod round_trip;
pub mod stand_ins;
