//! Going back is judged by the front pages, also on a site without traffic.

use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::deployment::Maintenance;
use jaco_core::cluster::way_back::RollbackScope;
use jaco_core::health::doctor::diagnose;
use jaco_core::ingress::certs::Probed;
use jaco_core::ingress::table;
use jaco_core::ports::consensus::ConsensusStatus;
use jaco_core::scheduler::judge::ResponseJudge;
use jaco_core::scheduler::plan;
use jaco_core::status::overview::report;
use jaco_core::status::page_checks::{CHECK_INTERVAL, PageChecker};
use jaco_core::status::waiting::{RevisionOutcome, RevisionWait};
use jaco_testkit::builders::Cluster;

use crate::support::shop;
use crate::support::updates::{deployed, run, run_nodes, update};

const ROUTE: &str = "routes: [{domain: shop.test, service: web, port: 80, tls: off}]";
const COMPOSE: &str = "services: {web: {image: 'app:TAG'}}";

struct Site {
    cluster: Cluster,
    checker: PageChecker,
}

impl Site {
    fn rolled_back(routes: &str) -> Self {
        let mut cluster = deployed(routes, COMPOSE);
        update(&mut cluster, routes, COMPOSE, 2);
        cluster.must(shop::rollback(RollbackScope::Release, None));

        let mut site = Self {
            cluster,
            checker: PageChecker::default(),
        };
        assert!(site.answer(200, 1).is_empty(), "the old release is not up");
        run(&mut site.cluster);
        site
    }

    /// Answers every request for some seconds, and returns the addresses that were requested.
    fn answer(&mut self, status: u16, seconds: u32) -> Vec<String> {
        let cluster = &mut self.cluster;
        let mut requested = Vec::new();

        for _ in 0..seconds {
            for round in self.checker.due(&cluster.state, &"n1".into(), cluster.now) {
                let mut answers = Vec::new();
                for request in &round.requests {
                    requested.push(format!("{}{}", request.authority, request.target));
                    let body = String::new();
                    answers.push(Probed::Answered { status, body });
                }
                if let Some(result) = round.conclude(&answers) {
                    cluster.must(result);
                }
            }
            cluster.now = cluster.now + CHECK_INTERVAL;
        }
        requested
    }

    fn outcome(&self) -> Option<RevisionOutcome> {
        let state = &self.cluster.state;
        let report = report(state, &consensus(), None, None).unwrap();
        let mut wait = RevisionWait::new(state.deployments["shop"].current);

        wait.check(&report, Duration::ZERO)
            .or_else(|| wait.check(&report, Duration::from_secs(60)))
    }

    fn is_reported(&self) -> bool {
        let findings = diagnose(&self.cluster.state, &consensus(), None).findings;
        findings
            .iter()
            .any(|finding| finding.problem.contains("answers 500"))
    }
}

fn consensus() -> ConsensusStatus {
    ConsensusStatus {
        leader: Some(1),
        voters: [1].into(),
        ..ConsensusStatus::default()
    }
}

#[test]
fn rollback_succeeds_once_its_page_answers() {
    let mut site = Site::rolled_back(ROUTE);

    site.answer(503, 20);
    assert_eq!(site.outcome(), None);

    assert_eq!(site.answer(404, 20), ["shop.test/"]);
    assert_eq!(site.outcome(), Some(RevisionOutcome::Complete));
}

#[test]
fn page_that_keeps_failing_is_an_outage_until_it_answers() {
    let mut site = Site::rolled_back(ROUTE);

    site.answer(500, 31);
    assert!(matches!(site.outcome(), Some(RevisionOutcome::Blocked(_))));
    assert!(site.is_reported());

    site.answer(200, 11);
    assert_eq!(site.outcome(), Some(RevisionOutcome::Complete));
    assert!(!site.is_reported());
}

