//! The git branch that a deployment follows, and the outcome of its polls. See
//! `docs/adr/0047-git-sources.md`.

use std::net::IpAddr;
use std::time::Duration;

use http::Uri;
use serde::{Deserialize, Serialize};

use super::builds::SourceBuilder;
use super::files::FileVersion;
use super::forge::ForgeLink;
use super::revision_cause::RevisionCause;
use crate::error::Error;
use crate::id::{DeploymentName, Identity, MAX_DEPLOYMENT_NAME, is_dns_label};
use crate::manifest::starter::is_private;
use crate::time::Timestamp;

const MIN_INTERVAL: Duration = Duration::from_secs(5);
const MAX_INTERVAL: Duration = Duration::from_secs(86_400);
const MAX_TEXT: usize = 512;
/// The top-level domains that the internet does not resolve.
const LOCAL_ZONES: [&str; 5] = ["internal", "lan", "local", "localhost", "test"];
const MAX_HOST_KEYS: usize = 8 << 10;
const MAX_CREDENTIAL: u64 = 16 << 10;

/// The settings of `jaco source add`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GitSource {
    pub url: String,
    pub branch: String,
    /// The directory of `jaco.yaml` in the repository, or empty for its root.
    pub path: String,
    /// The environment whose overlays apply, such as `staging`.
    pub environment: Option<String>,
    /// The time between two polls.
    pub every: Duration,
    /// The user for HTTPS. The credential is then a password, and otherwise an SSH key.
    pub username: Option<String>,
    /// The server's lines of a `known_hosts` file.
    pub host_keys: String,
    pub allow_host: bool,
    /// The node that builds the services with `build:`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub builder: Option<SourceBuilder>,
}

/// A change to a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SourceAction {
    /// Applies the branch now, even if its files failed or were rolled back.
    Sync,
    Pause,
    Resume,
    Remove,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct SourceRecord {
    pub(crate) source: GitSource,
    /// The blob with the key or password.
    pub(crate) credential: Option<FileVersion>,
    /// The log index of the last change. The outcome of a poll that began earlier is rejected.
    pub(crate) step: u64,
    pub(crate) is_paused: bool,
    /// True from `jaco source sync` until the branch has been applied.
    pub(crate) is_forced: bool,
    /// True from an apply by hand until the next poll, whose commit may be older than that apply.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_overtaken: bool,
    /// The newest commit that was applied, overtaken, or needed no apply.
    pub(crate) commit: Option<String>,
    /// True if that commit was overtaken, and so has never been applied.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_skipped: bool,
    /// The fingerprint of the files that were applied last, and their revision.
    pub(crate) applied: Option<(String, u64)>,
    /// The latest failure, and the time of the first of its kind in a row.
    pub(crate) failure: Option<(SourceFailure, Timestamp)>,
    pub(crate) drift: Option<SourceDrift>,
    /// The notices about the files that were applied last.
    #[serde(default)]
    pub(crate) notices: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) forge: Option<ForgeLink>,
}

/// The reason why a poll changed nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum SourceFailure {
    /// The branch could not be read.
    #[error("{0}")]
    Unreachable(String),
    /// An image is not in its registry, which is usual while a pipeline builds it.
    #[error("{0}")]
    AwaitsImage(String),
    /// The files are invalid, or the cluster rejected them.
    #[error("commit {commit:.12} was rejected: {reason}")]
    Rejected { commit: String, reason: String },
    /// The commit would leave data behind or lose variables.
    #[error("commit {commit:.12} is held until `jaco source approve`: {reason}")]
    Held { commit: String, reason: String },
}

/// The first change since the last apply from git.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct SourceDrift {
    pub(crate) cause: RevisionCause,
    pub(crate) by: Identity,
    pub(crate) at: Timestamp,
}

/// The update of a source's record, which is in the same log entry as its apply. If the leader
/// failed between two entries, the next one would apply the files again, even after a rollback.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SourceApply {
    pub(crate) step: u64,
    pub(crate) fingerprint: String,
    #[serde(default)]
    pub(crate) notices: Vec<String>,
}

impl GitSource {
    /// Returns the server of an SSH address, as `known_hosts` names it.
    pub fn ssh_host(&self) -> Option<String> {
        let authority = match self.url.split_once("://") {
            Some(("ssh", rest)) => rest.split_once('/')?.0,
            Some(_) => return None,
            None => self.url.split_once(':')?.0,
        };
        let host = authority.rsplit('@').next()?.to_ascii_lowercase();

        let name = match host.rsplit_once(':') {
            None => host.clone(),
            Some((name, "22")) => name.to_owned(),
            Some((name, port)) => format!("[{name}]:{port}"),
        };
        let is_host = host.starts_with(|first: char| first.is_ascii_alphanumeric());
        (is_host && !authority.contains('/')).then_some(name)
    }

