//! Image references, digest pinning ([`digests`]), garbage collection ([`pruning`]), pushing images
//! directly to nodes ([`push`]) and registry credentials.
//!
//! | modules | subject |
//! |---|---|
//! | `layers`, `contents` | the layers that a node lacks, and what its engine loads |
//! | `building`, `build_inputs` | builds on a node, and when a build keeps the running image |
//! | `copies` | the nodes that keep an image |

pub mod bases;
pub mod build_inputs;
pub mod building;
pub mod contents;
pub mod copies;
pub(crate) mod decide;
pub mod digests;
pub mod dockerignore;
pub mod layers;
pub mod pruning;
pub mod push;
pub mod view;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use jaco_manifest::values::image_reference as reference;
pub use reference::{Digest, PinnedImage, Reference, short};

/// An image in a node's Docker engine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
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
