//! The options of `docker build`, and the rules for a build on a node (`--on`).

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::push::built_name;
use super::reference::built_for;
use crate::access::{Caller, Role};
use crate::cluster::ClusterState;
use crate::cluster::builds::BuildLimits;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, Identity, NodeName, ServiceName};
use crate::manifest::resolve::{BuildExtras, is_secret_id};
use crate::manifest::{Build, ServiceBuild, paths, platform_architecture};
use crate::notice::Notice;

/// Maximum size of the archive of a build context.
pub const MAX_CONTEXT_BYTES: u64 = 4 << 30;
/// Maximum duration of a build on a node, including the upload of its context.
pub const BUILD_TIMEOUT: Duration = Duration::from_secs(3600);
/// The variable that turns off attestations. They contain the build time, so that every build
/// would get a new ID in the containerd store, and cause a rollout.
pub const NO_ATTESTATIONS: &str = "BUILDX_NO_DEFAULT_ATTESTATIONS";

/// The options of a build that mean the same on every machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuildOptions {
    args: BTreeMap<String, String>,
    labels: BTreeMap<String, String>,
    target: Option<String>,
    network: Option<String>,
    cache_from: Vec<String>,
    extra_hosts: Vec<String>,
    pull: bool,
    no_cache: bool,
    #[serde(default)]
    platform: Option<String>,
    #[serde(default)]
    extras: BuildExtras,
    /// Set for the builds of a source.
    #[serde(default)]
    pub(crate) limits: Option<BuildLimits>,
}

impl BuildOptions {
    /// Returns the options of a build. Arguments without a value get it from `environment`.
    pub fn new(build: &Build, environment: impl Fn(&str) -> Option<String>) -> Self {
        let args = build.args.iter().filter_map(|(key, value)| {
            let value = if value.is_empty() {
                environment(key)?
            } else {
                value.clone()
            };
            Some((key.clone(), value))
        });

        Self {
            args: args.collect(),
            labels: build.labels.clone(),
            target: build.target.clone(),
            network: build.network.clone(),
            cache_from: build.cache_from.clone(),
            extra_hosts: build.extra_hosts.clone(),
            pull: build.pull,
            no_cache: build.no_cache,
            ..Self::default()
        }
    }

    /// Returns the options of a build for the first of `architectures` that the files allow.
    pub fn of(service: &ServiceBuild, architectures: &[String]) -> Self {
        let listed = &service.platforms;
        let platform = architectures
            .iter()
            .find_map(|wanted| {
                listed
                    .iter()
                    .find(|own| platform_architecture(own) == *wanted)
            })
            .or(listed.first())
            .cloned()
            .or_else(|| Some(format!("linux/{}", architectures.first()?)));

        Self {
            args: service.args.clone(),
            platform,
            extras: service.extras.clone(),
            ..Self::new(&service.build, |_| None)
        }
    }

    /// Returns the limits that the node must enforce.
    pub fn limits(&self) -> Option<BuildLimits> {
        self.limits
    }

    /// Returns true if an earlier image with the same inputs can take the place of the result.
    ///
    /// A secret can change the result, but cannot be part of the fingerprint: that becomes a tag,
    /// against which a weak secret could be guessed.
    pub fn allows_reuse(&self) -> bool {
        !self.no_cache && self.extras.no_cache_filter.is_empty() && self.extras.secrets.is_empty()
    }

    /// Returns true if the build has `cache_to`.
    pub fn exports_cache(&self) -> bool {
        !self.extras.cache_to.is_empty()
    }

    /// Returns the variables through which `docker build` gets the secrets.
    pub fn environment(&self) -> impl Iterator<Item = (String, &String)> {
        (0..).map(secret_variable).zip(self.extras.secrets.values())
    }

    /// Returns the flags that can change the image.
    pub(super) fn inputs(&self) -> Vec<String> {
        let mut options = self.clone();
        options.cache_from.clear();
        options.extras.cache_to.clear();
        options.extras.ssh.clear();
        options.flags()
    }

    /// Returns a notice about the options that [`Self::for_node`] drops.
    pub fn notice_for_node(&self) -> Option<Notice> {
        self.exports_cache().then_some(Notice::IgnoredCacheExport)
    }

    /// Drops the exports of the cache, which the builder of a node cannot make.
    #[must_use]
    pub fn for_node(mut self) -> Self {
        self.extras.cache_to.clear();
        self
    }

    /// Returns the flags for `docker build`. Each is one word, so that no value becomes a flag.
    pub fn flags(&self) -> Vec<String> {
        let mut flags = Vec::new();
        let extras = &self.extras;

        for (flag, pairs) in [
            ("build-arg", &self.args),
            ("label", &self.labels),
            ("build-context", &extras.contexts),
            ("ulimit", &extras.ulimits),
        ] {
            flags.extend(
                pairs
                    .iter()
                    .map(|(key, value)| format!("--{flag}={key}={value}")),
            );
        }

        for (flag, values) in [
            ("cache-from", self.cache_from.as_slice()),
            ("add-host", self.extra_hosts.as_slice()),
            ("target", self.target.as_slice()),
            ("network", self.network.as_slice()),
            ("platform", self.platform.as_slice()),
            ("cache-to", extras.cache_to.as_slice()),
            ("allow", extras.entitlements.as_slice()),
            ("no-cache-filter", extras.no_cache_filter.as_slice()),
            ("ssh", extras.ssh.as_slice()),
        ] {
            flags.extend(values.iter().map(|value| format!("--{flag}={value}")));
        }

        for (index, id) in extras.secrets.keys().enumerate() {
            flags.push(format!("--secret=id={id},env={}", secret_variable(index)));
        }
        flags.extend(extras.shm_size.map(|bytes| format!("--shm-size={bytes}")));
        flags.extend(self.pull.then(|| "--pull".to_owned()));
        flags.extend(self.no_cache.then(|| "--no-cache".to_owned()));
        flags
    }

