//! The record of the tags that a deployment watches, and the leader's commands about them. See
//! `docs/adr/0045-image-updates.md`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::id::{ServiceName, SpecHash};
use crate::manifest::used_tags::UsedTag;
use crate::manifest::values::image_reference::Digest;
use crate::time::Timestamp;

/// The record of one deployment. Each revision inherits it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TagRecords {
    pub(crate) tags: BTreeMap<String, TagRecord>,
    /// The digests that were rolled back, oldest first.
    pub(crate) skipped: Vec<String>,
}

/// The results of the checks of one tag.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TagRecord {
    pub(crate) checked_at: Timestamp,
    /// The digest that ran then. If another runs now, it may be newer than `latest`.
    pub(crate) running: String,
    pub(crate) latest: String,
    /// The first check that returned `latest`.
    pub(crate) latest_since: Timestamp,
    /// The first check that returned anything but `running`.
    pub(crate) outdated_since: Option<Timestamp>,
    /// The first of the consecutive checks that failed, and the reason of the last.
    pub(crate) failure: Option<(Timestamp, String)>,
}

/// A command of the leader. It is rejected unless `revision` is still current.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TagCommand {
    pub(crate) revision: u64,
    pub(crate) step: TagStep,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum TagStep {
    /// Records the digest of each tag, or the registry's error.
    Checked(BTreeMap<String, Result<String, String>>),
    /// Creates a revision in which these services have a new digest. Each hash is that of the
    /// manifests, without the cluster's secrets.
    Roll(BTreeMap<ServiceName, (Digest, SpecHash)>),
}

impl TagRecords {
    /// Returns the record of a tag, unless another image has been deployed since its last check.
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
