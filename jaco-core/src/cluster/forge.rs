//! The stored link between a git source and its forge. See `deployments::sources::forge`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::files::FileVersion;

/// The forges whose webhooks and commit statuses JACO knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ForgeKind {
    GitHub,
    GitLab,
    /// Also Gitea and Codeberg.
    Forgejo,
}

/// The settings of `jaco source connect`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgeSettings {
    pub kind: ForgeKind,
    /// The web address of the repository.
    pub repository: String,
    /// True if the secrets have a token for commit statuses.
    pub has_token: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ForgeLink {
    pub(crate) settings: ForgeSettings,
    /// The blob with the secret of the webhook, and the token.
    pub(crate) secrets: FileVersion,
    /// The log index of the last webhook.
    pub(crate) pushed: u64,
    /// The status that the forge has for each commit of the source's log.
    pub(crate) reported: BTreeMap<String, ForgeStatus>,
    /// The reason why the last status was not delivered.
    pub(crate) failure: Option<String>,
}

/// The state of a commit, as far as a forge shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ForgeStatus {
    Waiting,
    Held,
    Running,
    Live,
    Failed,
    Superseded,
}

/// A change of a source's link to its forge.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ForgeEvent {
    /// Replaces the link. The blob has this hash and size.
    Connected(ForgeSettings, String, u64),
    Disconnected,
    /// A webhook with a valid signature has arrived.
    Pushed,
    /// The forge has got the status of this commit, or has refused it.
    Reported(String, Result<ForgeStatus, String>),
}
