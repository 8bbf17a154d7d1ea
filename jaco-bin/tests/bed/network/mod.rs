//! Bridges, the mesh, isolation and DNS.

mod bridges;
pub(super) mod dns;
mod isolation;
mod mesh;
mod pools;
pub(super) mod shared;
