//! The verdict on a deployment, and its agreement with doctor, notifications and waiting clients.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use jaco_core::access::{Rights, Role};
use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::Cause;
use jaco_core::cluster::deployment::ReplicaState::{Completed, Failed, Running};
use jaco_core::cluster::update_action::UpdateAction;
use jaco_core::deployments::rollouts::report as rollout;
use jaco_core::deployments::view::{deployment, stopping};
use jaco_core::error::ErrorCode;
use jaco_core::health::doctor::{diagnose, problems};
use jaco_core::members::restore::restored;
use jaco_core::ports::consensus::{ConsensusStatus, Follower};
use jaco_core::status::overview::{StatusReport, report};
use jaco_core::status::verdict::{
    ChangeState, ConditionKind, DataProtection, Headline, Severity, Verdict,
};
use jaco_core::status::waiting::{RevisionOutcome, RevisionWait};
use jaco_core::volumes::presence::{Presence, VolumeLedger};
use jaco_core::volumes::view::volume_copies;
use jaco_testkit::builders::{Cluster, new_node, seen};
use proptest::prelude::*;

use crate::support::updates::{act, deployed, end_hook, hooks, run, run_nodes, serving, update};
use crate::support::{copies, shop};

const WEB: &str = "services: {web: {image: 'app:TAG', ports: ['8080:80']}}";
const MIGRATING: &str = "services: {web: {image: 'app:TAG', pre_start: [{command: migrate}]}}";
const TOO_LARGE: &str =
    "services: {web: {image: 'app:TAG', deploy: {resources: {reservations: {memory: 64G}}}}}";
const WITH_DATA: &str =
    "services: {web: {image: 'app:TAG', volumes: ['data:/data']}}\nvolumes: {data: {}}";
const ROUTE: &str = "routes: [{domain: shop.test, service: web, port: 80, tls: off}]\n";
const CANARY: &str = "routes: [{domain: shop.test, service: web, port: 80, tls: off}]
services: [{name: web, rollout: {canary: 10}}]";

fn consensus() -> ConsensusStatus {
    ConsensusStatus {
        voters: (1..=3).collect(),
        leader: Some(1),
        ..ConsensusStatus::default()
    }
}

fn status(cluster: &Cluster) -> StatusReport {
    report(&cluster.state, &consensus(), None, None).unwrap()
}

fn verdict(cluster: &Cluster) -> Verdict {
    status(cluster).verdicts.remove(0)
}

fn outcome(cluster: &Cluster, revision: u64) -> Option<RevisionOutcome> {
    RevisionWait::new(revision).check(&status(cluster), Duration::ZERO)
}

fn first_finding(cluster: &Cluster) -> (Severity, String) {
    let first = diagnose(&cluster.state, &consensus(), None)
        .findings
        .remove(0);

    (first.severity, first.problem)
}

/// Advances the time without any report about a replica.
fn pass(cluster: &mut Cluster, seconds: u64) {
    cluster.now = cluster.now + Duration::from_secs(seconds);
    cluster.must(Command::Swept {
        node: "n1".into(),
        index: cluster.state.index,
    });
    cluster.schedule();
}

fn close_port(cluster: &mut Cluster, port: u16) {
    let web = shop::replicas(cluster, "web").pop().unwrap();
    let mut observed = seen(&web, Running);
    observed.observation.cause = Some(Cause {
        code: Some(ErrorCode::PortNotListening),
        message: format!("nothing listens on port {port}"),
        details: [("ports".to_owned(), port.to_string())].into(),
        kind: None,
    });

    cluster.must(Command::Observe {
        node: web.node,
        observations: vec![observed],
    });
}

