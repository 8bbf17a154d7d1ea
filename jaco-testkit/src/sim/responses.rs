//! Rollouts under traffic, which measure how well they are judged by their responses.
//!
//! Each run updates a site twice. The second version fails half of its requests. All
//! versions also fail 0, 1 or 3 % at random, and half of the good rollouts meet an outage.

use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::rollout::Rollout;
use jaco_core::id::ReplicaId;
use jaco_core::manifest::Bundle;
use parking_lot::Mutex;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::checks::rule::{Broken, hold};
use super::cluster::SimCluster;
use super::faults::FaultKind;
use super::manifests::{self, SimContainer};
use super::scenario::Scenario;
use super::world::host::SimHost;

const NAME: &str = "judged";
const DOMAIN: &str = "judged.test";
const DATABASE: &str = "database";

/// The time of ordinary traffic before an update, in which every node reports.
const QUIET_TIME: Duration = Duration::from_secs(65);
const ROLLOUT_BOUND: Duration = Duration::from_secs(300);

/// The ways in which the site is deployed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum SiteShape {
    OneReplica,
    ThreeReplicas,
    /// With a health check, no step waits for `monitor`.
    ThreeCheckedReplicas,
    /// A canary of 10 % for 30 seconds.
    Canary,
    /// One replica that stops first, so that the versions never serve together.
    StopFirst,
}

/// The outcome of a good and a bad update.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct JudgedUpdates {
    pub shape: SiteShape,
    pub had_outage: bool,
    pub is_good_rolled_back: bool,
    pub is_bad_rolled_back: bool,
}

/// The application behind the route.
struct Site {
    cluster: Arc<SimCluster>,
    shape: SiteShape,
    /// The percentage of requests that every version fails.
    usual_errors: usize,
    /// The end of the time in which every request fails.
    down_until: Mutex<Instant>,
}

/// Runs both updates for one seed, with `rate` requests per second in the entire cluster.
///
/// # Errors
///
/// Returns the first violated invariant.
pub fn run(seed: u64, rate: u32) -> Result<JudgedUpdates, Broken> {
    use SiteShape::{Canary, OneReplica, StopFirst, ThreeCheckedReplicas, ThreeReplicas};
    let shapes = [
        OneReplica,
        ThreeReplicas,
        ThreeCheckedReplicas,
        Canary,
        StopFirst,
    ];
    let shape = shapes[seed as usize % shapes.len()];

    Scenario::run(seed, FaultKind::of(seed), move |scenario| async move {
        let cluster = &scenario.cluster;
        let site = Arc::new(Site {
            cluster: Arc::clone(cluster),
            shape,
            usual_errors: *cluster.dice.pick(&[0, 1, 3]),
            down_until: Mutex::new(Instant::now()),
        });
        site.update(&scenario, "first").await?;
        cluster.outside.start(Arc::clone(&site).send_requests(rate));
        sleep(QUIET_TIME).await;

        let had_outage = cluster.dice.one_in(2);
        let outage = async {
            if had_outage {
                site.lose_database().await;
            }
        };
        let (good, ()) = tokio::join!(site.update(&scenario, "good"), outage);
        sleep(QUIET_TIME).await;

        Ok(JudgedUpdates {
            shape,
            had_outage,
            is_good_rolled_back: good?,
            is_bad_rolled_back: site.update(&scenario, "bad").await?,
        })
    })
}

impl Site {
    /// Applies a version, and returns true if it is rolled back.
    async fn update(&self, scenario: &Scenario, version: &str) -> Result<bool, Broken> {
        let operator = &scenario.operator;
        operator
            .apply(operator.admin(), self.bundle(version))
            .await
            .map_err(|error| error.to_string())?;

        let began_at = Instant::now();
        loop {
            let deployment = Arc::clone(&self.cluster.state().deployments[NAME]);
            if !deployment.rollouts.values().any(Rollout::is_moving) {
                return Ok(deployment.is_rolled_back());
            }

            hold!(
                began_at.elapsed() < ROLLOUT_BOUND,
                "no convergence: {:?}",
                deployment.rollouts
            );
            sleep(Duration::from_secs(1)).await;
        }
    }

