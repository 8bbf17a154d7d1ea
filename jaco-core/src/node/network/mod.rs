//! One node's network: bridges, the mesh, isolation and DNS. See `docs/concepts/networking.md`.
//!
//! These are the main modules:
//!
//! | modules | subject |
//! |---|---|
//! | `bridges`, `mesh` | the networks on this node, and the links to other nodes |
//! | `advertise` | the node's own address |
//! | `firewall` | isolation, and the protection of the daemon's ports |
//! | `dns` | the names that exist, who may resolve them, and the forwarding of other names |
//! | `checks`, `round_trip` | `jaco network check`, and the limit on latency |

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
