//! The names and digests of images.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::values::id::DeploymentName;

/// The digest that an image's tag resolved to at apply time. Every node runs exactly this image.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Digest {
    /// The digest of the image index in its registry, from which any node can pull it.
    Index(String),
    /// The Docker id of an image that is not known to be in any registry.
    Loaded(String),
}

impl Digest {
    /// Returns the digest as `sha256:…`.
    pub fn as_str(&self) -> &str {
        match self {
            Digest::Index(digest) | Digest::Loaded(digest) => digest,
        }
    }

    /// Returns the reference by which Docker finds `image` at this digest.
    pub fn reference(&self, image: &str) -> String {
        match self {
            Digest::Index(digest) => format!("{image}@{digest}"),
            Digest::Loaded(id) => id.clone(),
        }
    }
}

/// Returns the first 12 hex digits of a digest, for display.
pub fn short(digest: &str) -> &str {
    let hex = digest.split_once(':').map_or(digest, |(_, hex)| hex);
    hex.get(..12).unwrap_or(hex)
}

/// An image name from a manifest, with the digest that it resolved to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PinnedImage {
    /// The name as written in the manifest.
    #[serde(default)]
    pub image: String,
    /// The digest, or `None` if the image is not pinned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
}

/// Formats the image as `web:1@0123456789ab`, without its registry and namespace.
impl fmt::Display for PinnedImage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.image.rsplit('/').next().unwrap_or_default();
        let (name, own) = match name.split_once('@') {
            Some((name, digest)) => (name, Some(digest)),
            None => (name, None),
        };
        match own.or(self.digest.as_deref()) {
            Some(digest) => write!(f, "{name}@{}", short(digest)),
            None => f.write_str(name),
        }
    }
}

/// An image reference, normalized to the short form that Docker lists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reference {
    /// The repository, such as `web` or `host:5000/team/web`.
    pub repository: String,
    /// `None` if the reference has only a digest.
    pub tag: Option<String>,
    /// The digest, as `sha256:…`.
    pub digest: Option<String>,
}

impl Reference {
    /// Parses a reference as Docker does. Without a tag or digest, the tag defaults to `latest`.
    pub fn parse(text: &str) -> Self {
        let (name, digest) = match text.split_once('@') {
            Some((name, digest)) => (name, Some(digest.to_owned())),
            None => (text, None),
        };
        let last = name.rfind('/').map_or(0, |slash| slash + 1);
        let (repository, tag) = match name[last..].find(':') {
            Some(colon) => (&name[..last + colon], Some(&name[last + colon + 1..])),
            None => (name, None),
        };
        let hub = ["docker.io/", "index.docker.io/"];
        let short = hub.iter().find_map(|hub| repository.strip_prefix(hub));
        let repository = short.unwrap_or(repository);
        let tag = tag.or(digest.is_none().then_some("latest"));
        Self {
            repository: repository
                .strip_prefix("library/")
                .unwrap_or(repository)
                .to_owned(),
            tag: tag.map(str::to_owned),
            digest,
        }
    }
}

/// Returns true if the name has a part that no registry or engine accepts, such as `..`.
pub fn is_malformed(image: &str) -> bool {
    image
        .split('/')
        .any(|part| part.is_empty() || part.starts_with(['.', '-', '_', ':']))
}

/// Returns the repository of an image if its name starts with a registry host.
pub fn repository_with_registry(image: &str) -> Option<String> {
    let (host, rest) = image.split_once('/')?;
    let is_host = host.contains(['.', ':']) || host == "localhost";

    // Keep the host as written, since `Reference` drops that of Docker Hub.
    let path = rest.split([':', '@']).next()?;
    is_host.then(|| format!("{host}/{path}"))
}

/// Returns the deployment of a name of the form `jaco/<deployment>/<service>:<tag>`.
pub fn built_for(image: &str) -> Option<DeploymentName> {
    let (deployment, rest) = image.strip_prefix("jaco/")?.split_once('/')?;
    let (service, tag) = rest.split_once(':')?;

    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    let is_word = |word: &str| (1..=128).contains(&word.len()) && word.bytes().all(is_plain);
    [deployment, service, tag]
        .into_iter()
        .all(is_word)
        .then(|| DeploymentName::new(deployment))
}

/// Returns the deployment that an image was built for, however its name is spelled.
pub fn image_owner(image: &str) -> Option<DeploymentName> {
    let repository = Reference::parse(image).repository;
    let (deployment, _) = repository.strip_prefix("jaco/")?.split_once('/')?;

    Some(DeploymentName::new(deployment))
}
