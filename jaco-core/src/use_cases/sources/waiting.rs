//! Waits for the image that CI pushes, without using up the registry's quota.

use std::collections::BTreeSet;

use super::attempt::{CommitAttempt, SourceAccess};
use crate::cluster::commit_log::CommitStage;
use crate::cluster::registry_logins::RegistryFault;
use crate::cluster::sources::SourceFailure;
use crate::cluster::{ClusterState, Command};
use crate::error::Error;
use crate::id::short_id;
use crate::images::Reference;
use crate::manifest::spec::DeploymentSpec;
use crate::use_cases::offload::Offload;

/// Returns true if the head still waits for the same reason. It needs no download then, and no
/// lookup of its other images.
pub(super) async fn continues(access: &SourceAccess<'_, impl Offload>, head: &str) -> bool {
    let Some((fault, images)) = access.poll.awaited_images(head) else {
        return false;
    };
    let lookups = access
        .plane
        .registry_digests(images.clone())
        .await
        .unwrap_or_default();
    let on_nodes = access.plane.images(false).await.unwrap_or_default().images;

    images.iter().all(|image| {
        matches!(lookups.get(image), Some(Err(error)) if RegistryFault::of(error) == fault)
            && !on_nodes.iter().any(|row| row.image.has_name(image))
    })
}

/// Records why the head waits for `image`, or applies an earlier commit that has its own.
pub(super) async fn begin(
    head: &CommitAttempt<'_, impl Offload>,
    image: String,
) -> Result<Option<Command>, Error> {
    let access = head.access;
    let mut images = BTreeSet::from([image.clone()]);
    let mut lookups = access
        .plane
        .registry_digests(images.clone())
        .await
        .unwrap_or_default();
    let error = lookups.remove(&image).and_then(Result::err);
    let fault = error
        .as_deref()
        .map_or(RegistryFault::Missing, RegistryFault::of);

    if fault == RegistryFault::Missing && apply_earlier(access, &image, &mut images).await.is_some()
    {
        return Ok(None);
    }
    head.reach(CommitStage::AwaitsImage { fault, images })
        .await?;

    let mut reason = format!(
        "commit {} waits for the image {image:.200}",
        short_id(head.files.id())
    );
    if let Some(error) = error.filter(|_| fault != RegistryFault::Missing) {
        reason += &format!(": {error:.500}");
    }
    Ok(access.poll.report(Err(SourceFailure::AwaitsImage(reason))))
}

/// Applies the newest commit that has a new version of `image`, since CI may skip the head. Adds
/// the images that later ones wait for to `awaited`.
async fn apply_earlier(
    access: &SourceAccess<'_, impl Offload>,
    image: &str,
    awaited: &mut BTreeSet<String>,
) -> Option<()> {
    let record = access.poll.record();
    let known = record.commit.as_ref().filter(|_| !record.is_forced)?;
    let earlier = access
        .git
        .fetch_between(&record.source, access.credential.as_deref(), known);
    let repository = Reference::parse(image).repository;

    for files in earlier.await.ok()? {
        let attempt = CommitAttempt::begin(access, files.into())
            .await
            .ok()
            .filter(|attempt| !attempt.needs_build())?;
        let pending = attempt.pending().await.ok()??;
        if let Some(missing) = missing_image(&attempt.state, &pending.spec) {
            awaited.insert(missing);
            continue;
        }

        // Without such an image, the commit is only a step on the way to the head.
        let running = attempt.state.deployments.get(&pending.spec.name)?.spec();
        let is_release = pending.spec.services.values().any(|service| {
            let own = &service.container.image;
            Reference::parse(own).repository == repository
                && running.service_with_image(own).is_none()
        });
        if !is_release || !pending.plan.warnings.is_empty() {
            return None;
        }

        access.list(&*attempt.files, false).await.ok()?;
        let applied = access
            .plane
            .deploy(&attempt.caller, pending.bundle, pending.options);
        return applied.await.ok().map(drop);
    }
    None
}

/// Returns a new image whose tag did not resolve. A commit usually arrives before its image.
pub(super) fn missing_image(state: &ClusterState, spec: &DeploymentSpec) -> Option<String> {
    let current = state.deployments.get(&spec.name);
    let known = current
        .map(|current| unpinned(current.spec()))
        .unwrap_or_default();

    unpinned(spec)
        .into_iter()
        .find(|image| !known.contains(image))
}

fn unpinned(spec: &DeploymentSpec) -> Vec<String> {
    let images = spec.services.values().flat_map(|service| {
        let steps = service.pre_start.iter();
        let own = (
            service.container.image.clone(),
            service.container.digest.clone(),
        );
        steps
            .filter_map(|step| Some((step.image.clone()?, step.digest.clone())))
            .chain([own])
    });

    images
        .filter(|(image, digest)| digest.is_none() && !image.contains('@'))
        .map(|(image, _)| image)
        .collect()
}
