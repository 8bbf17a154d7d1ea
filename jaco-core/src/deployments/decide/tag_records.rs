//! Passes the record of watched tags from one revision to the next.

use std::collections::BTreeSet;

use crate::cluster::deployment::Deployment;
use crate::cluster::image_updates::TagRecords;

/// Number of rolled-back digests that a deployment remembers.
const MAX_SKIPPED: usize = 128;

/// Gives a new revision the record of the one before it.
pub(crate) fn inherit(deployment: &mut Deployment, previous: Option<&Deployment>) {
    let mut records = previous.map_or_else(
        || after_deletion(deployment),
        |previous| previous.revision().tags.clone(),
    );
    let spec = deployment.spec();
    let watched: BTreeSet<&str> = spec.watched_tags().map(|tag| tag.image).collect();
    let running: BTreeSet<&str> = spec.used_tags().filter_map(|tag| tag.running).collect();

    if let Some(previous) = previous.filter(|_| deployment.is_rolled_back()) {
        let replaced = previous
            .spec()
            .used_tags()
            .filter(|tag| tag.policy.is_some() || watched.contains(tag.image))
            .filter_map(|tag| tag.running);
        records.skipped.extend(replaced.map(str::to_owned));
    }

    records.tags.retain(|image, _| watched.contains(&**image));
    records
        .skipped
        .retain(|digest| !running.contains(&**digest));
    let surplus = records.skipped.len().saturating_sub(MAX_SKIPPED);
    records.skipped.drain(..surplus);

    deployment.change_revision(deployment.current, |revision| revision.tags = records);
}

/// Returns the rolled-back digests of a deployment that has come back with its history.
fn after_deletion(deployment: &Deployment) -> TagRecords {
    let skipped = deployment
        .previous()
        .and_then(|number| deployment.revisions.get(&number))
        .map(|last| last.tags.clone().skipped);

    TagRecords {
        skipped: skipped.unwrap_or_default(),
        ..TagRecords::default()
    }
}
