//! The images of an engine in memory, and the registry that it pulls from.

use std::collections::{BTreeMap, BTreeSet};

use jaco_core::hash::sha256_hex;
use jaco_core::images::contents::digest_of;
use jaco_core::images::{LocalImage, Reference};
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::ExportedImage;
use serde_json::json;

use super::archive::FakeArchive;
use super::layers::FakeLayers;
use crate::sample_image::plain_contents;

/// The behaviour of an image's containers after they start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Behaviour {
    /// The container runs until it is stopped.
    Runs,
    /// The container exits immediately with this status.
    Ends(i64),
    /// The start fails with this message.
    CannotStart(String),
}

/// The images of the fake. An image's digest and ID derive from the number of times that it was
/// published.
#[derive(Default)]
pub(super) struct Images {
    /// The behaviour of each image, in the registry or in the engine.
    behaviours: BTreeMap<String, Behaviour>,
    /// The result of pulling each image: its digest or an error.
    registry: BTreeMap<String, Result<String, String>>,
    /// Every `name@digest` that was published. It can be pulled after its tag has moved.
    published: BTreeSet<String>,
    /// The names under which images were pulled or loaded.
    local: BTreeSet<String>,
    /// The digest of each pulled image, even if it was pulled by its tag.
    pulled: BTreeMap<String, String>,
    pub(super) pulls: Vec<String>,
    pub(super) layers: FakeLayers,
    /// The names of all images that were ever loaded from an archive.
    pub(super) loads: Vec<String>,
}

impl Images {
    pub(super) fn publish(&mut self, image: &str, behaviour: Behaviour) {
        let before = self.registry.get(image).cloned();
        let digest = sha256_hex(format!("{image} {before:?}").as_bytes());
        self.published.insert(format!("{image}@sha256:{digest}"));
        let digest = Ok(format!("sha256:{digest}"));
        self.registry.insert(image.to_owned(), digest);
        self.behaviours.insert(image.to_owned(), behaviour);
    }

    pub(super) fn load(&mut self, image: &str, behaviour: Behaviour) {
        self.behaviours.insert(image.to_owned(), behaviour);
        self.local.insert(image.to_owned());
    }

    pub(super) fn load_archive(&mut self, archive: &[u8]) -> Result<(), RuntimeError> {
        let name = self
            .layers
            .load(archive)
            .map_err(|error| RuntimeError::Refused(error.to_string()))?;
        self.load(&name, Behaviour::Runs);
        self.local.extend(self.layers.pulled_as(&name));
        self.loads.push(name);
        Ok(())
    }

    /// Exports an image by its name or its ID. A pulled one has no layers, and keeps its reference.
    pub(super) fn export(
        &self,
        image: &str,
        skipped: usize,
    ) -> Result<ExportedImage, RuntimeError> {
        let Some(name) = self.local_name(image) else {
            return self.layers.export(image, skipped);
        };

        self.layers.export(name, skipped).or_else(|_| {
            let config = json!({"rootfs": {"diff_ids": []}, "pulled_as": name});
            Ok((
                plain_contents(config.to_string(), &[]),
                Box::new(FakeArchive(Default::default())) as _,
            ))
        })
    }

    pub(super) fn fail_pulls(&mut self, image: &str, reason: &str) {
        let outcome = Err(reason.to_owned());
        self.registry.insert(image.to_owned(), outcome);
    }

    pub(super) fn has(&self, image: &str) -> bool {
        self.local_name(image).is_some()
    }

    /// Finds an image of the engine by its name or its ID.
    fn local_name(&self, image: &str) -> Option<&String> {
        if image.starts_with("sha256:") {
            self.local.iter().find(|name| digest_of(name) == image)
        } else {
            self.local.get(image)
        }
    }

    pub(super) fn digest(&self, image: &str) -> Result<String, RuntimeError> {
        let known = self.registry.get(image).cloned();
        let unknown = || Err(format!("manifest for {image} not found"));
        known.unwrap_or_else(unknown).map_err(RuntimeError::Pull)
    }

    pub(super) fn pull(&mut self, image: &str) -> Result<(), RuntimeError> {
        self.pulls.push(image.to_owned());
        let (name, wanted) = parts(image);
        let digest = self.digest(name)?;
        if wanted.is_some() && !self.published.contains(image) {
            let reason = format!("manifest for {image} not found");
            return Err(RuntimeError::Pull(reason));
        }
        self.pulled
            .insert(image.to_owned(), wanted.map_or(digest, str::to_owned));
        self.local.insert(image.to_owned());
        Ok(())
    }

    pub(super) fn behaviour(&self, image: &str) -> Result<Behaviour, RuntimeError> {
        self.local_name(image)
            .and_then(|name| self.behaviours.get(parts(name).0))
            .cloned()
            .ok_or_else(|| RuntimeError::Refused(format!("No such image: {image}")))
    }

    /// Lists the images, one per name. `users` pairs image names with container names.
    pub(super) fn list(&self, users: &[(String, String)]) -> Vec<LocalImage> {
        let image = |name: &String| {
            let read = Reference::parse(name);
            let repository = &read.repository;
            let tag = read.tag.iter().filter(|_| read.digest.is_none());
            let digest = self.pulled.get(name).or(read.digest.as_ref()).into_iter();
            let identity = self.pulled.get(name).unwrap_or(name);
            let users = users
                .iter()
                .filter(|(image, _)| self.pulled.get(image).unwrap_or(image) == identity);
            LocalImage {
                id: digest_of(name),
                tags: tag.map(|tag| format!("{repository}:{tag}")).collect(),
                digests: digest.map(|it| format!("{repository}@{it}")).collect(),
                size: 1024,
                used_by: users.map(|(_, container)| container.clone()).collect(),
            }
        };
        self.local.iter().map(image).collect()
    }

    pub(super) fn remove(
        &mut self,
        name: &str,
        users: &[(String, String)],
    ) -> Result<(), RuntimeError> {
        let listed = self.list(users);
        let local: Vec<String> = self.local.iter().cloned().collect();
        for (own, image) in local.iter().zip(listed) {
            if !image.has_name(name) {
                continue;
            }
            if let Some(container) = image.used_by.first() {
                let reason = format!("container {container} uses {name}");
                return Err(RuntimeError::Refused(reason));
            }
            self.local.remove(own);
            self.layers.remove(own);
        }
        Ok(())
    }
}

/// Splits a reference into the published name and the requested digest.
fn parts(image: &str) -> (&str, Option<&str>) {
    match image.split_once('@') {
        Some((name, digest)) => (name, Some(digest)),
        None => (image, None),
    }
}