    /// Describes the options that would reach the node's files or a deployment's network.
    pub(crate) fn mistakes_on_node(&self) -> Vec<String> {
        let mut mistakes = Vec::new();
        if let Some(network) = &self.network
            && !["default", "none", "host"].contains(&network.as_str())
        {
            mistakes.push(format!(
                "build.network must be default, none or host, got {network}"
            ));
        }

        for source in self.cache_from.iter().filter(|source| source.contains('=')) {
            mistakes.push(format!("build.cache_from must name an image, got {source}"));
        }

        let extras = &self.extras;
        let is_image = |(name, source): (&String, &String)| {
            !name.contains('=') && source.starts_with("docker-image://")
        };
        let rules = [
            (extras.cache_to.is_empty(), "build.cache_to must be empty"),
            (
                extras.ssh.is_empty(),
                "build.ssh must be empty; use build.secrets",
            ),
            (
                extras.entitlements.is_empty(),
                "build must ask for no privileges",
            ),
            (
                extras.contexts.iter().all(is_image),
                "build.additional_contexts must be images",
            ),
            (
                extras.secrets.keys().all(|id| is_secret_id(id)),
                "build.secrets must have plain names",
            ),
        ];
        mistakes.extend(
            rules
                .iter()
                .filter(|(holds, _)| !holds)
                .map(|(_, rule)| (*rule).to_owned()),
        );
        mistakes
    }
}

fn secret_variable(index: usize) -> String {
    format!("JACO_BUILD_SECRET_{index}")
}

/// Returns the architectures of the nodes, starting with those in `preferred` and then with the
/// most frequent.
pub fn rank_architectures(of_nodes: &[String], preferred: &[String]) -> Vec<String> {
    let mut ranked = of_nodes.to_vec();

    ranked.sort_by_key(|architecture| {
        let place = preferred
            .iter()
            .position(|platform| platform_architecture(platform) == *architecture);
        let others = of_nodes
            .iter()
            .filter(|other| *other != architecture)
            .count();
        (place.unwrap_or(usize::MAX), others)
    });
    ranked
}

/// The first message of a build on a node. The context follows as a tar archive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeBuild {
    pub node: NodeName,
    pub deployment: DeploymentName,
    pub service: ServiceName,
    /// The path of the Dockerfile in the archive.
    pub dockerfile: String,
    pub options: BuildOptions,
}

impl NodeBuild {
    /// Returns the name of the result, given its ID.
    pub fn image_name(&self, id: &str) -> String {
        built_name(&self.deployment, &self.service, id)
    }

    /// Returns the name of the result until its ID is known.
    pub fn temporary_name(&self) -> String {
        self.image_name("building")
    }

    /// Checks the build and the caller's rights.
    ///
    /// A Dockerfile can copy from every image on the node, and its steps run without the limits
    /// and the network isolation of a deployment. A build therefore counts as host access, unless
    /// an admin has named the node for the deployment's source.
    ///
    /// # Errors
    ///
    /// `permission_denied`, `node_not_found`, `validation_failed`.
    pub fn check(&self, state: &ClusterState, caller: &Caller) -> Result<(), Error> {
        caller.require(state, Role::Deploy, Some(&self.deployment))?;
        if !caller.rights.allow_host && !self.is_of_source(state, caller) {
            let message = "a build on a node can read its images and use its network; use a token \
                           that was issued with --allow-host, or build without --on";
            let denied = Error::new(ErrorCode::PermissionDenied, message);
            return Err(denied.with("right", "allow_host"));
        }

        state.node(&self.node)?;

        let mut mistakes = self.options.mistakes_on_node();
        if built_for(&self.temporary_name()).as_ref() != Some(&self.deployment) {
            mistakes.push("the deployment and the service give no valid image name".to_owned());
        }
        if self
            .dockerfile
            .split('/')
            .any(|part| ["", "..", "-"].contains(&part))
        {
            mistakes.push("build.dockerfile must be a path inside the context".to_owned());
        }
        reject(&mistakes)
    }

    fn is_of_source(&self, state: &ClusterState, caller: &Caller) -> bool {
        caller.identity == Identity::of_source(&self.deployment)
            && state
                .sources
                .get(self.deployment.as_str())
                .and_then(|record| record.source.builder.clone())
                .is_some_and(|builder| builder.node == self.node)
    }
}

/// Checks that all builds of a project can run on a node.
///
/// # Errors
///
/// `validation_failed`, with every mistake.
pub fn check_for_node(builds: &[Build]) -> Result<(), Error> {
    let mut all = Vec::new();
    for build in builds {
        let mut mistakes = BuildOptions::new(build, |_| None).mistakes_on_node();
        if paths::is_url(&build.context) {
            mistakes.push("build.context must be a directory".to_owned());
        }
        if build.repository().is_some() {
            mistakes.push("image names a registry, and nodes do not push to one".to_owned());
        }

        let service = &build.service;
        all.extend(
            mistakes
                .iter()
                .map(|mistake| format!("services.{service}.{mistake}")),
        );
    }
    reject(&all)
}

fn reject(mistakes: &[String]) -> Result<(), Error> {
    if mistakes.is_empty() {
        return Ok(());
    }

    let mistakes = mistakes.join("; ");
    let message = format!("cannot build on a node: {mistakes}; change that, or omit --on");
    Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "--on"))
}
