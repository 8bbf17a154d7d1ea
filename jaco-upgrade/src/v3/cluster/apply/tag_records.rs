use std::collections::BTreeSet;

use crate::v3::cluster::deployment::Deployment;
use crate::v3::cluster::image_updates::TagRecords;

const MAX_SKIPPED: usize = 128;

pub(super) fn inherit(deployment: &mut Deployment, previous: Option<&Deployment>) {
    let mut records = previous.map_or_else(|| after_deletion(deployment), Deployment::tag_records);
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

    deployment.store_tag_records(records);
}

fn after_deletion(deployment: &Deployment) -> TagRecords {
    // Revisions have a record of their release from format 3 on.
    let skipped = deployment
        .previous()
        .and_then(|number| deployment.revisions.get(&number))
        .filter(|last| last.stored_release().is_some())
        .map(|last| last.tag_records().skipped);

    TagRecords {
        skipped: skipped.unwrap_or_default(),
        ..TagRecords::default()
    }
}
