//! Replicated state of certificates, pending orders and ACME accounts.
//!
//! Private keys and account credentials are encrypted with the state key. Certificates from a
//! staging CA are never stored, so they cannot be served.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::backoff::Backoff;
use crate::id::{DeploymentName, Domain};
use crate::time::Timestamp;

/// The relevant fields of a chain's leaf certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaf {
    /// The serial number in lower-case hex.
    pub serial: String,
    /// The start of the validity period.
    pub not_before: Timestamp,
    /// The end of the validity period.
    pub not_after: Timestamp,
    /// The DNS names in lower case, and the IPv4 addresses.
    pub names: Vec<String>,
}

/// The delay after failed orders: 15, 30, then 60 minutes.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(15 * 60), Duration::from_secs(60 * 60));

/// The certificate of one domain, and the progress towards the next one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificate {
    /// The only domain that the certificate covers.
    pub domain: Domain,
    /// The deployment that routes the domain, or that last did.
    pub deployment: DeploymentName,
    /// The number of steps applied. A step planned at a different count is stale.
    pub steps: u64,
    /// Set once the staging CA has issued a valid chain. All later orders use production.
    pub staged: bool,
    /// The order in progress at a CA.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order: Option<Order>,
    /// The certificate that is served while it is valid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub served: Option<Arc<Issued>>,
    /// A certificate that expired before it was replaced. It is still served, so that clients show
    /// a warning instead of sending clear text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expired: Option<Arc<Issued>>,
    /// The latest failure since a certificate was last issued.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<CertFailure>,
    /// The CA's renewal information for `served`.
    #[serde(default)]
    pub renewal: Renewal,
    /// The time of the last renewal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub renewed_at: Option<Timestamp>,
    /// True if an operator has requested an immediate renewal.
    #[serde(default)]
    pub wanted_now: bool,
}

/// One of the two environments of a CA.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Environment {
    /// The test environment, whose certificates are not trusted by clients.
    Staging,
    /// The production environment, whose certificates are served.
    Prod,
}

impl Environment {
    /// Returns the name in snake_case.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Staging => "staging",
            Self::Prod => "prod",
        }
    }
}

impl fmt::Display for Environment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The key of an ACME account. There is one account per directory and contact.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AccountKey {
    /// URL of the CA's directory.
    pub directory: String,
    /// The contact's email address, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contact: Option<String>,
}

impl AccountKey {
    /// Reads a key of the state's accounts, which is the `Display` form. A URL has no spaces.
    pub(crate) fn from_stored(key: &str) -> Option<Self> {
        let (directory, contact) = key.split_once(' ')?;

        Some(Self {
            directory: directory.to_owned(),
            contact: (!contact.is_empty()).then(|| contact.to_owned()),
        })
    }
}

impl fmt::Display for AccountKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let contact = self.contact.as_deref().unwrap_or_default();
        write!(f, "{} {contact}", self.directory)
    }
}

/// An order that a CA has accepted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// The environment in which the order was placed.
    pub environment: Environment,
    /// The account that placed the order.
    pub account: AccountKey,
    /// The URL of the order at the CA.
    pub url: String,
    /// The private key for the certificate: PEM, encrypted and hex-encoded.
    pub key_sealed: String,
    /// The challenge to serve, or `None` if the CA has already validated the domain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub challenge: Option<Challenge>,
    /// The log index at which the challenge was stored.
    pub index: u64,
    /// The time at which the order was placed.
    pub at: Timestamp,
}

impl Order {
    /// Returns the challenge if the nodes have to serve it.
    pub fn http_challenge(&self) -> Option<&Challenge> {
        self.challenge.as_ref().filter(|it| !it.is_dns())
    }

    /// Returns the challenge if it is a TXT record.
    pub fn dns_challenge(&self) -> Option<&Challenge> {
        self.challenge.as_ref().filter(|it| it.is_dns())
    }
}

/// A challenge. For HTTP-01, every node serves `answer` at the challenge path for `token`. For
/// DNS-01, `token` is the name of a TXT record and `answer` is its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Challenge {
    pub token: String,
    pub answer: String,
}

impl Challenge {
    /// Returns true for DNS-01. The token of HTTP-01 is base64url, which has no dots.
    fn is_dns(&self) -> bool {
        self.token.contains('.')
    }
}

/// A certificate that was issued by a production CA, or imported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Issued {
    /// The PEM chain, leaf first.
    pub chain: String,
    /// The private key: PEM, encrypted and hex-encoded.
    pub key_sealed: String,
    /// The leaf's serial number in lower-case hex.
    pub serial: String,
    /// The start of the leaf's validity period.
    pub not_before: Timestamp,
    /// The end of the leaf's validity period.
    pub not_after: Timestamp,
    /// The account that ordered the certificate. Its directory is empty for an imported one.
    pub account: AccountKey,
}

impl Issued {
    /// Returns the record name under which the key is encrypted, given the domain that it serves.
    pub fn key_name(&self, domain: &Domain) -> String {
        if self.account.directory.is_empty() {
            imported_key_name(&self.serial)
        } else {
            key_name(domain)
        }
    }
}

/// A certificate that an operator supplied. It belongs to the cluster, not to a deployment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportedCertificate {
    /// The leaf's DNS names, except those that a later import took over.
    pub names: Vec<Domain>,
    pub issued: Arc<Issued>,
}

