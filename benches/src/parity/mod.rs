//! Compares the containers that docker-compose and JACO create from the same compose file.
//!
//! Everything is compared: the engine's `Config` and `HostConfig`, the mounts, the networks, and
//! the mounts as seen from inside the container. Each difference must be listed in
//! `benches/parity/allowed.md`.

mod inspect;
mod listed;
pub mod real_world;
mod sides;

pub use inspect::{Facts, facts};
pub use listed::{Listed, Row};
pub use sides::{Topic, topics};

use std::collections::{BTreeMap, BTreeSet};

/// Flattened container settings, by service.
pub type Services = BTreeMap<String, Facts>;

/// A field of one service that differs between the two tools.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The service, as `topic/service`.
    pub place: String,
    /// The field path, such as `HostConfig.Init`.
    pub field: String,
    /// The value in docker-compose's container, if set.
    pub theirs: Option<String>,
    /// The value in JACO's container, if set.
    pub ours: Option<String>,
}

/// Returns the differences between two containers of one service.
pub fn differences(place: &str, theirs: &Facts, ours: &Facts) -> Vec<Difference> {
    let fields: BTreeSet<&String> = theirs.keys().chain(ours.keys()).collect();
    let differing = fields
        .into_iter()
        .filter(|field| theirs.get(*field) != ours.get(*field));
    differing
        .map(|field| Difference {
            place: place.to_owned(),
            field: field.clone(),
            theirs: theirs.get(field).cloned(),
            ours: ours.get(field).cloned(),
        })
        .collect()
}
