//! Pins the images of a deployment to digests when it is applied. See `docs/concepts/images.md`.
//!
//! Invariants (`tests/images/digests_props.rs`): reapplying the same manifests keeps digests and
//! hashes, even if the tags have moved, until a new lookup is requested or the image is pushed;
//! services that look up the same image get the same digest.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::reference::{Reference, image_owner, is_malformed};
use super::{Digest, LocalImage, short};
use crate::cluster::ClusterState;
use crate::cluster::audit::EventType;
use crate::cluster::deployment::{Deployment, Revision};
use crate::cluster::registry_logins::RegistryFault;
use crate::error::{Error, ErrorCode};
use crate::hash::unhex;
use crate::id::{NodeName, ServiceName};
use crate::manifest::Bundle;
use crate::manifest::spec::{DeploymentSpec, PullPolicy, ServiceSpec};
use crate::notice::Notice;
use crate::time::Timestamp;

/// The result of looking up an image by name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DigestLookup {
    /// The digest of the image index, or the registry's error.
    pub registry: Result<String, String>,
    /// The image that each node has under that name.
    pub nodes: BTreeMap<NodeName, LocalImage>,
}

/// The place to look up an image's digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DigestSource {
    /// Only the nodes, because the image is never pulled.
    Nodes,
    /// The registry first, then the nodes.
    Registry,
}

/// Returns the images to look up before `new` replaces `old`. `pull` forces a lookup of all.
pub fn images_to_look_up(
    old: Option<&Deployment>,
    new: &DeploymentSpec,
    pull: bool,
) -> BTreeMap<String, DigestSource> {
    let mut questions = BTreeMap::new();
    for (name, service) in &new.services {
        if choose(old, name, service, pull) == Choice::Ask {
            let source = match service.pull_policy {
                PullPolicy::Never => DigestSource::Nodes,
                PullPolicy::Always | PullPolicy::Missing => DigestSource::Registry,
            };
            let image = service.container.image.clone();
            let asked = questions.entry(image).or_insert(source);
            *asked = source.max(*asked);
        }
    }

    for image in step_images(new) {
        if pull || step_digest(old, &image).is_none() {
            questions.insert(image, DigestSource::Registry);
        }
    }

    questions
}

/// Pins the images of `new` using the results of its [`images_to_look_up`]. Returns notices for the
/// operator about images that remain tags or keep their previous digest.
pub fn pin(
    old: Option<&Deployment>,
    new: &mut DeploymentSpec,
    pull: bool,
    answers: &BTreeMap<String, DigestLookup>,
) -> Vec<Notice> {
    let mut notices = Vec::new();
    for (name, service) in &mut new.services {
        let (digest, notice) = match choose(old, name, service, pull) {
            Choice::Own => continue,
            Choice::Keep(Some(digest)) => (Some(digest), None),
            Choice::Keep(None) => (None, Some("containers use the tag".to_owned())),
            Choice::Ask => {
                let image = &service.container.image;
                let before = before(old, name, image);
                match answers.get(image) {
                    Some(answer) => choose_digest(image, answer, before),
                    None => (before, Some("no registry was queried".to_owned())),
                }
            }
        };
        if let Some(reason) = notice {
            let image = &service.container.image;
            let what = match &digest {
                Some(digest) => format!("stays at {}", short(digest.as_str())),
                None => "is not pinned, so nodes may run different images".to_owned(),
            };
            notices.push(Notice::TagUnresolved {
                name: name.clone(),
                image: image.to_string(),
                outcome: what,
                reason,
            });
        }
        if let Some(digest) = digest {
            service.pin_image(digest);
        }
    }

    pin_steps(old, new, answers);
    notices
}

/// Returns the tags that only steps of `pre_start` use.
pub(crate) fn step_images(spec: &DeploymentSpec) -> BTreeSet<String> {
    spec.services
        .values()
        .flat_map(ServiceSpec::declared_steps)
        .filter_map(|step| step.image.clone())
        .filter(|image| !image.contains('@') && spec.service_with_image(image).is_none())
        .collect()
}

