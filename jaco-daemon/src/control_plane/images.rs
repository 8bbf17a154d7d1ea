//! Resolves image tags to digests during an apply, and lists and pushes images across nodes. See
//! `docs/concepts/images.md`.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::{join, join_all};
use jaco_core::access::{Caller, Role};
use jaco_core::cluster::ClusterState;
use jaco_core::deployments::postgres;
use jaco_core::deployments::view::engine_features;
use jaco_core::error::Error;
use jaco_core::images::digests::{self, DigestLookup, DigestSource};
use jaco_core::images::layers::PushScope;
use jaco_core::images::push::{self, PushedImage};
use jaco_core::images::view::image::{ImageList, ImagePush};
use jaco_core::manifest::spec::DeploymentSpec;
use jaco_core::notice::Notice;
use jaco_core::ports::control_plane::Parts;

use super::LocalControlPlane;
use super::active_member::ActiveMember;
use crate::services::image_feeds::ImageFeeds;

impl LocalControlPlane {
    /// Pins each image to a digest. Returns notices, and an error if an image cannot be found
    /// anywhere. Registries are queried only if the caller has the right to deploy.
    pub(super) async fn pin(
        &self,
        caller: &Caller,
        state: &ClusterState,
        spec: &mut DeploymentSpec,
        pull: bool,
    ) -> (Vec<Notice>, Result<(), Error>) {
        let old = state
            .deployments
            .get(&spec.name)
            .filter(|old| !old.deleting)
            .map(AsRef::as_ref);
        let may_ask = caller.require(state, Role::Deploy, Some(&spec.name));
        let mut pushed = Ok(());
        let answers = match (self.membership(), may_ask) {
            (Some(membership), Ok(())) => {
                if !pull {
                    let images = digests::pushed_again(state, spec).into_iter();
                    let questions = images.map(|image| (image, DigestSource::Nodes)).collect();
                    let answers = self.look_up_digests(&membership, questions).await;
                    pushed = digests::pin_pushed(spec, &answers);
                }

                let questions = digests::images_to_look_up(old, spec, pull);
                self.look_up_digests(&membership, questions).await
            }
            _ => BTreeMap::new(),
        };

        let missing = digests::missing(old, spec, pull, &answers);
        let mut notices = digests::pin(old, spec, pull, &answers);
        postgres::add_conversions(state, spec);
        notices.extend(engine_features::notices(state, spec));
        (notices, missing.map_or(pushed, Err))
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

    /// Streams a complete archive to all nodes that do not have its image.
    pub(super) async fn push(
        &self,
        image: PushedImage,
        parts: Box<dyn Parts>,
    ) -> Result<ImagePush, Error> {
        let membership = self.require_member()?;
        let mut archive = membership.uploads.assemble(PushScope::All, parts);
        let existing = membership.all_images(false).await;
        let state = membership.consensus.snapshot();
        let plan = push::plan(&state, &existing, &image)?;

        let mut nodes = BTreeMap::new();
        let mut loading = Vec::new();
        for (name, outcome) in plan {
            match outcome {
                Some(outcome) => drop(nodes.insert(name, outcome)),
                None => loading.push(name),
            }
        }

        let (mut feeds, loads) =
            ImageFeeds::open(|node| membership.node(node), &image.name, loading);
        let feed = async move {
            while !feeds.is_empty()
                && let Some(chunk) = archive.next().await
            {
                feeds.send(chunk.map(Arc::new), |_| true).await;
            }
        };
        let ((), loaded) = join(feed, loads).await;

        nodes.extend(loaded);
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
