//! Rollouts that are judged by their responses.

use std::assert_matches;
use std::time::Duration;

use jaco_core::ingress::certs::Probed;
use jaco_core::ingress::response_samples::ResponseSamples;
use jaco_core::ingress::table;
use jaco_core::scheduler::judge::ResponseJudge;
use jaco_core::scheduler::plan;
use jaco_core::status::overview::StatusReport;
use jaco_core::status::verdict::verdict;
use jaco_core::status::waiting::{RevisionOutcome, RevisionWait};

use crate::support::shop;
use crate::support::updates::{deployed, run_nodes, serving};

const ROUTE: &str = "routes: [{domain: shop.test, service: web, port: 80, tls: off}]\n";
const ROUTED: &str = "services: {web: {image: 'app:TAG', scale: 2}}";
const BEHIND_PROXY: &str = "services: {web: {image: nginx}, app: {image: 'app:TAG'}}";

/// Rolls out version 2 under 20 requests per second, whose status depends on the second and on
/// whether the new version answers. Returns the seconds until it completes, if it does.
fn roll_out(settings: &str, compose: &str, status: impl Fn(u32, bool) -> u16) -> Option<u32> {
    roll_out_with_late_requests(settings, compose, 0, status)
}

/// Like [`roll_out`], but the new version gets no request before the second `first`.
fn roll_out_with_late_requests(
    settings: &str,
    compose: &str,
    first: u32,
    status: impl Fn(u32, bool) -> u16,
) -> Option<u32> {
    let settings = format!("{ROUTE}{settings}");
    let mut cluster = deployed(&settings, compose);
    shop::apply(&mut cluster, &settings, &compose.replace("TAG", "2")).unwrap();
    let mut judge = ResponseJudge::default();
    let mut wait = RevisionWait::new(2);

    for second in 0..300 {
        let table = table(&cluster.state, &"n1".into());
        let route = table.find("shop.test", "/").unwrap();
        let mut samples = ResponseSamples::default();

        for versions in route.policy.iter().flat_map(|policy| &policy.versions) {
            for request in 0..20 {
                let draw = versions.draw([].into_iter(), request * 5);
                let at = (0..)
                    .find(|at| !versions.others(draw).contains(at))
                    .unwrap();
                let number = cluster
                    .state
                    .replica(&route.upstreams[at].replica)
                    .unwrap()
                    .number;
                let is_new = number > 2 || serving(&cluster, "app") == ["app:2"];
                if is_new && second < first {
                    continue;
                }
                samples.count(versions, draw, Some(status(second, is_new)));
                samples.count_fallback(versions, draw, "/", status(second, is_new) == 404);
            }
        }

        judge.record(&cluster.state, &[samples], cluster.now);
        // Neither version fails its front page, so only the requests of clients decide.
        for comparison in judge.due_comparisons(&cluster.state, &"n1".into(), cluster.now) {
            let answers = [(); 2].map(|()| Probed::Silent(String::new()));
            judge.record_comparison(&comparison, &answers, cluster.now);
        }
        let steps = judge.review(
            &cluster.state,
            plan(&cluster.state, cluster.now),
            cluster.now,
        );
        cluster.execute(steps);
        for command in judge.changed_doubts(&cluster.state) {
            cluster.must(command);
        }
        run_nodes(&mut cluster);

        let mut report = StatusReport::default();
        report
            .verdicts
            .push(verdict(&cluster.state, &cluster.state.deployments["shop"]));
        match wait.check(&report, Duration::from_secs(second.into())) {
            Some(RevisionOutcome::Superseded(_)) => return None,
            Some(RevisionOutcome::Complete | RevisionOutcome::AwaitsPromotion) => {
                return Some(second);
            }
            _ => {}
        }
    }
    panic!("the rollout does not end");
}

fn broken(_: u32, is_new: bool) -> u16 {
    if is_new { 500 } else { 200 }
}

#[test]
fn version_that_answers_500_is_rolled_back() {
    assert_eq!(roll_out("", ROUTED, broken), None);
    assert_eq!(roll_out("", BEHIND_PROXY, broken), None);
}

#[test]
fn good_version_takes_as_long_as_an_unjudged_one() {
    let unjudged = roll_out(
        "services: [{name: web, rollout: {judge: off}}]",
        ROUTED,
        broken,
    );

    assert_eq!(roll_out("", ROUTED, |_, _| 200), Some(unjudged.unwrap()));
}

#[test]
fn outage_at_any_time_blames_neither_version() {
    for start in 0..15 {
        let status = |second, _| if second < start { 200 } else { 500 };

        assert!(roll_out("", ROUTED, status).is_some(), "{start}");
    }
}

#[test]
fn slow_start_and_earlier_errors_behind_a_proxy_pass() {
    let brief = |second, is_new| broken(second, is_new && second < 25);

    assert!(roll_out("", BEHIND_PROXY, brief).is_some());
    assert!(roll_out("", BEHIND_PROXY, |_, is_new| if is_new { 502 } else { 200 }).is_some());
    assert!(roll_out("", BEHIND_PROXY, |_, _| 500).is_some());
}

#[test]
fn fallback_does_not_hide_a_version_without_pages() {
    assert_eq!(
        roll_out("", ROUTED, |_, is_new| if is_new { 404 } else { 200 }),
        None
    );
}

#[test]
fn few_browsers_suffice_to_fail_a_canary() {
    let settings = "services: [{name: web, rollout: {canary: 10, for: 10s}}]";

    assert_eq!(roll_out(settings, ROUTED, broken), None);
}

#[test]
fn wait_outlasts_the_doubt_about_a_canary() {
    let settings = "services: [{name: web, rollout: {canary: 10}}]";

    assert_eq!(roll_out(settings, ROUTED, broken), None);
    assert!(roll_out(settings, ROUTED, |_, _| 200).is_some());
}

#[test]
fn wait_outlasts_a_canary_that_requests_have_missed() {
    let settings = "services: [{name: web, rollout: {canary: 10}}]";
    let roll_out = |first| roll_out_with_late_requests(settings, ROUTED, first, broken);

    assert_eq!(roll_out(20), None);
    assert_matches!(roll_out(u32::MAX), Some(30..50));
}

#[test]
fn api_that_breaks_both_frontends_is_rolled_back() {
    let both = "services: {web: {image: 'web:TAG', scale: 2}, app: {image: 'app:TAG'}}";

    assert_eq!(
        roll_out("", both, |second, _| broken(second, second > 0)),
        None
    );
    assert!(roll_out("", both, |_, _| 200).is_some());
}
