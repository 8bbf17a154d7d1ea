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
use serde::Deserialize;
use serde_json::Value;

use super::known_layers::KnownLayers;

/// The parts of a push, each by its digest.
#[derive(Default)]
pub(super) struct ReceivedImage {
    pub(super) unneeded: BTreeMap<String, LayerBlob>,
    pub(super) blobs: BTreeMap<String, File>,
    pub(super) manifests: BTreeMap<String, String>,
}

/// A layer in a manifest.
#[derive(Deserialize)]
struct ListedLayer {
    digest: String,
    size: u64,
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
        let mut candidates = self
            .manifests
            .iter()
            .filter_map(|(digest, manifest)| self.documents(image, digest, manifest));
        // Two variants of an architecture can have the same layers. `docker save` chooses one.
        let (Some((mut contents, listed)), None) = (candidates.next(), candidates.next()) else {
            return Err(io::Error::other("no single pushed manifest fits the image"));
        };
        // The classic store keeps layers uncompressed, and `docker save` exports them like that.
        let is_classic = contents.manifest.is_none();

        let mut file = temporary_file()?;
        let mut positions = Vec::new();
        for (index, (pushed, diff_id)) in listed.iter().zip(&image.diff_ids).enumerate() {
            let digest = &pushed.digest;
            let start = file.stream_position()?;
            let exported_as = if is_classic { diff_id } else { digest };
            let unneeded = self
                .unneeded
                .get(digest)
                .filter(|layer| index < skipped && layer.digest == *exported_as)
                .filter(|layer| is_classic || layer.size == pushed.size);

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

    /// Returns the documents of the image and its layers, if this is its manifest.
    fn documents(
        &self,
        image: &LayeredImage,
        digest: &str,
        manifest: &str,
    ) -> Option<(ImageContents, Vec<ListedLayer>)> {
        let parsed: Value = serde_json::from_str(manifest).ok()?;
        let config_digest = parsed["config"]["digest"].as_str()?;
        let config = self
            .open(config_digest)
            .ok()?
            .take(MAX_DOCUMENT_BYTES as u64);
        let config = io::read_to_string(config).ok()?;
        let settings: Value = serde_json::from_str(&config).ok()?;
        if digest_of(&config) != config_digest
            || settings["architecture"] != image.arch
            || layers_of_config(&config).ok()? != image.diff_ids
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

        Some((contents, Vec::deserialize(&parsed["layers"]).ok()?))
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

    fn file_with(text: &str) -> File {
        let mut file = temporary_file().unwrap();
        file.write_all(text.as_bytes()).unwrap();
        file
    }

    fn config(arch: &str, variant: &str) -> String {
        json!({"rootfs": {}, "architecture": arch, "variant": variant}).to_string()
    }

    fn manifest(config: &str) -> String {
        json!({"config": {"digest": digest_of(config)}, "layers": []}).to_string()
    }

    /// Returns the push of an image without layers, and its index.
    fn push(configs: &[&str]) -> (ReceivedImage, String) {
        let mut received = ReceivedImage::default();
        for config in configs {
            let manifest = manifest(config);
            received.blobs.insert(digest_of(config), file_with(config));
            received.manifests.insert(digest_of(&manifest), manifest);
        }

        let entries = received
            .manifests
            .keys()
            .map(|digest| json!({"digest": digest}));
        let index = json!({"manifests": Vec::from_iter(entries)}).to_string();
        received.manifests.insert(digest_of(&index), index.clone());
        (received, index)
    }

    fn assemble(received: &ReceivedImage, root: &str, arch: &str) -> Option<ImageContents> {
        let image = LayeredImage {
            id: digest_of(root),
            arch: arch.to_owned(),
            ..LayeredImage::default()
        };

        let saved = received.assemble(&image, 0, &mut KnownLayers::default());
        Some(saved.ok()?.contents().clone())
    }

    #[test]
    fn only_the_configuration_behind_the_id_is_accepted() {
        let genuine = config("amd64", "v1");
        let (received, index) = push(&[&genuine]);
        let (mut forged, _) = push(&[&genuine]);
        let other = file_with(&config("amd64", "v2"));
        forged.blobs.insert(digest_of(&genuine), other);

        for root in [&genuine, &manifest(&genuine), &index] {
            let contents = assemble(&received, root, "amd64").unwrap();
            assert_eq!(contents.index.is_some(), *root == index);
            assert!(assemble(&forged, root, "amd64").is_none());
        }
        assert!(assemble(&received, "another image", "amd64").is_none());
    }

    #[test]
    fn platforms_with_the_same_layers_are_not_confused() {
        let (received, index) = push(&[
            &config("amd64", ""),
            &config("arm64", ""),
            &config("arm", "v6"),
            &config("arm", "v7"),
        ]);

        for arch in ["amd64", "arm64"] {
            let contents = assemble(&received, &index, arch).unwrap();
            assert_eq!(contents.config, config(arch, ""));
        }
        assert!(assemble(&received, &index, "arm").is_none());
    }
}
