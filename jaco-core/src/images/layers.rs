//! Decides which layers of a pushed image each node receives. See `docs/concepts/images.md`.
//!
//! An engine identifies a layer together with all layers below it. A node that has an image with
//! the layers `a b c` therefore lacks `x c` of the image `a b x c`.
//!
//! Invariant (`tests/images/layers.rs`): a layer is left out only if the node has it in an image of
//! the caller's [`PushScope`]. Otherwise, a digest would be enough to obtain a layer.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::contents::{ImageContents, invalid_image, is_digest};
use super::reference::{Reference, built_for};
use crate::access::{Caller, Role};
use crate::cluster::ClusterState;
use crate::error::Error;
use crate::id::{DeploymentName, NodeName};

/// Maximum number of layers of an image.
const MAX_LAYERS: usize = 256;
/// Maximum length of an image's name with its tag.
const MAX_NAME: usize = 384;

/// An image in an engine, with its layers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayeredImage {
    pub id: String,
    pub tags: Vec<String>,
    pub arch: String,
    /// The digests of the uncompressed layers, starting with the base.
    pub diff_ids: Vec<String>,
}

impl LayeredImage {
    /// Returns true if `name` is one of the image's tags, in any spelling.
    pub fn has_tag(&self, name: &str) -> bool {
        let wanted = Reference::parse(name);
        self.tags.iter().any(|tag| Reference::parse(tag) == wanted)
    }
}

/// Returns true if one of the tags starts with `prefix`. An empty prefix needs no tag.
pub fn has_prefix(tags: &[String], prefix: &str) -> bool {
    prefix.is_empty() || tags.iter().any(|tag| tag.starts_with(prefix))
}

/// An image that a client is about to push.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageOffer {
    /// The only name that the image gets on the nodes.
    pub name: String,
    pub image: LayeredImage,
    /// The nodes to push to. Empty means all nodes.
    pub to: BTreeSet<NodeName>,
    /// True to send every layer, after an engine has failed to reuse some.
    pub all_layers: bool,
}

/// The first message of a push.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayerPush {
    pub offer: ImageOffer,
    /// The number of base layers that the source leaves out.
    pub skipped: usize,
    pub source: LayerSource,
}

/// The origin of the layers of a push.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LayerSource {
    /// The client sends them in order. No chunk spans two layers.
    Client(ImageContents),
    /// This node has the image under the same name.
    Node(NodeName),
}

/// The images whose layers and cached chunks a push can reuse.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PushScope {
    All,
    /// The images that were built for this deployment.
    Deployment(DeploymentName),
}

impl PushScope {
    /// Checks that the caller may give an image this name, and returns the scope.
    ///
    /// # Errors
    ///
    /// `permission_denied`; `validation_failed` if a member is too old for a deployment's token.
    pub fn of(state: &ClusterState, caller: &Caller, name: &str) -> Result<Self, Error> {
        let Err(denied) = caller.require(state, Role::Admin, None) else {
            return Ok(Self::All);
        };

        let deployment = built_for(name).ok_or(denied)?;
        caller.require(state, Role::Deploy, Some(&deployment))?;
        Ok(Self::Deployment(deployment))
    }

    /// Returns the start of the tags in this scope.
    pub fn prefix(&self) -> String {
        match self {
            Self::All => String::new(),
            Self::Deployment(deployment) => format!("jaco/{deployment}/"),
        }
    }

    /// Returns the part of the contents that engines may see. An index can refer to any manifest
    /// in the engine, so only admins keep theirs.
    pub fn admit(&self, contents: ImageContents) -> ImageContents {
        ImageContents {
            index: contents.index.filter(|_| *self == Self::All),
            ..contents
        }
    }
}

impl ImageOffer {
    /// Creates an offer to all nodes.
    pub fn new(name: &str, image: LayeredImage) -> Self {
        Self {
            name: name.to_owned(),
            image,
            ..Self::default()
        }
    }

    /// Returns the name as engines list it: `<repository>:<tag>`.
    pub fn tag(&self) -> String {
        let name = Reference::parse(&self.name);
        format!("{}:{}", name.repository, name.tag.unwrap_or_default())
    }

    /// Validates the offer, and returns the nodes that it is for.
    ///
    /// # Errors
    ///
    /// `validation_failed`, `node_not_found`.
    pub fn targets(&self, state: &ClusterState) -> Result<Vec<NodeName>, Error> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-/:[]".contains(&byte);
        if !(1..=MAX_NAME).contains(&self.name.len()) || !self.name.bytes().all(is_plain) {
            return Err(invalid_image("its name must be <repository>:<tag>"));
        }

        let count = self.image.diff_ids.len();
        if count > MAX_LAYERS {
            let reason = format!("it can have at most {MAX_LAYERS} layers, got {count}");
            return Err(invalid_image(&reason));
        }

        let mut digests = self.image.diff_ids.iter().chain([&self.image.id]);
        if !digests.all(|digest| is_digest(digest)) {
            return Err(invalid_image("its ID and layers must be SHA-256 digests"));
        }

        for name in &self.to {
            state.node(name)?;
        }
        let is_wanted = |name: &&NodeName| self.to.is_empty() || self.to.contains(*name);
        Ok(state.nodes.keys().filter(is_wanted).cloned().collect())
    }

    /// Returns true if `held` has the offer's name and layers. Its ID depends on the image store.
    pub fn is_loaded_as(&self, held: &LayeredImage) -> bool {
        held.has_tag(&self.name) && held.diff_ids == self.image.diff_ids
    }

    /// Returns the number of base layers that a node with these images does not need.
    pub(crate) fn reusable_layers(&self, scope: &PushScope, held: &[LayeredImage]) -> usize {
        if self.all_layers {
            return 0;
        }

        let prefix = scope.prefix();
        let shared = |other: &LayeredImage| {
            let pairs = other.diff_ids.iter().zip(&self.image.diff_ids);
            pairs.take_while(|(theirs, ours)| theirs == ours).count()
        };
        let in_scope = held.iter().filter(|image| has_prefix(&image.tags, &prefix));
        in_scope.map(shared).max().unwrap_or(0)
    }
}

/// The images that each node has reported, or the reason why it has not.
pub type ImagesByNode = BTreeMap<NodeName, Result<Vec<LayeredImage>, String>>;
