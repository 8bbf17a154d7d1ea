//! Certificates: on the leader, carries out what the core plans for each domain.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use jaco_core::certs::{self, CertAction, Expiring, PROBE_PATH, plan, wake};
use jaco_core::cluster::certs::{
    AccountKey, CertStep, Environment, Issued, Order, Stage, account_name, key_name,
};
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::hash::hex;
use jaco_core::id::Domain;
use jaco_core::node::intervals::{self, RESYNC_INTERVAL};
use jaco_core::ports::certificate_authority::{Progress, Refusal};
use jaco_core::ports::{CertificateAuthority, HostLookup, Measured, Meter, Sealer, WebProbe};
use jaco_core::time::Timestamp;

use crate::daemon::member::LocalMember;
use crate::daemon::supervisor::{LoopSpec, Reconciler, TaskSet, report_progress};

pub(super) struct CertLoop {
    pub(super) issuer: Arc<CertIssuer>,
    pub(super) settings: certs::CertSettings,
    pub(super) tasks: TaskSet<Domain>,
    /// The days left at the last warning, for each certificate that will expire.
    pub(super) warned: BTreeMap<Domain, u64>,
}

#[async_trait]
impl Reconciler for CertLoop {
    const SPEC: LoopSpec = LoopSpec::new("certs", "acme");
    type Error = Infallible;

    async fn woken(&mut self) {
        self.tasks.finished().await;
    }

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, Infallible> {
        let member = &self.issuer.member;
        if !member.consensus.status().is_leader() {
            self.tasks.cancel_all();
            return Ok(RESYNC_INTERVAL);
        }
        let now = member.clock.now();
        warn_of_expiry(state, now, &mut self.warned);
        for action in plan(state, &self.settings, self.tasks.busy(), now) {
            report_progress();
            let issuer = Arc::clone(&self.issuer);
            match action.domain().cloned() {
                Some(domain) => self
                    .tasks
                    .spawn(domain, async move { issuer.execute(action).await }),
                // It only changes the state, which does not take long.
                None => issuer.execute(action).await,
            }
        }
        Ok(intervals::wait(wake(state, now), now))
    }
}

/// Logs each certificate that will expire, once a day.
fn warn_of_expiry(state: &ClusterState, now: Timestamp, warned: &mut BTreeMap<Domain, u64>) {
    let expiring = certs::expiring(state, now);
    for Expiring {
        domain,
        days,
        reason,
    } in &expiring
    {
        if warned.get(domain) != Some(days) {
            tracing::warn!(subsystem = "acme", %domain, reason, "certificate not renewed");
        }
    }
    *warned = expiring.into_iter().map(|e| (e.domain, e.days)).collect();
}

/// The executor of the steps that lead to a certificate.
pub(super) struct CertIssuer {
    pub(super) member: LocalMember,
    pub(super) authority: Arc<dyn CertificateAuthority>,
    pub(super) lookup: Arc<dyn HostLookup>,
    pub(super) web: Arc<dyn WebProbe>,
    pub(super) sealer: Arc<dyn Sealer>,
    pub(super) meter: Arc<dyn Meter>,
}

impl CertIssuer {
    async fn execute(&self, action: CertAction) {
        match action {
            CertAction::Register {
                domain,
                after,
                environment,
                account,
            } => {
                if let Err(refusal) = self.register(&account).await {
                    self.fail(&domain, after, environment, refusal).await;
                }
            }
            CertAction::Order {
                domain,
                after,
                environment,
                account,
                preflight,
            } => {
                if preflight && let Err(refusal) = self.preflight_check(&domain).await {
                    return self.fail(&domain, after, environment, refusal).await;
                }
                match self.order(&domain, environment, &account).await {
                    Ok(step) => self.report(&domain, after, step).await,
                    Err(refusal) => {
                        self.forget_lost(&account, &refusal).await;
                        self.fail(&domain, after, environment, refusal).await;
                    }
                }
            }
            CertAction::Complete {
                domain,
                after,
                order,
            } => match self.complete(&domain, &order).await {
                Ok(Some(step)) => {
                    self.report(&domain, after, step).await;
                    if order.environment == Environment::Staging {
                        tracing::info!(
                            subsystem = "acme",
                            %domain,
                            "staging self-check passed; promoting to prod"
                        );
                    }
                }
                Ok(None) => tokio::time::sleep(certs::ORDER_RETRY_AFTER).await,
                Err(refusal) => {
                    self.forget_lost(&order.account, &refusal).await;
                    self.fail(&domain, after, order.environment, refusal).await;
                }
            },
            CertAction::AskRenewal {
                domain,
                after,
                issued,
            } => self.ask_renewal(&domain, after, &issued).await,
            CertAction::Commit(command) => self.member.write(command).await,
        }
    }

    /// Makes an account and keeps its credentials.
    async fn register(&self, account: &AccountKey) -> Result<(), Refusal> {
        let credentials = self.authority.register(account).await?;
        let sealed = self.sealer.seal(&account_name(account), &credentials);
        let account = account.clone();
        let credentials_sealed = hex(&sealed);
        let command = Command::AcmeAccount {
            account,
            credentials_sealed,
        };
        self.member.write_at_last(command).await;
        Ok(())
    }

