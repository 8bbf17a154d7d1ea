//! API calls that change the state, such as applying manifests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use jaco_core::access::{Caller, Role};
use jaco_core::cluster::command::ApplyOrigin;
use jaco_core::cluster::files::bind;
use jaco_core::cluster::one_off::OneOffRequest;
use jaco_core::cluster::sources::GitSource;
use jaco_core::cluster::{ClusterState, Command, Outcome, Proposal};
use jaco_core::deployments::named_services::limited_spec;
use jaco_core::deployments::view::changes::{AppliedRevision, changes};
use jaco_core::deployments::view::source_commits::CommitPlan;
use jaco_core::deployments::{inheritance, losses, previews, rules};
use jaco_core::error::Error;
use jaco_core::id::{DeploymentName, ServiceName};
use jaco_core::images::building::NodeBuild;
use jaco_core::images::digests;
use jaco_core::images::layers::{ImageOffer, LayerPush};
use jaco_core::images::push::PushedImage;
use jaco_core::images::view::image::ImagePush;
use jaco_core::images::view::image_transfer::PushPlan;
use jaco_core::ingress::{htpasswd, login_servers};
use jaco_core::log::decide;
use jaco_core::manifest::bundle::take_bytes;
use jaco_core::manifest::spec::{DeploymentSpec, FileKind};
use jaco_core::manifest::{Bundle, parse};
use jaco_core::notice::Notice;
use jaco_core::ports::container_exec::{ExecInputs, ExecOutputs};
use jaco_core::ports::container_runtime::{Archive, ImageEvents};
use jaco_core::ports::control_plane::{DeployOptions, DeploymentCalls, Parts, StateCalls};
use jaco_core::ports::git::GitClient;
use jaco_core::scheduler::update_notices;
use jaco_core::secret::Secret;
use jaco_core::time::Timestamp;
use jaco_core::use_cases::{Offload, sources};

use super::LocalControlPlane;

#[async_trait]
impl DeploymentCalls for LocalControlPlane {
    async fn write(&self, caller: &Caller, command: Command) -> Result<Outcome, Error> {
        self.require_member()?.write(caller, command).await
    }

    async fn run(
        &self,
        caller: &Caller,
        of: (DeploymentName, ServiceName),
        request: OneOffRequest,
        input: Box<dyn ExecInputs>,
    ) -> Result<Box<dyn ExecOutputs>, Error> {
        self.run_one_off(caller, of, request, input).await
    }

    async fn missing(
        &self,
        caller: &Caller,
        deployment: &DeploymentName,
        hashes: BTreeSet<String>,
    ) -> Result<BTreeSet<String>, Error> {
        let membership = self.require_member()?;
        let state = membership.consensus.snapshot();
        let contents = &membership.blobs;
        let by = &caller.identity;
        contents.missing(&state, by, deployment, hashes).await
    }

    async fn send(&self, caller: &Caller, bytes: Vec<u8>) -> Result<(), Error> {
        let contents = Arc::clone(&self.require_member()?.blobs);
        contents.send(&caller.identity, bytes).await.map(drop)
    }

    async fn store_blob(&self, caller: &Caller, bytes: Vec<u8>) -> Result<String, Error> {
        let state = self.state(false).await?;
        let blobs = &self.require_member()?.blobs;

        blobs
            .store_one(&state, &caller.identity.origin(), bytes)
            .await
    }

    async fn set_file(
        &self,
        caller: &Caller,
        kind: FileKind,
        name: String,
        bytes: Vec<u8>,
    ) -> Result<(), Error> {
        let membership = self.require_member()?;
        let state = self.state(false).await?;
        if kind == FileKind::Secret {
            htpasswd::check_users(&state, &name, &bytes)?;
        }

        let size = bytes.len() as u64;
        let hash = self.store_blob(caller, bytes).await?;

        let command = Command::FileSet {
            kind,
            name,
            hash,
            size,
        };
        membership.write(caller, command).await.map(drop)
    }

