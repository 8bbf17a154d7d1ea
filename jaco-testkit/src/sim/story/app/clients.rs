//! Sends requests through the route tables of the daemons, and counts them as the ingress does.

use std::sync::Arc;
use std::time::Duration;

use jaco_core::ingress::{Route, Upstream};
use tokio::time::sleep;

use super::files::{DOMAIN, HTTP_PORT};
use super::state::{AppState, StoryApp, number_in};
use crate::sim::cluster::SimCluster;
use crate::sim::story::script::words::{AppRole, ProjectFeature, Quality};
use crate::sim::story::transcript::{ProcessRecord, SiteAnswer, SiteError, SiteVisit};
use crate::sim::world::dice::Dice;
use crate::sim::world::host::SimHost;

const REQUESTS_PER_SECOND: usize = 12;

/// Uses the site every second, and writes a row if it works.
pub(crate) async fn run(cluster: Arc<SimCluster>, app: Arc<StoryApp>) {
    let mut answered_at = None;

    loop {
        sleep(Duration::from_secs(1)).await;
        let mut state = app.lock();
        let entry = find_route(&cluster, DOMAIN);
        let mut visit = look(&state, entry.as_ref().map(|(_, route)| route));
        if !visit.answers.is_empty() {
            answered_at = Some(visit.at);
        }

        // A site has no clients before its first answer.
        if let Some(((host, route), answered_at)) = entry.zip(answered_at)
            && !visit.is_in_maintenance
        {
            let hold = route.policy.as_ref().and_then(|policy| policy.hold());
            if hold.is_none_or(|limit| visit.at > answered_at + limit) {
                visit.served = send_requests(&state, &cluster.dice, host, &route);
            }
        }

        if visit.works()
            && !visit.is_in_maintenance
            && let Some(database) = state.find(AppRole::Db, false)
            && !database.is_paused()
        {
            state.write(&database, |_| {});
        }
        state.transcript.visits.push(visit);
    }
}

/// Requests a page from every replica behind a domain, without counting as traffic.
pub(crate) fn visit(cluster: &SimCluster, state: &AppState, domain: &str) -> SiteVisit {
    look(
        state,
        find_route(cluster, domain).as_ref().map(|(_, route)| route),
    )
}

/// Handles a request in a process of the application.
pub(super) fn handle(state: &AppState, process: &ProcessRecord) -> Result<(), SiteError> {
    let connect = |role| {
        state
            .find(role, process.is_preview)
            .ok_or(SiteError::MissingService)
    };

    if state.has(ProjectFeature::Database) {
        let database = connect(AppRole::Db)?;
        let migrates =
            state.has(ProjectFeature::PreStart) || state.has(ProjectFeature::MigrationJob);
        if migrates && Some(database.read().schema) < process.release_number() {
            return Err(SiteError::OldSchema);
        }
    }
    if state.has(ProjectFeature::Api) {
        let api = connect(AppRole::Api)?;
        if state.process(&api).has_quality(Quality::FailingApi) {
            return Err(SiteError::ApiBug);
        }
    }
    if process.has_quality(Quality::FailingWeb) {
        return Err(SiteError::Bug);
    }
    Ok(())
}

/// Chooses among the hosts whose ingress serves a domain.
fn find_route<'a>(cluster: &'a SimCluster, domain: &str) -> Option<(&'a SimHost, Route)> {
    let size = cluster.hosts.len();
    let mut hosts = cluster
        .hosts
        .iter()
        .cycle()
        .skip(cluster.dice.below(size))
        .take(size);

    hosts.find_map(|host| {
        let state = host.state.lock();
        let table = state
            .served
            .routes
            .as_ref()
            .filter(|_| state.daemon.is_running())?;
        Some((&**host, table.find(domain, "/")?.clone()))
    })
}

fn look(state: &AppState, route: Option<&Route>) -> SiteVisit {
    let policy = route.and_then(|route| route.policy.as_ref());
    let upstreams = route.iter().flat_map(|route| route.upstreams.iter());

    SiteVisit {
        at: state.now(),
        is_routed: route.is_some(),
        is_in_maintenance: policy.is_some_and(|policy| policy.maintenance.is_some()),
        login: policy.and_then(|policy| {
            let users = &policy.rules.basic_auth.as_ref()?.content;
            number_in(policy.blobs.get(users)?.bytes()?)
        }),
        restrictions: policy
            .and_then(|policy| {
                let block = policy.rules.allow.first()?.to_string();
                block.rsplit('/').next()?.parse().ok()
            })
            .unwrap_or(0),
        answers: upstreams
            .filter_map(|upstream| answer(state, upstream))
            .collect(),
        served: Vec::new(),
    }
}

/// Returns the answer of a replica, or `None` if it refuses the connection.
fn answer(state: &AppState, upstream: &Upstream) -> Option<SiteAnswer> {
    let container = state
        .containers
        .iter()
        .find(|container| container.name == upstream.replica)?;
    let process = state.process(container);

    let error = if upstream.address.port() == HTTP_PORT {
        handle(state, process).err()
    } else {
        Some(SiteError::WrongPort)
    };
    Some(SiteAnswer {
        release: process.release_number()?,
        error,
    })
}

/// Sends the requests of one second, and returns the release that each has reached.
fn send_requests(state: &AppState, dice: &Dice, host: &SimHost, route: &Route) -> Vec<u32> {
    let versions = route
        .policy
        .as_ref()
        .and_then(|policy| policy.versions.as_ref());
    let answers: Vec<_> = route
        .upstreams
        .iter()
        .map(|upstream| answer(state, upstream))
        .collect();
    let served = &mut host.state.lock().served;
    let responses = served.responses.entry(DOMAIN.to_owned()).or_default();
    let mut releases = Vec::new();

    for request in 0..REQUESTS_PER_SECOND {
        let drawn = versions.map(|versions| {
            (
                versions,
                versions.draw([].into_iter(), dice.below(usize::MAX) as u64),
            )
        });
        let others = drawn.map_or(&[][..], |(versions, draw)| versions.others(draw));
        let answer = (0..answers.len())
            .map(|attempt| (request + attempt) % answers.len())
            .filter(|position| !others.contains(position))
            .find_map(|position| answers[position]);

        let status = match answer.map(|answer| answer.error) {
            Some(None) => 200,
            None | Some(Some(SiteError::WrongPort)) => 502,
            Some(Some(_)) => 500,
        };
        responses.durations[0] += 1;
        responses.errors += u64::from(status >= 500);
        if let Some((versions, draw)) = drawn {
            served.samples.count(versions, draw, Some(status));
        }
        releases.extend(answer.map(|answer| answer.release));
    }
    releases
}
