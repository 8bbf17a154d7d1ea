//! Resolves one commit against the cluster, and finds out what its apply would do.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use crate::access::Caller;
use crate::cluster::commit_log::{CommitLog, CommitNews, CommitStage};
use crate::cluster::files::bind;
use crate::cluster::queries::bind_kinds::check_bind_kinds;
use crate::cluster::sources::SourceFailure;
use crate::cluster::{ClusterState, Command};
use crate::deployments::inheritance;
use crate::deployments::losses::{self, accept};
use crate::deployments::rules;
use crate::deployments::sources::builds::{BuildSite, CommitBuild};
use crate::deployments::sources::{self, CommitFiles, ResolvedCommit, SourcePoll, holds};
use crate::deployments::view::changes::changes;
use crate::deployments::view::source_commits::CommitPlan;
use crate::error::{Error, ErrorCode};
use crate::manifest::bundle::AcceptedLosses;
use crate::manifest::spec::DeploymentSpec;
use crate::manifest::{Builds, Bundle, SecretValues, ServiceBuild};
use crate::notice::Notice;
use crate::ports::ControlPlane;
use crate::ports::control_plane::DeployOptions;
use crate::ports::git::GitClient;
use crate::scheduler::update_notices;
use crate::use_cases::offload::Offload;
use crate::use_cases::variables;
use crate::volumes::bind_layout;

/// The leader on which a poll runs.
#[async_trait]
pub trait PollHost: Send + Sync {
    /// Writes a command as the leader. Returns false unless it was applied.
    async fn write(&self, command: Command) -> bool;

    /// Waits while a build runs.
    async fn sleep(&self, duration: Duration);
}

/// The ports of one poll.
pub(super) struct SourceAccess<'a, E> {
    pub(super) plane: &'a dyn ControlPlane,
    pub(super) git: &'a dyn GitClient,
    pub(super) executor: &'a E,
    /// `None` if no progress can be recorded, as in the middle of an upgrade.
    pub(super) host: Option<&'a dyn PollHost>,
    pub(super) poll: &'a SourcePoll,
    pub(super) credential: Option<Vec<u8>>,
}

pub(super) struct CommitAttempt<'a, E> {
    pub(super) access: &'a SourceAccess<'a, E>,
    pub(super) files: Arc<dyn CommitFiles>,
    pub(super) state: Arc<ClusterState>,
    pub(super) caller: Caller,
    pub(super) builds: Vec<CommitBuild>,
    values: BTreeMap<String, String>,
}

/// The files of a commit that differ from those that were applied last.
pub(super) struct PendingCommit {
    pub(super) options: DeployOptions,
    pub(super) bundle: Bundle,
    pub(super) spec: DeploymentSpec,
    pub(super) plan: CommitPlan,
}

impl<'a, E: Offload> SourceAccess<'a, E> {
    pub(super) async fn open(
        plane: &'a dyn ControlPlane,
        git: &'a dyn GitClient,
        executor: &'a E,
        host: Option<&'a dyn PollHost>,
        poll: &'a SourcePoll,
    ) -> Result<Self, Error> {
        let credential = match &poll.record().credential {
            Some(blob) => plane.fetch_blob(&blob.hash).await,
            None => None,
        };

        Ok(Self {
            plane,
            git,
            executor,
            host,
            poll,
            credential,
        })
    }

    /// Records progress. Fails if the source or the leader has changed since the poll began.
    pub(super) async fn report(
        &self,
        commit: &dyn CommitFiles,
        news: CommitNews,
    ) -> Result<(), Error> {
        match self.host {
            Some(host) if !host.write(self.poll.progress(commit.id(), news)).await => {
                Err(interrupted())
            }
            _ => Ok(()),
        }
    }

    pub(super) async fn list(&self, commit: &dyn CommitFiles, is_head: bool) -> Result<(), Error> {
        let news = CommitNews::Seen {
            subject: commit.subject(),
            author: commit.author(),
            is_head,
        };

        self.report(commit, news).await
    }
}

pub(super) fn interrupted() -> Error {
    Error::new(
        ErrorCode::NoLeader,
        "the poll was interrupted, and begins again",
    )
}

