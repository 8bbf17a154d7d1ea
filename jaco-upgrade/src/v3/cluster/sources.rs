use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::builds::SourceBuilder;
use super::state::ClusterState;
use crate::v3::error::Error;
use crate::v3::id::{DeploymentName, Identity, MAX_DEPLOYMENT_NAME, is_dns_label};
use crate::v3::time::Timestamp;

const MIN_INTERVAL: Duration = Duration::from_secs(5);
const MAX_INTERVAL: Duration = Duration::from_secs(86_400);
const MAX_TEXT: usize = 512;
const MAX_HOST_KEYS: usize = 8 << 10;
const MAX_CREDENTIAL: u64 = 16 << 10;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GitSource {
    pub url: String,
    pub branch: String,
    pub path: String,
    pub environment: Option<String>,
    pub every: Duration,
    pub username: Option<String>,
    pub host_keys: String,
    pub allow_host: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub builder: Option<SourceBuilder>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SourceAction {
    Sync,
    Pause,
    Resume,
    Remove,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct SourceRecord {
    pub(crate) source: GitSource,
    pub(crate) step: u64,
    pub(crate) is_paused: bool,
    pub(crate) is_forced: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_overtaken: bool,
    pub(crate) commit: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_skipped: bool,
    pub(crate) applied: Option<(String, u64)>,
    pub(crate) failure: Option<(SourceFailure, Timestamp)>,
    pub(crate) drift: Option<SourceDrift>,
    #[serde(default)]
    pub(crate) notices: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum SourceFailure {
    #[error("{0}")]
    Unreachable(String),
    #[error("{0}")]
    AwaitsImage(String),
    #[error("commit {commit:.12} was rejected: {reason}")]
    Rejected { commit: String, reason: String },
    #[error("commit {commit:.12} is held until `jaco source approve`: {reason}")]
    Held { commit: String, reason: String },
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct SourceDrift {
    pub(crate) cause: String,
    pub(crate) by: Identity,
    pub(crate) at: Timestamp,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct SourceApply {
    pub(crate) step: u64,
    pub(crate) fingerprint: String,
    #[serde(default)]
    pub(crate) notices: Vec<String>,
}

impl SourceRecord {
    pub(crate) fn find(state: &ClusterState, name: &DeploymentName) -> Result<Self, Error> {
        state.record(name.as_str()).ok_or_else(|| {
            Error::invalid(
                "source",
                format!("\"{name:.80}\" has no source; see `jaco source list`"),
            )
        })
    }
}

impl GitSource {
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
