//! The arguments of `jaco dns`.

use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum DnsCommand {
    /// Create the A and AAAA records of the routes in a zone, and keep them on the nodes that serve
    Manage {
        /// Zone that acme_dns lists in the jacod.yaml of every node, such as example.com
        zone: String,
        /// Addresses to publish (default: unchanged, or public for a new zone)
        #[arg(long, value_parser = ["public", "private", "floating"])]
        addresses: Option<String>,
    },
    /// Stop changing the records of a zone, and leave them as they are
    Unmanage {
        /// Name of the zone
        zone: String,
    },
    /// Replace the A and AAAA records of a name, and manage them even without a route
    Adopt {
        /// Name in a managed zone, such as shop.example.com
        name: String,
        /// Lead only to the nodes on which this published port is open (default: unchanged)
        #[arg(long)]
        port: Option<u16>,
    },
    /// Stop changing the records of a name, and leave them as they are
    Release {
        /// Name in a managed zone
        name: String,
    },
    /// List the managed zones and their names
    List,
}