#[test]
fn service_that_never_starts_leads_the_findings() {
    for compose in [TOO_LARGE, MIGRATING] {
        let mut cluster = Cluster::of(3);
        update(&mut cluster, "", compose, 1);
        if compose == MIGRATING {
            assert_eq!(verdict(&cluster).headline, Headline::Progressing);
            end_hook(&mut cluster, Failed);
        }

        let verdict = verdict(&cluster);
        let reason = &verdict.obstacle().unwrap().message;
        assert_eq!(verdict.headline, Headline::Down);
        assert_eq!(
            first_finding(&cluster),
            (Severity::Outage, format!("shop/web is down: {reason}"))
        );
        let findings = diagnose(&cluster.state, &consensus(), None).findings;
        assert_eq!(findings[0].deployment, Some("shop".into()));
        assert_eq!(
            outcome(&cluster, 1),
            Some(RevisionOutcome::Blocked(format!("web: {reason}")))
        );
    }
}

#[test]
fn hung_step_is_a_problem_despite_later_applies() {
    let mut cluster = deployed("", MIGRATING);
    update(&mut cluster, "", MIGRATING, 2);
    assert_eq!(verdict(&cluster).change, ChangeState::InProgress);

    pass(&mut cluster, 300);
    update(&mut cluster, "", MIGRATING, 3);
    assert_eq!(verdict(&cluster).headline, Headline::Stuck);
    assert!(
        first_finding(&cluster)
            .1
            .contains("pre_start of web; no progress since")
    );
    assert_eq!(outcome(&cluster, 3), None, "it may still complete");
}

#[test]
fn hook_timeout_stops_the_step_and_rolls_back() {
    let limit = "services: [{name: web, hook_timeout: 50s}]";
    let mut cluster = deployed(limit, MIGRATING);
    update(&mut cluster, limit, MIGRATING, 2);
    assert_eq!(hooks(&cluster).len(), 1);

    run(&mut cluster);
    assert!(hooks(&cluster).is_empty());
    assert_eq!(serving(&cluster, "web"), ["app:1"]);
    assert!(format!("{:?}", outcome(&cluster, 2)).contains("exceeded `hook_timeout`"));
}

#[test]
fn wait_covers_a_changed_job_and_no_older_run() {
    let compose = "services: {job: {image: job, deploy: {mode: replicated-job}}, \
                   web: {image: 'app:TAG'}}";
    let mut cluster = Cluster::of(3);
    update(&mut cluster, "", compose, 1);
    assert_eq!(outcome(&cluster, 1), None);

    let mut finished = cluster.clone();
    shop::observe(&mut finished, &shop::only(&cluster, "job"), Completed);
    assert_eq!(outcome(&finished, 1), Some(RevisionOutcome::Complete));

    update(&mut cluster, "", compose, 2);
    assert_eq!(outcome(&cluster, 2), Some(RevisionOutcome::Complete));
}

#[test]
fn route_to_a_closed_port_is_rolled_back() {
    for is_closed in [false, true] {
        let mut cluster = deployed(ROUTE, WEB);
        let before = shop::only(&cluster, "web").id;
        shop::apply(
            &mut cluster,
            &ROUTE.replace("80", "81"),
            &WEB.replace("TAG", "1"),
        )
        .unwrap();
        cluster.obey();
        pass(&mut cluster, 1);
        assert_eq!(outcome(&cluster, 2), None);

        if is_closed {
            close_port(&mut cluster, 81);
        }
        pass(&mut cluster, 5);

        let port = cluster.state.deployments["shop"].spec().routes[0].port;
        assert_eq!(port, if is_closed { 80 } else { 81 });
        assert_eq!(
            outcome(&cluster, 2) == Some(RevisionOutcome::Complete),
            !is_closed
        );
        assert_eq!(shop::only(&cluster, "web").id, before);
    }
}

#[test]
fn first_revision_is_down_while_its_port_is_closed() {
    let published = "services: {web: {image: app, ports: ['8080:80']}}";

    for (settings, compose) in [(ROUTE, WEB), ("", published)] {
        let mut cluster = deployed(settings, compose);
        close_port(&mut cluster, 80);

        assert_eq!(verdict(&cluster).headline, Headline::Down);
        assert_eq!(first_finding(&cluster).0, Severity::Outage);
        assert_eq!(outcome(&cluster, 1), None);
    }

    let mut cluster = deployed("", &published.replace("['", "['9229:9229', '"));
    close_port(&mut cluster, 9229);
    assert_eq!(outcome(&cluster, 1), Some(RevisionOutcome::Complete));
}

