//! The network: addresses, bridges, the mesh and isolation. See `docs/concepts/networking.md`.
//!
//! These are the main modules:
//!
//! | modules | subject |
//! |---|---|
//! | `bridges`, `mesh` | the networks on this node, and the links to other nodes |
//! | `advertise` | the node's own address |
//! | `firewall` | isolation, and the protection of the daemon's ports |
//! | `checks`, `round_trip` | `jaco network check`, and the limit on latency |

pub mod advertise;
pub mod bridges;
pub mod checks;
pub(crate) mod decide;
pub(crate) mod error;
pub mod firewall;
pub mod floating;
pub mod forwarding;
pub mod mesh;
pub mod round_trip;
pub mod stand_ins;
pub mod view;