impl<'a, E: Offload> CommitAttempt<'a, E> {
    /// Reads the variables, and plans the builds.
    pub(super) async fn begin(
        access: &'a SourceAccess<'a, E>,
        files: Arc<dyn CommitFiles>,
    ) -> Result<Self, Error> {
        let state = access.plane.state(true).await?;
        let mut attempt = Self {
            access,
            files,
            caller: access.poll.caller(&state)?,
            values: variables::read(access.plane, &state, access.poll.deployment()).await?,
            state,
            builds: Vec::new(),
        };

        if access.poll.source().builder.is_some() {
            let services = attempt.resolve().await?.builds;
            attempt.builds = attempt.plan_builds(services).await?;
        }
        Ok(attempt)
    }

    pub(super) fn needs_build(&self) -> bool {
        let is_sync = self.access.poll.record().is_forced;

        self.builds
            .iter()
            .any(|build| build.reused(is_sync).is_none())
    }

    /// Reads the state again after the builds. Returns false if the variables have changed.
    pub(super) async fn refresh(&mut self) -> Result<bool, Error> {
        let SourceAccess { plane, poll, .. } = *self.access;
        self.state = plane.state(true).await?;

        Ok(variables::read(plane, &self.state, poll.deployment()).await? == self.values)
    }

    /// Returns the plan of the commit. An image that is still to be built counts as changed.
    pub(super) async fn plan(&self) -> Result<CommitPlan, Error> {
        let (_, plan, _) = self.predict(&self.resolve().await?).await?;

        Ok(plan)
    }

    /// Returns `None` if the commit has the files that were applied last.
    pub(super) async fn pending(&self) -> Result<Option<PendingCommit>, Error> {
        let resolved = self.resolve().await?;
        let poll = self.access.poll;
        let Some((mut bundle, step)) = poll.bundle_to_apply(&self.state, &resolved, &*self.files)
        else {
            return Ok(None);
        };

        // The caller holds the commit until a person has approved these.
        let (spec, plan, losses) = self.predict(&resolved).await?;
        bundle.accepted = losses;
        let options = DeployOptions {
            poll: Some(step),
            ..DeployOptions::default()
        };
        Ok(Some(PendingCommit {
            bundle,
            options,
            spec,
            plan,
        }))
    }

    /// Holds the commit if its plan has a warning that no person has accepted.
    pub(super) async fn hold(&self, plan: &CommitPlan) -> Result<Option<Command>, Error> {
        let poll = self.access.poll;
        if poll.is_approved(&plan.commit, &plan.warnings) {
            return Ok(None);
        }

        let reason = format!("{:.1000}", plan.warnings.join("; "));
        if self.access.host.is_none() {
            return Err(Error::invalid(
                "source",
                format!("{reason}; if this is intended, apply it by hand"),
            ));
        }

        let stage = CommitStage::Held {
            warnings: plan.warnings.clone(),
            changes: plan.changes.clone(),
            is_forced: poll.record().is_forced,
        };
        self.reach(stage).await?;

        let commit = plan.commit.clone();
        Ok(Some(
            poll.conclude(Err(SourceFailure::Held { commit, reason })),
        ))
    }

    pub(super) async fn reach(&self, stage: CommitStage) -> Result<(), Error> {
        self.access
            .report(&*self.files, CommitNews::Reached(stage))
            .await
    }

    /// Removes the values of the stored variables from a text.
    pub(super) fn redact(&self, text: &str) -> String {
        let mut secrets = SecretValues::default();
        for value in self.values.values() {
            secrets.add(value);
        }
        secrets.mask(text)
    }

