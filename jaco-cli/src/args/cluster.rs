//! Arguments of `jaco cluster` and `jaco node`.

use std::path::PathBuf;

use clap::Subcommand;

use super::backup::ImportStateArgs;
use super::up::{Down, Up};
use super::upgrade::{ClusterUpgrade, MigrateCommand, SelfUpgrade};
use super::values::{LabelChange, label_change, seconds};

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Install JACO on hosts over SSH, and create a cluster or add them to it
    Up(Up),
    /// Remove hosts from their cluster and uninstall JACO from them
    Down(Down),
    /// Create a cluster with this node as its first member
    Init {
        /// Display name of the cluster
        #[arg(long, default_value = "jaco")]
        name: String,
        /// Do not enable jaco.service to start at boot
        #[arg(long)]
        no_systemd_enable: bool,
    },
    /// Show the members and the leader
    Status,
    /// Upgrade all nodes to a signed release over SSH, one at a time
    Upgrade(ClusterUpgrade),
    /// Upgrade this host to a signed release and restart its daemon
    SelfUpgrade(SelfUpgrade),
    /// Migrate from the Go version of JACO
    #[command(subcommand)]
    FromGo(MigrateCommand),
    /// Save the cluster state to a file: deployments, secrets, certificates and tokens
    Export {
        /// New file, encrypted with the state key, or - for standard output
        file: PathBuf,
    },
    /// Restore such a file, with this stopped host as the first member
    Import(ImportStateArgs),
    /// Replace the key that encrypts the cluster state on every node
    RotateKey,
    /// Replace the CA that signs the nodes' certificates
    RotateCa,
    /// Make every node keep a week of usage for the console, or remove it
    KeepUsage {
        /// The new setting
        #[arg(value_parser = ["on", "off"])]
        setting: String,
    },
    /// Give up this node's side of a fork: delete its state and containers, but not its volumes
    Leave {
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
    /// Continue with only this node after permanently losing the others (last resort)
    Recover {
        /// Confirm that the other members are permanently lost
        #[arg(long, required = true)]
        force_new_cluster: bool,
        /// Configuration file of jacod
        #[arg(long, env = "JACO_CONFIG")]
        config: Option<PathBuf>,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum NodeCommand {
    /// Print the command that joins another host to the cluster
    IssueJoinToken {
        /// Accept the token only from this hostname
        #[arg(long)]
        node_name: Option<String>,
        /// Name or address for the node's certificate (default: the address it joins from)
        #[arg(long = "san")]
        sans: Vec<String>,
        /// Lifetime of the token, such as 30m or 24h
        #[arg(long, default_value = "24h", value_parser = seconds)]
        ttl: u64,
        /// Also print the cluster's CA certificate
        #[arg(long)]
        show_ca: bool,
    },
    /// Join this host to a cluster
    Join {
        /// API address of any member (host:port)
        #[arg(long)]
        peer: String,
        /// Join token from `jaco node issue-join-token`
        #[arg(long, env = "JACO_JOIN_TOKEN", hide_env_values = true)]
        token: String,
        /// Do not enable jaco.service to start at boot
        #[arg(long)]
        no_systemd_enable: bool,
    },
    /// List the nodes
    List,
    /// Move a node's replicas to other nodes and stop placing new ones on it
    Drain {
        /// Hostname of the node
        hostname: String,
        /// Return immediately instead of waiting for the replicas to move
        #[arg(long)]
        no_wait: bool,
        /// Also move the node's volumes, with their services
        #[arg(long, conflicts_with = "no_wait")]
        move_volumes: bool,
    },
    /// Make a drained node schedulable again
    Undrain {
        /// Hostname of the node
        hostname: String,
    },
    /// Set or remove node labels, which placement constraints can use
    Label {
        /// Hostname of the node
        hostname: String,
        /// <key>=<value> to set, <key>- to remove
        #[arg(required = true, value_parser = label_change)]
        labels: Vec<LabelChange>,
    },
    /// Drain a node and remove it from the cluster
    Remove {
        /// Hostname of the node
        hostname: String,
        /// Skip the drain and remove the node even if replicas with data are lost
        #[arg(long)]
        force: bool,
        /// Treat the node as compromised: skip the drain and replace every key that it held
        #[arg(long)]
        compromised: bool,
        /// Do not ask for confirmation on a terminal
        #[arg(short, long)]
        yes: bool,
    },
}
