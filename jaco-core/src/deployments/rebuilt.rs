//! Notices an image that was built again under the tag that a deployment has pinned.
//!
//! A deploy keeps its digests, so `docker build`, `docker push` and `jaco deploy` would report
//! success with the old version. Following the tag would be wrong too: it may not be pushed yet.

use std::collections::BTreeMap;

use serde_json::Value;

use super::view::history::History;
use crate::cluster::changes::{Change, ChangeAction};
use crate::error::Error;
use crate::id::ServiceName;
use crate::time::Timestamp;

/// An image that a deploy leaves at its digest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptImage {
    pub service: ServiceName,
    pub name: String,
    digest: String,
    /// The time since which the service has had this digest.
    since: Timestamp,
}

/// Returns the pinned images of the current revision that `changes` do not replace.
pub fn kept_images(history: &History, changes: &[Change]) -> Vec<KeptImage> {
    let changes: BTreeMap<&str, &Change> = changes
        .iter()
        .filter(|change| change.kind == "service")
        .map(|change| (change.name.as_str(), change))
        .collect();
    let keeps_image = |change: &&Change| {
        change.action == ChangeAction::Changed
            && !change
                .keys
                .iter()
                .any(|key| key == "image" || key == "digest")
    };

    let current = history.revisions.iter().take(1).flat_map(|row| &row.images);
    current
        .filter(|(service, _)| changes.get(service.as_str()).is_none_or(keeps_image))
        .filter_map(|(service, image)| {
            let rows = history.revisions.iter();
            let first = rows
                .take_while(|row| row.images.get(service) == Some(image))
                .last()?;

            Some(KeptImage {
                service: service.clone(),
                name: image.image.clone(),
                digest: image.digest.clone()?,
                since: first.at,
            })
        })
        .collect()
}

impl KeptImage {
    /// Checks what `docker image inspect` shows for this name on the client's machine.
    ///
    /// # Errors
    ///
    /// `validation_failed` if another image got that name there since the deploy.
    pub fn check_local(&self, inspection: &Value) -> Result<(), Error> {
        // `Created` would not do: a build that adds no layer keeps the time of its base.
        let tagged_at = inspection["Metadata"]["LastTagTime"].as_str();
        let digests = inspection["RepoDigests"].as_array().into_iter().flatten();
        let is_pinned = digests
            .chain([&inspection["Id"]])
            .filter_map(Value::as_str)
            .any(|name| name.ends_with(&self.digest));

        if is_pinned || tagged_at.and_then(Timestamp::parse) <= Some(self.since) {
            return Ok(());
        }

        let message = format!(
            "this machine has a newer {} than the deployment, and {} would keep the old version; \
             push the new one and pass --pull, or write `pull_policy: always`; to keep the old \
             one, remove the tag on this machine",
            self.name, self.service
        );
        Err(Error::invalid("image", message))
    }
}
