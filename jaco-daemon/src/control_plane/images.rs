//! Resolves image tags to digests during an apply, and lists and pushes images across nodes. See
//! `docs/concepts/images.md`.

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

use super::LocalControlPlane;
use super::active_member::ActiveMember;

/// Number of image chunks buffered for each node.
const BUFFERED_CHUNKS: usize = 4;

/// One node's view of an archive that is sent to several nodes.
struct SharedChunks(mpsc::Receiver<Result<Arc<Vec<u8>>, String>>);

#[async_trait]
impl Archive for SharedChunks {
    async fn next(&mut self) -> Option<Result<Vec<u8>, String>> {
        Some(self.0.recv().await?.map(Arc::unwrap_or_clone))
    }
}

impl LocalControlPlane {
    /// Pins each image to a digest. Returns notices, and an error if an image cannot be found
    /// anywhere. Registries are queried only if the caller has the right to deploy.
    pub(super) async fn pin(
        &self,
        caller: &Caller,
        state: &ClusterState,
        spec: &mut DeploymentSpec,
        pull: bool,
    ) -> (Vec<String>, Result<(), Error>) {
        let old = state
            .deployments
            .get(&spec.name)
            .filter(|old| !old.deleting)
            .map(AsRef::as_ref);
        let may_ask = caller.require(state, Role::Deploy, Some(&spec.name));
        let answers = match (self.membership(), may_ask) {
            (Some(membership), Ok(())) => {
                let questions = digests::images_to_look_up(old, spec, pull);
                self.look_up_digests(&membership, questions).await
            }
            _ => BTreeMap::new(),
        };

        let missing = digests::missing(old, spec, pull, &answers);
        let mut notices = digests::pin(old, spec, pull, &answers);
        notices.extend(engine_features::notices(state, spec));
        (notices, missing.map_or(Ok(()), Err))
    }

    /// Looks up digests in the registries, and falls back to the images on the nodes.
    async fn look_up_digests(
        &self,
        membership: &ActiveMember,
        questions: BTreeMap<String, DigestSource>,
    ) -> BTreeMap<String, DigestLookup> {
        let images = &membership.images;
        let asked = questions.into_iter().map(|(image, source)| async move {
            let registry = match source {
                DigestSource::Nodes => Err("pull_policy is never".to_owned()),
                DigestSource::Registry => {
                    let digest = images.registry_digest(&image).await;
                    digest.map_err(|error| error.to_string())
                }
            };
            (image, registry)
        });
        let lookups = join_all(asked).await;

        let rows = if lookups.iter().any(|(_, registry)| registry.is_err()) {
            membership.all_images(false).await.images
        } else {
            Vec::new()
        };

        let answer = |(image, registry): (String, Result<String, String>)| {
            let called = rows.iter().filter(|row| row.image.has_name(&image));
            let nodes = called
                .map(|row| (row.node.clone(), row.image.clone()))
                .collect();
            (image, DigestLookup { registry, nodes })
        };
        lookups.into_iter().map(answer).collect()
    }

    /// Streams an image concurrently to all nodes that do not have it, at the pace of the slowest.
    pub(super) async fn push(
        &self,
        image: PushedImage,
        parts: Box<dyn Parts>,
    ) -> Result<ImagePush, Error> {
        let membership = self.require_member()?;
        let mut archive = membership.uploads.assemble(parts);
        let existing = membership.all_images(false).await;
        let state = membership.consensus.snapshot();
        let plan = push::plan(&state, &existing, &image)?;

        let mut nodes = BTreeMap::new();
        let mut loading = Vec::new();
        let mut feeds = Vec::new();
        let mut loads = Vec::new();
        for (name, outcome) in plan {
            if let Some(outcome) = outcome {
                nodes.insert(name, outcome);
                continue;
            }

            let (feed, chunks) = mpsc::channel(BUFFERED_CHUNKS);
            feeds.push(feed);
            let node = membership.node(&name);
            let image = image.name.clone();
            loads.push(async move {
                node?
                    .load_image(&image, Box::new(SharedChunks(chunks)))
                    .await
            });
            loading.push(name);
        }

        let feed = async move {
            while !feeds.is_empty()
                && let Some(chunk) = archive.next().await
            {
                let chunk = chunk.map(Arc::new);
                let mut open = Vec::new();
                for feed in feeds {
                    // A node that stops reading has failed, and its load call reports the error.
                    if feed.send(chunk.clone()).await.is_ok() {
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
        Ok(ImagePush {
            image: image.name,
            nodes,
        })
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
