//! Gives an earlier release the protection that its deployment has now.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::cluster::deployment::{Deployment, Revision};
use crate::cluster::files;
use crate::error::Error;
use crate::id::ServiceName;
use crate::manifest::kept::KeptValue;
use crate::manifest::spec::{DeploymentSpec, FileKind, MountSource, ServiceSpec};
use crate::manifest::{Bundle, parse};
use crate::time::Timestamp;

/// The files of an earlier release, and the current values that they have taken.
#[derive(Clone)]
pub(super) struct RestoredFiles {
    pub(super) bundle: Arc<Bundle>,
    pub(super) spec: Arc<DeploymentSpec>,
    pub(super) kept: BTreeSet<KeptValue>,
}

impl RestoredFiles {
    pub(super) fn new(bundle: &Arc<Bundle>, spec: &Arc<DeploymentSpec>) -> Self {
        Self {
            bundle: Arc::clone(bundle),
            spec: Arc::clone(spec),
            kept: BTreeSet::new(),
        }
    }

    /// Takes the variables, secrets and settings of `deployment`. The files are those of `since`.
    /// The secrets of the cluster must be bound afterwards.
    pub(super) fn protect(
        &mut self,
        deployment: &Deployment,
        since: Timestamp,
    ) -> Result<(), Error> {
        let Deployment {
            // The newest values are taken from these.
            revisions,
            current,
            name,
            // These stay as they are. Only restored data brings its own `migrated`.
            deleting: _,
            counters: _,
            ran_whole: _,
            migrated: _,
            rollouts: _,
            held: _,
            one_offs: _,
            last_one_off: _,
            scheduled: _,
            ground: _,
            maintenance: _,
            lock: _,
            move_hold: _,
            page_check: _,
            failed_runs: _,
            old_writers: _,
            replicas: _,
            kept_containers: _,
            sync_pairs: _,
        } = deployment;

        // A preview or a rehearsal has none of production's protection to lose.
        if !name.is_ordinary() {
            return Ok(());
        }

        let running = &revisions[current];
        let later = revisions.values().filter(|later| later.at > since);
        self.keep_values(later.map(AsRef::as_ref), running)?;

        let spec = Arc::make_mut(&mut self.spec);
        self.kept.extend(spec.keep_settings_of(&running.spec)?);

        for hash in spec.routes.iter().flat_map(|route| route.rules.blobs()) {
            if let Some(content) = running.spec.contents.get(hash) {
                spec.contents.insert(hash.clone(), content.clone());
            }
        }
        Ok(())
    }