impl ImportedCertificate {
    /// Creates the record for a chain. `key_sealed` is encrypted under [`imported_key_name`].
    pub fn new(names: Vec<Domain>, leaf: Leaf, chain: String, key_sealed: String) -> Self {
        let issued = Arc::new(Issued {
            chain,
            key_sealed,
            serial: leaf.serial,
            not_before: leaf.not_before,
            not_after: leaf.not_after,
            account: AccountKey {
                directory: String::new(),
                contact: None,
            },
        });
        Self { names, issued }
    }
}

/// The latest failure of an order, and the time of the next attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertFailure {
    pub stage: Stage,
    pub environment: Environment,
    /// The error message from the CA or from JACO.
    pub reason: String,
    /// True if the CA rejected the request because of a rate limit.
    pub rate_limited: bool,
    /// The number of consecutive failures.
    pub attempts: u32,
    /// The time of the failure.
    pub at: Timestamp,
    /// The earliest time of the next attempt.
    pub next_attempt_at: Timestamp,
}

/// The stage at which an attempt failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// The domain does not resolve to this cluster, so no order was placed.
    Preflight,
    /// The CA rejected the account or the order.
    Order,
    /// The challenge did not reach every node, or the DNS provider.
    Challenge,
    /// The CA could not validate the challenge.
    Validation,
    /// The CA did not issue a certificate.
    Issue,
    /// The issued certificate is not valid for the domain.
    Check,
}

impl Stage {
    /// Returns the name in snake_case.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Preflight => "preflight",
            Self::Order => "order",
            Self::Challenge => "challenge",
            Self::Validation => "validation",
            Self::Issue => "issue",
            Self::Check => "check",
        }
    }
}

impl fmt::Display for Stage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The ACME renewal information for a certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renewal {
    /// The CA's suggested renewal window, if it provides one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window: Option<(Timestamp, Timestamp)>,
    /// The time of the next query, or `None` before the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ask_at: Option<Timestamp>,
}

/// A step in the life cycle of a certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CertStep {
    /// The CA accepted an order.
    Ordered {
        environment: Environment,
        account: AccountKey,
        url: String,
        key_sealed: String,
        challenge: Option<Challenge>,
    },
    /// The CA issued a valid certificate.
    Issued {
        chain: String,
        serial: String,
        not_before: Timestamp,
        not_after: Timestamp,
    },
    /// An attempt failed without a certificate.
    Failed {
        stage: Stage,
        environment: Environment,
        reason: String,
        rate_limited: bool,
        /// The earliest retry time requested by the CA.
        retry_at: Option<Timestamp>,
    },
    /// The CA was queried for renewal information.
    Renewal(Renewal),
    /// The served certificate has expired.
    Expired,
    /// The order of a certificate on demand has failed, and its record is removed.
    Abandoned,
}

/// Credentials of an account at a CA.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    /// The ACME client's serialized credentials, encrypted and hex-encoded.
    pub credentials_sealed: String,
    pub created_at: Timestamp,
}

/// The state of a certificate. See `docs/reference/states.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CertState {
    Pending,
    Staging,
    PendingProd,
    Issued,
    Renewing,
    Failed,
}

/// Returns the record name under which a domain's private key is encrypted.
pub fn key_name(domain: &Domain) -> String {
    format!("certificate-key {domain}")
}

/// Returns the record name under which the private key of an imported certificate is encrypted.
pub fn imported_key_name(serial: &str) -> String {
    format!("imported-certificate-key {serial}")
}

/// Returns the record name under which an account's credentials are encrypted.
pub fn account_name(account: &AccountKey) -> String {
    format!("acme-account {account}")
}

/// Returns the delay before the next attempt after `failures` consecutive failures.
pub fn backoff(failures: u32) -> Duration {
    BACKOFF.delay(failures)
}

impl Certificate {
    /// Creates the record for a domain that has no certificate or order yet.
    pub fn wanted(domain: Domain, deployment: DeploymentName) -> Self {
        Self {
            domain,
            deployment,
            steps: 0,
            staged: false,
            order: None,
            served: None,
            expired: None,
            failure: None,
            renewal: Renewal::default(),
            renewed_at: None,
            wanted_now: false,
        }
    }

    /// Returns the newest issued certificate, even if it has expired.
    pub fn newest(&self) -> Option<&Arc<Issued>> {
        self.served.as_ref().or(self.expired.as_ref())
    }

    /// Returns the state to show to operators.
    pub fn state(&self) -> CertState {
        let environment = self.order.as_ref().map(|order| order.environment);
        match (&self.served, environment, &self.failure) {
            (Some(_), Some(_), _) | (Some(_), None, Some(_)) => CertState::Renewing,
            (Some(_), None, None) => CertState::Issued,
            (None, Some(Environment::Staging), _) => CertState::Staging,
            (None, Some(Environment::Prod), _) => CertState::PendingProd,
            (None, None, Some(_)) => CertState::Failed,
            (None, None, None) if self.staged => CertState::PendingProd,
            (None, None, None) => CertState::Pending,
        }
    }

    /// Returns the environment of the pending order or served certificate, or `None` before the
    /// first attempt.
    pub fn environment(&self) -> Option<Environment> {
        let order = self.order.as_ref().map(|order| order.environment);
        let served = self.served.as_ref().map(|_| Environment::Prod);
        let staged = self.staged.then_some(Environment::Prod);
        let failed = self.failure.as_ref().map(|failure| failure.environment);
        order.or(served).or(staged).or(failed)
    }
}

impl CertState {
    /// Returns the name in snake_case.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Staging => "staging",
            Self::PendingProd => "pending_prod",
            Self::Issued => "issued",
            Self::Renewing => "renewing",
            Self::Failed => "failed",
        }
    }
}