#[test]
fn verify_of_an_unchanged_service_judges_the_others() {
    let settings = "services: [{name: front, verify: smoke}]";
    let compose = "services: {front: {image: nginx}, \
                   api: {image: 'api:TAG', depends_on: [front], pre_start: [{command: migrate}]}}";

    for (result, image) in [
        (Some(Completed), "api:2"),
        (Some(Failed), "api:1"),
        (None, "api:1"),
    ] {
        let mut cluster = deployed("", compose);
        update(&mut cluster, settings, compose, 1);
        end_hook(&mut cluster, Completed);

        update(&mut cluster, settings, compose, 2);
        assert_eq!(hooks(&cluster)[0].service.base().as_str(), "api");
        end_hook(&mut cluster, Completed);
        assert_eq!(serving(&cluster, "api"), ["api:2"]);
        assert_eq!(outcome(&cluster, 3), None);

        match result {
            Some(state) => end_hook(&mut cluster, state),
            None => drop(act(&mut cluster, UpdateAction::Abort).unwrap()),
        }
        assert_eq!(serving(&cluster, "api"), [image]);
        assert_eq!(verdict(&cluster).change, ChangeState::Complete);
    }
}

#[test]
fn wait_outlasts_a_scale_but_not_a_stop() {
    let mut cluster = deployed("", WEB);
    cluster.must(shop::scale("web", 2));
    run(&mut cluster);
    assert_eq!(outcome(&cluster, 1), Some(RevisionOutcome::Complete));

    cluster.must(shop::scale("web", 0));
    run(&mut cluster);
    assert_eq!(verdict(&cluster).headline, Headline::Stopped);
    for revision in [1, 2] {
        assert_matches!(
            outcome(&cluster, revision),
            Some(RevisionOutcome::Superseded(_))
        );
    }
}

#[test]
fn canary_is_watched_and_promoted_only_as_inspected() {
    let mut cluster = deployed(CANARY, WEB);
    update(&mut cluster, CANARY, WEB, 2);
    let mut wait = RevisionWait::new(2);
    let outcomes = [10, 14, 15].map(|at| wait.check(&status(&cluster), Duration::from_secs(at)));
    assert_eq!(
        outcomes,
        [None, None, Some(RevisionOutcome::AwaitsPromotion)]
    );

    update(&mut cluster, CANARY, WEB, 3);
    pass(&mut cluster, 86_400);
    assert_eq!(verdict(&cluster).change, ChangeState::AwaitsPromotion);

    act(&mut cluster, UpdateAction::PromoteRevision(2)).unwrap_err();
    act(&mut cluster, UpdateAction::PromoteRevision(3)).unwrap();
    assert_eq!(serving(&cluster, "web"), ["app:3"]);
}

#[test]
fn stop_during_a_canary_is_refused_before_any_scale() {
    let compose = "services: {web: {image: 'app:TAG'}, db: {image: db}}";
    let mut cluster = deployed(CANARY, compose);
    update(&mut cluster, CANARY, compose, 2);

    let detail = deployment::detail(&cluster.state, &"shop".into(), false, &[].into()).unwrap();
    let update = rollout::report(&cluster.state, &"shop".into()).unwrap();
    stopping::services_to_stop(&detail, &status(&cluster).status, &update, None).unwrap_err();
}

#[test]
fn report_lists_the_restarts_that_the_cluster_refuses() {
    let with_hook = "services: {web: {image: 'app:TAG', pre_start: [{command: migrate}]}, \
                     api: {image: api}}";
    let plain = "services: {web: {image: 'app:TAG'}, api: {image: api}}";

    for (settings, compose) in [(CANARY, plain), ("", with_hook)] {
        let mut cluster = deployed(settings, compose);
        let refused = |cluster: &Cluster| -> Vec<String> {
            let report = rollout::report(&cluster.state, &"shop".into()).unwrap();
            let services = report.restart_refusals.keys();
            services.map(ToString::to_string).collect()
        };
        assert!(refused(&cluster).is_empty());

        update(&mut cluster, settings, compose, 2);

        assert_eq!(refused(&cluster), ["web"]);
        cluster.apply(shop::restart("web")).unwrap_err();
        cluster.apply(shop::restart("api")).unwrap();
    }
}

