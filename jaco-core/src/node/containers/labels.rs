//! The labels of JACO, and the rule by which a node recognizes its containers.
//!
//! Labels alone prove nothing, because Docker copies those of an image to every container of it.
//! An image cannot choose the name of its container, so the name must agree with the labels.
//!
//! For example, an image has `jaco.replica_id=shop-web-1`. It runs the check of a backup as
//! `jaco-check-0123456789ab`, which is a helper and no replica.

use std::collections::BTreeMap;

pub use crate::manifest::labels::{
    BIND_LABEL, CLUSTER_LABEL, DEPLOYMENT_LABEL, GENERATION_LABEL, HELPER_LABEL, NETWORK_LABEL,
    REPLICA_INDEX_LABEL, REPLICA_LABEL, RESERVED_LABELS, SCRATCH_LABEL, SERVICE_LABEL,
    SPEC_HASH_LABEL, SUBNET_LABEL, VOLUME_LABEL, VOLUMES_LABEL,
};

/// The name and tag of the empty image in which helpers run JACO's own code.
pub const HELPER_IMAGE: (&str, &str) = ("jaco-volume", "1");

const HELPER_PREFIX: &str = "jaco-";
/// Number of random hex digits at the end of a helper's name.
const HELPER_DIGITS: usize = 12;

/// The purpose for which JACO has created a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ContainerRole {
    /// It runs a service, a hook or `jaco run`.
    Replica,
    /// It works on a volume, and is removed when the daemon starts.
    Helper,
}

impl ContainerRole {
    /// Returns the role of a container, or `None` if the node must leave it alone.
    pub fn of<'a>(
        name: &str,
        image: &str,
        label: impl Fn(&str) -> Option<&'a str>,
    ) -> Option<Self> {
        if label(REPLICA_LABEL) == Some(name) {
            return Some(Self::Replica);
        }

        let is_helper = is_helper_name(name) || image.split_once(':') == Some(HELPER_IMAGE);
        (is_helper && label(HELPER_LABEL).is_some()).then_some(Self::Helper)
    }
}

/// Returns the name of a temporary container or volume, given at least 12 random hex digits.
pub fn helper_name(kind: &str, random: &str) -> String {
    format!("{HELPER_PREFIX}{kind}-{random:.HELPER_DIGITS$}")
}

/// Returns the labels of a helper that runs a deployment's image. Docker cannot remove a label of
/// an image, so each reserved one is overridden with an empty value.
pub fn blank_labels() -> BTreeMap<String, String> {
    RESERVED_LABELS
        .iter()
        .map(|key| ((*key).to_owned(), String::new()))
        .collect()
}

/// Returns the new name for a stopped container of docker compose whose name a replica needs.
/// docker compose finds its containers by their labels, and can still start it.
pub fn name_aside(name: &str, has_label: impl Fn(&str) -> bool) -> Option<String> {
    (has_label("com.docker.compose.container-number") && !has_label(CLUSTER_LABEL))
        .then(|| format!("{name}_compose"))
}

fn is_helper_name(name: &str) -> bool {
    let parts = name
        .strip_prefix(HELPER_PREFIX)
        .and_then(|rest| rest.split_once('-'));

    parts.is_some_and(|(_, random)| {
        random.len() == HELPER_DIGITS && random.bytes().all(|byte| byte.is_ascii_hexdigit())
    })
}
