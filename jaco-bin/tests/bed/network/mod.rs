//! Bridges, the mesh, isolation and DNS.

mod bridges;
mod dns;
mod isolation;
mod mesh;
mod pools;
mod shared;