#[test]
fn status_without_a_leader_is_stale_and_ends_no_wait() {
    let cluster = deployed("", WEB);
    let stale = report(&cluster.state, &ConsensusStatus::default(), None, None).unwrap();

    assert!(stale.stale);
    assert_eq!(RevisionWait::new(1).check(&stale, Duration::ZERO), None);
}

#[test]
fn leader_without_a_majority_is_stale() {
    let state = Cluster::of(3).state;
    let mut leader = ConsensusStatus {
        me: 1,
        ..consensus()
    };

    for (member, is_stale) in [(2, false), (3, true)] {
        let silent = Follower {
            lag: 0,
            silent_for: Duration::from_secs(6),
        };
        leader.followers.insert(member, silent);
        assert_eq!(report(&state, &leader, None, None).unwrap().stale, is_stale);
    }
}

#[test]
fn backup_without_a_store_is_no_protection() {
    let cluster = deployed("backup: '30 3 * * *'", WITH_DATA);

    assert_eq!(verdict(&cluster).data, DataProtection::AtRisk);
    assert!(first_finding(&cluster).1.ends_with("there is no store"));
}

#[test]
fn limited_token_learns_only_that_there_is_a_store() {
    let mut cluster = deployed("backup: '30 3 * * *'", WITH_DATA);
    let rights = Rights {
        deployments: Some(["shop".into()].into()),
        ..Rights::of(Role::Read)
    };
    let seen = |cluster: &Cluster| {
        volume_copies::status(&Arc::new(cluster.state.clone()).visible_to(&rights), None)
    };
    assert!(
        seen(&cluster).notices[0]
            .to_string()
            .contains("there is no store")
    );

    copies::set_store(&mut cluster);
    assert!(seen(&cluster).notices.is_empty());
    assert_eq!(seen(&cluster).store, None);
}

#[test]
fn restored_cluster_waits_for_a_volume_without_backup() {
    // The volume is found again only on its former host. Another may have data that was set aside.
    for is_former in [true, false] {
        let mut cluster = deployed("", WITH_DATA);
        let id = ("shop".into(), "jaco_shop_data".to_owned());
        let holder = cluster
            .state
            .holders(&"shop".into(), "jaco_shop_data")
            .next()
            .unwrap()
            .to_string();
        let node = if is_former { &holder } else { "new" };

        cluster.state = restored(&cluster.state, &new_node(node), cluster.now)
            .unwrap()
            .0;
        cluster.report(node, jaco_testkit::builders::capacity());
        cluster.obey();
        run(&mut cluster);
        assert_eq!(
            verdict(&cluster).obstacle().unwrap().kind,
            ConditionKind::VolumeLost
        );

        let found = [Presence::Absent, Presence::Labelled, Presence::Unlabelled].map(|presence| {
            VolumeLedger::default()
                .observe(&cluster.state, &node.into(), &id, presence)
                .is_some()
        });
        assert_eq!(found, [false, is_former, is_former]);
    }
}

#[test]
fn update_is_still_rolled_back_after_a_scale_or_restart() {
    for (command, size) in [(shop::scale("web", 2), 2), (shop::restart("web"), 1)] {
        let mut cluster = deployed("", WEB);
        shop::apply(&mut cluster, "", &WEB.replace("TAG", "2")).unwrap();
        cluster.schedule();
        run_nodes(&mut cluster);

        cluster.must(command);
        let new = shop::replicas(&cluster, "web").pop().unwrap();
        shop::observe(&mut cluster, &new, Failed);
        run(&mut cluster);
        assert_eq!(serving(&cluster, "web"), vec!["app:1"; size]);
    }
}

