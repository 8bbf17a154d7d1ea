//! Test infrastructure: fakes, contract suites, the simulation and test clusters.

pub mod bed;
pub mod builders;
pub mod certificates;
pub mod collector;
pub mod contract;
pub mod debian_image;
pub mod docs;
pub mod fakes;
pub mod fuzz;
pub mod manifests;
pub mod postgres;
pub mod postgres_pair;
pub mod project;
pub mod routes;
pub mod sample_image;
#[cfg(feature = "simulation")]
pub mod sim;
pub mod smoke;
pub mod soak;
pub mod traefik_setups;
