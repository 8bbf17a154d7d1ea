//! The source addresses for clients whose own address cannot reach a replica.
//!
//! Servers commonly trust private, shared and reserved ranges. 192.88.99.0/24 is none of those, and
//! has had no hosts since RFC 7526 retired its relays. Each node has one address there, so that the
//! mesh can return the replies.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use crate::cluster::state::ClusterState;
use crate::id::NodeName;

/// The first address of the /24. No node has it.
pub const NETWORK: Ipv4Addr = Ipv4Addr::new(192, 88, 99, 0);
/// The interface that has the node's address.
pub const INTERFACE: &str = "jaco-ports";

/// Returns the address of each node. It ends like its mesh address, unless that number is taken.
pub(crate) fn by_node(state: &ClusterState) -> BTreeMap<&NodeName, Ipv4Addr> {
    let mut nodes = Vec::from_iter(state.nodes.values());
    nodes.sort_by_key(|node| node.mesh_address);

    let mut taken = BTreeSet::from([0, 255]);
    nodes
        .into_iter()
        .filter_map(|node| {
            let preferred = node.mesh_address.to_bits() & 0xff;
            let number = (preferred..255)
                .chain(1..preferred)
                .find(|number| taken.insert(*number))?;

            Some((&node.name, Ipv4Addr::from_bits(NETWORK.to_bits() + number)))
        })
        .collect()
}
