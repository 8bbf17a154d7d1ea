//! ACME client, built on instant-acme. See `docs/concepts/certificates.md`.
//!
//! `jaco_core::ingress::certs` decides when to contact a CA and how to interpret its responses;
//! this module sends one request and converts the response. It uses our own HTTP client, which
//! supports a private root and the node's resolvers, limits the response size and reads the
//! `Retry-After` header of errors, which instant-acme does not expose.

mod convert;
mod error;
#[cfg(test)]
mod fuzz;
mod http;
mod import;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use instant_acme::{
    Account, AccountCredentials, AuthorizationStatus, CertificateIdentifier, ChallengeStatus,
    ChallengeType, Error, ExternalAccountKey, Identifier, NewAccount, NewOrder, Order, OrderStatus,
    RetryPolicy,
};
use jaco_core::cluster::certs::{AccountKey, Challenge, Stage};
use jaco_core::id::Domain;
use jaco_core::ingress::certs::RenewalAdvice;
use jaco_core::ingress::certs::dns::record_name;
use jaco_core::ports::HostLookup;
use jaco_core::ports::certificate_authority::Validation;
use jaco_core::ports::certificate_authority::{
    CertificateAuthority, PlacedOrder, Progress, Refusal,
};
use rustls::RootCertStore;

use crate::transport::pki;
use error::{LastProblem, is_bad_nonce, refusal};
pub use import::read_certificate;

/// Maximum time to poll an order. If it is still pending, it is checked again later.
const POLL_TIMEOUT: Duration = Duration::from_secs(60);
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(500);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(8);
/// Maximum number of attempts of a step when the CA rejects its nonces. In each attempt,
/// instant-acme tries three nonces per request.
const MAX_NONCE_ATTEMPTS: usize = 4;

/// The only profile in which Let's Encrypt issues certificates for IP addresses.
const ADDRESS_PROFILE: &str = "shortlived";

/// A client that orders certificates from any ACME CA.
pub struct AcmeAuthority {
    roots: Arc<RootCertStore>,
    lookup: Arc<dyn HostLookup>,
    external_account: Option<ExternalAccountKey>,
}

impl AcmeAuthority {
    /// Creates a client that trusts the system roots and those in the PEM file `root`. It resolves
    /// names with `lookup` and falls back to the system resolver.
    ///
    /// # Errors
    ///
    /// Fails if `root` cannot be read or contains no certificate.
    pub fn new(root: Option<&Path>, lookup: Arc<dyn HostLookup>) -> std::io::Result<Self> {
        let mut roots = RootCertStore::empty();
        // Missing system roots are not an error, since a private root may be configured.
        let (found, _) =
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        tracing::debug!(subsystem = "acme", found, "loaded system root certificates");
        if let Some(path) = root {
            let pem = std::fs::read_to_string(path)?;
            for root in pki::certificates(&pem).map_err(std::io::Error::other)? {
                roots.add(root).map_err(std::io::Error::other)?;
            }
        }
        Ok(Self {
            roots: Arc::new(roots),
            lookup,
            external_account: None,
        })
    }

    /// Enables external account binding for new accounts, with the key identifier and the base64url
    /// key that the CA issued.
    ///
    /// # Errors
    ///
    /// Fails if the key is not valid base64.
    pub fn bound_to(mut self, kid: &str, hmac_key: &str) -> std::io::Result<Self> {
        // Some CAs issue the key in the standard base64 alphabet, or with padding.
        let plain = hmac_key.trim_end_matches('=');
        let plain = plain.replace('+', "-").replace('/', "_");
        let key = BASE64_URL_SAFE_NO_PAD.decode(plain);
        let key = key.map_err(std::io::Error::other)?;
        self.external_account = Some(ExternalAccountKey::new(kid.to_owned(), &key));
        Ok(self)
    }