    async fn resolve(&self) -> Result<ResolvedCommit, Error> {
        let name = self.access.poll.deployment();
        let source = self.access.poll.source().clone();
        let files = Arc::clone(&self.files);
        let values = self.values.clone();

        let mut images = BTreeMap::new();
        for build in &self.builds {
            let image = build.unchanged.as_ref().map(|image| image.name.clone());
            let image = image.unwrap_or_else(|| build.request.image_name("unbuilt"));
            images.extend(
                build
                    .services
                    .iter()
                    .map(|service| (service.clone(), image.clone())),
            );
        }

        let resolve = move || {
            let builds = if images.is_empty() {
                Builds::Assumed
            } else {
                Builds::Done(&images)
            };
            sources::resolve(&source, &*files, &values, builds)
        };
        let mut resolved = self.access.executor.offload(resolve).await?;
        if resolved.spec.name != *name {
            let message = format!(
                "jaco.yaml describes \"{}\", not \"{name}\"",
                resolved.spec.name
            );
            return Err(Error::invalid("source", message));
        }

        let ignored = self.builds.iter().find_map(|build| build.notice.clone());
        resolved.notices.extend(ignored);
        if !self.values.is_empty() {
            resolved
                .notices
                .extend(self.builds.iter().filter_map(CommitBuild::env_notice));
        }
        Ok(resolved)
    }

    async fn plan_builds(&self, services: Vec<ServiceBuild>) -> Result<Vec<CommitBuild>, Error> {
        let SourceAccess {
            plane,
            poll,
            executor,
            ..
        } = *self.access;
        let Some(builder) = poll
            .source()
            .builder
            .clone()
            .filter(|_| !services.is_empty())
        else {
            return Ok(Vec::new());
        };

        let existing = plane.images(false).await?.images;
        let mut built = CommitLog::of(&self.state, poll.deployment()).images;
        built.retain(|_, image| existing.iter().any(|row| row.image.has_name(&image.name)));

        let node = self.state.nodes.get(&builder.node);
        let site = BuildSite {
            deployment: poll.deployment().clone(),
            allows_host: poll.source().allow_host,
            architecture: node.and_then(|node| Some(node.engine()?.arch.clone())),
            builder,
            built,
        };

        let files = Arc::clone(&self.files);
        let planned = executor
            .offload(move || site.plan(&*files, &services))
            .await;
        planned.map_err(|error| Error::invalid("build", self.redact(&error.message)))
    }

    async fn predict(
        &self,
        resolved: &ResolvedCommit,
    ) -> Result<(DeploymentSpec, CommitPlan, AcceptedLosses), Error> {
        let state = &self.state;
        let mut spec = resolved.spec.clone();
        let mut notices = resolved.notices.clone();

        notices.extend(inheritance::arrange(
            state,
            &mut resolved.bundle.clone(),
            &mut spec,
        )?);
        rules::check_revision(state, &spec, &self.caller.rights)?;
        self.access
            .plane
            .pin_images(&self.caller, state, &mut spec, false)
            .await;

        let bound = bind(&state.files, &Arc::new(spec.clone()))?;
        notices.extend(update_notices(state, &bound));
        let losses = losses::find(state, &resolved.bundle, &spec);
        let mut warnings = Vec::from_iter(losses.iter().map(ToString::to_string));

        let running = state.lasting_deployment(&spec.name);
        for path in &resolved.committed_data {
            if running.is_none_or(|running| !running.spec().volumes.contains_key(path)) {
                let empty = bind_layout::empty_start(state, &spec, path);
                warnings.extend(empty.as_ref().map(Notice::to_string));
            }
        }
        if let Some(running) = running {
            check_bind_kinds(running, &resolved.bundle)?;
            if self.access.poll.record().applied.is_none() {
                warnings.extend(holds::of_new_source(running, &resolved.bundle));
            }
            warnings.extend(holds::of_earlier_commit(running, self.files.id(), &bound));
            warnings.extend(
                self.builds
                    .iter()
                    .flat_map(|build| build.dropped_volumes(running)),
            );
        }

        let changed = self.builds.iter().filter(|build| build.unchanged.is_none());
        let plan = CommitPlan {
            commit: self.files.id().to_owned(),
            subject: self.files.subject(),
            author: self.files.author(),
            builds: changed.flat_map(|build| build.services.clone()).collect(),
            changes: changes(running.map(|running| running.spec().as_ref()), &bound),
            warnings,
            notices,
        };
        Ok((spec, plan, accept(&losses)))
    }
}
