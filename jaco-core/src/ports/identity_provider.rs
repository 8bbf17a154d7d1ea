//! The OpenID Connect provider at which people sign in.

use async_trait::async_trait;
use serde::Deserialize;

use crate::access::oidc::PersonClaims;
use crate::cluster::exposure::IdentityProvider;
use crate::error::Error;

/// A client of such providers. Each call returns within a minute.
#[async_trait]
pub trait ProviderClient: Send + Sync + 'static {
    /// Reads the provider's description of itself.
    async fn discover(&self, provider: &IdentityProvider) -> Result<ProviderMetadata, Error>;

    /// Trades a code for the claims of its person. Checks their signature, issuer and expiry.
    async fn redeem(
        &self,
        provider: &IdentityProvider,
        grant: &CodeGrant<'_>,
    ) -> Result<PersonClaims, Error>;
}

/// The part of OpenID Connect Discovery that JACO uses.
#[derive(Clone, Debug, Deserialize)]
pub struct ProviderMetadata {
    pub issuer: String,
    pub authorization_endpoint: String,
    pub token_endpoint: String,
    pub jwks_uri: String,
    pub userinfo_endpoint: Option<String>,
    #[serde(default)]
    pub scopes_supported: Vec<String>,
    #[serde(default)]
    pub token_endpoint_auth_methods_supported: Vec<String>,
}

/// The values that redeem a code.
pub struct CodeGrant<'a> {
    pub code: &'a str,
    pub verifier: &'a str,
    pub redirect: &'a str,
    pub client_secret: Option<&'a str>,
}
