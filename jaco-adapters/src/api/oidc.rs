//! The client of an OpenID Connect provider: discovery, and the flow with an authorization code.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use base64::prelude::{BASE64_STANDARD, Engine};
use http::Request;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use http::request::Builder;
use jaco_core::access::oidc::PersonClaims;
use jaco_core::cluster::exposure::IdentityProvider;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::ports::identity_provider::{CodeGrant, ProviderClient, ProviderMetadata};
use jsonwebtoken::jwk::{AlgorithmParameters, Jwk};
use jsonwebtoken::{DecodingKey, Validation};
use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::transport::web;

const TIMEOUT: Duration = Duration::from_secs(7);
const MAX_RESPONSE: usize = 1 << 20;
/// The time for which a description is reused. Any client can begin a sign-in.
const METADATA_TTL: Duration = Duration::from_secs(300);

/// A client that remembers the description of the last provider.
#[derive(Default)]
pub struct OidcClient(Mutex<Option<(Instant, ProviderMetadata)>>);

#[derive(Deserialize)]
struct IssuedTokens {
    id_token: String,
    access_token: String,
}

/// A set may have keys of unknown kinds, so each is parsed alone.
#[derive(Deserialize)]
struct ProviderKeys {
    keys: Vec<Value>,
}

#[async_trait]
impl ProviderClient for OidcClient {
    async fn discover(&self, provider: &IdentityProvider) -> Result<ProviderMetadata, Error> {
        if let Some((read_at, known)) = &*self.0.lock()
            && known.issuer == provider.issuer
            && read_at.elapsed() < METADATA_TTL
        {
            return Ok(known.clone());
        }

        let base = provider.issuer.trim_end_matches('/');
        let url = format!("{base}/.well-known/openid-configuration");
        let found: ProviderMetadata = fetch(Request::get(url), String::new()).await?;
        if found.issuer != provider.issuer {
            let message = format!(
                "the provider's issuer is {:.200}; pass exactly that",
                found.issuer
            );
            return Err(Error::invalid("oidc", message));
        }

        let endpoints = [
            &found.authorization_endpoint,
            &found.token_endpoint,
            &found.jwks_uri,
        ];
        let is_open = |url: &&String| !provider.is_protected(url);
        let open = endpoints
            .into_iter()
            .chain(&found.userinfo_endpoint)
            .find(is_open);
        if let Some(url) = open {
            let message = format!("the provider's address {url:.200} must use https://");
            return Err(Error::invalid("oidc", message));
        }

        *self.0.lock() = Some((Instant::now(), found.clone()));
        Ok(found)
    }

    async fn redeem(
        &self,
        provider: &IdentityProvider,
        grant: &CodeGrant<'_>,
    ) -> Result<PersonClaims, Error> {
        let metadata = self.discover(provider).await?;
        let tokens = request_tokens(&metadata, &provider.client_id, grant).await?;
        let keys = fetch(Request::get(&metadata.jwks_uri), String::new()).await?;
        let mut claims = verify(&tokens.id_token, &keys, &provider.issuer)?;

        // Some providers name the address and the groups only here.
        let is_complete = (provider.groups.is_empty()
            || claims.contains_key(&provider.groups_claim))
            && claims.contains_key("email");
        if let Some(url) = metadata.userinfo_endpoint.as_ref().filter(|_| !is_complete) {
            let bearer = format!("Bearer {}", tokens.access_token);
            let request = Request::get(url).header(AUTHORIZATION, bearer);
            let mut more: PersonClaims = fetch(request, String::new()).await?;
            if more.get("sub") != claims.get("sub") {
                return Err(invalid_token("it describes two different people"));
            }

            // An address and its verification must come from the same place.
            if claims.contains_key("email") {
                more.remove("email_verified");
            } else {
                claims.remove("email_verified");
            }
            more.append(&mut claims);
            claims = more;
        }
        Ok(claims)
    }
}

async fn request_tokens(
    metadata: &ProviderMetadata,
    client_id: &str,
    grant: &CodeGrant<'_>,
) -> Result<IssuedTokens, Error> {
    let mut request = Request::post(&metadata.token_endpoint)
        .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
    let mut form = vec![
        ("grant_type", "authorization_code"),
        ("code", grant.code),
        ("code_verifier", grant.verifier),
        ("redirect_uri", grant.redirect),
        ("client_id", client_id),
    ];

    // Without a list, OpenID Connect prescribes the header.
    let methods = &metadata.token_endpoint_auth_methods_supported;
    match grant.client_secret {
        Some(secret)
            if methods.is_empty() || methods.iter().any(|name| name.ends_with("_basic")) =>
        {
            // Both parts are form-encoded first (RFC 6749, section 2.3.1).
            let pair = encode(&[(client_id, secret)])?.replacen('=', ":", 1);
            request = request.header(
                AUTHORIZATION,
                format!("Basic {}", BASE64_STANDARD.encode(pair)),
            );
        }
        Some(secret) => form.push(("client_secret", secret)),
        None => {}
    }
    fetch(request, encode(&form)?).await
}

