//! A certificate authority that accepts every challenge.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::certs::{AccountKey, Challenge, Stage};
use jaco_core::id::Domain;
use jaco_core::ingress::certs::{Leaf, RenewalAdvice};
use jaco_core::ports::certificate_authority::Validation;
use jaco_core::ports::certificate_authority::{PlacedOrder, Progress, Refusal};
use jaco_core::ports::{CertificateAuthority, Clock};
use parking_lot::{Mutex, MutexGuard};

/// The lifetime of its certificates.
const LIFE: Duration = Duration::from_secs(90 * 24 * 60 * 60);

/// A CA at one directory URL. All other URLs are unreachable.
pub struct FakeAuthority {
    directory: String,
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    accounts: u64,
    keys: u64,
    /// The certificate of each order, once it is issued.
    orders: BTreeMap<String, Option<Leaf>>,
}

impl FakeAuthority {
    /// Creates a CA whose certificates are valid from the time of issue.
    pub fn new(directory: &str, clock: Arc<dyn Clock>) -> Self {
        Self {
            directory: directory.to_owned(),
            clock,
            state: Mutex::default(),
        }
    }

    fn known(&self, credentials: &[u8]) -> Result<MutexGuard<'_, State>, Refusal> {
        let state = self.state.lock();
        let text = std::str::from_utf8(credentials).ok();
        let number = text.and_then(|text| text.strip_prefix("account "));
        let number: Option<u64> = number.and_then(|number| number.parse().ok());
        match number {
            Some(number) if number < state.accounts => Ok(state),
            _ => Err(Refusal {
                unknown_account: true,
                ..refused("no such account")
            }),
        }
    }
}

fn refused(reason: &str) -> Refusal {
    Refusal {
        stage: Stage::Order,
        reason: reason.to_owned(),
        rate_limited: false,
        retry_at: None,
        unknown_account: false,
    }
}

#[async_trait]
impl CertificateAuthority for FakeAuthority {
    async fn register(&self, account: &AccountKey) -> Result<Vec<u8>, Refusal> {
        if account.directory != self.directory {
            return Err(refused("no response"));
        }
        let mut state = self.state.lock();
        state.accounts += 1;
        Ok(format!("account {}", state.accounts - 1).into_bytes())
    }

    async fn order(
        &self,
        credentials: &[u8],
        _: &Domain,
        _: Option<&str>,
        _: Validation,
    ) -> Result<PlacedOrder, Refusal> {
        let mut state = self.known(credentials)?;
        let number = state.orders.len();
        let url = format!("{}/order/{number}", self.directory);
        state.orders.insert(url.clone(), None);
        let token = format!("token-{number}");
        let answer = format!("{token}.print");
        Ok(PlacedOrder {
            url,
            challenge: Some(Challenge { token, answer }),
        })
    }

    fn new_key(&self) -> Result<String, Refusal> {
        let mut state = self.state.lock();
        state.keys += 1;
        Ok(format!("PRIVATE KEY {}", state.keys))
    }

    async fn complete(
        &self,
        credentials: &[u8],
        order: &str,
        domain: &Domain,
        key: &str,
        _: Validation,
    ) -> Result<Progress, Refusal> {
        let now = self.clock.now();
        let mut state = self.known(credentials)?;
        let serial = format!("{:x}", state.orders.len());
        let issued = state.orders.get_mut(order);
        let issued = issued.ok_or_else(|| refused("no such order"))?;
        let leaf = issued.get_or_insert_with(|| Leaf {
            serial,
            not_before: now,
            not_after: now + LIFE,
            names: vec![domain.to_string()],
        });
        Ok(Progress::Issued {
            chain: format!("-----BEGIN CERTIFICATE-----\n{} for {key}\n", leaf.serial),
            leaf: leaf.clone(),
        })
    }

    async fn renewal(&self, credentials: &[u8], _: &str) -> Result<RenewalAdvice, Refusal> {
        self.known(credentials).map(|_| RenewalAdvice::None)
    }
}
