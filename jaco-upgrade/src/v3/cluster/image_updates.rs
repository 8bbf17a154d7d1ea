use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::v3::id::{ServiceName, SpecHash};
use crate::v3::images::reference::Digest;
use crate::v3::manifest::extras::ImageUpdatePolicy;
use crate::v3::manifest::spec::DeploymentSpec;
use crate::v3::time::Timestamp;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TagRecords {
    pub(crate) tags: BTreeMap<String, TagRecord>,
    pub(crate) skipped: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TagRecord {
    pub(crate) checked_at: Timestamp,
    pub(crate) running: String,
    pub(crate) latest: String,
    pub(crate) latest_since: Timestamp,
    pub(crate) outdated_since: Option<Timestamp>,
    pub(crate) failure: Option<(Timestamp, String)>,
}

pub(crate) struct UsedTag<'a> {
    pub(crate) image: &'a str,
    pub(crate) running: Option<&'a str>,
    pub(crate) policy: Option<ImageUpdatePolicy>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct TagCommand {
    pub(crate) revision: u64,
    pub(crate) step: TagStep,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum TagStep {
    Checked(BTreeMap<String, Result<String, String>>),
    Roll(BTreeMap<ServiceName, (Digest, SpecHash)>),
}

impl TagRecords {
    pub(crate) fn of(&self, tag: &UsedTag<'_>) -> Option<&TagRecord> {
        let record = self.tags.get(tag.image)?;

        (tag.running == Some(&record.running)).then_some(record)
    }

    pub(crate) fn record_check(
        &mut self,
        tag: &UsedTag<'_>,
        result: &Result<String, String>,
        now: Timestamp,
    ) {
        let Some(running) = tag.running else {
            return;
        };
        // A check in the future was recorded with a wrong clock.
        let known = self.of(tag).filter(|record| record.checked_at <= now);
        let mut record = known.cloned().unwrap_or_else(|| TagRecord {
            checked_at: now,
            running: running.to_owned(),
            latest: running.to_owned(),
            latest_since: now,
            outdated_since: None,
            failure: None,
        });

        record.checked_at = now;
        let failing_since = record.failure.take().map_or(now, |(since, _)| since);
        match result {
            Err(reason) => record.failure = Some((failing_since, reason.clone())),
            Ok(digest) if *digest != record.latest => {
                record.latest.clone_from(digest);
                record.latest_since = now;
            }
            Ok(_) => {}
        }

        let is_outdated = record.latest != running && !self.skipped.contains(&record.latest);
        record.outdated_since = is_outdated.then(|| record.outdated_since.unwrap_or(now));
        self.tags.insert(tag.image.to_owned(), record);
    }
}

impl DeploymentSpec {
    pub(crate) fn used_tags(&self) -> impl Iterator<Item = UsedTag<'_>> {
        let mut tags = BTreeMap::new();

        for service in self.services.values() {
            let tag = UsedTag {
                image: &service.container.image,
                running: match &service.container.digest {
                    Some(Digest::Index(digest)) => Some(digest),
                    _ => None,
                },
                policy: service.extras().image_update,
            };
            if tag.policy.is_some() || !tags.contains_key(tag.image) {
                tags.insert(tag.image, tag);
            }
        }

        tags.into_values()
    }

    pub(crate) fn watched_tags(&self) -> impl Iterator<Item = UsedTag<'_>> {
        self.used_tags().filter(|tag| tag.policy.is_some())
    }
}
