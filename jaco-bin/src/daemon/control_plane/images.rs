//! What the tags of images stand for at an apply (spec 06, Digests), and the images of all nodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use futures::future::{join, join_all};
use jaco_core::access::{Caller, Role};
use jaco_core::cluster::ClusterState;
use jaco_core::error::Error;
use jaco_core::images::digests::{self, DigestLookup, DigestSource};
use jaco_core::images::push::{self, PushedImage};
use jaco_core::manifest::spec::DeploymentSpec;
use jaco_core::ports::NodeError;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::control_plane::Parts;
use jaco_core::view::engine_features;
use jaco_core::view::image::{ImageList, ImagePush, PushOutcome};
use tokio::sync::mpsc;

use super::Daemon;
use super::active_member::ActiveMember;

/// Pieces of an image that wait for a slow engine.
const BUFFERED_PIECES: usize = 4;

/// One node's share of an archive that all of them get.
struct SharedChunks(mpsc::Receiver<Result<Arc<Vec<u8>>, String>>);

#[async_trait]
impl Archive for SharedChunks {
    async fn next(&mut self) -> Option<Result<Vec<u8>, String>> {
        Some(self.0.recv().await?.map(Arc::unwrap_or_clone))
    }
}

impl Daemon {
    /// Pins each image to a digest. Returns notices, and an error if an image exists nowhere. A
    /// caller who may not deploy must not send the engine to a registry.
    pub(super) async fn pin(
        &self,
        caller: &Caller,
        state: &ClusterState,
        spec: &mut DeploymentSpec,
        pull: bool,
    ) -> (Vec<String>, Result<(), Error>) {
        let old = state.deployments.get(&spec.name);
        let old = old.filter(|old| !old.deleting).map(AsRef::as_ref);
        let may_ask = caller.require(state, Role::Deploy, Some(&spec.name));
        let answers = match (self.membership(), may_ask) {
            (Some(membership), Ok(())) => {
                let questions = digests::questions(old, spec, pull);
                self.ask(&membership, questions).await
            }
            _ => BTreeMap::new(),
        };
        let missing = digests::missing(old, spec, pull, &answers);
        let mut notices = digests::pin(old, spec, pull, &answers);
        notices.extend(engine_features::notices(state, spec));
        (notices, missing.map_or(Ok(()), Err))
    }

    /// Asks the registries, and for what they do not say the nodes.
    async fn ask(
        &self,
        membership: &ActiveMember,
        questions: BTreeMap<String, DigestSource>,
    ) -> BTreeMap<String, DigestLookup> {
        let images = &membership.images;
        let asked = questions.into_iter().map(|(image, whom)| async move {
            let registry = match whom {
                DigestSource::Nodes => Err("pull_policy is never".to_owned()),
                DigestSource::Registry => {
                    let digest = images.registry_digest(&image).await;
                    digest.map_err(|error| error.to_string())
                }
            };
            (image, registry)
        });
        let told = join_all(asked).await;
        let rows = if told.iter().any(|(_, registry)| registry.is_err()) {
            membership.all_images(false).await.images
        } else {
            Vec::new()
        };
        let answer = |(image, registry): (String, Result<String, String>)| {
            let called = rows.iter().filter(|row| row.image.is_called(&image));
            let nodes = called.map(|row| (row.node.clone(), row.image.clone()));
            let nodes = nodes.collect();
            (image, DigestLookup { registry, nodes })
        };
        told.into_iter().map(answer).collect()
    }

    /// Gives an image to the nodes that lack it, all at once, as fast as the slowest takes it.
    pub(super) async fn push(
        &self,
        image: PushedImage,
        parts: Box<dyn Parts>,
    ) -> Result<ImagePush, Error> {
        let membership = self.member_or_refuse()?;
        let mut archive = membership.uploads.assemble(parts);
        let there = membership.all_images(false).await;
        let state = membership.consensus.snapshot();
        let plan = push::plan(&state, &there, &image)?;
        let mut nodes = BTreeMap::new();
        let (mut loading, mut feeds, mut loads) = (Vec::new(), Vec::new(), Vec::new());
        for (name, outcome) in plan {
            if let Some(outcome) = outcome {
                nodes.insert(name, outcome);
                continue;
            }
            let (feed, pieces) = mpsc::channel(BUFFERED_PIECES);
            feeds.push(feed);
            let (node, image) = (membership.node(&name), image.name.clone());
            loads.push(async move {
                node?
                    .load_image(&image, Box::new(SharedChunks(pieces)))
                    .await
            });
            loading.push(name);
        }
        let feed = async move {
            while !feeds.is_empty()
                && let Some(piece) = archive.next().await
            {
                let piece = piece.map(Arc::new);
                let mut open = Vec::new();
                for feed in feeds {
                    // Who takes nothing more has failed, and says why itself.
                    if feed.send(piece.clone()).await.is_ok() {
                        open.push(feed);
                    }
                }
                feeds = open;
            }
        };
        let ((), loaded) = join(feed, join_all(loads)).await;
        let outcome = |loaded: Result<(), NodeError>| match loaded {
            Ok(()) => PushOutcome::Loaded,
            Err(reason) => PushOutcome::Failed(reason.to_string()),
        };
        nodes.extend(loading.into_iter().zip(loaded.into_iter().map(outcome)));
        let image = image.name;
        Ok(ImagePush { image, nodes })
    }
}

impl ActiveMember {
    /// Lists the images on every node. With `prune`, removes the unused ones and lists only those.
    pub(super) async fn all_images(&self, prune: bool) -> ImageList {
        let state = self.member.state();
        let requests = state
            .nodes
            .keys()
            .map(|name| async { self.node(name)?.images(prune).await });
        let mut list = ImageList::default();
        for (node, rows) in state.nodes.keys().zip(join_all(requests).await) {
            match rows {
                Ok(rows) => list.images.extend(rows),
                Err(error) => drop(list.silent.insert(node.clone(), error.to_string())),
            }
        }
        list
    }
}