    /// Creates an HTTP client and the record of its last error response.
    fn client(&self) -> (Box<http::AcmeHttpClient>, LastProblem) {
        let seen = LastProblem::default();
        let client = http::AcmeHttpClient::new(&self.roots, Arc::clone(&self.lookup), seen.clone());
        (Box::new(client), seen)
    }

    async fn start(
        &self,
        credentials: &[u8],
        domain: &Domain,
        replaced: Option<&str>,
        kind: &ChallengeType,
    ) -> Result<PlacedOrder, Refusal> {
        let (account, seen) = self.account(Stage::Order, credentials).await?;
        let step = || place_renewal(&account, domain, replaced, kind);
        let placed = retry_bad_nonce(step, is_bad_nonce).await;
        placed.map_err(|error| refusal(Stage::Order, &error, &seen))
    }

    async fn finish(
        &self,
        credentials: &[u8],
        order: &str,
        domain: &Domain,
        key: &str,
        kind: &ChallengeType,
    ) -> Result<Progress, Refusal> {
        let (account, seen) = self.account(Stage::Validation, credentials).await?;
        let request = convert::request(domain, key);
        let request = request.map_err(|error| error::own(Stage::Issue, error))?;
        let step = || advance(&account, order, &request, kind);
        let advanced = retry_bad_nonce(step, |OrderFailure(_, error)| is_bad_nonce(error)).await;
        match advanced {
            Ok(Some(chain)) => {
                let leaf = convert::leaf(&chain);
                let leaf = leaf.map_err(|error| error::own(Stage::Check, error))?;
                Ok(Progress::Issued { chain, leaf })
            }
            Ok(None) => Ok(Progress::Pending),
            Err(OrderFailure(stage, error)) => Err(refusal(stage, &error, &seen)),
        }
    }

    async fn account(
        &self,
        stage: Stage,
        credentials: &[u8],
    ) -> Result<(Account, LastProblem), Refusal> {
        let (client, seen) = self.client();
        let opened = async {
            let credentials: AccountCredentials = serde_json::from_slice(credentials)?;
            let builder = Account::builder_with_http(client);
            builder.from_credentials(credentials).await
        };
        match opened.await {
            Ok(account) => Ok((account, seen)),
            Err(error) => Err(refusal(stage, &error, &seen)),
        }
    }
}

#[async_trait]
impl CertificateAuthority for AcmeAuthority {
    async fn register(&self, account: &AccountKey) -> Result<Vec<u8>, Refusal> {
        let contact = account
            .contact
            .as_ref()
            .map(|mail| format!("mailto:{mail}"));
        let contact: Vec<&str> = contact.iter().map(String::as_str).collect();
        let wanted = NewAccount {
            contact: &contact,
            terms_of_service_agreed: true,
            only_return_existing: false,
        };
        let create = || async {
            let (client, seen) = self.client();
            let created = async {
                let builder = Account::builder_with_http(client);
                let directory = account.directory.clone();
                let created = builder.create(&wanted, directory, self.external_account.as_ref());
                let (_, credentials) = created.await?;
                Ok::<_, Error>(serde_json::to_vec(&credentials)?)
            };
            created.await.map_err(|error| (error, seen))
        };
        let created = retry_bad_nonce(create, |(error, _)| is_bad_nonce(error)).await;
        created.map_err(|(error, seen)| refusal(Stage::Order, &error, &seen))
    }

    async fn order(
        &self,
        credentials: &[u8],
        domain: &Domain,
        replaced: Option<&str>,
        validation: Validation,
    ) -> Result<PlacedOrder, Refusal> {
        self.start(credentials, domain, replaced, challenge_type(validation))
            .await
    }

    fn new_key(&self) -> Result<String, Refusal> {
        convert::new_key().map_err(|error| error::own(Stage::Order, error))
    }

    async fn complete(
        &self,
        credentials: &[u8],
        order: &str,
        domain: &Domain,
        key: &str,
        validation: Validation,
    ) -> Result<Progress, Refusal> {
        self.finish(credentials, order, domain, key, challenge_type(validation))
            .await
    }

