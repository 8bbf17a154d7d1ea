//! Small images with known layers, which real engines also accept.

use jaco_core::images::contents::{ImageContents, LayerBlob, LayerEncoding, blob_path, digest_of};
use jaco_core::images::layers::{ImageOffer, LayeredImage};
use serde_json::json;

/// An image with one file in each layer.
#[derive(Clone)]
pub struct SampleImage {
    pub offer: ImageOffer,
    pub contents: ImageContents,
    pub layers: Vec<Vec<u8>>,
}

impl SampleImage {
    /// Creates an image with a layer for each text. Equal texts give equal layers.
    pub fn new(name: &str, texts: &[&str]) -> Self {
        let layer = |text: &&str| tar_of([("file".to_owned(), text.as_bytes().to_vec())]);
        let layers: Vec<Vec<u8>> = texts.iter().map(layer).collect();
        let diff_ids: Vec<String> = layers.iter().map(digest_of).collect();
        let config = json!({
            "architecture": "amd64",
            "os": "linux",
            "config": {},
            "rootfs": {"type": "layers", "diff_ids": diff_ids},
        });

        let contents = plain_contents(config.to_string(), &layers);
        let image = LayeredImage {
            id: digest_of(&contents.config),
            tags: vec![name.to_owned()],
            arch: "amd64".to_owned(),
            diff_ids,
        };
        Self {
            offer: ImageOffer::new(name, image),
            contents,
            layers,
        }
    }

    /// Returns an archive for an engine, without the first `skipped` layers.
    pub fn archive(&self, skipped: usize) -> Vec<u8> {
        let layers = self.layers[skipped..]
            .iter()
            .map(|layer| (blob_path(&digest_of(layer)), layer.clone()));
        let documents = self.contents.documents(&self.offer.name).into_iter();
        tar_of(layers.chain(documents.map(|(path, text)| (path, text.into_bytes()))))
    }
}

/// Describes an image with uncompressed layers.
pub(crate) fn plain_contents(config: String, layers: &[Vec<u8>]) -> ImageContents {
    let layers = layers.iter().map(|layer| LayerBlob {
        digest: digest_of(layer),
        size: layer.len() as u64,
        encoding: LayerEncoding::Plain,
    });
    ImageContents {
        config,
        layers: layers.collect(),
        ..ImageContents::default()
    }
}

fn tar_of(files: impl IntoIterator<Item = (String, Vec<u8>)>) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    for (path, bytes) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes.len() as u64);
        header.set_mode(0o644);
        archive
            .append_data(&mut header, path, bytes.as_slice())
            .expect("the path is relative");
    }
    archive.into_inner().expect("memory is writable")
}
