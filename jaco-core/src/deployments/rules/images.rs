//! Decides which images a token that is limited to some deployments may run.
//!
//! Running an image reveals its files. An image that was built for `shop` belongs to `shop`, and a
//! node finds it by any spelling of `jaco/shop/web:<tag>`, by its ID, and by the first digits of
//! that. The rules therefore apply to a pinned spec, which has what the node will pass to Docker.
//!
//! An image that one of the token's deployments has in a kept revision is always allowed.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use super::reach;
use crate::access::{Rights, Role, host_rights as host};
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, ServiceName};
use crate::images::reference::{Digest, Reference, image_owner};
use crate::manifest::Bundle;
use crate::manifest::host_access::Granted;
use crate::manifest::spec::DeploymentSpec;

const ID_PREFIX: &str = "sha256:";
/// Number of hex digits of an image's ID.
const ID_DIGITS: usize = 64;

/// The image of a service or of a step.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct UsedImage {
    name: String,
    digest: Option<Digest>,
}

/// The treatment of an unpinned name of hex digits, such as `db`. Docker reads it as the start of
/// an ID if no tag matches.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum HexNames {
    /// The name was looked up, and matched no tag.
    Refused,
    /// The name may not have been looked up, so it is compared with the IDs in the state.
    Compared,
}

pub(super) fn check(
    state: &ClusterState,
    bundle: &Bundle,
    spec: &DeploymentSpec,
    rights: &Rights,
    hex_names: HexNames,
) -> Result<(), Error> {
    if rights.deployments.is_none() {
        return Ok(());
    }

    let promoted: BTreeSet<Digest> = bundle.facts.promoted_images.clone().into_values().collect();
    let mut refusals = refusals(state, spec, rights, &promoted, hex_names).into_iter();

    refusals.next().map_or(Ok(()), |(_, error)| Err(error))
}

/// Returns the names of the images of `spec` that a limited token could not run.
pub(super) fn refused(state: &ClusterState, spec: &DeploymentSpec, rights: &Rights) -> Vec<String> {
    refusals(state, spec, rights, &BTreeSet::new(), HexNames::Compared)
        .into_iter()
        .map(|(name, _)| name)
        .collect()
}

/// Rejects the push of code that a source, or the apply of another caller, would run with more
/// access to the host than the pusher has.
pub(super) fn check_push(state: &ClusterState, rights: &Rights, image: &str) -> Result<(), Error> {
    let Some(owner) = image_owner(image).filter(|owner| rights.has(Role::Deploy, Some(owner)))
    else {
        return Ok(());
    };

    let deployment = state.deployments.get(&owner);
    let access = deployment.map_or(Granted::NONE, |deployment| {
        host::required_rights(state, deployment.spec())
    });

    let Some(right) = host::missing_right(rights, reach::with_source(state, &owner, access)) else {
        return Ok(());
    };
    let message = format!(
        "\"{owner}\" or its source has access to the host, which its images would get; push them \
         with a token that was issued with --allow-{right}"
    );
    Err(Error::new(ErrorCode::PermissionDenied, message).with("right", right))
}

/// Returns the name of each image that the token cannot run, with the error.
fn refusals(
    state: &ClusterState,
    spec: &DeploymentSpec,
    rights: &Rights,
    promoted: &BTreeSet<Digest>,
    hex_names: HexNames,
) -> Vec<(String, Error)> {
    let mut refusals = Vec::new();
    let own = LazyCell::new(|| kept_images(state, |name| rights.covers(name)));
    let foreign_ids = LazyCell::new(|| foreign_ids(state, rights));

    for (service, image) in images(spec) {
        // The client chooses the digest of a promotion, so it need not belong to the image's name.
        let is_promoted = image
            .digest
            .as_ref()
            .is_some_and(|digest| promoted.contains(digest));
        let is_loaded = matches!(image.digest, Some(Digest::Loaded(_)));
        let owner = image_owner(&image.name);

        // Equal sources give equal IDs, so the ID that a deployment's own tag resolved to is fine.
        let doubtful_id = match &image.digest {
            Some(digest) if is_promoted || is_loaded && owner.is_none() => {
                Some(digest.as_str().to_owned())
            }
            _ => Reference::parse(&image.name).digest,
        };
        let is_foreign = owner.is_some_and(|owner| !rights.covers(&owner))
            || doubtful_id.is_some_and(|id| foreign_ids.contains(&id));

        let is_short_id = image.is_hex()
            && image.digest.is_none()
            && (hex_names == HexNames::Refused
                || foreign_ids.iter().any(|id| image.abbreviates(id)));

        let reason = if image.is_named_by_id() || is_short_id {
            "Docker would read that as the ID of any image; write <repository>:<tag>"
        } else if is_foreign {
            "it was built for another deployment; use a token that covers both"
        } else if is_promoted && is_loaded {
            "it is promoted from no deployment of this token; use a token that covers both"
        } else {
            continue;
        };

        if !own.contains(&image) {
            let name = &image.name;
            let message = format!("service \"{service}\" cannot run \"{name:.200}\": {reason}");
            let error = Error::new(ErrorCode::PermissionDenied, message)
                .with("right", "deploy, all deployments")
                .with("service", service)
                .with("key", "image");
            refusals.push((image.name, error));
        }
    }
    refusals
}

impl UsedImage {
    fn is_named_by_id(&self) -> bool {
        self.name.starts_with(ID_PREFIX) || self.is_hex() && self.name.len() == ID_DIGITS
    }

    fn is_hex(&self) -> bool {
        self.name.bytes().all(|byte| byte.is_ascii_hexdigit())
    }

    fn abbreviates(&self, id: &str) -> bool {
        id.trim_start_matches(ID_PREFIX).starts_with(&self.name)
    }
}

/// Returns the IDs of the images that were built for deployments outside the caller's rights.
fn foreign_ids(state: &ClusterState, rights: &Rights) -> BTreeSet<String> {
    kept_images(state, |name| !rights.covers(name))
        .into_iter()
        .filter(|image| image_owner(&image.name).is_some_and(|owner| !rights.covers(&owner)))
        .filter_map(|image| match image.digest? {
            Digest::Loaded(id) => Some(id),
            Digest::Index(_) => None,
        })
        .collect()
}

fn kept_images(
    state: &ClusterState,
    is_included: impl Fn(&DeploymentName) -> bool,
) -> BTreeSet<UsedImage> {
    state
        .deployments
        .values()
        .filter(|deployment| is_included(&deployment.name))
        .flat_map(|deployment| deployment.revisions.values())
        .flat_map(|revision| images(&revision.spec))
        .map(|(_, image)| image)
        .collect()
}

fn images(spec: &DeploymentSpec) -> Vec<(&ServiceName, UsedImage)> {
    let of_services: BTreeSet<&String> = spec
        .services
        .values()
        .map(|service| &service.container.image)
        .collect();
    let mut images = Vec::new();

    for (owner, service) in &spec.services {
        let own = UsedImage {
            name: service.container.image.clone(),
            digest: service.container.digest.clone(),
        };
        images.push((owner, own));

        // A step with the image of a service runs that service's digest.
        for step in service.pre_start.clone() {
            if let Some(name) = step
                .image
                .clone()
                .filter(|name| !of_services.contains(name))
            {
                let digest = &step.digest;
                images.push((
                    owner,
                    UsedImage {
                        name,
                        digest: digest.clone(),
                    },
                ));
            }
        }
    }
    images
}
