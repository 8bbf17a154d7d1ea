//! Decides who signs in through an OpenID Connect provider. See `docs/adr/0060-sign-in.md`.
//!
//! An attempt has one secret, which the browser keeps in a cookie, and `jaco login` in its memory.
//! That secret is the verifier of PKCE (RFC 7636). Its hash is the challenge, the `state` and the
//! `nonce`, so the nodes store nothing, and any of them can complete the attempt.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Map, Value};
use sha2::{Digest, Sha256};

use crate::cluster::exposure::IdentityProvider;
use crate::error::{Error, ErrorCode};
use crate::id::Identity;

/// The path on the console's domain at which an attempt starts.
pub const START_PATH: &str = "/oidc/start";
/// The path to which the provider returns the browser.
pub const CALLBACK_PATH: &str = "/oidc/callback";
/// The path at which `jaco login` redeems its code.
pub const TOKEN_PATH: &str = "/oidc/token";

const CHALLENGE_LENGTH: usize = 43;
const MAX_NAME: usize = 100;

/// The statements of a provider about a person.
pub type PersonClaims = Map<String, Value>;

/// The public part of an attempt, which is the `state` of its requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignInAttempt {
    pub challenge: String,
    /// The port of loopback at which `jaco login` waits, or `None` for the console.
    pub port: Option<u16>,
}

impl SignInAttempt {
    /// Returns the attempt that has this secret.
    pub fn new(secret: &str, port: Option<u16>) -> Self {
        Self {
            challenge: BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(secret)),
            port,
        }
    }

    /// Reads the result of [`Self::state`].
    pub fn parse(state: &str) -> Option<Self> {
        let (challenge, rest) = state.split_at_checked(CHALLENGE_LENGTH)?;
        BASE64_URL_SAFE_NO_PAD.decode(challenge).ok()?;

        let port = match rest {
            "" => None,
            _ => Some(rest.strip_prefix('.')?.parse().ok()?),
        };
        Some(Self {
            challenge: challenge.to_owned(),
            port,
        })
    }

    /// Returns the text that the provider hands back.
    pub fn state(&self) -> String {
        match self.port {
            Some(port) => format!("{}.{port}", self.challenge),
            None => self.challenge.clone(),
        }
    }
}

impl IdentityProvider {
    /// Returns the address at which a person signs in. `offered` has the provider's scopes.
    pub(crate) fn sign_in_url(
        &self,
        endpoint: &str,
        offered: &[String],
        redirect: &str,
        attempt: &SignInAttempt,
    ) -> String {
        // Some providers refuse a scope that they do not know.
        let has_groups = !self.groups.is_empty() && offered.iter().any(|scope| scope == "groups");
        let scope = if has_groups {
            "openid email profile groups"
        } else {
            "openid email profile"
        };

        let parameters = [
            ("response_type", "code"),
            ("client_id", &self.client_id),
            ("redirect_uri", redirect),
            ("scope", scope),
            ("state", &attempt.state()),
            ("nonce", &attempt.challenge),
            ("code_challenge", &attempt.challenge),
            ("code_challenge_method", "S256"),
        ]
        .map(|(key, value)| format!("{key}={}", utf8_percent_encode(value, NON_ALPHANUMERIC)));

        let separator = if endpoint.contains('?') { '&' } else { '?' };
        format!("{endpoint}{separator}{}", parameters.join("&"))
    }

    /// Returns the name of a person, and the token whose rights they get. The signature, the issuer
    /// and the expiry of the claims must have been checked.
    ///
    /// # Errors
    ///
    /// `token_invalid` if the claims are for another client or attempt, and `permission_denied` if
    /// no group or address matches.
    pub fn admit(
        &self,
        claims: &PersonClaims,
        attempt: &SignInAttempt,
    ) -> Result<(String, Identity), Error> {
        let text = |name: &str| claims.get(name).and_then(Value::as_str);

        let is_own = |client: &str| client == self.client_id;
        let is_for_client = match texts(claims.get("aud"))[..] {
            [only] => is_own(only) && text("azp").is_none_or(is_own),
            ref all => all.iter().copied().any(is_own) && text("azp").is_some_and(is_own),
        };
        if !is_for_client || text("nonce") != Some(&attempt.challenge) {
            let message = "the provider's token is meant for another client or another sign-in";
            return Err(Error::new(ErrorCode::TokenInvalid, message));
        }

        // Many providers let people choose their own address and user name.
        let is_verified = |flag: &Value| *flag == true || *flag == "true";
        let email = text("email").filter(|_| claims.get("email_verified").is_some_and(is_verified));
        let subject = text("sub").unwrap_or_default();
        let name = match (email, text("preferred_username")) {
            (Some(email), _) => email.to_owned(),
            (None, Some(user)) => format!("{user:.40} #{subject}"),
            (None, None) => format!("#{subject}"),
        };

        let groups = texts(claims.get(&self.groups_claim));
        let as_person = |is_domain: bool| {
            self.people.iter().find(|(pattern, _)| {
                pattern.starts_with("*@") == is_domain
                    && email.is_some_and(|email| is_address_of(pattern, email))
            })
        };
        let as_member = || {
            self.groups
                .iter()
                .find(|(own, _)| groups.contains(&own.as_str()))
        };

        let grant = as_person(false).or_else(as_member);
        let (_, token) = grant.or_else(|| as_person(true)).ok_or_else(|| {
            let address = email.unwrap_or("no verified address");
            let message = format!(
                "you have no access; the provider has named {address:.100}, and the groups \
                 [{:.300}]",
                groups.join(", ")
            );
            Error::new(ErrorCode::PermissionDenied, message)
        })?;
        Ok((format!("{name:.MAX_NAME$}"), token.clone()))
    }
}

fn is_address_of(pattern: &str, email: &str) -> bool {
    match (pattern.strip_prefix("*@"), email.rsplit_once('@')) {
        (Some(domain), Some((_, own))) => own.eq_ignore_ascii_case(domain),
        _ => pattern.eq_ignore_ascii_case(email),
    }
}

/// Returns a claim that is one text or a list of them.
fn texts(claim: Option<&Value>) -> Vec<&str> {
    match claim {
        Some(Value::Array(values)) => values.iter().filter_map(Value::as_str).collect(),
        one => Vec::from_iter(one.and_then(Value::as_str)),
    }
}
