use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::v3::backoff::Backoff;
use crate::v3::id::{DeploymentName, Domain};
use crate::v3::time::Timestamp;

const BACKOFF: Backoff = Backoff::new(Duration::from_secs(15 * 60), Duration::from_secs(60 * 60));

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificate {
    pub domain: Domain,
    pub deployment: DeploymentName,
    pub steps: u64,
    pub staged: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order: Option<Order>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub served: Option<Arc<Issued>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expired: Option<Arc<Issued>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<CertFailure>,
    #[serde(default)]
    pub renewal: Renewal,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub renewed_at: Option<Timestamp>,
    #[serde(default)]
    pub wanted_now: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Environment {
    Staging,
    Prod,
}

impl Environment {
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

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AccountKey {
    pub directory: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contact: Option<String>,
}

impl fmt::Display for AccountKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let contact = self.contact.as_deref().unwrap_or_default();
        write!(f, "{} {contact}", self.directory)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    pub environment: Environment,
    pub account: AccountKey,
    pub url: String,
    pub key_sealed: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub challenge: Option<Challenge>,
    pub index: u64,
    pub at: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Challenge {
    pub token: String,
    pub answer: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Issued {
    pub chain: String,
    pub key_sealed: String,
    pub serial: String,
    pub not_before: Timestamp,
    pub not_after: Timestamp,
    pub account: AccountKey,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportedCertificate {
    pub names: Vec<Domain>,
    pub issued: Arc<Issued>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertFailure {
    pub stage: Stage,
    pub environment: Environment,
    pub reason: String,
    pub rate_limited: bool,
    pub attempts: u32,
    pub at: Timestamp,
    pub next_attempt_at: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    Preflight,
    Order,
    Challenge,
    Validation,
    Issue,
    Check,
}

impl Stage {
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

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renewal {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window: Option<(Timestamp, Timestamp)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ask_at: Option<Timestamp>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CertStep {
    Ordered {
        environment: Environment,
        account: AccountKey,
        url: String,
        key_sealed: String,
        challenge: Option<Challenge>,
    },
    Issued {
        chain: String,
        serial: String,
        not_before: Timestamp,
        not_after: Timestamp,
    },
    Failed {
        stage: Stage,
        environment: Environment,
        reason: String,
        rate_limited: bool,
        retry_at: Option<Timestamp>,
    },
    Renewal(Renewal),
    Expired,
    Abandoned,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    pub credentials_sealed: String,
    pub created_at: Timestamp,
}

pub fn backoff(failures: u32) -> Duration {
    BACKOFF.delay(failures)
}

impl Certificate {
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
}