    /// Returns the web address of the repository, as the common forges derive it.
    pub(crate) fn web_url(&self) -> Option<String> {
        let location = match self.url.split_once("://") {
            Some(("https", rest)) => rest.to_owned(),
            Some(("ssh", rest)) => {
                let (authority, path) = rest.split_once('/')?;
                let host = authority.strip_prefix("git@")?.split(':').next()?;
                format!("{host}/{path}")
            }
            None if !self.url.contains(":/") => {
                self.url.strip_prefix("git@")?.replacen(':', "/", 1)
            }
            _ => return None,
        };
        let repository = location.trim_end_matches('/').trim_end_matches(".git");

        Some(format!("https://{repository}"))
    }

    /// Checks that no network on the internet can change what is fetched.
    ///
    /// # Errors
    ///
    /// `validation_failed` for `http://` or `git://` with a public host.
    pub fn check_transport(&self) -> Result<(), Error> {
        let is_local_name = |host: &str| {
            let zone = host.rsplit_once('.').map(|(_, zone)| zone);
            zone.is_none_or(|zone| LOCAL_ZONES.contains(&zone))
        };
        let is_local = |host: &str| match host.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(address) => address.is_loopback() || is_private(address),
            Err(_) => is_local_name(host),
        };

        let is_plain = self.url.starts_with("http://") || self.url.starts_with("git://");
        let url = self.url.to_ascii_lowercase().parse::<Uri>();
        if !is_plain || url.is_ok_and(|url| url.host().is_some_and(is_local)) {
            return Ok(());
        }

        let message = "over http:// and git://, the network can change what is deployed; use \
                       https:// or SSH, or the server's private address";
        Err(Error::invalid("url", message))
    }

    /// Checks the settings, given the size of the key or password.
    ///
    /// # Errors
    ///
    /// `validation_failed`, with all mistakes.
    pub fn check(&self, deployment: &DeploymentName, credential: Option<u64>) -> Result<(), Error> {
        let is_word = |text: &str| {
            (1..=MAX_TEXT).contains(&text.len())
                && !text.starts_with('-')
                && !text.contains(|letter: char| letter.is_whitespace() || letter.is_control())
        };
        let is_label = |name: &str| is_dns_label(name, MAX_DEPLOYMENT_NAME);
        let is_ssh = self.ssh_host().is_some();
        let (scheme, rest) = self.url.split_once("://").unwrap_or_default();
        let authority = rest.split('/').next().unwrap_or_default();

        let rules = [
            (
                is_label(deployment.as_str()),
                "the deployment must be a DNS label of at most 40 characters",
            ),
            (
                is_word(&self.url)
                    && !self.url.contains("::")
                    && (is_ssh || matches!(scheme, "https" | "http" | "git")),
                "the URL must look like https://host/repository or git@host:repository",
            ),
            (
                is_ssh || !authority.contains('@') && !rest.contains('?'),
                "the URL must not contain credentials or a query; use --username",
            ),
            (
                is_word(&self.branch) && !self.branch.contains([':', '*', '?', '[', '^', '~']),
                "--branch must be the name of one branch",
            ),
            (
                self.path.len() <= MAX_TEXT
                    && !self.path.starts_with('/')
                    && self.path.split('/').all(|name| name != ".."),
                "--path must be a directory inside the repository",
            ),
            (
                self.environment.as_deref().is_none_or(is_label),
                "--env must be lower-case letters, digits and inner hyphens",
            ),
            (
                (MIN_INTERVAL..=MAX_INTERVAL).contains(&self.every),
                "--every must be between 5s and 24h",
            ),
            (
                self.username
                    .as_deref()
                    .is_none_or(|user| is_word(user) && scheme == "https" && credential.is_some()),
                "--username needs an https:// URL and a password",
            ),
            (
                is_ssh == (credential.is_some() && self.username.is_none()),
                "an SSH address needs --key, and no other address takes one",
            ),
            (
                is_ssh != self.host_keys.is_empty() && self.host_keys.len() <= MAX_HOST_KEYS,
                "an SSH address needs the server's key: connect once with ssh, or pass \
                 --known-hosts",
            ),
            (
                credential <= Some(MAX_CREDENTIAL),
                "a key or password must have at most 16 KiB",
            ),
        ];
        Error::unless_all_hold("source", &rules)?;
        self.builder.as_ref().map_or(Ok(()), SourceBuilder::check)
    }
}