/// Returns the digest that the image of a step was pinned to.
fn step_digest(old: Option<&Deployment>, image: &str) -> Option<Digest> {
    let services = old?.spec().services.values();

    services
        .flat_map(ServiceSpec::declared_steps)
        .find(|step| step.image.as_deref() == Some(image))?
        .digest
        .clone()
}

/// Pins the [`step_images`]. A new digest changes the service's hash, so that the step runs again.
fn pin_steps(
    old: Option<&Deployment>,
    new: &mut DeploymentSpec,
    answers: &BTreeMap<String, DigestLookup>,
) {
    let images = step_images(new);

    for service in new.services.values_mut() {
        let mut steps = service.pre_start.clone();
        for step in &mut steps {
            let Some(image) = step.image.as_ref().filter(|image| images.contains(*image)) else {
                continue;
            };

            let before = step_digest(old, image);
            step.digest = match answers.get(image) {
                Some(answer) => choose_digest(image, answer, before).0,
                None => before,
            };
            if let Some(digest) = &step.digest {
                service.hash_digest(digest);
            }
        }
        service.pre_start = steps;
    }
}

/// Pins the images that a bundle takes from another deployment. [`pin`] leaves them unchanged.
///
/// # Errors
///
/// `validation_failed` for an unknown service or a malformed digest.
pub fn pin_promoted(bundle: &Bundle, spec: &mut DeploymentSpec) -> Result<(), Error> {
    for (name, digest) in bundle.facts.promoted_images.clone() {
        let hash = digest.as_str().strip_prefix("sha256:").and_then(unhex);
        let is_valid = hash.is_some_and(|bytes| bytes.len() == 32);

        let Some(service) = spec.services.get_mut(&name).filter(|_| is_valid) else {
            let message = format!("the promoted image of service \"{name:.63}\" is malformed");
            return Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "bundle"));
        };
        service.pin_image(digest);
    }

    Ok(())
}

/// Returns the images of `new` that `jaco image push` has replaced since the deployment got them.
pub fn pushed_again(state: &ClusterState, new: &DeploymentSpec) -> BTreeSet<String> {
    let Some(old) = state.lasting_deployment(&new.name) else {
        return BTreeSet::new();
    };
    let last_pushes: BTreeMap<String, Timestamp> = state
        .audit
        .iter()
        .filter(|event| event.kind == EventType::ImagePush)
        .filter_map(|event| Some((event.payload.get("image")?.clone(), event.at)))
        .collect();

    let is_pushed = |image: &str, digest: &Digest| {
        let wanted = Reference::parse(image);
        let has_digest = |revision: &&Arc<Revision>| {
            let mut users = revision.spec.services_with_image(image);
            users.any(|(_, user)| user.container.digest.as_ref() == Some(digest))
        };

        old.revisions
            .values()
            .find(has_digest)
            .is_some_and(|first| {
                last_pushes
                    .iter()
                    .any(|(pushed, at)| *at > first.at && Reference::parse(pushed) == wanted)
            })
    };

    new.services
        .iter()
        .filter(|(name, service)| {
            let image = &service.container.image;
            promoted_build(Some(old), name, image).is_none()
                && matches!(
                    choose(Some(old), name, service, false),
                    Choice::Keep(Some(digest)) if is_pushed(image, &digest)
                )
        })
        .map(|(_, service)| service.container.image.clone())
        .collect()
}

/// Pins the images of [`pushed_again`] to those that the nodes have, as docker compose follows a
/// tag of its engine.
///
/// # Errors
///
/// `image_pull_failed` if the nodes have different images.
pub fn pin_pushed(
    new: &mut DeploymentSpec,
    answers: &BTreeMap<String, DigestLookup>,
) -> Result<(), Error> {
    for service in new.services.values_mut() {
        let image = &service.container.image;
        let Some(answer) = answers
            .get(image)
            .filter(|_| service.container.digest.is_none())
        else {
            continue;
        };

        if let Some(error) = ambiguous_image(image, answer) {
            return Err(error);
        }
        if let Some(digest) = of_nodes(image, &answer.nodes) {
            service.pin_image(digest);
        }
    }
    Ok(())
}

