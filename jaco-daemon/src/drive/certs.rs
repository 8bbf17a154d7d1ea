//! Certificate driver: on the leader, executes the actions planned for each domain.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::certs::{
    AccountKey, CertStep, Environment, Issued, Order, Stage, account_name, key_name,
};
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::hash::hex;
use jaco_core::id::Domain;
use jaco_core::ingress::approval;
use jaco_core::ingress::certs::{
    self, CertAction, Expiring, PROBE_PATH, StagingOutage, dns, plan_with_zones, retries, wake,
};
use jaco_core::node::health::intervals::{self, RESYNC_INTERVAL};
use jaco_core::ports::certificate_authority::Validation;
use jaco_core::ports::certificate_authority::{Progress, Refusal};
use jaco_core::ports::{CertificateAuthority, HostLookup, Measured, Meter, Sealer, WebProbe};
use jaco_core::time::Timestamp;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::cert_demand;
use super::cert_records::ChallengeRecords;
use crate::member::LocalMember;
use crate::supervisor::{LoopSpec, Reconciler, TaskSet, report_progress, without_deadline};

pub(super) struct CertLoop {
    pub(super) issuer: Arc<CertIssuer>,
    pub(super) settings: certs::CertSettings,
    pub(super) tasks: TaskSet<Domain>,
    /// Days until expiry as of the last warning, for each expiring certificate.
    pub(super) warned: BTreeMap<Domain, u64>,
}

#[async_trait]
impl Reconciler for CertLoop {
    const SPEC: LoopSpec = LoopSpec {
        waits_for_upgrade: true,
        ..LoopSpec::new("certs", "acme")
    };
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

        let zones = &self.issuer.records.zones;
        let settings = self.issuer.outage.lock().settings(&self.settings, now);
        for action in plan_with_zones(state, &settings, zones, self.tasks.busy(), now) {
            report_progress();
            let issuer = Arc::clone(&self.issuer);
            match action.domain().cloned() {
                Some(domain) => self
                    .tasks
                    .spawn(domain, async move { issuer.execute(action).await }),
                // This action only updates the state, so it is quick enough to run inline.
                None => issuer.execute(action).await,
            }
        }

        let times = [wake(state, now), dns::wake(state, zones, now)];
        Ok(intervals::wait(times.into_iter().flatten().min(), now))
    }
}

/// Logs a warning once a day for each expiring certificate.
fn warn_of_expiry(state: &ClusterState, now: Timestamp, warned: &mut BTreeMap<Domain, u64>) {
    let expiring = certs::expiring(state, now);
    for Expiring {
        domain,
        days,
        reason,
    } in &expiring
    {
        if warned.get(domain) != Some(days) {
            tracing::warn!(subsystem = "acme", %domain, reason, "certificate renewal overdue");
        }
    }

    *warned = expiring
        .into_iter()
        .map(|cert| (cert.domain, cert.days))
        .collect();
}