    fn keep_values<'a>(
        &mut self,
        later: impl Iterator<Item = &'a Revision>,
        running: &Revision,
    ) -> Result<(), Error> {
        let mut bundle = Bundle::clone(&self.bundle);

        // The running release may no longer use a secret that was rotated before it.
        let mut previous = &self.bundle;
        let mut touched = BTreeSet::new();
        for revision in later.filter(|later| !later.bundle.has_same_files(&running.bundle)) {
            let mut tried = bundle.clone();
            if !revision.bundle.has_same_files(previous)
                && let Ok(values) = tried.keep_values_of(&revision.bundle)
            {
                bundle = tried;
                touched.extend(values);
            }
            previous = &revision.bundle;
        }
        touched.extend(bundle.keep_values_of(&running.bundle)?);

        if touched.is_empty() {
            return Ok(());
        }

        let before = parse(&self.bundle)?;
        let after = parse(&bundle)?;
        let mut kept = Bundle::clone(&self.bundle).keep_values_of(&bundle)?;
        if kept.is_empty() {
            if before.services == after.services {
                return Ok(());
            }
            // Both bundles name the same variable, although the value is that of a renamed one.
            kept = touched;
        }

        let spec = Arc::make_mut(&mut self.spec);

        // Only these are parsed again, since a stored spec may have defaults of its own time.
        for (name, service) in &mut spec.services {
            if let Some(new) = after.services.get(name)
                && before.services.get(name) != Some(new)
            {
                take_container(service, new.clone());
            }
        }

        spec.contents.retain(|hash, _| {
            after.contents.contains_key(hash) || !before.contents.contains_key(hash)
        });
        for (hash, content) in after.contents {
            // A blob that the cluster has stays out of the log.
            let stored = running.spec.contents.get(&hash).cloned();
            spec.contents
                .entry(hash)
                .or_insert(stored.unwrap_or(content));
        }

        self.bundle = Arc::new(bundle);
        self.kept.extend(kept);
        Ok(())
    }

    /// Takes the spec as it is bound to the cluster's files, and records its rotated secrets.
    pub(super) fn take_bound(&mut self, bound: Arc<DeploymentSpec>) {
        let before = secret_versions(&self.spec);
        let rotated = secret_versions(&bound)
            .into_iter()
            .filter(|(name, hash)| before.get(name).is_some_and(|old| old != hash));

        self.kept
            .extend(rotated.map(|(name, _)| KeptValue::Secret(name.to_owned())));
        self.spec = bound;
    }

    /// Keeps the running images of `databases`, which may have converted their data.
    ///
    /// # Errors
    ///
    /// A database of which more than the image has changed.
    pub(super) fn keep_images(
        &mut self,
        running: &DeploymentSpec,
        databases: impl IntoIterator<Item = ServiceName>,
    ) -> Result<(), ServiceName> {
        for name in databases {
            let services = &mut Arc::make_mut(&mut self.spec).services;
            let (Some(old), Some(new)) = (services.get_mut(&name), running.services.get(&name))
            else {
                continue;
            };

            if old.container.reference() == new.container.reference() {
                continue;
            }
            if !take_image(old, new) {
                return Err(name);
            }

            Arc::make_mut(&mut self.bundle).set_image(&name, &new.container.image);
            self.kept.insert(KeptValue::Image(name.to_string()));
        }
        Ok(())
    }
}

/// Gives `old` the container of `parsed`, with the images and the files that `old` was bound to.
fn take_container(old: &mut ServiceSpec, mut parsed: ServiceSpec) {
    if let Some(digest) = old.container.digest.clone() {
        parsed.pin_image(digest);
    }

    let added = old.conversion_steps().len();
    let pinned = old.pre_start.split_off(added);
    old.pre_start.extend(parsed.pre_start.clone());
    for (step, pinned) in old.pre_start.iter_mut().skip(added).zip(pinned) {
        if let Some(digest) = &pinned.digest {
            parsed.hash_digest(digest);
        }
        step.digest = pinned.digest;
    }

    for (mount, earlier) in parsed
        .container
        .mounts
        .iter_mut()
        .zip(&old.container.mounts)
    {
        if let (MountSource::Files(tree), MountSource::Files(bound)) =
            (&mut mount.source, &earlier.source)
            && let ([file], [version]) = (&mut tree.files[..], &bound.files[..])
            && file.shared.is_some()
            && file.shared == version.shared
        {
            file.content.clone_from(&version.content);
        }
    }

    old.container = parsed.container;
    old.spec_hash = parsed.spec_hash;
    old.manifest_hash = None;
}

/// Gives `old` the image of `new`. Returns false if their containers still differ.
fn take_image(old: &mut ServiceSpec, new: &ServiceSpec) -> bool {
    old.container.image.clone_from(&new.container.image);
    old.container.digest.clone_from(&new.container.digest);
    old.spec_hash.clone_from(&new.spec_hash);
    old.manifest_hash.clone_from(&new.manifest_hash);

    let has_same_steps = old.declared_steps() == new.declared_steps();
    old.pre_start.clone_from(&new.pre_start);

    has_same_steps && old.container == new.container && old.networks == new.networks
}

fn secret_versions(spec: &DeploymentSpec) -> BTreeMap<&str, &String> {
    files::versions(spec)
        .filter(|(kind, _, hash)| *kind == FileKind::Secret && !hash.is_empty())
        .map(|(_, name, hash)| (name, hash))
        .collect()
}
