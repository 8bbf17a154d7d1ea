//! The conventions of forges: how they sign a webhook, and how a commit gets its status.
//!
//! A webhook only makes the next poll due. Its body is never parsed, so a replayed or unrelated
//! event can deploy nothing that the branch does not have.

use std::collections::BTreeMap;
use std::time::Duration;

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde::Deserialize;
use serde_json::json;

use crate::backoff::Backoff;
use crate::cluster::forge::{ForgeEvent, ForgeKind, ForgeLink, ForgeSettings, ForgeStatus};
use crate::cluster::sources::GitSource;
use crate::cluster::{ClusterState, Command};
use crate::deployments::view::source_commits::{self, CommitState};
use crate::error::Error;
use crate::id::DeploymentName;
use crate::secret::Secret;
use crate::time::Timestamp;

/// The start of a webhook's path, which ends with the deployment.
pub const WEBHOOK_PATH: &str = "/v1/push/";
/// Maximum size of a webhook's body. GitHub sends no larger one.
pub const MAX_WEBHOOK_BYTES: usize = 25 << 20;

const MAX_REPOSITORY: usize = 512;
const RETRY_AFTER: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(900));
const SLASH: &AsciiSet = &CONTROLS.add(b'/');

/// The way in which a webhook proves that it comes from the forge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WebhookProof {
    /// A header has a prefix, and the HMAC-SHA256 of the body in hex.
    Signature {
        header: &'static str,
        prefix: &'static str,
    },
    /// A header has the secret itself.
    Secret { header: &'static str },
}

/// The content of a link's blob.
#[derive(Deserialize)]
pub(crate) struct ForgeSecrets {
    pub(crate) webhook: Secret,
    pub(crate) token: Option<Secret>,
}

/// A status that the forge lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatusUpdate {
    pub deployment: DeploymentName,
    pub url: String,
    pub json: String,
    pub(crate) secrets_hash: String,
    kind: ForgeKind,
    commit: String,
    status: ForgeStatus,
}

/// The leader's memory of its attempts at each source: the last update, the number of attempts at
/// it, and the time of the next.
#[derive(Debug, Default)]
pub struct StatusAttempts(BTreeMap<DeploymentName, (StatusUpdate, u32, Timestamp)>);

impl ForgeKind {
    /// Returns the proof that the forge's webhooks have.
    pub fn proof(self) -> WebhookProof {
        match self {
            Self::GitHub => WebhookProof::Signature {
                header: "x-hub-signature-256",
                prefix: "sha256=",
            },
            // Forgejo also sends the header of Gitea.
            Self::Forgejo => WebhookProof::Signature {
                header: "x-gitea-signature",
                prefix: "",
            },
            Self::GitLab => WebhookProof::Secret {
                header: "x-gitlab-token",
            },
        }
    }
}

impl ForgeSettings {
    pub(crate) fn check(&self) -> Result<(), Error> {
        let is_url = self.repository.len() <= MAX_REPOSITORY
            && self.repository.bytes().all(|byte| byte.is_ascii_graphic())
            && !self.repository.contains(['@', '?', '#'])
            && self.statuses_url().is_some();
        if !is_url {
            let message = "--repository must look like https://git.example.com/team/shop";
            return Err(Error::invalid("repository", message));
        }

        let source = GitSource {
            url: self.repository.clone(),
            ..GitSource::default()
        };
        source.check_transport().map_err(|_| {
            let message = "over http://, the network can read the token; use https://";
            Error::invalid("repository", message)
        })
    }

    fn statuses_url(&self) -> Option<String> {
        let (scheme, rest) = self.repository.split_once("://")?;
        let (host, path) = rest
            .split_once('/')
            .filter(|_| matches!(scheme, "https" | "http"))?;
        let (above, name) = path.rsplit_once('/')?;

        Some(match self.kind {
            ForgeKind::GitHub if host == "github.com" => {
                format!("https://api.github.com/repos/{path}/statuses")
            }
            ForgeKind::GitHub if host.ends_with(".ghe.com") => {
                format!("https://api.{host}/repos/{path}/statuses")
            }
            ForgeKind::GitHub => format!("{scheme}://{host}/api/v3/repos/{path}/statuses"),
            ForgeKind::GitLab => {
                let project = utf8_percent_encode(path, SLASH);
                format!("{scheme}://{host}/api/v4/projects/{project}/statuses")
            }
            // It may be installed below a path, and has no nested groups.
            ForgeKind::Forgejo => {
                let (root, owner) = above.split_at(above.rfind('/').map_or(0, |slash| slash + 1));
                format!("{scheme}://{host}/{root}api/v1/repos/{owner}/{name}/statuses")
            }
        })
    }
}