#[test]
fn automatic_rollback_keeps_a_stop() {
    let compose = "services: {web: {image: 'app:TAG', pre_start: [{command: migrate}]}, \
                   worker: {image: worker}}";
    let mut cluster = deployed("", compose);
    update(&mut cluster, "", compose, 2);
    cluster.must(shop::scale("worker", 0));
    end_hook(&mut cluster, Failed);

    assert!(cluster.state.deployments["shop"].is_rolled_back());
    assert!(serving(&cluster, "worker").is_empty());
}

#[test]
fn routed_service_that_completes_has_failed() {
    let compose = "services: {web: {image: 'app:TAG', restart: on-failure}}";
    let mut cluster = deployed(ROUTE, compose);
    shop::apply(&mut cluster, ROUTE, &compose.replace("TAG", "2")).unwrap();
    cluster.schedule();

    for (images, headline) in [(vec!["app:1"], Headline::Active), (vec![], Headline::Down)] {
        let newest = shop::replicas(&cluster, "web").pop().unwrap();
        shop::observe(&mut cluster, &newest, Completed);
        run(&mut cluster);

        assert_eq!(serving(&cluster, "web"), images);
        assert_eq!(verdict(&cluster).headline, headline);
    }
}

#[test]
fn published_port_that_moves_to_a_closed_one_is_rolled_back() {
    let compose = "services: {web: {image: app, ports: ['8181:8TAG']}}";
    let mut cluster = deployed("", compose);
    shop::apply(&mut cluster, "", &compose.replace("TAG", "2")).unwrap();

    close_port(&mut cluster, 82);
    pass(&mut cluster, 5);
    assert!(cluster.state.deployments["shop"].is_rolled_back());
}

#[test]
fn wait_covers_the_stop_of_a_removed_service() {
    let both = "services: {web: {image: app}, worker: {image: app}}";
    let mut cluster = deployed("", both);

    shop::apply(&mut cluster, "", "services: {web: {image: app}}").unwrap();
    cluster.schedule();
    assert_eq!(outcome(&cluster, 2), None);

    run(&mut cluster);
    assert_eq!(outcome(&cluster, 2), Some(RevisionOutcome::Complete));
}

#[test]
fn wait_covers_the_publication_of_a_changed_route() {
    let mut cluster = deployed(ROUTE, WEB);
    let closed = ROUTE.replace("tls: off", "tls: off, allow: private");

    shop::apply(&mut cluster, &closed, &WEB.replace("TAG", "1")).unwrap();
    assert_eq!(outcome(&cluster, 2), None);

    cluster.obey();
    assert_eq!(outcome(&cluster, 2), Some(RevisionOutcome::Complete));
}

fn take_port(cluster: &mut Cluster, node: &str, port: u16) {
    let mut report = cluster.state.nodes[node].report.clone().unwrap();
    report.closed = [(format!("[::]:{port}"), "in use".to_owned())].into();

    cluster.must(Command::NodeReport {
        node: node.into(),
        report: Box::new(report),
    });
}

#[test]
fn port_that_one_node_lacks_fails_the_change_that_adds_it() {
    let mut cluster = deployed("", WEB);
    take_port(&mut cluster, "n2", 8080);
    let reason = "web: n2 cannot listen on [::]:8080: in use".to_owned();
    assert_eq!(outcome(&cluster, 1), Some(RevisionOutcome::Blocked(reason)));

    update(&mut cluster, "", WEB, 2);
    assert_eq!(outcome(&cluster, 2), Some(RevisionOutcome::Complete));
}

#[test]
fn route_whose_port_every_node_lacks_blocks_the_change() {
    let mut cluster = deployed(ROUTE, WEB);

    for node in ["n1", "n2", "n3"] {
        assert_eq!(outcome(&cluster, 1), Some(RevisionOutcome::Complete));
        take_port(&mut cluster, node, 80);
    }
    assert_eq!(
        verdict(&cluster).conditions[0].kind,
        ConditionKind::PortTaken
    );
    assert_eq!(verdict(&cluster).change, ChangeState::Blocked);
}

