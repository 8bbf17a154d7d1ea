//! The parts of a pushed image, and the documents that make an engine load them.
//!
//! An archive for `docker load` can name any tag and refer to any layer of the engine. No archive
//! of a client therefore reaches an engine: the daemon writes its own from [`ImageContents`].

use std::collections::BTreeMap;

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::reference::{Reference, repository_with_registry};
use crate::error::{Error, ErrorCode};
use crate::hash::sha256_hex;

/// Maximum size of an image's configuration, manifest or index.
pub const MAX_DOCUMENT_BYTES: usize = 1 << 20;
/// Maximum size of a layer, compressed or not.
pub const MAX_LAYER_BYTES: u64 = 64 << 30;

const OCI_INDEX: &str = "application/vnd.oci.image.index.v1+json";
const OCI_MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const OCI_CONFIG: &str = "application/vnd.oci.image.config.v1+json";
const DOCKER_MANIFEST: &str = "application/vnd.docker.distribution.manifest.v2+json";
const DOCKER_CONFIG: &str = "application/vnd.docker.container.image.v1+json";

/// An image without the bytes of its layers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageContents {
    /// The configuration as JSON. Its digest is the image's ID in the classic store.
    pub config: String,
    /// The layers, starting with the base.
    pub layers: Vec<LayerBlob>,
    /// The manifest at the source. Its digest is the image's ID in the containerd store.
    pub manifest: Option<String>,
    /// The index that lists the manifest. If there is one, its digest is that ID instead.
    pub index: Option<String>,
}

/// A layer in the form in which it is sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayerBlob {
    pub digest: String,
    pub size: u64,
    pub encoding: LayerEncoding,
}

/// The compression of a layer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LayerEncoding {
    Plain,
    Gzip,
    Zstd,
}

impl LayerEncoding {
    /// Detects the compression from the first four bytes.
    pub fn detect(start: &[u8]) -> Self {
        match start {
            [0x1f, 0x8b, ..] => Self::Gzip,
            [0x28, 0xb5, 0x2f, 0xfd, ..] => Self::Zstd,
            _ => Self::Plain,
        }
    }

    /// Returns the media types of OCI and of Docker.
    fn media_types(self) -> [String; 2] {
        let (oci, docker) = match self {
            Self::Plain => ("", ""),
            Self::Gzip => ("+gzip", ".gzip"),
            Self::Zstd => ("+zstd", ".zstd"),
        };
        [
            format!("application/vnd.oci.image.layer.v1.tar{oci}"),
            format!("application/vnd.docker.image.rootfs.diff.tar{docker}"),
        ]
    }
}

impl ImageContents {
    /// Checks that these are the contents of an image with the layers `diff_ids`.
    ///
    /// # Errors
    ///
    /// `validation_failed`.
    pub fn check(&self, diff_ids: &[String]) -> Result<(), Error> {
        let mut documents = self
            .manifest
            .iter()
            .chain(&self.index)
            .chain([&self.config]);
        if documents.any(|document| document.len() > MAX_DOCUMENT_BYTES) {
            return Err(invalid_image("its configuration or manifest exceeds 1 MiB"));
        }

        if layers_of_config(&self.config)? != diff_ids || self.layers.len() != diff_ids.len() {
            return Err(invalid_image("its configuration lists other layers"));
        }

        for layer in &self.layers {
            if !is_digest(&layer.digest) {
                return Err(invalid_image("a layer has no SHA-256 digest"));
            }
            if layer.size > MAX_LAYER_BYTES {
                return Err(invalid_image("a layer exceeds 64 GiB"));
            }
        }
        Ok(())
    }

    /// Returns the files, by path, that follow the layers in an archive of the image `name`.
    ///
    /// The classic store reads `manifest.json`, and the containerd store reads `index.json`.
    pub fn documents(&self, name: &str) -> Vec<(String, String)> {
        let mut blobs = vec![self.config.clone()];
        match &self.manifest {
            Some(manifest) if self.is_described_by(manifest) => {
                blobs.push(manifest.clone());
                blobs.extend(self.index.clone());
            }
            _ => blobs.push(self.new_manifest()),
        }

        let Reference {
            repository, tag, ..
        } = Reference::parse(name);
        let tag = tag.unwrap_or_default();
        let registry = match repository_with_registry(&repository) {
            Some(_) => "",
            None if repository.contains('/') => "docker.io/",
            None => "docker.io/library/",
        };
        let mut root = describe_root(blobs.last().expect("a manifest was added"));
        root["annotations"] = json!({
            "io.containerd.image.name": format!("{registry}{repository}:{tag}"),
            "org.opencontainers.image.ref.name": tag,
        });

        let layers = self.layers.iter().map(|layer| blob_path(&layer.digest));
        let listing = json!([{
            "Config": blob_path(&digest_of(&self.config)),
            "RepoTags": [format!("{repository}:{tag}")],
            "Layers": layers.collect::<Vec<_>>(),
        }]);
        let entry_points = [
            ("oci-layout", json!({"imageLayoutVersion": "1.0.0"})),
            (
                "index.json",
                json!({"schemaVersion": 2, "manifests": [root]}),
            ),
            ("manifest.json", listing),
        ];

        blobs
            .into_iter()
            .map(|blob| (blob_path(&digest_of(&blob)), blob))
            .chain(entry_points.map(|(path, json)| (path.to_owned(), json.to_string())))
            .collect()
    }

