//! The course of a run: form a cluster, use it under faults, and wait until it has converged.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use jaco_core::cluster::Command;
use jaco_core::error::Error;
use jaco_core::ingress::dns_records::DnsAction;
use tokio::time::{Instant, sleep, timeout};

use super::checks::records::{ADOPTED_NAME, ZONES};
use super::checks::rule::{Broken, hold};
use super::cluster::SimCluster;
use super::faults::{self, FaultKind};
use super::manifests::DEPLOYMENTS;
use super::operator::client::Operator;
use super::world::dice::Dice;
use super::{convergence, drills, runner};

/// The time after the last fault within which the cluster must converge.
const CONVERGENCE_BOUND: Duration = Duration::from_secs(600);
/// The number of checks for convergence, one per second, between two repairs.
const CHECKS_PER_REPAIR: u64 = 15;

pub(crate) struct Scenario {
    pub(crate) cluster: Arc<SimCluster>,
    pub(crate) operator: Arc<Operator>,
    kind: FaultKind,
    changes_members: bool,
}

impl Scenario {
    /// Forms the cluster of a seed, and runs `script` until it ends or a check fails.
    pub(crate) fn run<T: Send + 'static, F>(
        seed: u64,
        kind: FaultKind,
        script: impl FnOnce(Self) -> F + Send + 'static,
    ) -> Result<T, Broken>
    where
        F: Future<Output = Result<T, Broken>> + Send + 'static,
    {
        runner::run(|| {
            let scenario = Self::new(seed, kind);
            let cluster = Arc::clone(&scenario.cluster);

            (cluster, async move {
                scenario.set_up().await?;
                if seed % 3 == 1 {
                    scenario.manage_records().await?;
                }
                script(scenario).await
            })
        })
    }

    /// Uses the cluster under faults for `duration`. Returns its time to converge.
    pub(crate) async fn disturb_and_converge(
        &self,
        duration: Duration,
    ) -> Result<Duration, Broken> {
        let cluster = &self.cluster;
        let faults = self
            .moments(duration, 1_000..16_000)
            .into_iter()
            .map(async |delay| {
                sleep(delay).await;
                faults::inject(cluster, self.kind).await;
            });

        // Each call that is in progress holds a reference to the operator.
        for delay in self.moments(duration, 200..14_000) {
            let operator = Arc::clone(&self.operator);
            let changes_members = self.changes_members && cluster.dice.one_in(3);
            cluster.outside.start(async move {
                sleep(delay).await;
                let _ = if changes_members {
                    change_members(&operator).await
                } else {
                    operator.act().await
                };
            });
        }

        tokio::join!(join_all(faults), sleep(duration));
        tracing::info!("faults ended");
        self.converge().await
    }

    /// Ends some runs with a drill. The clock of a daemon can stay wrong for minutes after a step.
    pub(crate) async fn drill(&self) -> Result<(), Broken> {
        let has_true_time = self
            .cluster
            .hosts
            .iter()
            .all(|host| host.clock.largest_error().is_zero());
        if has_true_time && self.cluster.dice.one_in(4) {
            tracing::info!("drill began");
            drills::run(&self.operator).await?;
            self.converge().await?;
        }
        Ok(())
    }

    pub(crate) async fn converge(&self) -> Result<Duration, Broken> {
        let began_at = Instant::now();
        for round in 0.. {
            if round % CHECKS_PER_REPAIR == 2 {
                let operator = Arc::clone(&self.operator);
                self.cluster
                    .outside
                    .start(async move { operator.repair().await });
            }
            sleep(Duration::from_secs(1)).await;

            let Err(difference) = self.check_converged().await else {
                break;
            };
            tracing::debug!("not converged: {difference}");
            hold!(
                began_at.elapsed() < CONVERGENCE_BOUND,
                "no convergence: {difference}"
            );
        }
        Ok(began_at.elapsed())
    }

    /// Chooses a small cluster with few deployments, so that faults often meet the same work.
    fn new(seed: u64, kind: FaultKind) -> Self {
        let dice = Dice::new(seed);
        let changes_members = dice.one_in(4);
        let size = if changes_members {
            *dice.pick(&[3, 3, 4, 5])
        } else {
            3
        };

        let first = if kind == FaultKind::LostVolumes {
            dice.pick(&["db", "db", "store"])
        } else {
            dice.pick(&DEPLOYMENTS)
        };
        let second = dice
            .one_in(3)
            .then(|| *dice.pick(&DEPLOYMENTS))
            .filter(|second| second != first);
        let deployments = [*first].into_iter().chain(second).collect();

        let cluster = SimCluster::new(dice, size, None);
        if seed.is_multiple_of(3) {
            cluster.checks.floating.lock().get_or_insert_default();
            cluster
                .outside
                .start(watch_floating_address(Arc::clone(&cluster)));
        }

        Self {
            operator: Arc::new(Operator::new(Arc::clone(&cluster), deployments)),
            cluster,
            kind,
            changes_members,
        }
    }

    async fn set_up(&self) -> Result<(), Broken> {
        let formed = timeout(CONVERGENCE_BOUND, self.operator.form()).await;
        formed
            .map_err(|_| "the cluster does not form")?
            .map_err(|error| format!("the cluster does not form: {error:?}"))
    }

    async fn manage_records(&self) -> Result<(), Broken> {
        self.cluster.checks.records.lock().is_managed = true;
        let zones = ZONES.map(|zone| DnsAction::Manage(zone.into(), None));

        for action in zones
            .into_iter()
            .chain([DnsAction::Adopt(ADOPTED_NAME.into(), None)])
        {
            let written = self
                .operator
                .write(self.operator.admin(), Command::SteerDns(action));
            written.await.map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    async fn check_converged(&self) -> Result<(), Broken> {
        convergence::check_members(&self.cluster, &self.cluster.state())?;
        hold!(
            Arc::strong_count(&self.operator) == 1,
            "a call of the operator does not end"
        );
        convergence::check(&self.cluster).await?;
        self.operator.check_imports()
    }

    /// Returns random times within `duration`, which are `gaps` milliseconds apart.
    fn moments(&self, duration: Duration, gaps: Range<usize>) -> Vec<Duration> {
        let gap = || self.cluster.dice.millis(gaps.clone());
        std::iter::successors(Some(gap()), |last| Some(*last + gap()))
            .take_while(|at| *at < duration)
            .collect()
    }
}

async fn watch_floating_address(cluster: Arc<SimCluster>) {
    loop {
        sleep(Duration::from_millis(100)).await;
        let state = cluster.state();
        let only_voter = cluster.group.lock().only_voter();
        if let Some(link) = &mut *cluster.checks.floating.lock() {
            cluster.checks.require(link.check(
                &state,
                &cluster.hosts,
                &cluster.network,
                only_voter.as_ref(),
            ));
        }
    }
}

async fn change_members(operator: &Operator) -> Result<(), Error> {
    let host = faults::choose_host(&operator.cluster);
    if operator.cluster.dice.one_in(3) {
        return operator
            .write(
                operator.admin(),
                Command::NodeDrain {
                    node: host.name.clone(),
                    drain: true,
                },
            )
            .await;
    }

    operator.replace(&host).await;
    Ok(())
}