    async fn deploy(
        &self,
        caller: &Caller,
        bundle: Bundle,
        options: DeployOptions,
    ) -> Result<AppliedRevision, Error> {
        let membership = self.require_member()?;
        let (mut bundle, mut spec) = self.parse(bundle).await?;

        // Digests carry over from the previous revision, so this node must have applied it.
        let state = self
            .state(!options.dry_run || bundle.has_conditions())
            .await?;
        caller.require(&state, Role::Deploy, Some(&spec.name))?;

        let seen = Arc::clone(&state);
        let is_stored = options.is_stored;
        let arrange = move || {
            let notices = inheritance::arrange(&seen, &mut bundle, &mut spec)?;
            if is_stored {
                rules::keep_open_routes(&seen, &bundle, &mut spec);

                // A rollback may have given these files settings that they lack.
                spec.keep_settings_of(seen.deployment(&spec.name)?.spec())?;
            }
            Ok((bundle, spec, notices))
        };
        let (mut bundle, mut spec, of_binds) = self.ports.compute.run(arrange).await?;

        let of_preview = spec
            .name
            .is_preview()
            .then(|| previews::prepare(&state, &caller.rights, &mut bundle, &mut spec))
            .transpose()?;
        let (origin, of_preview) = match (of_preview, options.poll) {
            (Some((origin, notices)), _) => (origin, Some(notices)),
            (None, None) if options.skips_save => (ApplyOrigin::UnsavedFiles, None),
            (None, poll) => (poll.map_or(ApplyOrigin::Files, ApplyOrigin::Source), None),
        };
        rules::check_revision(&state, &spec, &caller.rights)?;

        digests::pin_promoted(&bundle, &mut spec)?;
        let (mut notices, found) = self.pin(caller, &state, &mut spec, options.pull).await;
        rules::check_inputs(&state, &bundle, &spec, &caller.rights)?;
        found?;
        notices.extend(login_servers::pin(&state, &mut spec));
        let losses = losses::check(&state, &mut bundle, &spec)?;
        notices.extend(losses.iter().map(Notice::from));

        take_bytes(&mut bundle.contents);
        if !options.dry_run {
            let contents = &membership.blobs;
            contents
                .store_for(&state, &caller.identity, &mut spec)
                .await?;
            self.find_existing_volumes(caller, &state, &spec).await?;
        }

        let before = Arc::clone(&state);
        let compare = move || {
            let spec = bind(&before.files, &Arc::new(spec))?;
            let old = before
                .deployments
                .get(&spec.name)
                .filter(|deployment| !deployment.deleting);
            let limited = limited_spec(&before, &bundle, &spec)?;
            let changes = changes(old.map(|old| old.spec().as_ref()), &limited);
            Ok((bundle, spec, changes))
        };
        let (bundle, spec, changes) = self.ports.compute.run(compare).await?;

        if let Some(of_preview) = of_preview {
            notices.extend(of_preview);
        } else {
            notices.extend(of_binds);
            notices.extend(update_notices(&state, &spec));
            notices.extend(previews::parent_notices(&state, &spec));
            notices.extend(self.data_notices(&state, &spec).await);
        }
        let users = membership.blobs.read(htpasswd::blobs(&spec)).await;
        notices.extend(htpasswd::notices_of(&spec, &users));

        let command = Command::Apply {
            bundle: Arc::new(bundle),
            spec,
            origin,
        };
        let outcome = if options.dry_run {
            let caller = caller.clone();
            let now = self.ports.clock.now();
            self.ports
                .compute
                .run(move || dry_run(&state, &caller, command, now))
                .await?
        } else {
            membership.write(caller, command).await?
        };

        AppliedRevision::new(outcome, changes, notices)
    }

    async fn rehearse(
        &self,
        caller: &Caller,
        name: DeploymentName,
        bundle: Option<Bundle>,
        pull: bool,
    ) -> Result<AppliedRevision, Error> {
        self.apply_rehearsal(caller, name, bundle, pull).await
    }