    async fn renewal(&self, credentials: &[u8], chain: &str) -> Result<RenewalAdvice, Refusal> {
        let (account, seen) = self.account(Stage::Order, credentials).await?;
        let chain = pki::certificates(chain);
        let chain = chain.map_err(|error| error::own(Stage::Check, error))?;
        let id = CertificateIdentifier::try_from(&chain[0]);
        // Without an authority key identifier, the CA cannot look up the certificate.
        let Ok(id) = id else {
            return Ok(RenewalAdvice::None);
        };
        match account.renewal_info(&id).await {
            Ok((info, again)) => Ok(convert::renewal_advice(&info, again)),
            Err(Error::Unsupported(_)) => Ok(RenewalAdvice::None),
            Err(error) => Err(refusal(Stage::Order, &error, &seen)),
        }
    }
}

fn challenge_type(validation: Validation) -> &'static ChallengeType {
    match validation {
        Validation::Http => &ChallengeType::Http01,
        Validation::Dns => &ChallengeType::Dns01,
    }
}

/// Retries a step while the CA rejects its nonces, for at most [`MAX_NONCE_ATTEMPTS`] attempts.
async fn retry_bad_nonce<T, E, F>(
    step: impl Fn() -> F,
    has_bad_nonce: impl Fn(&E) -> bool,
) -> Result<T, E>
where
    F: Future<Output = Result<T, E>>,
{
    for _ in 1..MAX_NONCE_ATTEMPTS {
        match step().await {
            Err(error) if has_bad_nonce(&error) => {}
            done => return done,
        }
    }
    step().await
}

/// Places an order that identifies the certificate that it replaces (RFC 9773). Falls back to a
/// plain order.
async fn place_renewal(
    account: &Account,
    domain: &Domain,
    replaced: Option<&str>,
    kind: &ChallengeType,
) -> Result<PlacedOrder, Error> {
    if let Some(Ok(chain)) = replaced.map(pki::certificates)
        && let Ok(replaced) = CertificateIdentifier::try_from(&chain[0])
    {
        match place(account, domain, Some(replaced.into_owned()), kind).await {
            // Usually the CA does not support the extension, or another order has already replaced
            // the certificate.
            Err(error) if !is_bad_nonce(&error) => {
                tracing::debug!(subsystem = "acme", %domain, %error, "failed to order a renewal");
            }
            placed => return placed,
        }
    }
    place(account, domain, None, kind).await
}

async fn place(
    account: &Account,
    domain: &Domain,
    replaced: Option<CertificateIdentifier<'static>>,
    kind: &ChallengeType,
) -> Result<PlacedOrder, Error> {
    let address = domain.as_str().parse().ok();
    let names = [address.map_or_else(|| Identifier::Dns(domain.to_string()), Identifier::Ip)];
    let mut wanted = NewOrder::new(&names);
    if address.is_some()
        && account
            .profiles()
            .any(|profile| profile.name == ADDRESS_PROFILE)
    {
        wanted = wanted.profile(ADDRESS_PROFILE);
    }
    if let Some(replaced) = replaced {
        wanted = wanted.replaces(replaced);
    }
    let mut order = account.new_order(&wanted).await?;
    let mut challenge = None;
    let mut authorizations = order.authorizations();
    while let Some(authorization) = authorizations.next().await {
        let mut authorization = authorization?;
        if authorization.status == AuthorizationStatus::Valid {
            continue;
        }
        let offered = authorization.challenge(kind.clone());
        let offered = offered.ok_or(not_offered(kind))?;
        let proof = offered.key_authorization();
        let (token, answer) = if *kind == ChallengeType::Dns01 {
            (record_name(domain), proof.dns_value())
        } else {
            (offered.token.clone(), proof.as_str().to_owned())
        };
        challenge = Some(Challenge { token, answer });
    }
    Ok(PlacedOrder {
        url: order.url().to_owned(),
        challenge,
    })
}