    /// Returns true if a manifest refers to this configuration, these layers and nothing else.
    pub fn is_described_by(&self, manifest: &str) -> bool {
        let Ok(manifest) = serde_json::from_str::<OciManifest>(manifest) else {
            return false;
        };

        let config = &manifest.config;
        let media_type = manifest.media_type.as_deref().unwrap_or(OCI_MANIFEST);
        let is_same = |(listed, layer): (&OciDescriptor, &LayerBlob)| {
            listed.refers_to(&layer.digest, layer.size)
                && layer.encoding.media_types().contains(&listed.media_type)
        };

        manifest.schema_version == 2
            && [OCI_MANIFEST, DOCKER_MANIFEST].contains(&media_type)
            && are_harmless(&manifest.annotations)
            && [OCI_CONFIG, DOCKER_CONFIG].contains(&config.media_type.as_str())
            && config.refers_to(&digest_of(&self.config), self.config.len() as u64)
            && manifest.layers.len() == self.layers.len()
            && manifest.layers.iter().zip(&self.layers).all(is_same)
    }

    fn new_manifest(&self) -> String {
        let layers = self.layers.iter().map(|layer| {
            let [media_type, _] = layer.encoding.media_types();
            json!({"mediaType": media_type, "digest": layer.digest, "size": layer.size})
        });
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": OCI_MANIFEST,
            "config": describe(OCI_CONFIG, &self.config),
            "layers": layers.collect::<Vec<_>>(),
        });
        manifest.to_string()
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct OciManifest {
    schema_version: u32,
    media_type: Option<String>,
    config: OciDescriptor,
    layers: Vec<OciDescriptor>,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct OciDescriptor {
    media_type: String,
    digest: String,
    size: u64,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
}

impl OciDescriptor {
    fn refers_to(&self, digest: &str, size: u64) -> bool {
        self.digest == digest && self.size == size && are_harmless(&self.annotations)
    }
}

/// Returns false for annotations that containerd passes to its snapshotter as instructions.
fn are_harmless(annotations: &BTreeMap<String, String>) -> bool {
    !annotations
        .keys()
        .any(|key| key.starts_with("containerd.io/snapshot"))
}

#[derive(Deserialize)]
struct OciConfig {
    rootfs: OciRootFs,
    #[serde(flatten)]
    others: BTreeMap<String, IgnoredAny>,
}

#[derive(Deserialize)]
struct OciRootFs {
    diff_ids: Option<Vec<String>>,
    #[serde(flatten)]
    others: BTreeMap<String, IgnoredAny>,
}

/// Returns the digests of the uncompressed layers that an image's configuration lists.
///
/// # Errors
///
/// `validation_failed` if it is malformed, or if an engine could read another list from it.
pub fn layers_of_config(config: &str) -> Result<Vec<String>, Error> {
    let config: OciConfig = serde_json::from_str(config)
        .map_err(|error| invalid_image(&format!("its configuration is malformed: {error}")))?;

    // Docker ignores the case of keys, by the rules of Unicode.
    let mut others = config.others.keys().chain(config.rootfs.others.keys());
    if others.any(|key| ["ROOTFS", "DIFF_IDS"].contains(&key.to_uppercase().as_str())) {
        return Err(invalid_image("its configuration lists its layers twice"));
    }

    Ok(config.rootfs.diff_ids.unwrap_or_default())
}

/// Returns the digest of a blob, as `sha256:…`.
pub fn digest_of(blob: impl AsRef<[u8]>) -> String {
    format!("sha256:{}", sha256_hex(blob.as_ref()))
}

/// Returns the path of a blob in an archive.
pub fn blob_path(digest: &str) -> String {
    format!("blobs/{}", digest.replace(':', "/"))
}

/// Returns the error for an image that cannot be pushed.
pub fn invalid_image(reason: &str) -> Error {
    let message = format!("cannot push the image: {reason}");
    Error::new(ErrorCode::ValidationFailed, message).with("field", "image")
}

pub(super) fn is_digest(text: &str) -> bool {
    let is_hex = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    text.strip_prefix("sha256:")
        .is_some_and(|hex| hex.len() == 64 && hex.bytes().all(is_hex))
}

fn describe(media_type: &str, blob: &str) -> Value {
    json!({"mediaType": media_type, "digest": digest_of(blob), "size": blob.len()})
}

/// Describes a manifest or an index, which need not state its own media type.
fn describe_root(blob: &str) -> Value {
    let root: Value = serde_json::from_str(blob).unwrap_or_default();
    let implied = if root["manifests"].is_array() {
        OCI_INDEX
    } else {
        OCI_MANIFEST
    };
    describe(root["mediaType"].as_str().unwrap_or(implied), blob)
}