impl StatusAttempts {
    /// Begins the updates that are due, one for each source that is not busy.
    pub fn due(
        &mut self,
        state: &ClusterState,
        now: Timestamp,
        is_busy: impl Fn(&DeploymentName) -> bool,
    ) -> Vec<StatusUpdate> {
        self.0.retain(|name, _| state.sources.contains_key(name));
        let mut due = Vec::new();

        for (name, record) in state.sources.iter().filter(|(name, _)| !is_busy(name)) {
            let forge = record.forge.as_ref().filter(|link| link.settings.has_token);
            let Some(update) = forge.and_then(|link| next_update(state, name, link)) else {
                self.0.remove(name);
                continue;
            };

            let attempts = match self.0.get(name).filter(|(last, ..)| *last == update) {
                Some((.., next_at)) if now < *next_at => continue,
                Some((_, attempts, _)) => attempts + 1,
                None => 1,
            };
            let next_at = now + RETRY_AFTER.delay(attempts);
            self.0
                .insert(name.clone(), (update.clone(), attempts, next_at));
            due.push(update);
        }
        due
    }
}

impl StatusUpdate {
    /// Returns the command that records the forge's status code and text, or the lack of a reply.
    pub fn conclude(self, reply: Result<(u16, String), String>) -> Command {
        let outcome = match reply {
            Ok((200..300, _)) => Ok(self.status),
            // GitLab refuses the state that a commit already has.
            Ok((400, text)) if self.kind == ForgeKind::GitLab && text.contains("Cannot transi") => {
                Ok(self.status)
            }
            Ok((code, _)) => Err(format!("it has answered with status {code}")),
            Err(reason) => Err(format!("{reason:.300}")),
        };

        Command::Forge(self.deployment, ForgeEvent::Reported(self.commit, outcome))
    }
}

/// Returns the update for the newest commit whose status is outdated.
fn next_update(
    state: &ClusterState,
    name: &DeploymentName,
    link: &ForgeLink,
) -> Option<StatusUpdate> {
    let commits = source_commits::list(state, name).commits;
    let (commit, status) = commits
        .into_iter()
        .enumerate()
        .find_map(|(position, row)| {
            let known = link.reported.get(&row.id).copied();
            let status = match row.state {
                // A commit that was live keeps its success. History before the link gets none.
                _ if position > 0 && known.is_none() => return None,
                CommitState::Superseded if known.is_some_and(ForgeStatus::is_final) => return None,
                CommitState::Superseded => ForgeStatus::Superseded,
                CommitState::Waiting => ForgeStatus::Waiting,
                CommitState::Held => ForgeStatus::Held,
                CommitState::Building | CommitState::RollingOut => ForgeStatus::Running,
                CommitState::Live => ForgeStatus::Live,
                CommitState::Failed => ForgeStatus::Failed,
            };
            (known != Some(status)).then_some((row.id, status))
        })?;

    let kind = link.settings.kind;
    let (word, description) = status.words(kind);
    let mut body = json!({"state": word, "description": description});
    body[if kind == ForgeKind::GitLab {
        "name"
    } else {
        "context"
    }] = format!("jaco/{name}").into();
    if let Some(page) = page(state, name, &commit) {
        body["target_url"] = page.into();
    }

    Some(StatusUpdate {
        deployment: name.clone(),
        url: format!("{}/{commit}", link.settings.statuses_url()?),
        json: body.to_string(),
        secrets_hash: link.secrets.hash.clone(),
        kind,
        commit,
        status,
    })
}

impl ForgeStatus {
    fn is_final(self) -> bool {
        matches!(self, Self::Live | Self::Failed)
    }

    /// Returns the forge's state and a description. That has no reason, since it may be public.
    fn words(self, kind: ForgeKind) -> (&'static str, &'static str) {
        let (common, of_gitlab, description) = match self {
            Self::Waiting => ("pending", "pending", "Waiting to be deployed"),
            Self::Held => ("pending", "pending", "Held until a person approves it"),
            Self::Running => ("pending", "running", "Being deployed"),
            Self::Live => ("success", "success", "Live"),
            Self::Failed => ("failure", "failed", "The deploy has failed"),
            Self::Superseded => ("error", "canceled", "Replaced before it was live"),
        };

        (
            if kind == ForgeKind::GitLab {
                of_gitlab
            } else {
                common
            },
            description,
        )
    }
}

/// Returns the commit's page in the shared console, or else the deployment's first site.
fn page(state: &ClusterState, name: &DeploymentName, commit: &str) -> Option<String> {
    if let Some(exposure) = state.exposure.as_ref().filter(|exposure| exposure.console) {
        return Some(format!(
            "https://{}/#/commit/{name}/{commit}",
            exposure.domain
        ));
    }

    let mut routes = state.deployments.get(name)?.spec().routes.iter();
    let route = routes.find(|route| !route.domain.as_str().contains('*'))?;
    let scheme = if route.tls { "https" } else { "http" };
    Some(format!("{scheme}://{}/", route.domain))
}
