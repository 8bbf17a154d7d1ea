//! Which digest an apply pins each image of a deployment to (spec 06, Digests).
//!
//! Invariants (`tests/digests_props.rs`): applying the same text again keeps digests and hashes,
//! even if the tags have moved, until a new lookup is requested; services that look up the same
//! image get the same digest.

use std::collections::{BTreeMap, BTreeSet};

use super::{Digest, LocalImage, short};
use crate::cluster::deployment::Deployment;
use crate::error::{Error, ErrorCode};
use crate::id::{NodeName, ServiceName};
use crate::manifest::spec::{DeploymentSpec, PullPolicy, ServiceSpec};

/// What could be learned of an image by its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DigestLookup {
    /// The digest of its index, or why the registry gave none.
    pub registry: Result<String, String>,
    /// What engines have under that name.
    pub nodes: BTreeMap<NodeName, LocalImage>,
}

/// The former name of [`DigestLookup`].
pub use DigestLookup as Answer;

/// Whom to ask about an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DigestSource {
    /// The engines of the nodes: it is never pulled.
    Nodes,
    /// Its registry, then the nodes.
    Registry,
}

/// The images to ask about before `new` takes the place of `old`. `pull` asks for all of them.
pub fn questions(
    old: Option<&Deployment>,
    new: &DeploymentSpec,
    pull: bool,
) -> BTreeMap<String, DigestSource> {
    let mut questions = BTreeMap::new();
    for (name, service) in &new.services {
        if choose(old, name, service, pull) == Choice::Ask {
            let whom = match service.pull_policy {
                PullPolicy::Never => DigestSource::Nodes,
                PullPolicy::Always | PullPolicy::Missing => DigestSource::Registry,
            };
            let image = service.container.image.clone();
            let asked = questions.entry(image).or_insert(whom);
            *asked = whom.max(*asked);
        }
    }
    questions
}

/// Pins the images of `new` by what was answered to its [`questions`]. Returns what an operator
/// should know of those that stay tags, or stay at what they were.
pub fn pin(
    old: Option<&Deployment>,
    new: &mut DeploymentSpec,
    pull: bool,
    answers: &BTreeMap<String, DigestLookup>,
) -> Vec<String> {
    let mut notices = Vec::new();
    for (name, service) in &mut new.services {
        let (digest, notice) = match choose(old, name, service, pull) {
            Choice::Own => continue,
            Choice::Keep(Some(digest)) => (Some(digest), None),
            Choice::Keep(None) => (None, Some("its containers run from the tag".to_owned())),
            Choice::Ask => {
                let image = &service.container.image;
                let before = before(old, name, image);
                match answers.get(image) {
                    Some(answer) => settle(image, answer, before),
                    None => (before, Some("nobody was asked".to_owned())),
                }
            }
        };
        if let Some(reason) = notice {
            let image = &service.container.image;
            let what = match &digest {
                Some(digest) => format!("stays at {}", short(digest.as_str())),
                None => "stays a tag, so nodes may run different images".to_owned(),
            };
            notices.push(format!(
                "services.{name}: {image} {what}: {reason}; `jaco apply --pull` looks it up again"
            ));
        }
        if let Some(digest) = digest {
            service.pin_image(digest);
        }
    }
    notices
}

/// Returns an error for the first image of `new` that exists nowhere: neither its registry nor any
/// node has it.
pub fn missing(
    old: Option<&Deployment>,
    new: &DeploymentSpec,
    pull: bool,
    answers: &BTreeMap<String, DigestLookup>,
) -> Option<Error> {
    let mut services = new.services.iter();
    services.find_map(|(name, service)| {
        let image = &service.container.image;
        let answer = answers.get(image)?;
        let reason = answer.registry.as_ref().err()?;
        let is_needed = service.replicas > 0
            && choose(old, name, service, pull) == Choice::Ask
            && before(old, name, image).is_none();
        let is_unknown = UNKNOWN_IMAGE.iter().any(|words| reason.contains(words));
        (is_needed && is_unknown && answer.nodes.is_empty()).then(|| {
            let message =
                format!("image \"{image}\" of service \"{name}\" does not exist: {reason}");
            Error::new(ErrorCode::ImagePullFailed, message).with("field", "image")
        })
    })
}

/// The words of registries for a tag or a repository that they do not have.
const UNKNOWN_IMAGE: [&str; 2] = ["manifest unknown", "name unknown"];

#[derive(Clone, Debug, PartialEq, Eq)]
enum Choice {
    /// The manifest names a digest itself.
    Own,
    /// As it was; without a digest, as the containers that run were made.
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
    if image.contains('@') {
        return Choice::Own;
    }
    if pull || service.pull_policy == PullPolicy::Always {
        return Choice::Ask;
    }
    if let Some(digest) = before(old, name, image) {
        return Choice::Keep(Some(digest));
    }
    // To pin what already runs as a tag would replace it for nothing. Containers of an earlier
    // image may still run because this one could not be pulled.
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

/// What this image was pinned to for this service, or else for another one beside it.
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

/// The digest that an answer gives, and why it is not the registry's.
fn settle(
    image: &str,
    answer: &DigestLookup,
    before: Option<Digest>,
) -> (Option<Digest>, Option<String>) {
    let reason = match &answer.registry {
        Ok(digest) => return (Some(Digest::Index(digest.clone())), None),
        Err(reason) => reason,
    };
    // Engines may have an older one than the registry gave then.
    if matches!(before, Some(Digest::Index(_))) {
        return (before, Some(reason.clone()));
    }
    match of_nodes(image, &answer.nodes) {
        Some(digest) => (Some(digest), None),
        None if answer.nodes.is_empty() => (before, Some(format!("no node has it, and {reason}"))),
        None => {
            let nodes = answer.nodes.iter();
            let nodes = nodes.map(|(node, image)| format!("{node} has {}", short(&image.id)));
            let nodes: Vec<String> = nodes.collect();
            (before, Some(nodes.join(", ")))
        }
    }
}

/// What all nodes mean that have an image of this name; none when they differ.
///
/// Engines with containerd's image store call every image by its index, loaded and built ones too.
/// Only where the digest is not the id itself did a registry give it.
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