#[test]
fn restart_repeats_a_failed_check_and_an_update_ends_it() {
    let mut site = Site::rolled_back(ROUTE);
    site.answer(500, 31);

    site.cluster.must(shop::restart("web"));
    run(&mut site.cluster);
    assert_eq!(site.outcome(), None);
    site.answer(500, 31);
    assert!(site.is_reported());

    update(&mut site.cluster, ROUTE, COMPOSE, 3);
    assert!(site.answer(500, 31).is_empty());
    assert_eq!(site.outcome(), Some(RevisionOutcome::Complete));
}

#[test]
fn only_routes_with_a_plain_front_page_are_requested() {
    let routes = "routes:
  - {domain: a.test, path: /api, service: web, port: 80, tls: off}
  - {domain: b.test, path: /api, strip_path: true, service: web, port: 80, tls: off}
  - {domain: '*.c.test', service: web, port: 80, tls: off}";

    assert_eq!(
        Site::rolled_back(routes).answer(200, 1),
        ["a.test/api", "b.test/"]
    );
}

#[test]
fn maintenance_does_not_hide_a_failing_page() {
    let mut site = Site::rolled_back(ROUTE);
    let shop = Arc::make_mut(&mut site.cluster.state.deployments["shop"]);
    shop.maintenance = Some(Maintenance::default());

    site.answer(500, 31);
    assert!(matches!(site.outcome(), Some(RevisionOutcome::Blocked(_))));
    assert!(site.is_reported());
}

#[test]
fn page_of_a_stopped_service_is_checked_at_its_start() {
    let mut site = Site::rolled_back(ROUTE);
    site.cluster.must(shop::scale("web", 0));
    run(&mut site.cluster);
    assert!(site.answer(500, 31).is_empty());
    assert_eq!(site.outcome(), Some(RevisionOutcome::Complete));

    site.cluster.must(shop::scale("web", 1));
    run(&mut site.cluster);
    site.answer(500, 31);
    assert!(site.is_reported());
}

/// Rolls back without traffic, and returns the revisions that then get the requests.
fn judged_rollback(old_status: u16, new_status: u16) -> Vec<u64> {
    let mut cluster = deployed(ROUTE, COMPOSE);
    update(&mut cluster, ROUTE, COMPOSE, 2);
    cluster.must(shop::rollback(RollbackScope::Release, None));
    judged(cluster, &[old_status, new_status].map(answer))
}

fn answer(status: u16) -> Probed {
    Probed::Answered {
        status,
        body: String::new(),
    }
}

fn judged(mut cluster: Cluster, answers: &[Probed; 2]) -> Vec<u64> {
    let mut judge = ResponseJudge::default();

    for _ in 0..60 {
        let (state, now) = (&cluster.state, cluster.now);
        judge.record(state, &[], now);
        for comparison in judge.due_comparisons(state, &"n1".into(), now) {
            judge.record_comparison(&comparison, answers, now);
        }

        let steps = judge.review(state, plan(state, now), now);
        cluster.execute(steps);
        run_nodes(&mut cluster);
    }

    let table = table(&cluster.state, &"n1".into());
    let upstreams = table.find("shop.test", "/").unwrap().upstreams.iter();
    let replicas = &cluster.state.deployments["shop"].replicas;
    upstreams
        .map(|upstream| replicas[&upstream.replica].revision)
        .collect()
}

#[test]
fn working_replica_stays_if_its_replacement_fails() {
    assert_eq!(judged_rollback(200, 500), [2]);
    assert_eq!(judged_rollback(200, 200), [3]);
    assert_eq!(judged_rollback(500, 500), [3]);
}

#[test]
fn update_without_traffic_goes_back_if_its_page_fails() {
    let silence = || Probed::Silent("timed out".to_owned());

    // Revision 3 is the return to the first version.
    for (answers, revision) in [
        ([answer(200), answer(500)], 3),
        ([answer(200), silence()], 3),
        ([answer(200), answer(404)], 2),
        ([answer(500), silence()], 2),
        ([silence(), silence()], 2),
    ] {
        let mut cluster = deployed(ROUTE, COMPOSE);
        shop::apply(&mut cluster, ROUTE, &COMPOSE.replace("TAG", "2")).unwrap();

        assert_eq!(judged(cluster, &answers), [revision], "{answers:?}");
    }
}
