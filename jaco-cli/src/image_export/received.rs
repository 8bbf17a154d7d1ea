//! Turns the parts of a `docker push` into the image that `docker save` would have given.
//!
//! Other users of this machine can reach the registry too. So the configuration is accepted only
//! if the image's ID leads to it, and the daemon checks each layer against the configuration.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek};

use flate2::read::MultiGzDecoder;
use jaco_client::saved_image::{SavedImage, temporary_file};
use jaco_core::images::contents::{
    ImageContents, LayerBlob, LayerEncoding, MAX_DOCUMENT_BYTES, digest_of, layers_of_config,
};
use jaco_core::images::layers::LayeredImage;
use serde_json::Value;

use super::known_layers::KnownLayers;

/// The parts of a push, each by its digest.
#[derive(Default)]
pub(super) struct ReceivedImage {
    pub(super) unneeded: BTreeMap<String, LayerBlob>,
    pub(super) blobs: BTreeMap<String, File>,
    pub(super) manifests: BTreeMap<String, String>,
}

impl ReceivedImage {
    /// Returns the size of a blob, or `None` if the engine has yet to send it.
    pub(super) fn size_of(&self, digest: &str) -> Option<u64> {
        match self.blobs.get(digest) {
            Some(file) => Some(file.metadata().ok()?.len()),
            None => Some(self.unneeded.get(digest)?.size),
        }
    }

    /// Returns the image with the bytes of all layers but the first `skipped`, and records them.
    pub(super) fn assemble(
        &self,
        image: &LayeredImage,
        skipped: usize,
        known: &mut KnownLayers,
    ) -> io::Result<SavedImage> {
        let (mut contents, digests) = self
            .manifests
            .iter()
            .find_map(|(digest, manifest)| self.documents(image, digest, manifest))
            .ok_or_else(|| io::Error::other("the engine has pushed another image"))?;
        // The classic store keeps layers uncompressed, and `docker save` exports them like that.
        let is_classic = contents.manifest.is_none();

        let mut file = temporary_file()?;
        let mut positions = Vec::new();
        for (index, (digest, diff_id)) in digests.iter().zip(&image.diff_ids).enumerate() {
            let start = file.stream_position()?;
            let exported_as = if is_classic { diff_id } else { digest };
            let unneeded = self
                .unneeded
                .get(digest)
                .filter(|layer| index < skipped && layer.digest == *exported_as);

            let layer = match unneeded {
                Some(layer) => layer.clone(),
                None => self.copy_layer(digest, exported_as, &mut file)?,
            };
            known.add(digest, diff_id, &layer);
            contents.layers.push(layer);
            positions.push(start..file.stream_position()?);
        }

        contents.check(&image.diff_ids).map_err(io::Error::other)?;
        Ok(SavedImage::new(file, contents, positions))
    }

    /// Returns the documents of the image and the digests of its layers, if this is its manifest.
    fn documents(
        &self,
        image: &LayeredImage,
        digest: &str,
        manifest: &str,
    ) -> Option<(ImageContents, Vec<String>)> {
        let parsed: Value = serde_json::from_str(manifest).ok()?;
        let config_digest = parsed["config"]["digest"].as_str()?;
        let config = self
            .open(config_digest)
            .ok()?
            .take(MAX_DOCUMENT_BYTES as u64);
        let config = io::read_to_string(config).ok()?;
        if digest_of(&config) != config_digest || layers_of_config(&config).ok()? != image.diff_ids
        {
            return None;
        }

        let mut contents = ImageContents {
            config,
            ..ImageContents::default()
        };
        if image.id != config_digest {
            contents.manifest = Some(manifest.to_owned());
            if image.id != digest {
                let index = self
                    .manifests
                    .get(&image.id)
                    .filter(|index| index.contains(digest))?;
                contents.index = Some(index.clone());
            }
        }

        let layers = parsed["layers"].as_array()?.iter();
        let digests = layers.filter_map(|layer| Some(layer["digest"].as_str()?.to_owned()));
        Some((contents, digests.collect()))
    }

    /// Appends a layer to `target`. It is decompressed if it is exported under another digest.
    fn copy_layer(
        &self,
        digest: &str,
        exported_as: &str,
        target: &mut File,
    ) -> io::Result<LayerBlob> {
        let mut magic = [0; 4];
        self.open(digest)?.read_exact(&mut magic)?;

        let mut blob = self.open(digest)?;
        let (size, encoding) = if digest == exported_as {
            (io::copy(&mut blob, target)?, LayerEncoding::detect(&magic))
        } else {
            (
                io::copy(&mut MultiGzDecoder::new(blob), target)?,
                LayerEncoding::Plain,
            )
        };

        Ok(LayerBlob {
            digest: exported_as.to_owned(),
            size,
            encoding,
        })
    }

    fn open(&self, digest: &str) -> io::Result<&File> {
        let mut file = self.blobs.get(digest).ok_or(io::ErrorKind::NotFound)?;
        file.rewind()?;
        Ok(file)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_configuration_behind_the_id_is_accepted() {
        let config = json!({"rootfs": {}}).to_string();
        let forged = json!({"rootfs": {}, "config": {"Cmd": ["other"]}}).to_string();
        let manifest = json!({"config": {"digest": digest_of(&config)}, "layers": []}).to_string();
        let index = json!({"manifests": [{"digest": digest_of(&manifest)}]}).to_string();

        let assemble = |root: &str, sent: &str| {
            let mut file = temporary_file().unwrap();
            file.write_all(sent.as_bytes()).unwrap();
            let received = ReceivedImage {
                blobs: [(digest_of(&config), file)].into(),
                manifests: [&manifest, &index]
                    .map(|text| (digest_of(text), text.clone()))
                    .into(),
                ..ReceivedImage::default()
            };
            let image = LayeredImage {
                id: digest_of(root),
                ..LayeredImage::default()
            };
            received.assemble(&image, 0, &mut KnownLayers::default())
        };

        for root in [&config, &manifest, &index] {
            let saved = assemble(root, &config).unwrap();
            assert_eq!(saved.contents().index.is_some(), *root == index);
            assert!(assemble(root, &forged).is_err());
        }
        assert!(assemble("another image", &config).is_err());
    }
}
