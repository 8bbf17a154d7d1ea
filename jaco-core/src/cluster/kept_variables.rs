//! Keeps the values of `jaco env` across a rollback, since the old ones may have leaked.
//!
//! A spec has its variables filled in, and `decide` can read neither blobs nor manifests. The
//! daemon therefore interpolates the earlier release again, and proposes the result together with a
//! [`RollbackTarget`]. No container ever starts with the old values.
//!
//! | revision | cause | image | `KEY` |
//! |---|---|---|---|
//! | 1 | apply | 1 | old |
//! | 2 | apply | 2 | old |
//! | 3 | `jaco env set KEY --apply` | 2 | new |
//! | 4 | rollback to 1 | 1 | new |
//!
//! A rollback from 3 to revision 2 could change nothing but `KEY`, so that one restores it.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::deployment::{Deployment, Revision};
use super::releases::changed_versions;
use super::resizing::RollbackScope;
use super::restore_options::RestoreOptions;
use crate::error::{Error, ErrorCode};
use crate::manifest::spec::{DeploymentSpec, ServiceSpec};
use crate::manifest::{Bundle, parse};

/// The revision that a rollback returns to, for each [`RollbackScope`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RollbackTarget {
    Revision(u64),
    Release(u64),
    Data(u64, RestoreOptions),
}

/// The files of an earlier revision, with the variables of the current one.
pub(crate) struct RenewedFiles {
    pub(crate) bundle: Arc<Bundle>,
    pub(crate) spec: Arc<DeploymentSpec>,
}

impl RollbackTarget {
    pub(crate) fn revision(self) -> u64 {
        match self {
            Self::Revision(to) | Self::Release(to) | Self::Data(to, _) => to,
        }
    }

    pub(crate) fn scope(self) -> RollbackScope {
        match self {
            Self::Revision(_) => RollbackScope::Revision,
            Self::Release(_) => RollbackScope::Release,
            Self::Data(..) => RollbackScope::Data,
        }
    }
}

impl RenewedFiles {
    /// Replaces the files of a revision, and keeps its records.
    pub(crate) fn put_into(&self, revision: &mut Revision) {
        Arc::make_mut(&mut revision.bundle).take_files_of(&self.bundle);
        revision.spec = Arc::clone(&self.spec);
    }
}

/// Returns the files that a rollback restores, and the variables that keep their current values.
/// Returns `None` if the files come back unchanged.
pub(crate) fn renew(
    deployment: &Deployment,
    target: &Revision,
    scope: RollbackScope,
) -> Result<Option<(RenewedFiles, BTreeSet<String>)>, Error> {
    if !deployment.name.is_ordinary() {
        return Ok(None);
    }

    let running = deployment.revision();
    let mut bundle = Bundle::clone(&target.bundle);
    bundle.prepare_reuse();
    let kept = bundle.keep_variables_of(&running.bundle)?;
    if kept.is_empty() {
        return Ok(None);
    }

    let parsed = parse(&bundle)?;
    let mut spec = DeploymentSpec::clone(&target.spec);
    for (name, service) in parsed.services {
        if let Some(old) = spec.services.get_mut(&name) {
            take_container(old, service);
        }
    }

    // A blob that the cluster has stays out of the log.
    spec.contents = parsed.contents;
    for (hash, stored) in target.spec.contents.iter().chain(&running.spec.contents) {
        if let Some(content) = spec.contents.get_mut(hash) {
            content.clone_from(stored);
        }
    }

    let files = RenewedFiles {
        bundle: Arc::new(bundle),
        spec: Arc::new(spec),
    };
    match (scope, differs_only_in_variables(deployment, target, &files)) {
        (RollbackScope::Revision, true) => Ok(None),
        (RollbackScope::Release, true) => Err(ambiguity(deployment, target)),
        _ => Ok(Some((files, kept))),
    }
}

/// Gives `old` the container of `parsed`, with the images that `old` was pinned to.
fn take_container(old: &mut ServiceSpec, mut parsed: ServiceSpec) {
    if let Some(digest) = old.container.digest.clone() {
        parsed.pin_image(digest);
    }

    let pinned = std::mem::replace(&mut old.pre_start, parsed.pre_start.clone());
    for (step, pinned) in old.pre_start.iter_mut().zip(pinned) {
        if let Some(digest) = &pinned.digest {
            parsed.hash_digest(digest);
        }
        step.digest = pinned.digest;
    }

    old.container = parsed.container;
    old.spec_hash = parsed.spec_hash;
    old.manifest_hash = None;
}

fn differs_only_in_variables(
    deployment: &Deployment,
    target: &Revision,
    renewed: &RenewedFiles,
) -> bool {
    let running = deployment.revision();
    let current = deployment.release();
    let earlier = deployment.release_of(target.number);

    // A rollback that is repeated finds its own release running, and must keep the values again.
    earlier.release != current.release
        && (earlier.files == current.files || renewed.bundle.has_same_files(&running.bundle))
        && changed_versions(&running.spec, &renewed.spec)
            .next()
            .is_none()
}

fn ambiguity(deployment: &Deployment, target: &Revision) -> Error {
    let name = &deployment.name;
    let number = target.number;
    let message = format!(
        "revision {number} differs only in its variables; `jaco rollback {name} --to {number}` \
         restores their old values, and a revision with other code keeps the current ones"
    );

    Error::new(ErrorCode::NoPreviousRevision, message)
}
