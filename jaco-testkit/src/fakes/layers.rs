//! The layers of the images that a fake engine has loaded from archives.

use std::collections::BTreeMap;
use std::io::Read;

use anyhow::{Context, Result, ensure};
use jaco_core::images::contents::{digest_of, layers_of_config};
use jaco_core::images::layers::{LayeredImage, has_prefix};
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::ExportedImage;
use serde_json::Value;

use super::archive::FakeArchive;
use crate::sample_image::plain_contents;

/// The loaded images, by name.
#[derive(Default)]
pub(super) struct FakeLayers(BTreeMap<String, LoadedImage>);

struct LoadedImage {
    config: String,
    diff_ids: Vec<String>,
    layers: Vec<Vec<u8>>,
}

impl FakeLayers {
    /// Loads an image and returns its name. Like Docker, it does not read a layer that any image
    /// has on the same base.
    pub(super) fn load(&mut self, archive: &[u8]) -> Result<String> {
        let mut files = BTreeMap::new();
        for entry in tar::Archive::new(archive).entries()? {
            let mut entry = entry?;
            let mut bytes = Vec::new();
            entry.read_to_end(&mut bytes)?;
            files.insert(entry.path()?.display().to_string(), bytes);
        }
        let file = |path: &Value| {
            let found = path.as_str().and_then(|path| files.get(path));
            found
                .cloned()
                .with_context(|| format!("no such file: {path}"))
        };

        let [listing]: [Value; 1] = serde_json::from_slice(&file(&"manifest.json".into())?)?;
        let config = String::from_utf8(file(&listing["Config"])?)?;
        let diff_ids = layers_of_config(&config)?;

        let mut layers = Vec::new();
        for (index, diff_id) in diff_ids.iter().enumerate() {
            let chain = &diff_ids[..=index];
            let layer = match self
                .0
                .values()
                .find(|image| image.diff_ids.starts_with(chain))
            {
                Some(image) => image.layers[index].clone(),
                None => file(&listing["Layers"][index])?,
            };
            ensure!(digest_of(&layer) == *diff_id, "layer {index} is damaged");
            layers.push(layer);
        }

        let name = listing["RepoTags"][0].as_str().context("no tag")?;
        self.0.insert(
            name.to_owned(),
            LoadedImage {
                config,
                diff_ids,
                layers,
            },
        );
        Ok(name.to_owned())
    }

    pub(super) fn list(&self, prefix: &str) -> Vec<LayeredImage> {
        let images = self.0.iter().map(|(name, image)| LayeredImage {
            id: digest_of(&image.config),
            tags: vec![name.clone()],
            arch: "amd64".to_owned(),
            diff_ids: image.diff_ids.clone(),
        });
        images
            .filter(|image| has_prefix(&image.tags, prefix))
            .collect()
    }

    pub(super) fn export(&self, name: &str, skipped: usize) -> Result<ExportedImage, RuntimeError> {
        let unknown = || RuntimeError::Refused(format!("No such image: {name}"));
        let image = self.0.get(name).ok_or_else(unknown)?;

        let chunks = image.layers.iter().skip(skipped).cloned().map(Ok).collect();
        let contents = plain_contents(image.config.clone(), &image.layers);
        Ok((contents, Box::new(FakeArchive(chunks))))
    }

    /// Returns the reference of the image that a loaded one is a copy of.
    pub(super) fn pulled_as(&self, name: &str) -> Option<String> {
        let config: Value = serde_json::from_str(&self.0.get(name)?.config).ok()?;

        config["pulled_as"].as_str().map(str::to_owned)
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.0.remove(name);
    }
}