    fn bundle(&self, version: &str) -> Bundle {
        let mut main = json!({"image": "app:0", "environment": {"VERSION": version}});
        let mut settings = json!({"name": "main", "replicas": 3});
        match self.shape {
            SiteShape::OneReplica => settings["replicas"] = json!(1),
            SiteShape::ThreeReplicas => {}
            SiteShape::ThreeCheckedReplicas => main["healthcheck"] = json!({"test": "true"}),
            SiteShape::Canary => settings["rollout"] = json!({"canary": 10, "for": "30s"}),
            SiteShape::StopFirst => {
                settings["replicas"] = json!(1);
                main["deploy"] = json!({"update_config": {"order": "stop-first"}});
            }
        }

        let route = json!({"domain": DOMAIN, "service": "main", "port": 80, "tls": "off"});
        manifests::files(
            &json!({"deployment": NAME, "routes": [route], "services": [settings]}),
            &json!({"services": {"main": main, DATABASE: manifests::service("app", 0)}}),
        )
    }

    /// Fails all requests for up to a minute. The database is outside the cluster, unless the
    /// outage is long and the service stops first: that would be taken for a bad version.
    async fn lose_database(&self) {
        let dice = &self.cluster.dice;
        sleep(dice.millis(0..15_000)).await;

        let length = dice.millis(500..60_000);
        let is_inside = self.shape == SiteShape::StopFirst && length > Duration::from_secs(20);
        let end = Instant::now() + length;
        *self.down_until.lock() = end;

        while Instant::now() < end {
            for host in self.cluster.hosts.iter().filter(|_| is_inside) {
                let runtime = &host.machine.runtime;
                for container in runtime
                    .processes()
                    .values()
                    .filter(|container| container.service() == DATABASE)
                {
                    runtime.exit(container.name.as_str(), 1);
                }
            }
            sleep(Duration::from_secs(2)).await;
        }
    }

    async fn send_requests(self: Arc<Self>, rate: u32) {
        let dice = &self.cluster.dice;

        loop {
            sleep(dice.millis(0..2_000 / rate as usize + 1)).await;
            let host = dice.pick(&self.cluster.hosts);
            self.send_request(host);
        }
    }

    /// Serves a request as the ingress does. Returns `None` if no replica gets it.
    fn send_request(&self, host: &SimHost) -> Option<()> {
        let dice = &self.cluster.dice;
        let table = host.state.lock().served.routes.clone()?;
        let route = table
            .find(DOMAIN, "/")
            .filter(|route| !route.upstreams.is_empty())?;
        let versions = route
            .policy
            .as_ref()
            .and_then(|policy| policy.versions.as_ref());
        let drawn = versions.map(|versions| {
            (
                versions,
                versions.draw([].into_iter(), dice.below(usize::MAX) as u64),
            )
        });

        let mut candidates = Vec::from_iter(0..route.upstreams.len());
        candidates
            .retain(|at| drawn.is_none_or(|(versions, draw)| !versions.others(draw).contains(at)));
        let is_error = self.fails(&route.upstreams[*dice.pick(&candidates)].replica)?;

        let served = &mut host.state.lock().served;
        let responses = served.responses.entry(DOMAIN.to_owned()).or_default();
        responses.durations[0] += 1;
        responses.errors += u64::from(is_error);
        if let Some((versions, draw)) = drawn {
            served
                .samples
                .count(versions, draw, Some(if is_error { 500 } else { 200 }));
        }
        Some(())
    }

    fn fails(&self, replica: &ReplicaId) -> Option<bool> {
        let dice = &self.cluster.dice;
        let state = self.cluster.state();
        let service = state.deployments[NAME].service_of(state.replica(replica).ok()?)?;

        Some(
            Instant::now() < *self.down_until.lock()
                || dice.below(100) < self.usual_errors
                || service.container.environment["VERSION"] == "bad" && dice.one_in(2),
        )
    }
}