fn not_offered(kind: &ChallengeType) -> &'static str {
    if *kind == ChallengeType::Dns01 {
        "the CA does not offer the dns-01 challenge"
    } else {
        "the CA does not offer the http-01 challenge"
    }
}

/// The stage at which an order failed, and the error.
struct OrderFailure(Stage, Error);

fn at(stage: Stage) -> impl Fn(Error) -> OrderFailure {
    move |error| OrderFailure(stage, error)
}

/// Advances an order as far as currently possible. Returns the chain once it is issued.
async fn advance(
    account: &Account,
    url: &str,
    request: &[u8],
    kind: &ChallengeType,
) -> Result<Option<String>, OrderFailure> {
    let mut order = account
        .order(url.to_owned())
        .await
        .map_err(at(Stage::Validation))?;
    let policy = RetryPolicy::new()
        .initial_delay(MIN_POLL_INTERVAL)
        .timeout(POLL_TIMEOUT);
    if order.state().status == OrderStatus::Pending {
        mark_ready(&mut order, kind)
            .await
            .map_err(at(Stage::Validation))?;
        let validated = validated(&mut order).await;
        if !validated.map_err(at(Stage::Validation))? {
            return Err(why_invalid(account, url).await);
        }
    }
    match order.state().status {
        OrderStatus::Pending => return Ok(None),
        OrderStatus::Invalid => return Err(why_invalid(account, url).await),
        OrderStatus::Ready => order
            .finalize_csr(request)
            .await
            .map_err(at(Stage::Issue))?,
        OrderStatus::Processing | OrderStatus::Valid => {}
    }
    match order.poll_certificate(&policy).await {
        Ok(chain) => Ok(Some(chain)),
        Err(Error::Timeout(_)) => Ok(None),
        Err(error) => Err(OrderFailure(Stage::Issue, error)),
    }
}

/// Notifies the CA that the challenge is ready, unless validation has already started.
async fn mark_ready(order: &mut Order, kind: &ChallengeType) -> Result<(), Error> {
    let mut authorizations = order.authorizations();
    while let Some(authorization) = authorizations.next().await {
        let mut authorization = authorization?;
        if authorization.status != AuthorizationStatus::Pending {
            continue;
        }
        let challenge = authorization.challenge(kind.clone());
        let mut challenge = challenge.ok_or(not_offered(kind))?;
        if challenge.status == ChallengeStatus::Pending {
            challenge.set_ready().await?;
        }
    }
    Ok(())
}

/// Waits for the CA to validate the domain. Returns false if the challenge failed, because some CAs
/// then leave the order pending until it expires.
async fn validated(order: &mut Order) -> Result<bool, Error> {
    let mut waited = Duration::ZERO;
    let mut pause = MIN_POLL_INTERVAL;
    while waited < POLL_TIMEOUT {
        tokio::time::sleep(pause).await;
        waited += pause;
        pause = MAX_POLL_INTERVAL.min(2 * pause);
        if order.refresh().await?.status != OrderStatus::Pending {
            break;
        }
        let mut authorizations = order.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let authorization = authorization?;
            let mut challenges = authorization.challenges.iter();
            if challenges.any(|challenge| challenge.status == ChallengeStatus::Invalid) {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// Fetches the reason why an order failed, which is usually attached to the challenge.
async fn why_invalid(account: &Account, url: &str) -> OrderFailure {
    let reason = async {
        let mut order = account.order(url.to_owned()).await?;
        if let Some(problem) = order.state().error.clone() {
            return Ok(Some(problem));
        }
        let mut authorizations = order.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let authorization = authorization?;
            let mut challenges = authorization.challenges.iter();
            if let Some(problem) = challenges.find_map(|challenge| challenge.error.clone()) {
                return Ok(Some(problem));
            }
        }
        Ok::<_, Error>(None)
    };
    let error = match reason.await {
        Ok(Some(problem)) => Error::Api(problem),
        Ok(None) => Error::Str("the CA gave no reason"),
        Err(error) => error,
    };
    OrderFailure(Stage::Validation, error)
}
