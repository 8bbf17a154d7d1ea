//! The images of a deployment, and which of them are watched.

use std::collections::BTreeMap;

use super::extras::ImageUpdatePolicy;
use super::spec::DeploymentSpec;
use crate::values::image_reference::Digest;

/// An image of a deployment.
pub struct UsedTag<'a> {
    pub image: &'a str,
    /// `None` unless it is pinned to a digest of its registry.
    pub running: Option<&'a str>,
    pub policy: Option<ImageUpdatePolicy>,
}

impl DeploymentSpec {
    /// Returns each image once. A service with `update` stands for the others with its image.
    pub fn used_tags(&self) -> impl Iterator<Item = UsedTag<'_>> {
        let mut tags = BTreeMap::new();

        for service in self.services.values() {
            let tag = UsedTag {
                image: &service.container.image,
                running: match &service.container.digest {
                    Some(Digest::Index(digest)) => Some(digest),
                    _ => None,
                },
                policy: service.image_update.clone(),
            };
            if tag.policy.is_some() || !tags.contains_key(tag.image) {
                tags.insert(tag.image, tag);
            }
        }

        tags.into_values()
    }

    /// Returns the images that a service follows with `update`.
    pub fn watched_tags(&self) -> impl Iterator<Item = UsedTag<'_>> {
        self.used_tags().filter(|tag| tag.policy.is_some())
    }
}
