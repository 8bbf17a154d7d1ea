//! Applies offers, assignments and announcements of floating addresses.

use std::net::IpAddr;

use crate::cluster::floating::{FloatingRecord, FloatingStep};
use crate::cluster::state::ClusterState;
use crate::id::NodeName;

pub(crate) fn apply(
    state: &mut ClusterState,
    node: &NodeName,
    address: IpAddr,
    step: FloatingStep,
) {
    let mut record = FloatingRecord::of(state, address);
    match step {
        FloatingStep::Offer(Some(offer)) => {
            record.offers.insert(node.clone(), offer);
        }
        FloatingStep::Offer(None) => {
            record.offers.remove(node);
        }
        FloatingStep::Assign { turn, holder } if turn == record.turn => {
            record.turn += 1;
            record.holder = holder;
        }
        FloatingStep::Announced { turn } if turn == record.turn && record.is_holder(node) => {
            record.announced = Some((node.clone(), turn));
        }
        FloatingStep::Assign { .. } | FloatingStep::Announced { .. } => return,
    }

    if record.offers.is_empty() {
        state.floating.remove(&address);
    } else {
        state.floating.insert(address, record);
    }
}
