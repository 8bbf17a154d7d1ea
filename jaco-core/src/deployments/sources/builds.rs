//! Decides which images of a commit need a build, and what each build gets.

use std::collections::{BTreeMap, BTreeSet};

use super::files::{CommitContext, CommitFiles};
use crate::cluster::builds::{BuildTrace, BuiltImage, SourceBuilder};
use crate::cluster::deployment::Deployment;
use crate::error::Error;
use crate::id::{DeploymentName, ServiceName};
use crate::images::bases::check_bases;
use crate::images::build_inputs::ADDED_DOCKERFILE;
use crate::images::building::{BuildOptions, MAX_CONTEXT_BYTES, NodeBuild};
use crate::images::dockerignore::DockerIgnore;
use crate::manifest::project_files::FileError;
use crate::manifest::{ServiceBuild, paths};
use crate::notice::Notice;

/// Maximum size of a Dockerfile or a `.dockerignore`.
const MAX_FILE: u64 = 256 << 10;

/// One image of a commit.
#[derive(Clone)]
pub(crate) struct CommitBuild {
    /// All services that run it.
    pub(crate) services: Vec<String>,
    pub(crate) request: NodeBuild,
    pub(crate) context: CommitContext,
    /// The last image, if the commit has changed none of its inputs.
    pub(crate) unchanged: Option<BuiltImage>,
    dockerfile: Vec<u8>,
    pulls: bool,
    /// The notice about options that have no effect on a node.
    pub(crate) notice: Option<Notice>,
}

/// The facts that all builds of a commit share.
pub(crate) struct BuildSite {
    pub(crate) deployment: DeploymentName,
    pub(crate) builder: SourceBuilder,
    pub(crate) allows_host: bool,
    pub(crate) architecture: Option<String>,
    /// The last images that still exist, by service.
    pub(crate) built: BTreeMap<String, BuiltImage>,
}

impl BuildSite {
    /// Plans the builds, or returns the mistakes of all.
    pub(crate) fn plan(
        &self,
        commit: &dyn CommitFiles,
        services: &[ServiceBuild],
    ) -> Result<Vec<CommitBuild>, Error> {
        let mut builds = Vec::new();
        let mut mistakes = Vec::new();

        for (position, service) in services.iter().enumerate() {
            let is_same = |other: &&ServiceBuild| other.is_same_image(service);
            if services[..position].iter().any(|other| is_same(&other)) {
                continue;
            }

            let users = services
                .iter()
                .filter(is_same)
                .map(|user| user.build.service.clone());
            let planned = self
                .plan_one(commit, service, users.collect())
                .and_then(|build| {
                    check_bases(service, &build.dockerfile, services)?;
                    Ok(build)
                });
            match planned {
                Ok(build) => builds.push(build),
                Err(error) => mistakes.push(format!(
                    "cannot build {}: {}",
                    service.build.service, error.message
                )),
            }
        }

        if mistakes.is_empty() {
            Ok(builds)
        } else {
            Err(invalid(mistakes.join("; ")))
        }
    }

    fn plan_one(
        &self,
        commit: &dyn CommitFiles,
        service: &ServiceBuild,
        services: Vec<String>,
    ) -> Result<CommitBuild, Error> {
        let build = &service.build;
        let options = self.options(service)?;

        let exists = |name: &str| {
            commit
                .entries()
                .contains_key(&paths::join(&build.context, name))
        };
        let path = paths::join(&build.context, build.dockerfile_name(exists));
        let mut ignore_files = vec![paths::join(&build.context, ".dockerignore")];
        let dockerfile = match &build.dockerfile_inline {
            Some(text) => text.clone().into_bytes(),
            None => {
                ignore_files.insert(0, format!("{path}.dockerignore"));
                read(commit, &path)?
            }
        };

        let mut context = list(commit, &build.context, &ignore_files)?;
        let included = path.strip_prefix(&context.directory).filter(|path| {
            build.dockerfile_inline.is_none() && context.entries.contains_key(*path)
        });
        context.added_dockerfile = included.is_none().then(|| dockerfile.clone());

        let mut planned = CommitBuild {
            services,
            request: NodeBuild {
                node: self.builder.node.clone(),
                deployment: self.deployment.clone(),
                service: ServiceName::new(&build.service),
                dockerfile: included.unwrap_or(ADDED_DOCKERFILE).to_owned(),
                options,
            },
            context,
            unchanged: None,
            dockerfile,
            pulls: build.pull,
            notice: BuildOptions::of(service, self.architecture.as_slice()).notice_for_node(),
        };
        if let Some(last) = self.built.get(&build.service)
            && planned.request.options.allows_reuse()
            && planned.fingerprint(commit, &last.trace)? == last.fingerprint
        {
            planned.unchanged = Some(last.clone());
        }
        Ok(planned)
    }

    fn options(&self, service: &ServiceBuild) -> Result<BuildOptions, Error> {
        let mut options = BuildOptions::of(service, self.architecture.as_slice()).for_node();
        options.limits = Some(self.builder.limits);

        let mut mistakes = options.mistakes_on_node();
        if paths::is_url(&service.build.context) {
            mistakes.push("build.context must be a directory of the repository".to_owned());
        }
        if service.build.network.as_deref() == Some("host") && !self.allows_host {
            mistakes.push("`network: host` needs a source with --allow-host".to_owned());
        }

        if mistakes.is_empty() {
            Ok(options)
        } else {
            Err(invalid(mistakes.join("; ")))
        }
    }
}

