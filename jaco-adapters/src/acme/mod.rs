//! Certificate authorities, over instant-acme (spec 08, Certificates).
//!
//! `jaco_core::certs` decides when to ask a CA and what its answers mean; this module sends one
//! request and converts the answer. The HTTP client is our own: it supports a private root and the
//! node's resolvers, limits answers, and reads the `Retry-After` of refusals, which instant-acme
//! does not expose.

mod convert;
mod error;
#[cfg(test)]
mod fuzz;
mod http;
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
use jaco_core::certs::RenewalAdvice;
use jaco_core::cluster::certs::{AccountKey, Challenge, Stage};
use jaco_core::id::Domain;
use jaco_core::ports::HostLookup;
use jaco_core::ports::certificate_authority::{
    CertificateAuthority, PlacedOrder, Progress, Refusal,
};
use rustls::RootCertStore;

use crate::transport::pki;
use error::{LastProblem, is_bad_nonce, refusal};

/// A CA that has not decided by then is asked again later.
const POLL_TIMEOUT: Duration = Duration::from_secs(60);
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(500);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(8);
/// How often a step is tried in all when the CA refuses its nonces. In each attempt, instant-acme
/// tries three nonces per request.
const MAX_NONCE_ATTEMPTS: usize = 4;

/// Orders from any CA that speaks ACME.
pub struct AcmeAuthority {
    roots: Arc<RootCertStore>,
    lookup: Arc<dyn HostLookup>,
    customer: Option<ExternalAccountKey>,
}

impl AcmeAuthority {
    /// Trusts the roots of this host, and those in `root` (PEM). Names are looked up with
    /// `lookup`, and where that finds nothing, as this host does.
    ///
    /// # Errors
    /// When the file of the private root cannot be read or holds no certificate.
    pub fn new(root: Option<&Path>, lookup: Arc<dyn HostLookup>) -> std::io::Result<Self> {
        let mut roots = RootCertStore::empty();
        // A host without any can still have a private one.
        let (found, _) =
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        tracing::debug!(subsystem = "acme", found, "roots of this host");
        if let Some(path) = root {
            let pem = std::fs::read_to_string(path)?;
            for root in pki::certificates(&pem).map_err(std::io::Error::other)? {
                roots.add(root).map_err(std::io::Error::other)?;
            }
        }
        Ok(Self {
            roots: Arc::new(roots),
            lookup,
            customer: None,
        })
    }

    /// Uses external account binding for new accounts: the key identifier and the base64url key
    /// that the CA issued.
    ///
    /// # Errors
    /// When the key is not base64.
    pub fn bound_to(mut self, kid: &str, hmac_key: &str) -> std::io::Result<Self> {
        // Some CAs hand it out with the other alphabet, or with padding.
        let plain = hmac_key.trim_end_matches('=');
        let plain = plain.replace('+', "-").replace('/', "_");
        let key = BASE64_URL_SAFE_NO_PAD.decode(plain);
        let key = key.map_err(std::io::Error::other)?;
        self.customer = Some(ExternalAccountKey::new(kid.to_owned(), &key));
        Ok(self)
    }

