use super::node::Node;
use super::state::ClusterState;
use crate::v3::hash::sha256_hex;

pub use super::key_records::{KeyStep, Keys, PreviousCa, Request, Resealed, SealedRecord};

const KEPT_CAS: usize = 3;
pub fn ca_name(cert: &str) -> String {
    sha256_hex(cert.trim().as_bytes())
}

pub fn waits_for_ca(state: &ClusterState) -> Vec<&Node> {
    let ca = state.cluster.as_ref().map(|it| ca_name(&it.ca_cert));
    let shows = |node: &&Node| {
        let shown = node.report.as_ref().map(|report| &report.keys.ca);
        shown != ca.as_ref()
    };
    state
        .nodes
        .values()
        .map(|node| &**node)
        .filter(shows)
        .collect()
}

pub(super) fn retire_previous_cas(keys: &mut Keys) {
    keys.former_cas.retain(|ca| !ca.is_leaked);
    let surplus = keys.former_cas.len().saturating_sub(KEPT_CAS);
    keys.former_cas.drain(..surplus);
    for ca in &mut keys.former_cas {
        ca.is_trusted = false;
    }
}
