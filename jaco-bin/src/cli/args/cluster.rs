//! `jaco cluster`, `jaco node`, `jaco state`.

use std::path::PathBuf;

use clap::Subcommand;

use super::upgrade::ClusterUpgrade;
use super::values::{LabelChange, labelling, seconds};

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum ClusterCommand {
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
    /// Upgrade every node to a signed release, one after the other, over SSH
    Upgrade(ClusterUpgrade),
    /// Replace the CA that signs the nodes' certificates
    RotateCa,
    /// Last resort: continue with this node alone after the others are lost for good
    Recover {
        /// Confirm that the other members are lost for good
        #[arg(long, required = true)]
        force_new_cluster: bool,
        /// Configuration file of jacod
        #[arg(long, env = "JACO_CONFIG")]
        config: Option<PathBuf>,
    },
}

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum NodeCommand {
    /// Print the command that joins another host to the cluster
    IssueJoinToken {
        /// Accept the token only from this hostname
        #[arg(long)]
        node_name: Option<String>,
        /// Name or address for the node's certificate (default: the address it joins from)
        #[arg(long = "san")]
        sans: Vec<String>,
        /// How long the token is valid, such as 30m or 24h
        #[arg(long, default_value = "24h", value_parser = seconds)]
        ttl: u64,
        /// Print the certificate of the cluster's CA too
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
    /// Move a node's replicas elsewhere and stop placing new ones on it
    Drain {
        /// Hostname
        hostname: String,
        /// Return at once instead of waiting until the replicas have moved
        #[arg(long)]
        no_wait: bool,
    },
    /// Let a drained node take replicas again
    Undrain {
        /// Hostname
        hostname: String,
    },
    /// Set or remove node labels, which placement constraints can use
    Label {
        /// Hostname
        hostname: String,
        /// <key>=<value> to set, <key>- to remove
        #[arg(required = true, value_parser = labelling)]
        labels: Vec<LabelChange>,
    },
    /// Drain a node and remove it from the cluster
    Remove {
        /// Hostname
        hostname: String,
        /// Skip the drain, and remove the node even if replicas with data are lost
        #[arg(long)]
        force: bool,
        /// Treat the node as compromised: skip the drain and replace every key it had
        #[arg(long)]
        compromised: bool,
    },
}

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum StateCommand {
    /// Replace the key that encrypts the cluster state on every node
    RotateKey,
}