    /// A client that notes what refusals say beside their body.
    fn client(&self) -> (Box<http::AcmeHttpClient>, LastProblem) {
        let seen = LastProblem::default();
        let client = http::AcmeHttpClient::new(&self.roots, Arc::clone(&self.lookup), seen.clone());
        (Box::new(client), seen)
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
                let created = builder.create(&wanted, directory, self.customer.as_ref());
                let (_, credentials) = created.await?;
                Ok::<_, Error>(serde_json::to_vec(&credentials)?)
            };
            created.await.map_err(|error| (error, seen))
        };
        let created = retry_bad_nonce(create, |(error, _)| is_bad_nonce(error)).await;
        created.map_err(|(error, seen)| refusal(Stage::Order, &error, &seen))
    }

    async fn order(&self, credentials: &[u8], domain: &Domain) -> Result<PlacedOrder, Refusal> {
        let (account, seen) = self.account(Stage::Order, credentials).await?;
        let placed = retry_bad_nonce(|| place(&account, domain, None), is_bad_nonce).await;
        placed.map_err(|error| refusal(Stage::Order, &error, &seen))
    }

    async fn order_again(
        &self,
        credentials: &[u8],
        domain: &Domain,
        replaced: &str,
    ) -> Result<PlacedOrder, Refusal> {
        let (account, seen) = self.account(Stage::Order, credentials).await?;
        let step = || place_renewal(&account, domain, replaced);
        let placed = retry_bad_nonce(step, is_bad_nonce).await;
        placed.map_err(|error| refusal(Stage::Order, &error, &seen))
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
    ) -> Result<Progress, Refusal> {
        let (account, seen) = self.account(Stage::Validation, credentials).await?;
        let request = convert::request(domain, key);
        let request = request.map_err(|error| error::own(Stage::Issue, error))?;
        let step = || advance(&account, order, &request);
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

    async fn renewal(&self, credentials: &[u8], chain: &str) -> Result<RenewalAdvice, Refusal> {
        let (account, seen) = self.account(Stage::Order, credentials).await?;
        let chain = pki::certificates(chain);
        let chain = chain.map_err(|error| error::own(Stage::Check, error))?;
        let id = CertificateIdentifier::try_from(&chain[0]);
        // Without the name of its issuer's key a CA cannot find it.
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

/// Repeats a step while the CA refuses its nonces; at most [`MAX_NONCE_ATTEMPTS`] attempts in all.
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

/// Places an order that names the certificate which it replaces (RFC 9773), or else a plain one.
async fn place_renewal(
    account: &Account,
    domain: &Domain,
    replaced: &str,
) -> Result<PlacedOrder, Error> {
    if let Ok(chain) = pki::certificates(replaced)
        && let Ok(replaced) = CertificateIdentifier::try_from(&chain[0])
    {
        match place(account, domain, Some(replaced.into_owned())).await {
            // Most often the CA lacks the extension, or another order has replaced the certificate.
            Err(error) if !is_bad_nonce(&error) => {
                tracing::debug!(subsystem = "acme", %domain, %error, "failed to order a renewal");
            }
            placed => return placed,
        }
    }
    place(account, domain, None).await
}

async fn place(
    account: &Account,
    domain: &Domain,
    replaced: Option<CertificateIdentifier<'static>>,
) -> Result<PlacedOrder, Error> {
    let names = [Identifier::Dns(domain.to_string())];
    let mut wanted = NewOrder::new(&names);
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
        let offered = authorization.challenge(ChallengeType::Http01);
        let offered = offered.ok_or("the CA offers no validation over HTTP (http-01)")?;
        challenge = Some(Challenge {
            token: offered.token.clone(),
            answer: offered.key_authorization().as_str().to_owned(),
        });
    }
    Ok(PlacedOrder {
        url: order.url().to_owned(),
        challenge,
    })
}

/// What ended an order, and at which stage.
struct OrderFailure(Stage, Error);

fn at(stage: Stage) -> impl Fn(Error) -> OrderFailure {
    move |error| OrderFailure(stage, error)
}

/// Takes an order as far as it goes now; gives the chain once there is one.
async fn advance(
    account: &Account,
    url: &str,
    request: &[u8],
) -> Result<Option<String>, OrderFailure> {
    let mut order = account
        .order(url.to_owned())
        .await
        .map_err(at(Stage::Validation))?;
    let policy = RetryPolicy::new()
        .initial_delay(MIN_POLL_INTERVAL)
        .timeout(POLL_TIMEOUT);
    if order.state().status == OrderStatus::Pending {
        tell_ready(&mut order)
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

/// Tells the CA that its question will be answered, unless it asks already.
async fn tell_ready(order: &mut Order) -> Result<(), Error> {
    let mut authorizations = order.authorizations();
    while let Some(authorization) = authorizations.next().await {
        let mut authorization = authorization?;
        if authorization.status != AuthorizationStatus::Pending {
            continue;
        }
        let challenge = authorization.challenge(ChallengeType::Http01);
        let mut challenge = challenge.ok_or("the CA offers no validation over HTTP (http-01)")?;
        if challenge.status == ChallengeStatus::Pending {
            challenge.set_ready().await?;
        }
    }
    Ok(())
}

/// Waits for the CA's word on the domain. False when the challenge has failed: some CAs leave the
/// order pending then, for as long as it lasts.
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

/// The reason stands with the challenge, not with the order.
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
        Ok(None) => Error::Str("the CA gives no reason"),
        Err(error) => error,
    };
    OrderFailure(Stage::Validation, error)
}
