//! Deterministic in-memory implementations of the ports. They pass the same contract suites as the
//! real adapters.

mod absent;
pub mod bridge_networks;
pub mod certificate_authority;
pub mod clock;
pub mod consensus;
pub mod container_logs;
pub mod container_runtime;
mod cryptography;
pub mod dns_responder;
pub mod host_network;
pub mod ids;
mod images;
pub mod ingress_proxy;
pub mod keys;
mod machine;
pub mod storage;
pub mod web;

pub use bridge_networks::FakeBridges;
pub use certificate_authority::FakeAuthority;
pub use clock::{FakeClock, TokioClock};
pub use consensus::FakeConsensus;
pub use container_logs::FakeLogs;
pub use container_runtime::FakeRuntime;
pub use dns_responder::FakeDns;
pub use host_network::FakeHost;
pub use ids::FakeIds;
pub use images::Behaviour;
pub use ingress_proxy::FakeIngress;
pub use keys::{FakeKeyring, FakePki};
pub use machine::FakeMachine;
pub use storage::{FakeBackupStore, FakeBlobStore, FakeDisk};
pub use web::{FakeLookup, FakeWeb};
