//! The domain on which the ingress serves the API. See `docs/adr/0048-the-api-on-port-443.md`.
//!
//! Its routes belong to a deployment without services, so that certificates, conflicts of domains,
//! `allow` and `forward_auth` work as for any other.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::files::FileVersion;
use crate::id::Identity;

/// The settings of `jaco api expose`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ApiExposure {
    pub domain: String,
    /// The addresses and networks of the clients that are admitted, or empty for all.
    pub allow: Vec<String>,
    /// True if the domain also serves the console.
    pub console: bool,
    pub sign_on: Option<SingleSignOn>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub provider: Option<IdentityProvider>,
}

impl ApiExposure {
    pub(crate) fn without_secret(&self) -> Self {
        let mut shown = self.clone();
        if let Some(provider) = &mut shown.provider {
            provider.client_secret = None;
        }
        shown
    }
}

/// The OpenID Connect provider of the console and of `jaco login`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IdentityProvider {
    pub issuer: String,
    pub client_id: String,
    /// The blob with the secret, or `None` for a public client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub client_secret: Option<FileVersion>,
    /// The claim that lists a person's groups.
    pub groups_claim: String,
    pub session_seconds: u64,
    /// Email addresses, or `*@domain`, each with the token whose rights they get.
    pub people: Vec<(String, Identity)>,
    /// The same for groups. The first match counts: of addresses, then groups, then domains.
    pub groups: Vec<(String, Identity)>,
}

/// The login server of the console.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SingleSignOn {
    /// The URL that approves a request, as in `forward_auth`.
    pub url: String,
    /// The page at which people begin, for a server that does not redirect to its own.
    pub login_url: Option<String>,
    pub user_header: String,
    pub groups_header: String,
    /// Groups, each with the token whose rights its members get. The first match counts.
    pub groups: Vec<(String, Identity)>,
}
