//! Warns about compose keys that older Docker versions silently ignore.

use crate::cluster::state::ClusterState;
use crate::manifest::spec::{DeploymentSpec, ServiceSpec};
use crate::notice::Notice;

/// A key, the Docker API version that introduced it, and a test for whether a service uses it.
type Feature = (&'static str, (u32, u32), fn(&ServiceSpec) -> bool);

const FEATURES: [Feature; 3] = [
    ("networks.*.interface_name", (1, 48), |it| {
        !it.container.tuning.interface_names.is_empty()
    }),
    ("annotations", (1, 43), |it| {
        !it.container.annotations.is_empty()
    }),
    ("healthcheck.start_interval", (1, 44), |it| {
        it.container.start_interval.is_some()
    }),
];

/// Returns a notice for each key that has no effect on some node.
pub fn notices(state: &ClusterState, spec: &DeploymentSpec) -> Vec<Notice> {
    let mut notices = Vec::new();
    for (key, needed, is_used) in FEATURES {
        let nodes = state.nodes.values().filter(|node| {
            let engine = node.report.as_ref().and_then(|it| it.engine.as_ref());
            engine.is_some_and(|it| version(&it.api_version).is_some_and(|own| own < needed))
        });
        let nodes: Vec<&str> = nodes.map(|node| node.name.as_str()).collect();
        let users = spec.services.iter().filter(|(_, service)| is_used(service));
        if !nodes.is_empty() {
            let nodes = nodes.join(", ");
            notices.extend(users.map(|(service, _)| Notice::OldEngine {
                service: service.clone(),
                key,
                nodes: nodes.to_string(),
            }));
        }
    }
    notices
}

fn version(text: &str) -> Option<(u32, u32)> {
    let (major, minor) = text.split_once('.')?;
    Some((major.parse().ok()?, minor.parse().ok()?))
}
