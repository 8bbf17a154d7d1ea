use std::net::IpAddr;

use crate::v3::cluster::floating::{FloatingRecord, FloatingStep};
use crate::v3::cluster::state::ClusterState;
use crate::v3::id::NodeName;

pub(super) fn apply(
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
        state.remove_record::<FloatingRecord>(&address.to_string());
    } else {
        state.store_record(&address.to_string(), &record);
    }
}
