//! The benchmarks and soak tests. They share one binary so that the release build links only once.
//! The files in `make/` have an entry for each.

mod apply;
mod backup;
mod commands;
mod conformance;
mod dns;
mod edit_loop;
mod everyday;
mod failover;
mod floating;
mod ingress;
mod limits;
mod mesh;
mod parity;
mod pause;
mod ports;
mod postgres;
mod push;
mod rollout;
mod scale;
mod slow_links;
mod soak_busy;
mod soak_histories;
mod soak_hostile_clients;
mod soak_ingress;
mod soak_rollout;
mod standby;

use std::path::PathBuf;

use anyhow::Result;
use clap::{Parser, Subcommand};
use jaco_benches::front;

/// Comparative benchmarks and soak tests.
#[derive(Parser)]
#[command(name = "jaco-bench", version)]
struct Arguments {
    #[command(subcommand)]
    command: Action,
}

#[derive(Subcommand)]
enum Action {
    /// Time from `apply` to running containers, compared with Docker Swarm.
    Apply,
    /// Backups and restores of a volume, compared with restic.
    Backup {
        /// The volume's contents. By default, each kind is measured.
        data: Option<backup::DataSet>,
    },
    /// Queries for cluster names, compared with dnsmasq.
    Dns,
    /// Every everyday command and console document, at two sizes.
    Commands,
    /// From an edit to the live site, compared with docker compose.
    Edit,
    /// Small commands compared with docker compose, an export, and the daemons at rest.
    Everyday,
    /// Loss of the leader and of a host, compared with Docker Swarm.
    Failover,
    /// Loss of the host with a floating address, compared with keepalived.
    Floating,
    /// The ingress, compared with nginx, `HAProxy` and Caddy.
    Ingress,
    /// Time and memory for manifests beyond each limit.
    Limits,
    /// Mutated manifests through each parser; `JACO_FUZZ` sets their number.
    Fuzz,
    /// TCP over the encrypted mesh, compared with the bare link.
    Mesh,
    /// The requests of a public corpus through the ingress.
    Conformance,
    /// Container settings, compared key by key with docker-compose.
    Parity,
    /// The longest pause of a database under load that has a standby copy.
    Pause,
    /// A published TCP port, compared with `docker run -p` and `HAProxy`.
    Ports,
    /// The cost of PostgreSQL's archived log, and a restore to a time compared with pgBackRest.
    Postgres,
    /// The failover of PostgreSQL compared with Patroni, and the cost of its synchronous standby.
    Standby,
    /// A new version of a large image to three nodes, compared with a registry.
    Push,
    /// Rolling updates of 3 and 30 replicas, compared with Docker Swarm.
    Rollout,
    /// A cluster with a thousand replicas, and one with 30 hosts.
    Scale {
        /// The cluster to measure. By default, both are measured.
        dimension: Option<scale::Dimension>,
    },
    /// Applies, false alarms and elections between distant hosts.
    SlowLinks {
        /// The round trips to measure, in milliseconds.
        #[arg(default_values_t = [0, 40, 150, 200])]
        round_trips: Vec<u64>,
    },
    /// False alarms of failure detection at full CPU load.
    SoakBusy,
    /// Linearizability of concurrent reads and writes under faults.
    SoakHistories {
        /// The kind of fault. By default, each kind is tested.
        fault: Option<soak_histories::HistoryFault>,
    },
    /// The ingress under changes, with long-lived and hostile clients.
    SoakIngress,
    /// Updates, scaling, drains and leader kills under load.
    SoakRollout,
    /// Resource exhaustion attempts by unauthenticated clients.
    SoakHostileClients,
    /// Runs the ingress that the benchmarks measure.
    #[command(hide = true, name = front::SERVE)]
    Serve {
        /// The file that describes its routes.
        file: PathBuf,
    },
    /// Runs the responder that `dns` measures.
    #[command(hide = true, name = dns::SERVE)]
    ServeDns {
        /// The port to listen on.
        port: u16,
    },
}

fn main() -> Result<()> {
    match Arguments::parse().command {
        Action::Apply => apply::main(),
        Action::Backup { data } => backup::main(data),
        Action::Dns => dns::main(),
        Action::Commands => commands::main(),
        Action::Edit => edit_loop::main(),
        Action::Everyday => everyday::main(),
        Action::Failover => failover::main(),
        Action::Floating => floating::main(),
        Action::Ingress => ingress::main(),
        Action::Limits => limits::main(),
        Action::Fuzz => limits::fuzz(),
        Action::Mesh => mesh::main(),
        Action::Conformance => conformance::main(),
        Action::Parity => parity::main(),
        Action::Pause => pause::main(),
        Action::Postgres => postgres::main(),
        Action::Standby => standby::main(),
        Action::Ports => ports::main(),
        Action::Push => push::main(),
        Action::Rollout => rollout::main(),
        Action::Scale { dimension } => scale::main(dimension),
        Action::SlowLinks { round_trips } => slow_links::main(&round_trips),
        Action::SoakBusy => soak_busy::main(),
        Action::SoakHistories { fault } => soak_histories::main(fault),
        Action::SoakIngress => soak_ingress::main(),
        Action::SoakRollout => soak_rollout::main(),
        Action::SoakHostileClients => soak_hostile_clients::main(),
        Action::Serve { file } => front::serve(&file),
        Action::ServeDns { port } => dns::serve(port),
    }
}