impl CommitBuild {
    /// Returns the image to use without a build. Only a build shows whether a base image or a
    /// download has changed, so a sync always has one.
    pub(crate) fn reused(&self, is_sync: bool) -> Option<&BuiltImage> {
        self.unchanged
            .as_ref()
            .filter(|last| !is_sync && !self.pulls && !last.trace.has_downloads)
    }

    /// Returns the image to use after a build: the last one, if both had the same inputs.
    pub(crate) fn result(
        &self,
        commit: &dyn CommitFiles,
        name: String,
        trace: Option<BuildTrace>,
    ) -> Result<BuiltImage, Error> {
        if let Some(last) = self
            .unchanged
            .as_ref()
            .filter(|last| Some(&last.trace) == trace.as_ref())
        {
            return Ok(last.clone());
        }

        let trace = trace.unwrap_or_else(BuildTrace::entire_context);
        Ok(BuiltImage {
            name,
            fingerprint: self.fingerprint(commit, &trace)?,
            trace,
        })
    }

    /// Returns a notice if the same build on a developer's machine would copy their `.env`.
    pub(crate) fn env_notice(&self) -> Option<Notice> {
        let env = [(".env".to_owned(), ())].into();
        let is_read = !self
            .unchanged
            .as_ref()?
            .trace
            .select(&env, |()| false)
            .is_empty();

        (is_read && self.context.lacks_env).then(|| Notice::BuildWithoutEnvFile {
            service: self.request.service.to_string(),
        })
    }

    /// Returns a warning for each `VOLUME` with data that the new image no longer has.
    pub(crate) fn dropped_volumes(&self, running: &Deployment) -> BTreeSet<String> {
        let Some(kept) = self
            .unchanged
            .as_ref()
            .and_then(|image| image.trace.volumes.as_ref())
        else {
            return BTreeSet::new();
        };

        let mut warnings = BTreeSet::new();
        for replica in running.replicas.values() {
            let name = replica.service.to_string();
            let Some(service) = running
                .service_of(replica)
                .filter(|_| self.services.contains(&name))
            else {
                continue;
            };

            for path in &replica.observed.volumes {
                let is_declared = service
                    .container
                    .mounts
                    .iter()
                    .any(|mount| mount.target == *path);
                if service.keeps(path) && !is_declared && !kept.contains(path) {
                    warnings.insert(format!(
                        "the image of {name} drops VOLUME {path} with its data"
                    ));
                }
            }
        }
        warnings
    }

    fn fingerprint(&self, commit: &dyn CommitFiles, trace: &BuildTrace) -> Result<String, Error> {
        let CommitContext {
            directory, entries, ..
        } = &self.context;
        let mut files = BTreeMap::new();

        for (path, entry) in trace.select(entries, |entry| entry.is_link()) {
            let id = commit
                .object_id(&format!("{directory}{path}"))
                .map_err(invalid)?;
            files.insert(path, (entry.mode, id));
        }
        Ok(trace.fingerprint(&self.request.options, &self.dockerfile, &files))
    }
}

/// Lists the files below `directory` that the first of the `ignore_files` does not exclude.
fn list(
    commit: &dyn CommitFiles,
    directory: &str,
    ignore_files: &[String],
) -> Result<CommitContext, Error> {
    let all = commit.entries();
    let ignore = match ignore_files.iter().find(|path| all.contains_key(*path)) {
        Some(path) => DockerIgnore::read(path, &read(commit, path)?)?,
        None => DockerIgnore::default(),
    };

    let mut context = CommitContext::default();
    if !["", "."].contains(&directory) {
        context.directory = format!("{directory}/");
    }
    if !all.keys().any(|path| path.starts_with(&context.directory)) {
        return Err(invalid(format!(
            "the repository has no directory {directory}"
        )));
    }

    for (full, entry) in all {
        let Some(path) = full
            .strip_prefix(&context.directory)
            .filter(|path| !ignore.excludes(path))
        else {
            continue;
        };
        if !entry.is_link() {
            entry.require_file(full).map_err(|error| {
                invalid(format!("{error}; list it in .dockerignore, or build in CI"))
            })?;
        }
        context.entries.insert(path.to_owned(), *entry);
    }

    context.lacks_env = !ignore.excludes(".env") && !context.entries.contains_key(".env");
    if context
        .entries
        .values()
        .map(|entry| entry.size)
        .sum::<u64>()
        > MAX_CONTEXT_BYTES
    {
        return Err(invalid(
            "the context exceeds 4 GiB; exclude files in .dockerignore",
        ));
    }
    Ok(context)
}

fn read(commit: &dyn CommitFiles, path: &str) -> Result<Vec<u8>, Error> {
    let bytes = match commit.entries().get(path) {
        None => Err(FileError::NotFound),
        Some(entry) if entry.size > MAX_FILE => {
            Err(FileError::Other("larger than 256 KiB".to_owned()))
        }
        Some(entry) => entry.require_file(path).and_then(|()| commit.read(path)),
    };

    bytes.map_err(|error| invalid(format!("{path}: {error}")))
}

fn invalid(reason: impl std::fmt::Display) -> Error {
    Error::invalid("build", reason.to_string())
}
