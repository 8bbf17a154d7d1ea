//! Compares the subject of a command with what a person saw.

use serde_json::json;

use crate::cluster::shown_state::{ShownState, ShownSubject};
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorKind};
use crate::hash::sha256_hex;

impl ShownState {
    /// Records the facts about a subject that only a decision changes, unlike its usage or health.
    pub(crate) fn of(state: &ClusterState, subject: ShownSubject) -> Self {
        let facts = match &subject {
            ShownSubject::Deployment(name) => {
                let deployment = state.deployments.get(name).map(|deployment| {
                    let revision = (deployment.current, deployment.revision().at);
                    (revision, deployment.deleting, &deployment.maintenance)
                });
                let transfers = state.volume_copies.transfers.iter();
                let transfers = transfers.filter(|(_, transfer)| transfer.deployment == *name);

                json!([
                    deployment,
                    state
                        .variables
                        .get(name)
                        .map(|blob| (blob.version, blob.at)),
                    state.sources.get(name).map(|source| source.is_paused),
                    Vec::from_iter(transfers.map(|(id, _)| id)),
                ])
            }
            ShownSubject::Node(_) => {
                let nodes = state.nodes.values();
                json!(Vec::from_iter(nodes.map(|node| {
                    (&node.name, node.drain.is_some(), state.is_lost(&node.name))
                })))
            }
        };

        Self {
            subject,
            fingerprint: sha256_hex(facts.to_string().as_bytes()),
        }
    }

    pub(crate) fn check(&self, state: &ClusterState) -> Result<(), Error> {
        if Self::of(state, self.subject.clone()) == *self {
            return Ok(());
        }
        Err(self.refusal())
    }

    pub(crate) fn refusal(&self) -> Error {
        let name = match &self.subject {
            ShownSubject::Deployment(name) => name.as_str(),
            ShownSubject::Node(name) => name.as_str(),
        };
        let message = format!("{name} has changed since this plan was made; read the new plan");

        Error::invalid("plan", message).of_kind(ErrorKind::PlanOutdated)
    }
}