/// Returns an error if only the nodes have an image, and have different ones under its name.
fn ambiguous_image(image: &str, answer: &DigestLookup) -> Option<Error> {
    if answer.registry.is_ok()
        || answer.nodes.is_empty()
        || of_nodes(image, &answer.nodes).is_some()
    {
        return None;
    }

    let message = format!(
        "the nodes have different images named \"{image}\" ({}); send one to all with `jaco image \
         push`, or name its ID in `image`",
        held_by_nodes(answer)
    );
    Some(Error::new(ErrorCode::ImagePullFailed, message).with("field", "image"))
}

fn held_by_nodes(answer: &DigestLookup) -> String {
    let nodes = answer.nodes.iter();
    let nodes = nodes.map(|(node, image)| format!("{node} has {}", short(&image.id)));

    Vec::from_iter(nodes).join(", ")
}

/// Returns an error for the first image of `new` that neither its registry nor any node has, whose
/// registry has failed a lookup that `pull` or `pull_policy: always` asks for, or that differs
/// between nodes.
pub fn missing(
    old: Option<&Deployment>,
    new: &DeploymentSpec,
    pull: bool,
    answers: &BTreeMap<String, DigestLookup>,
) -> Option<Error> {
    unknown_image(old, new, pull, answers)
        .or_else(|| failed_pull(old, new, pull, answers))
        .or_else(|| {
            answers
                .iter()
                .find_map(|(image, answer)| ambiguous_image(image, answer))
        })
}

fn failed_pull(
    old: Option<&Deployment>,
    new: &DeploymentSpec,
    pull: bool,
    answers: &BTreeMap<String, DigestLookup>,
) -> Option<Error> {
    let of_services = new.services.iter().filter_map(|(name, service)| {
        let image = &service.container.image;
        let is_requested = match service.pull_policy {
            PullPolicy::Always => true,
            PullPolicy::Missing => pull,
            PullPolicy::Never => false,
        };
        is_requested.then(|| (image.clone(), before(old, name, image)))
    });
    let of_steps = step_images(new).into_iter().filter(|_| pull).map(|image| {
        let before = step_digest(old, &image);
        (image, before)
    });

    of_services.chain(of_steps).find_map(|(image, before)| {
        let answer = answers.get(&image)?;
        let reason = answer.registry.as_ref().err()?;

        // An image that was loaded onto the nodes has no registry to ask.
        let (digest, _) = choose_digest(&image, answer, before);
        (!matches!(digest, Some(Digest::Loaded(_)))).then(|| {
            let message = format!("cannot pull \"{image}\", so nothing was changed: {reason}");
            Error::new(ErrorCode::ImagePullFailed, message).with("field", "image")
        })
    })
}