    /// Checks that the domain leads here before a CA does.
    async fn preflight_check(&self, domain: &Domain) -> Result<(), Refusal> {
        let failed = |reason| Refusal::new(Stage::Preflight, reason);
        let found = self.lookup.addresses(domain.as_str()).await;
        let found =
            found.map_err(|error| failed(format!("{domain} cannot be looked up: {error}")))?;
        if found.is_empty() {
            return Err(failed(certs::nowhere(domain)));
        }
        let state = self.member.state();
        let prober = certs::prober(&state, &self.member.name);
        let via = prober.map(|node| node.cluster_address.as_str());
        for address in found {
            report_progress();
            let begun = Instant::now();
            loop {
                let probed = self.web.fetch(via, address, domain, PROBE_PATH).await;
                let Err(reason) = certs::verdict(&state, domain, address, &probed) else {
                    break;
                };
                if !certs::is_conclusive(&probed) {
                    tracing::warn!(
                        subsystem = "acme",
                        reason,
                        "address not checked; ordering anyway"
                    );
                    break;
                }
                match certs::retry_after(begun.elapsed()) {
                    Some(pause) => tokio::time::sleep(pause).await,
                    None => return Err(failed(reason)),
                }
            }
        }
        Ok(())
    }

    async fn order(
        &self,
        domain: &Domain,
        environment: Environment,
        account: &AccountKey,
    ) -> Result<CertStep, Refusal> {
        let credentials = self.credentials(account)?;
        let key = self.authority.new_key()?;
        let state = self.member.state();
        let served = state.certs.get(domain).and_then(|it| it.served.as_ref());
        let placed = match served.filter(|served| served.account == *account) {
            Some(served) => {
                let again = self
                    .authority
                    .order_again(&credentials, domain, &served.chain);
                again.await?
            }
            None => self.authority.order(&credentials, domain).await?,
        };
        let url = placed.url;
        tracing::info!(subsystem = "acme", %domain, %environment, url, "order placed");
        Ok(CertStep::Ordered {
            environment,
            account: account.clone(),
            url,
            key_sealed: hex(&self.sealer.seal(&key_name(domain), key.as_bytes())),
            challenge: placed.challenge,
        })
    }

    /// Takes what the CA issues; nothing while it is not done.
    async fn complete(&self, domain: &Domain, order: &Order) -> Result<Option<CertStep>, Refusal> {
        let credentials = self.credentials(&order.account)?;
        let key = self.sealer.open_text(&key_name(domain), &order.key_sealed);
        let key = key.map_err(|error| Refusal::new(Stage::Order, error.to_string()))?;
        let done = self
            .authority
            .complete(&credentials, &order.url, domain, &key);
        let Progress::Issued { chain, leaf } = done.await? else {
            return Ok(None);
        };
        certs::check(&leaf, domain, self.member.clock.now())
            .map_err(|reason| Refusal::new(Stage::Check, reason))?;
        let environment = order.environment;
        self.meter.record(Measured::CertificateIssued);
        tracing::info!(
            subsystem = "acme",
            %domain,
            %environment,
            serial = leaf.serial,
            not_after = %leaf.not_after,
            "certificate issued"
        );
        Ok(Some(CertStep::Issued {
            chain,
            serial: leaf.serial,
            not_before: leaf.not_before,
            not_after: leaf.not_after,
        }))
    }

    async fn ask_renewal(&self, domain: &Domain, after: u64, issued: &Issued) {
        let answer = match self.credentials(&issued.account) {
            Ok(credentials) => self.authority.renewal(&credentials, &issued.chain).await,
            Err(refusal) => Err(refusal),
        };
        let answer = answer.inspect_err(|refusal| {
            tracing::debug!(subsystem = "acme", %domain, %refusal, "no word about renewal");
        });
        let state = self.member.state();
        let known = state
            .certs
            .get(domain)
            .map(|certificate| certificate.renewal);
        let renewal = certs::renewal(
            &known.unwrap_or_default(),
            answer.ok(),
            self.member.clock.now(),
        );
        self.report(domain, after, CertStep::Renewal(renewal)).await;
    }

    /// The credentials of an account of the state.
    fn credentials(&self, account: &AccountKey) -> Result<Vec<u8>, Refusal> {
        let state = self.member.state();
        let known = state.acme_accounts.get(&account.to_string());
        let known = known.ok_or_else(|| Refusal::new(Stage::Order, "the account is gone"))?;
        let opened = self
            .sealer
            .open_hex(&account_name(account), &known.credentials_sealed);
        opened.map_err(|error| Refusal::new(Stage::Order, error.to_string()))
    }

    /// Drops credentials that the CA does not know any more.
    async fn forget_lost(&self, account: &AccountKey, refusal: &Refusal) {
        let state = self.member.state();
        let known = state.acme_accounts.get(&account.to_string());
        if let Some(known) = known.filter(|_| refusal.unknown_account) {
            let command = Command::AcmeAccountGone {
                account: account.clone(),
                credentials_sealed: known.credentials_sealed.clone(),
            };
            self.member.write(command).await;
        }
    }

    async fn fail(&self, domain: &Domain, after: u64, environment: Environment, refusal: Refusal) {
        let Refusal { stage, reason, .. } = &refusal;
        tracing::warn!(subsystem = "acme", %domain, %environment, %stage, reason, "no certificate");
        let step = CertStep::Failed {
            stage: refusal.stage,
            environment,
            reason: refusal.reason,
            rate_limited: refusal.rate_limited,
            retry_at: refusal.retry_at,
        };
        self.report(domain, after, step).await;
    }

    /// Commits a step. Giving up would repeat the request to the CA without any back-off.
    async fn report(&self, domain: &Domain, after: u64, step: CertStep) {
        let domain = domain.clone();
        self.member
            .write_at_last(Command::Certificate {
                domain,
                after,
                step,
            })
            .await;
    }
}
