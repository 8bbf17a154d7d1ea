//! Image references, digest pinning ([`digests`]), garbage collection ([`pruning`]), pushing images
//! directly to nodes ([`push`]) and registry credentials ([`registries`]).

pub mod digests;
pub mod pruning;
pub mod push;
pub mod registries;

use std::fmt;

use serde::{Deserialize, Serialize};

/// The digest that an image's tag resolved to at apply time. Every node runs exactly this image.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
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
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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

/// An image in a node's Docker engine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalImage {
    /// The image id, as `sha256:…`.
    pub id: String,
    /// The tags, each as `<repository>:<tag>`.
    pub tags: Vec<String>,
    /// The digests, each as `<repository>@<digest>`. An image that was not pulled may list its own
    /// id under each of its names.
    pub digests: Vec<String>,
    /// The size in bytes, including layers shared with other images.
    pub size: u64,
    /// The names of all containers created from the image, in any state.
    pub used_by: Vec<String>,
}

impl LocalImage {
    /// Returns true if Docker resolves `name` to this image.
    pub fn has_name(&self, name: &str) -> bool {
        if name == self.id {
            return true;
        }
        let wanted = Reference::parse(name);
        let named = |name: &String| Reference::parse(name);
        match &wanted.digest {
            Some(_) => {
                self.digests.iter().map(named).any(|own| {
                    (&own.repository, &own.digest) == (&wanted.repository, &wanted.digest)
                })
            }
            None => self.tags.iter().map(named).any(|own| own == wanted),
        }
    }

    /// Returns the image's digests in the repository of `name`.
    fn indexes(&self, name: &str) -> Vec<String> {
        let repository = Reference::parse(name).repository;
        let own = self.digests.iter().map(|name| Reference::parse(name));
        let same = own.filter(|own| own.repository == repository);
        same.filter_map(|own| own.digest).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_are_parsed_like_docker() {
        let read = |text| {
            let read = Reference::parse(text);
            let tag = read.tag.map(|tag| format!(":{tag}")).unwrap_or_default();
            let digest = read.digest.map(|digest| format!("@{digest}"));
            format!("{}{tag}{}", read.repository, digest.unwrap_or_default())
        };
        assert_eq!(read("web"), "web:latest");
        assert_eq!(read("docker.io/library/web:1"), "web:1");
        assert_eq!(read("docker.io/team/web"), "team/web:latest");
        assert_eq!(read("host:5000/web"), "host:5000/web:latest");
        assert_eq!(
            read("host:5000/web:1@sha256:00"),
            "host:5000/web:1@sha256:00"
        );
        assert_eq!(read("web@sha256:00"), "web@sha256:00");
    }

    #[test]
    fn image_is_displayed_as_tag_and_short_digest() {
        let shown = |image: &str, digest: Option<&str>| {
            let (image, digest) = (image.to_owned(), digest.map(str::to_owned));
            PinnedImage { image, digest }.to_string()
        };
        let digest = "sha256:0123456789abcdef";
        assert_eq!(shown("host:5000/web:1", Some(digest)), "web:1@0123456789ab");
        assert_eq!(shown("web:1", None), "web:1");
        assert_eq!(shown(&format!("a/web@{digest}"), None), "web@0123456789ab");
    }
}