fn unknown_image(
    old: Option<&Deployment>,
    new: &DeploymentSpec,
    pull: bool,
    answers: &BTreeMap<String, DigestLookup>,
) -> Option<Error> {
    let own = new.services.iter().filter_map(|(name, service)| {
        let image = &service.container.image;
        let is_needed = service.replicas > 0
            && choose(old, name, service, pull) == Choice::Ask
            && before(old, name, image).is_none();
        is_needed.then(|| (name, image.clone()))
    });
    let mut unpinned = step_images(new);
    unpinned.retain(|image| step_digest(old, image).is_none());
    let of_steps = new.services.iter().flat_map(|(name, service)| {
        let steps = service.pre_start.iter();
        steps.filter_map(move |step| Some((name, step.image.clone()?)))
    });

    own.chain(of_steps.filter(|(_, image)| unpinned.contains(image)))
        .find_map(|(name, image)| {
            let answer = answers.get(&image)?;
            let reason = if is_malformed(&image) {
                "its name is malformed"
            } else {
                let is_unknown =
                    |reason: &&String| RegistryFault::of(reason) == RegistryFault::Missing;
                answer.registry.as_ref().err().filter(is_unknown)?.as_str()
            };
            answer.nodes.is_empty().then(|| {
                let message =
                    format!("image \"{image}\" of service \"{name}\" does not exist: {reason}");
                Error::new(ErrorCode::ImagePullFailed, message).with("field", "image")
            })
        })
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Choice {
    /// The manifest already specifies a digest, or the image was promoted.
    Own,
    /// Keep the previous digest, or keep the tag if the running containers were created from it.
    Keep(Option<Digest>),
    Ask,
}

fn choose(
    old: Option<&Deployment>,
    name: &ServiceName,
    service: &ServiceSpec,
    pull: bool,
) -> Choice {
    let image = &service.container.image;
    if image.contains('@') || service.container.digest.is_some() {
        return Choice::Own;
    }
    if let Some(digest) = promoted_build(old, name, image) {
        return Choice::Keep(Some(digest));
    }
    if pull || service.pull_policy == PullPolicy::Always {
        return Choice::Ask;
    }
    if let Some(digest) = before(old, name, image) {
        return Choice::Keep(Some(digest));
    }
    // Pinning an image that already runs as a tag would replace its containers needlessly. Compare
    // hashes, since containers of an earlier image may still run if this one failed to pull.
    let runs = old.is_some_and(|old| {
        let same = old.spec().services.get(name);
        let same = same.filter(|same| same.container.image == *image);
        let mut replicas = old.replicas_of(name);
        same.is_some_and(|same| {
            replicas.any(|replica| {
                replica.spec_hash == same.spec_hash && replica.observed.container_id.is_some()
            })
        })
    });
    if runs {
        Choice::Keep(None)
    } else {
        Choice::Ask
    }
}

/// Returns the pinned ID of an image that was built for another deployment. A token for that
/// deployment can move the tag, so a new lookup would let it choose the code of this one.
fn promoted_build(old: Option<&Deployment>, name: &ServiceName, image: &str) -> Option<Digest> {
    let is_foreign = image_owner(image)? != old?.name;

    before(old, name, image).filter(|digest| is_foreign && matches!(digest, Digest::Loaded(_)))
}

/// Returns the digest that `image` was pinned to for this service, or else for another service of
/// the deployment.
fn before(old: Option<&Deployment>, name: &ServiceName, image: &str) -> Option<Digest> {
    let services = &old?.spec().services;
    let same = |service: &&ServiceSpec| service.container.image == image;
    match services.get(name).filter(same) {
        Some(own) => own.container.digest.clone(),
        None => {
            let mut others = services.values().filter(same);
            others.find_map(|other| other.container.digest.clone())
        }
    }
}

/// Chooses a digest from a lookup. Also returns a reason if the operator should be notified.
fn choose_digest(
    image: &str,
    answer: &DigestLookup,
    before: Option<Digest>,
) -> (Option<Digest>, Option<String>) {
    let reason = match &answer.registry {
        Ok(digest) => return (Some(Digest::Index(digest.clone())), None),
        Err(reason) => reason,
    };
    // Keep an earlier registry digest, since the nodes may have an older image.
    if matches!(before, Some(Digest::Index(_))) {
        return (before, Some(reason.clone()));
    }
    match of_nodes(image, &answer.nodes) {
        Some(digest) => (Some(digest), None),
        None if answer.nodes.is_empty() => {
            (before, Some(format!("not found on any node, and {reason}")))
        }
        None => (before, Some(held_by_nodes(answer))),
    }
}

/// Returns the digest that all nodes with this image agree on, or `None` if they differ.
///
/// With the containerd image store, Docker lists an index digest for every image, including loaded
/// and built ones. A digest came from a registry only if it differs from the image id.
fn of_nodes(image: &str, nodes: &BTreeMap<NodeName, LocalImage>) -> Option<Digest> {
    let mut known = nodes.values().map(|local| local.indexes(image));
    let mut common: BTreeSet<String> = known.next()?.into_iter().collect();
    for indexes in known {
        common.retain(|digest| indexes.contains(digest));
    }
    let is_pulled = |digest: &String| nodes.values().any(|local| local.id != *digest);
    if let Some(digest) = common.into_iter().find(is_pulled) {
        return Some(Digest::Index(digest));
    }
    let ids: BTreeSet<&String> = nodes.values().map(|local| &local.id).collect();
    let mut ids = ids.into_iter();
    let id = ids.next()?;
    ids.next().is_none().then(|| Digest::Loaded(id.clone()))
}