    async fn add_source(
        &self,
        caller: &Caller,
        name: &DeploymentName,
        source: GitSource,
        credential: Option<Secret>,
    ) -> Result<(), Error> {
        let membership = self.require_member()?;
        let bytes = credential.as_deref().map(str::as_bytes);
        let size = bytes.map(|bytes| bytes.len() as u64);
        source.check(name, size)?;
        source.check_transport()?;

        self.git()?
            .head(&source, bytes)
            .await
            .map_err(|failure| Error::invalid("url", format!("{} {failure}", self.node())))?;

        let state = self.state(false).await?;
        let hash = match bytes {
            Some(bytes) => Some(
                membership
                    .blobs
                    .store_one(&state, &caller.identity, bytes.to_vec())
                    .await?,
            ),
            None => None,
        };
        membership
            .write(caller, sources::add(name, source, hash.zip(size)))
            .await
            .map(drop)
    }

    async fn plan_head(&self, caller: &Caller, name: &DeploymentName) -> Result<CommitPlan, Error> {
        sources::plan_head(self, self.git()?, self, caller, name).await
    }

    async fn uploaded(&self) -> Result<BTreeSet<String>, Error> {
        let membership = self.require_member()?;
        Ok(membership.uploads.held().await)
    }

    async fn push_image(
        &self,
        image: PushedImage,
        parts: Box<dyn Parts>,
    ) -> Result<ImagePush, Error> {
        self.push(image, parts).await
    }

    async fn registry_digests(
        &self,
        images: BTreeSet<String>,
    ) -> Result<BTreeMap<String, Result<String, String>>, Error> {
        Ok(self.require_member()?.images.registry_digests(images).await)
    }

    async fn plan_push(&self, caller: &Caller, offer: &ImageOffer) -> Result<PushPlan, Error> {
        self.require_member()?.plan_push(caller, offer).await
    }

    async fn push_layers(
        &self,
        caller: &Caller,
        push: LayerPush,
        parts: Box<dyn Parts>,
        events: &dyn ImageEvents,
    ) -> Result<ImagePush, Error> {
        let executor = Arc::clone(&self.ports.executor);
        self.require_member()?
            .push_layers(caller, push, parts, executor, events)
            .await
    }

    async fn build_image(
        &self,
        caller: &Caller,
        build: &NodeBuild,
        context: Box<dyn Archive>,
        events: &dyn ImageEvents,
    ) -> Result<ImageOffer, Error> {
        self.require_member()?
            .build_image(caller, build, context, events)
            .await
    }

    async fn pin_images(
        &self,
        caller: &Caller,
        state: &ClusterState,
        spec: &mut DeploymentSpec,
        pull: bool,
    ) -> Vec<Notice> {
        // A plan reports missing images as notices instead of failing.
        self.pin(caller, state, spec, pull).await.0
    }
}

#[async_trait]
impl Offload for LocalControlPlane {
    async fn offload<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        self.ports.compute.run(work).await
    }
}

impl LocalControlPlane {
    fn git(&self) -> Result<&dyn GitClient, Error> {
        let git = self.ports.git.as_deref();

        git.ok_or_else(|| Error::invalid("source", "this daemon has no git client"))
    }

    /// Parses manifests on a blocking thread, because large ones would delay heartbeats.
    pub(super) async fn parse(&self, bundle: Bundle) -> Result<(Bundle, DeploymentSpec), Error> {
        let read = move || {
            let spec = parse(&bundle)?;
            Ok((bundle, spec))
        };
        self.ports.compute.run(read).await
    }
}

/// Applies a command to a copy of the state and returns its outcome.
pub(super) fn dry_run(
    state: &ClusterState,
    caller: &Caller,
    command: Command,
    now: Timestamp,
) -> Result<Outcome, Error> {
    let proposal = Proposal {
        at: now,
        author: caller.author.clone(),
        command,
    };

    decide(&mut state.clone(), &proposal)
}