fn encode(form: &[(&str, &str)]) -> Result<String, Error> {
    serde_urlencoded::to_string(form).map_err(Error::internal)
}

/// Checks the signature, the issuer and the expiry of a token. The core checks its audience.
fn verify(token: &str, set: &ProviderKeys, issuer: &str) -> Result<PersonClaims, Error> {
    let header = jsonwebtoken::decode_header(token).map_err(invalid_token)?;
    let mut rules = Validation::new(header.alg);
    rules.set_issuer(&[issuer]);
    rules.set_required_spec_claims(&["exp", "iss", "sub"]);
    rules.validate_aud = false;

    // A symmetric key in a public set would let anyone sign.
    let key = set
        .keys
        .iter()
        .filter_map(|key| Jwk::deserialize(key).ok())
        .filter(|key| !matches!(key.algorithm, AlgorithmParameters::OctetKey(_)))
        .find(|key| header.kid.is_none() || key.common.key_id == header.kid)
        .ok_or_else(|| invalid_token("none of its public keys has signed the token"))?;

    let key = DecodingKey::from_jwk(&key).map_err(invalid_token)?;
    Ok(jsonwebtoken::decode(token, &key, &rules)
        .map_err(invalid_token)?
        .claims)
}

fn invalid_token(reason: impl std::fmt::Display) -> Error {
    let message = format!("the provider's answer is not valid: {reason}");
    Error::new(ErrorCode::TokenInvalid, message)
}

async fn fetch<T: DeserializeOwned>(request: Builder, body: String) -> Result<T, Error> {
    let url = request
        .uri_ref()
        .map(ToString::to_string)
        .unwrap_or_default();
    let failed = |reason: &dyn std::fmt::Display| {
        Error::invalid("oidc", format!("the request to {url} has failed: {reason}"))
    };

    let request = request.header(ACCEPT, "application/json").body(body.into());
    let client: web::WebClient = web::client(TIMEOUT);
    let response = client.request(request.map_err(|error| failed(&error))?);
    let response = web::with_timeout(TIMEOUT, response).await;

    let (head, body) = response.map_err(|error| failed(&error))?.into_parts();
    let body = web::read_body(body, TIMEOUT, MAX_RESPONSE).await;
    let body = body.map_err(|error| failed(&error))?;
    if head.status.is_success() {
        return serde_json::from_slice(&body).map_err(|_| failed(&"the response is malformed"));
    }

    let refusal: Value = serde_json::from_slice(&body).unwrap_or_default();
    let code = refusal["error"].as_str().unwrap_or_default();
    Err(failed(&format_args!("{} {code:.100}", head.status)))
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
    use base64::prelude::BASE64_URL_SAFE_NO_PAD;
    use serde_json::json;

    use super::*;

    const ISSUER: &str = "https://id.example.com";

    fn part(bytes: impl AsRef<[u8]>) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(bytes)
    }

    fn signed(key: &Ed25519KeyPair, algorithm: &str, claims: &Value) -> String {
        let header = json!({"alg": algorithm, "kid": "1"});
        let text = format!("{}.{}", part(header.to_string()), part(claims.to_string()));

        format!("{text}.{}", part(key.sign(text.as_bytes())))
    }

    #[test]
    fn token_needs_the_signature_issuer_and_time() {
        let [own, other] = [(); 2].map(|()| Ed25519KeyPair::generate().unwrap());
        let public =
            json!({"kty": "OKP", "crv": "Ed25519", "kid": "1", "x": part(own.public_key())});
        let keys = ProviderKeys {
            keys: vec![json!({"kty": "future"}), public],
        };
        let good = json!({"iss": ISSUER, "sub": "ada", "aud": "jaco", "exp": u32::MAX});
        let with = |name: &str, value: Value| {
            let mut claims = good.clone();
            claims[name] = value;
            signed(&own, "EdDSA", &claims)
        };

        let claims = verify(&signed(&own, "EdDSA", &good), &keys, ISSUER).unwrap();
        assert_eq!(claims["sub"], "ada");
        for token in [
            signed(&other, "EdDSA", &good),
            signed(&own, "HS256", &good),
            signed(&own, "none", &good),
            with("iss", "https://other.example.com".into()),
            with("exp", 1_000.into()),
            with("exp", Value::Null),
            with("sub", Value::Null),
        ] {
            assert!(verify(&token, &keys, ISSUER).is_err(), "{token}");
        }
    }
}