#[test]
fn first_revision_is_watched_before_it_succeeds() {
    let mut cluster = Cluster::of(3);
    shop::apply(&mut cluster, "", WEB).unwrap();
    cluster.schedule();
    cluster.obey();

    let mut wait = RevisionWait::new(1);
    let outcomes = [0, 4, 5].map(|at| wait.check(&status(&cluster), Duration::from_secs(at)));
    assert_eq!(outcomes, [None, None, Some(RevisionOutcome::Complete)]);
}

#[test]
fn abort_names_its_author_and_raises_no_alarm() {
    let mut cluster = deployed(CANARY, WEB);
    update(&mut cluster, CANARY, WEB, 2);
    act(&mut cluster, UpdateAction::Abort).unwrap();

    let history =
        jaco_core::deployments::view::history::history(&cluster.state, &"shop".into()).unwrap();
    assert_eq!(history.revisions[0].identity, history.revisions[1].identity);
    let verdict = verdict(&cluster);
    assert_eq!(verdict.conditions[0].kind, ConditionKind::AwaitsPages);
    assert_eq!(verdict.conditions[1].severity, Severity::Note);
}

#[test]
fn old_failed_job_does_not_fail_a_scale() {
    let compose = "services: {job: {image: job, restart: 'no', deploy: {mode: replicated-job}}, \
                   web: {image: 'app:TAG'}}";
    let mut cluster = Cluster::of(3);
    update(&mut cluster, "", compose, 1);
    let job = shop::only(&cluster, "job");
    shop::observe(&mut cluster, &job, Failed);
    pass(&mut cluster, 5);
    assert_eq!(verdict(&cluster).change, ChangeState::Blocked);

    cluster.must(shop::scale("web", 2));
    run(&mut cluster);
    assert_eq!(outcome(&cluster, 2), Some(RevisionOutcome::Complete));
    assert_eq!(first_finding(&cluster).0, Severity::Failure);
}

#[test]
fn scheduled_run_that_displaces_others_is_a_problem() {
    let mut cluster = Cluster::of(3);
    update(
        &mut cluster,
        "services: [{name: web, schedule: '* * * * *'}]",
        WEB,
        1,
    );
    pass(&mut cluster, 60);
    run(&mut cluster);
    assert!(verdict(&cluster).conditions.is_empty());

    pass(&mut cluster, 300);
    assert!(
        first_finding(&cluster)
            .1
            .starts_with("the runs of shop/web are skipped")
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn whatever_stays_incomplete_is_notified(steps in prop::collection::vec(0..8_usize, 1..6)) {
        let mut cluster = deployed("", WEB);

        for (tag, step) in (2..).zip(steps) {
            let victim = cluster.state.replicas().last().cloned();
            match (step, victim) {
                (0..4, _) => {
                    update(&mut cluster, "", [WEB, MIGRATING, TOO_LARGE, WITH_DATA][step], tag);
                }
                (4, Some(replica)) => shop::observe(&mut cluster, &replica, Failed),
                (5, Some(replica)) => shop::lose(&mut cluster, &replica.node),
                (6, _) => drop(act(&mut cluster, UpdateAction::Abort)),
                _ => drop(cluster.apply(shop::scale("web", tag % 3))),
            }
        }
        for _ in 0..3 {
            pass(&mut cluster, 600);
            run(&mut cluster);
        }

        let verdict = verdict(&cluster);
        let all = problems(&cluster.state, &consensus());
        let is_notified = all.iter().any(|problem| problem.topic.kind.is_notifiable());
        prop_assert!(is_notified || verdict.change == ChangeState::Complete, "{verdict:?}");
        prop_assert_ne!(verdict.headline, Headline::Progressing, "{:?}", verdict);
    }
}

#[test]
fn restart_does_not_wait_for_the_port_of_a_sidecar() {
    let mut cluster = shop::running(
        "",
        "services: {web: {image: vpn, ports: ['8080:80']}, \
         app: {image: app, network_mode: 'service:web'}}",
    );
    cluster.must(shop::recreate("web"));
    cluster.schedule();
    close_port(&mut cluster, 80);

    cluster.now = cluster.now + Duration::from_secs(10);
    cluster.schedule();
    assert!(!shop::replicas(&cluster, "web")[0].is_serving());
}