/// Executes the steps of issuing a certificate.
pub(super) struct CertIssuer {
    pub(super) member: LocalMember,
    pub(super) authority: Arc<dyn CertificateAuthority>,
    pub(super) records: ChallengeRecords,
    pub(super) lookup: Arc<dyn HostLookup>,
    pub(super) web: Arc<dyn WebProbe>,
    pub(super) sealer: Arc<dyn Sealer>,
    pub(super) meter: Arc<dyn Meter>,
    pub(super) outage: Mutex<StagingOutage>,
    /// Present with external account binding, and locked during each registration.
    pub(super) binding: Option<tokio::sync::Mutex<()>>,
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
                if let Err(refusal) = self.register(&account).await
                    && !self.skips_staging(&domain, environment, &refusal)
                {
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
                    Err(refusal) if self.skips_staging(&domain, environment, &refusal) => {}
                    Err(refusal) => {
                        self.drop_unknown_account(&account, &refusal).await;
                        self.fail(&domain, after, environment, refusal).await;
                    }
                }
            }
            CertAction::Complete {
                domain,
                after,
                order,
            } => self.advance(&domain, after, &order).await,
            CertAction::AskRenewal {
                domain,
                after,
                issued,
            } => self.fetch_renewal_info(&domain, after, &issued).await,
            CertAction::Commit(command) => self.member.write(command).await,
        }
    }

    /// Returns true if the staging CA is down. The next plan then orders from production.
    fn skips_staging(&self, domain: &Domain, environment: Environment, refusal: &Refusal) -> bool {
        let now = self.member.clock.now();
        let is_down = self.outage.lock().record(environment, refusal, now);
        if is_down {
            tracing::warn!(subsystem = "acme", %domain, %refusal, "skipped unavailable staging CA");
        }
        is_down
    }

    /// Returns true if a placed order should be replaced because the staging CA is down.
    fn abandons_staging(&self, order: &Order, refusal: &Refusal) -> bool {
        let now = self.member.clock.now();
        self.outage.lock().record_poll(order, refusal, now)
    }

    /// Completes an order if the CA is ready, and then removes its challenge record.
    async fn advance(&self, domain: &Domain, after: u64, order: &Order) {
        let clock = &self.member.clock;
        if self
            .records
            .is_propagating(domain, order, clock.now())
            .await
        {
            return tokio::time::sleep(certs::ORDER_RETRY_AFTER).await;
        }

        match self.complete(domain, order).await {
            Ok(Some(step)) => {
                self.report(domain, after, step).await;
                if order.environment == Environment::Staging {
                    tracing::info!(
                        subsystem = "acme",
                        %domain,
                        "staging self-check passed; promoting to prod"
                    );
                }
            }
            Ok(None) => return tokio::time::sleep(certs::ORDER_RETRY_AFTER).await,
            Err(refusal) if self.abandons_staging(order, &refusal) => {
                self.fail(domain, after, order.environment, refusal).await;
            }
            Err(refusal) => {
                // The order remains valid, and the plan ends it if the CA stays down.
                if let Some(pause) = retries::poll_pause(&refusal, clock.now()) {
                    tracing::warn!(subsystem = "acme", %domain, %refusal, "failed to poll order");
                    return tokio::time::sleep(pause).await;
                }

                self.drop_unknown_account(&order.account, &refusal).await;
                self.fail(domain, after, order.environment, refusal).await;
            }
        }

        if let Some(record) = order.dns_challenge() {
            self.records.remove(domain, record).await;
        }
    }

    /// Repeats a request while the CA is overloaded or unreachable.
    async fn with_retries<T, F>(&self, request: impl Fn() -> F) -> Result<T, Refusal>
    where
        F: Future<Output = Result<T, Refusal>>,
    {
        let mut failures = 0;
        loop {
            let refusal = match request().await {
                Ok(answer) => return Ok(answer),
                Err(refusal) => refusal,
            };

            failures += 1;
            let pause = retries::pause_after(&refusal, failures, self.member.clock.now());
            tokio::time::sleep(pause.ok_or(refusal)?).await;
            report_progress();
        }
    }

    /// Registers an ACME account and stores its credentials.
    async fn register(&self, account: &AccountKey) -> Result<(), Refusal> {
        // The key may register only one account, which the next contact must find in the state.
        let _turn = match &self.binding {
            Some(binding) => Some(without_deadline(binding.lock()).await),
            None => None,
        };

        let credentials = self
            .with_retries(|| self.authority.register(account))
            .await
            .or_else(|refusal| self.substitute_credentials(account, refusal))?;
        let sealed = self.sealer.seal(&account_name(account), &credentials);

        let account = account.clone();
        let credentials_sealed = hex(&sealed);
        let command = Command::AcmeAccount {
            account,
            credentials_sealed,
        };
        self.member.write_with_retry(command).await;
        Ok(())
    }

    /// Returns the credentials of another account at a CA that refuses to bind a further one.
    fn substitute_credentials(
        &self,
        account: &AccountKey,
        refusal: Refusal,
    ) -> Result<Vec<u8>, Refusal> {
        let substitute = certs::substitute_account(&self.member.state(), account, &refusal);
        let Some(substitute) = substitute.filter(|_| self.binding.is_some()) else {
            return Err(refusal);
        };

        tracing::warn!(
            subsystem = "acme",
            %account,
            %substitute,
            %refusal,
            "failed to register account; using an existing one"
        );
        self.credentials(&substitute)
    }

    /// Checks that the domain resolves to this cluster before the CA tries to validate it, and that
    /// the service still approves a host on demand.
    async fn preflight_check(&self, domain: &Domain) -> Result<(), Refusal> {
        let failed = |reason| Refusal::new(Stage::Preflight, reason);
        let question = approval::question(&self.member.state(), &self.member.name, domain);
        if let Some(question) = question
            && cert_demand::ask(&*self.web, &question).await == Some(false)
        {
            return Err(failed(approval::declined(domain)));
        }

        let found = self.lookup.addresses(domain.as_str()).await;
        let found = found.map_err(|error| failed(format!("cannot resolve {domain}: {error}")))?;
        if found.is_empty() {
            return Err(failed(certs::no_dns_record(domain)));
        }

        let state = self.member.state();
        let prober = certs::prober(&state, &self.member.name);
        let via = prober.map(|node| node.cluster_address.as_str());
        for address in found {
            report_progress();
            let started = Instant::now();
            loop {
                let probed = self.web.fetch(via, address, domain, PROBE_PATH).await;
                let Err(reason) = certs::verdict(&state, domain, address, &probed) else {
                    break;
                };
                if !certs::is_conclusive(&probed) {
                    tracing::warn!(
                        subsystem = "acme",
                        reason,
                        "could not verify address; ordering anyway"
                    );
                    break;
                }

                match certs::retry_after(started.elapsed()) {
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
        let now = self.member.clock.now();
        if let Some(reason) = self.records.obstacle(&state, domain, now).await {
            return Err(Refusal::new(Stage::Preflight, reason));
        }

        let served = state
            .certs
            .get(domain)
            .and_then(|certificate| certificate.served.as_ref())
            .filter(|served| served.account == *account);
        let replaced = served.map(|served| served.chain.as_str());

        let authority = &self.authority;
        let uses_dns = dns::zone_for(&self.records.zones, domain).is_some();
        let validation = if uses_dns {
            Validation::Dns
        } else {
            Validation::Http
        };
        let place = || authority.order(&credentials, domain, replaced, validation);

        let mut placed = self.with_retries(place).await?;
        if let Some(record) = placed.challenge.as_mut().filter(|_| uses_dns) {
            self.records.add(domain, record).await?;
        }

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

    /// Fetches the issued certificate. Returns `None` while the order is still pending.
    async fn complete(&self, domain: &Domain, order: &Order) -> Result<Option<CertStep>, Refusal> {
        let credentials = self.credentials(&order.account)?;
        let key = self
            .sealer
            .open_text(&key_name(domain), &order.key_sealed)
            .map_err(|error| Refusal::new(Stage::Order, error.to_string()))?;

        let validation = order
            .dns_challenge()
            .map_or(Validation::Http, |_| Validation::Dns);
        let done = self
            .authority
            .complete(&credentials, &order.url, domain, &key, validation);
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

    async fn fetch_renewal_info(&self, domain: &Domain, after: u64, issued: &Issued) {
        let answer = match self.credentials(&issued.account) {
            Ok(credentials) => self.authority.renewal(&credentials, &issued.chain).await,
            Err(refusal) => Err(refusal),
        };
        let answer = answer.inspect_err(|refusal| {
            tracing::debug!(subsystem = "acme", %domain, %refusal, "renewal info unavailable");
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

    /// Returns the decrypted credentials of a stored account.
    fn credentials(&self, account: &AccountKey) -> Result<Vec<u8>, Refusal> {
        let state = self.member.state();
        let known = state
            .acme_accounts
            .get(&account.to_string())
            .ok_or_else(|| Refusal::new(Stage::Order, "the ACME account no longer exists"))?;

        let opened = self
            .sealer
            .open_hex(&account_name(account), &known.credentials_sealed);
        opened.map_err(|error| Refusal::new(Stage::Order, error.to_string()))
    }

    /// Drops an account's credentials if the CA no longer recognizes them.
    async fn drop_unknown_account(&self, account: &AccountKey, refusal: &Refusal) {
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
        tracing::warn!(subsystem = "acme", %domain, %environment, %stage, reason, "certificate \
            request failed");

        let step = CertStep::Failed {
            stage: refusal.stage,
            environment,
            reason: refusal.reason,
            rate_limited: refusal.rate_limited,
            retry_at: refusal.retry_at,
        };
        self.report(domain, after, step).await;
    }

    /// Commits a step, retrying until it succeeds. A lost step would repeat the request to the CA
    /// without back-off.
    async fn report(&self, domain: &Domain, after: u64, step: CertStep) {
        let domain = domain.clone();
        self.member
            .write_with_retry(Command::Certificate {
                domain,
                after,
                step,
            })
            .await;
    }
}
