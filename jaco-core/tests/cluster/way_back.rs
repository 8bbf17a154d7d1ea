//! Every way back is one entry, and keeps the current protection.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::Arc;

use jaco_core::cluster::Command;
use jaco_core::cluster::command::ApplyOrigin;
use jaco_core::cluster::deployment::ReplicaState;
use jaco_core::cluster::migrations::MigrationVersions;
use jaco_core::cluster::update_action::UpdateAction;
use jaco_core::cluster::way_back::{RollbackOrder, RollbackScope, RollbackTarget, SavedRelease};
use jaco_core::deployments::view::deployment::detail;
use jaco_core::deployments::view::history::history;
use jaco_core::deployments::way_back::plan::describe;
use jaco_core::hash::sha256_hex;
use jaco_core::manifest::spec::DeploymentSpec;
use jaco_core::use_cases::way_back::plan;
use jaco_testkit::builders::Cluster;

use crate::support::updates::{WaitOutcome, act, end_hook, outcome, run, serving};
use crate::support::{JACO, Project, lines, shop};

const ROUTE: &str = "routes: [{domain: shop.test, service: web, port: 80}]";
const RESTRICTED: &str = "
routes:
  - {domain: shop.test, service: web, port: 80, deny: [192.0.2.9]}
  - {domain: shop.test, path: /admin, service: web, port: 80, allow: [192.0.2.1]}
";
const COMPOSE: &str = "
services:
  web:
    image: 'app:TAG'
    environment: {URL: 'vTAG://${KEY}'}
    env_file: web.env
    secrets: [token]
    volumes: ['./.env:/app/.env:ro']
    ports: PORTS
secrets: {token: {file: token}}
";

fn apply(cluster: &mut Cluster, tag: &str, settings: &str, value: &str, ports: &str) {
    let compose = COMPOSE.replace("TAG", tag).replace("PORTS", ports);
    apply_files(cluster, settings, &compose, value);
}

fn apply_files(cluster: &mut Cluster, settings: &str, compose: &str, value: &str) {
    let project = Project::default()
        .file(".env", &format!("KEY={value}"))
        .file("web.env", &format!("MAIL_KEY={value}"))
        .file("token", value);
    let resolved = project.resolve(&format!("{JACO}{settings}"), compose);
    assert_eq!(lines(&resolved.report), "");

    cluster.must(Command::Apply {
        bundle: Arc::new(resolved.bundle.unwrap()),
        spec: Arc::new(resolved.spec.unwrap()),
        origin: ApplyOrigin::Files,
    });
}

/// Returns a cluster that has begun an update to other code, new passwords and less access.
fn updating() -> Cluster {
    let mut cluster = Cluster::of(3);
    apply(&mut cluster, "1", ROUTE, "leaked", "['9000:9000']");
    run(&mut cluster);

    apply(&mut cluster, "2", RESTRICTED, "rotated", "[]");
    cluster.schedule();
    cluster
}

fn updated() -> Cluster {
    let mut cluster = updating();
    run(&mut cluster);
    cluster
}

fn spec(cluster: &Cluster) -> &DeploymentSpec {
    cluster.state.deployments["shop"].spec()
}

fn rollback() -> RollbackOrder {
    RollbackOrder::new("shop".into(), RollbackScope::Release, None)
}

fn restore(cluster: &Cluster) -> RollbackOrder {
    let first = &cluster.state.deployments["shop"].revisions[&1];
    let release = SavedRelease {
        bundle: Arc::clone(&first.bundle),
        spec: Arc::clone(&first.spec),
        at: first.at,
        migrations: MigrationVersions::new(),
        files: Vec::new(),
        variables: None,
    };

    let target = RollbackTarget::Backup {
        transfers: Vec::new(),
        release: Some(release),
    };
    RollbackOrder::of("shop".into(), target)
}

#[track_caller]
fn assert_old_code_is_protected(cluster: &mut Cluster) {
    run(cluster);
    assert_eq!(serving(cluster, "web"), ["app:1"]);

    let spec = spec(cluster);
    let web = &spec.services["web"];
    assert_eq!(web.container.environment["URL"], "v1://rotated");
    assert_eq!(web.container.environment["MAIL_KEY"], "rotated");
    assert!(format!("{web:?}").contains(&sha256_hex(b"rotated")));
    assert!(!format!("{web:?}").contains(&sha256_hex(b"leaked")));

    assert!(format!("{web:?}").contains(&sha256_hex(b"KEY=rotated")));

    assert!(web.ports.is_empty());
    let rules = |path| &spec.route_for("shop.test", path).unwrap().rules;
    assert_eq!(rules("/").deny.len(), 1);
    assert_eq!(rules("/admin").allow.len(), 1);
}

#[test]
fn every_order_keeps_the_protection() {
    let to_revision = RollbackOrder::new("shop".into(), RollbackScope::Revision, Some(1));

    for order in [rollback(), to_revision, restore(&updated())] {
        let mut cluster = updated();
        let plan = describe(&cluster.state, &order).unwrap();
        let kept = Vec::from_iter(plan.kept.iter().map(ToString::to_string)).join(", ");
        for value in [
            "secret token",
            "variable KEY",
            "variable MAIL_KEY",
            "/admin",
            "9000",
        ] {
            assert!(kept.contains(value), "{kept}");
        }

        cluster.must(Command::go_back(order));
        assert_old_code_is_protected(&mut cluster);

        let shown = detail(&cluster.state, &"shop".into(), false, &BTreeMap::new()).unwrap();
        assert_eq!(shown.kept.len(), 3, "{:?}", shown.kept);
    }
}

#[test]
fn abort_keeps_the_protection() {
    let mut cluster = updating();

    act(&mut cluster, UpdateAction::Abort).unwrap();
    assert_old_code_is_protected(&mut cluster);
}

#[test]
fn automatic_rollback_keeps_the_protection() {
    let mut cluster = updating();
    let replicas = shop::replicas(&cluster, "web");
    let newest = replicas.iter().max_by_key(|replica| replica.number);

    shop::observe(&mut cluster, newest.unwrap(), ReplicaState::Failed);
    assert_old_code_is_protected(&mut cluster);
}

#[test]
fn undelete_during_an_update_keeps_its_protection() {
    let mut cluster = updating();
    cluster.must(Command::Delete {
        deployment: "shop".into(),
    });
    cluster.settle();

    cluster.must(Command::go_back(RollbackOrder::of(
        "shop".into(),
        RollbackTarget::Deleted,
    )));
    assert_old_code_is_protected(&mut cluster);
}

#[test]
fn old_values_come_back_on_request() {
    let mut cluster = updated();
    let mut order = rollback();
    order.terms.takes_old_values = true;

    let plan = describe(&cluster.state, &order).unwrap();
    assert!(plan.kept.is_empty() && !plan.reverted.is_empty());

    cluster.must(Command::go_back(order));
    assert_eq!(
        *spec(&cluster),
        *cluster.state.deployments["shop"].revisions[&1].spec
    );
}

#[test]
fn order_is_refused_once_its_plan_is_outdated() {
    let mut cluster = updated();
    let mut order = rollback();
    order.terms.if_plan = Some(describe(&cluster.state, &order).unwrap().id);
    cluster.must(shop::scale("web", 2));

    let refused = cluster.apply(Command::go_back(order.clone())).unwrap_err();
    assert_eq!(refused.details["field"], "if_plan");

    order.terms.if_plan = Some(describe(&cluster.state, &order).unwrap().id);
    cluster.must(Command::go_back(order));
}

#[test]
fn release_without_the_login_server_is_refused() {
    let login = ROUTE.replace("80}", "80, forward_auth: 'http://login:9091/check'}");
    let mut cluster = shop::running(ROUTE, "services: {web: {image: a}}");
    shop::apply(
        &mut cluster,
        &login,
        "services: {web: {image: b}, login: {image: l}}",
    )
    .unwrap();
    run(&mut cluster);

    let refused = cluster.apply(Command::go_back(rollback())).unwrap_err();
    assert!(
        refused.message.contains("lacks the login server"),
        "{refused}"
    );
    assert_eq!(cluster.state.deployments["shop"].current, 2);
}

#[test]
fn stop_outlasts_a_rollback_to_a_revision() {
    let mut cluster = updated();
    cluster.must(shop::scale("web", 0));

    cluster.must(shop::rollback(RollbackScope::Revision, Some(1)));
    run(&mut cluster);
    assert!(serving(&cluster, "web").is_empty());
}

#[test]
fn renamed_service_keeps_the_protection() {
    let mut cluster = Cluster::of(3);
    apply(&mut cluster, "1", ROUTE, "leaked", "['9000:9000']");
    run(&mut cluster);

    let compose = COMPOSE
        .replace("TAG", "2")
        .replace("PORTS", "[]")
        .replace("  web:", "  app:");
    apply_files(
        &mut cluster,
        &RESTRICTED.replace("web", "app"),
        &compose,
        "rotated",
    );
    run(&mut cluster);

    cluster.must(Command::go_back(rollback()));
    assert_old_code_is_protected(&mut cluster);
}

#[test]
fn removed_service_keeps_its_stop_and_gets_the_new_key() {
    let compose =
        |services: &str| format!("services: {{web: {{image: a, env_file: web.env}}{services}}}");
    let mut cluster = Cluster::of(3);
    apply_files(
        &mut cluster,
        "",
        &compose(", mailer: {image: m, env_file: web.env}"),
        "leaked",
    );
    run(&mut cluster);
    cluster.must(shop::scale("mailer", 0));
    run(&mut cluster);
    apply_files(&mut cluster, "", &compose(""), "rotated");
    run(&mut cluster);

    cluster.must(Command::go_back(rollback()));
    let mailer = &spec(&cluster).services["mailer"];
    assert_eq!(mailer.replicas, 0);
    assert_eq!(mailer.container.environment["MAIL_KEY"], "rotated");
}

#[test]
fn narrowed_route_stays_narrow() {
    let mut cluster = shop::running(ROUTE, "services: {web: {image: a}}");
    let narrowed = ROUTE.replace("service", "path: /api, service");
    shop::apply(&mut cluster, &narrowed, "services: {web: {image: b}}").unwrap();
    run(&mut cluster);

    cluster.must(Command::go_back(rollback()));
    let paths = spec(&cluster).routes.iter().map(|route| &route.path);
    assert_eq!(Vec::from_iter(paths), ["/api"]);
}

#[test]
fn rollback_after_a_restore_needs_a_revision() {
    let mut cluster = updated();
    cluster.must(Command::go_back(restore(&cluster)));
    run(&mut cluster);

    let refused = cluster.apply(Command::go_back(rollback())).unwrap_err();
    assert!(refused.message.contains("from a backup"), "{refused}");
    cluster.must(shop::rollback(RollbackScope::Revision, Some(2)));
}

#[test]
fn rollback_skips_a_release_that_only_protects() {
    let mut cluster = Cluster::of(3);
    for (tag, routes, value) in [
        ("1", ROUTE, "leaked"),
        ("2", ROUTE, "leaked"),
        ("2", RESTRICTED, "rotated"),
    ] {
        apply(&mut cluster, tag, routes, value, "[]");
        run(&mut cluster);
    }

    let named = cluster.apply(shop::rollback(RollbackScope::Revision, Some(2)));
    assert!(named.unwrap_err().message.contains("--old-values"));
    let listed = history(&cluster.state, &"shop".into()).unwrap();
    assert_eq!(listed.previous, Some(1));
    cluster.must(Command::go_back(rollback()));
    assert_old_code_is_protected(&mut cluster);
}

#[test]
fn lost_confinement_must_be_accepted() {
    let compose = |keys: &str| {
        format!(
            "services: {{web: {{{keys}}}, db: {{image: d, networks: [back]}}}}\n\
             networks: {{back: {{}}}}"
        )
    };

    for (old, new, regained) in [
        ("", "user: '1000'", "`user`"),
        ("", "read_only: true", "`read_only`"),
        ("cap_drop: [CHOWN]", "cap_drop: [ALL]", "`cap_drop`"),
        ("", "security_opt: [no-new-privileges]", "`security_opt`"),
        ("cap_add: [SYS_ADMIN]", "", "SYS_ADMIN"),
        ("volumes: ['/srv/keys:/keys:ro']", "", "/srv/keys"),
        ("networks: [default, back]", "", "network back"),
    ] {
        let mut cluster = shop::running("", &compose(&format!("image: a, {old}")));
        shop::apply(&mut cluster, "", &compose(&format!("image: b, {new}"))).unwrap();
        run(&mut cluster);

        let refused = cluster.apply(Command::go_back(rollback())).unwrap_err();
        assert!(refused.message.contains(regained), "{refused}");

        let mut order = rollback();
        order.terms.accepted.insert("web".to_owned());
        cluster.must(Command::go_back(order));
    }
}

#[test]
fn confinement_that_never_ran_goes_back() {
    let mut cluster = shop::running("", "services: {web: {image: a}}");
    shop::apply(
        &mut cluster,
        "",
        "services: {web: {image: a, user: '1000'}}",
    )
    .unwrap();
    cluster.schedule();

    cluster.must(Command::go_back(rollback()));
    assert_eq!(spec(&cluster).services["web"].container.user, None);
}

#[test]
fn removed_service_does_not_reopen_unasked() {
    let routed = ROUTE.replace("web", "admin");

    for (settings, ports) in [(&*routed, "[]"), ("", "['9000:9000']")] {
        let both = format!("services: {{web: {{image: a}}, admin: {{image: m, ports: {ports}}}}}");
        let mut cluster = shop::running(settings, &both);
        shop::apply(&mut cluster, "", "services: {web: {image: b}}").unwrap();
        run(&mut cluster);

        for mut order in [rollback(), restore(&cluster)] {
            let refused = cluster.apply(Command::go_back(order.clone())).unwrap_err();
            assert_eq!(refused.details["accept_loss"], "admin");

            order.terms.takes_old_values = true;
            plan(&cluster.state, &order).unwrap();
        }
    }
}

const MIGRATING: &str = "
services:
  web: {image: 'app:TAG', environment: {KEY: '${KEY}'}, pre_start: [{command: [migrate]}]}
  db: {image: db, volumes: ['db:/db']}
volumes: {db: {}}
";

#[test]
fn failed_migration_with_a_new_key_leaves_the_old_replicas() {
    let mut cluster = Cluster::of(3);
    for (tag, key, end) in [
        ("1", "good", ReplicaState::Completed),
        ("2", "typo", ReplicaState::Failed),
    ] {
        apply_files(&mut cluster, "", &MIGRATING.replace("TAG", tag), key);
        run(&mut cluster);
        end_hook(&mut cluster, end);
    }

    assert_matches!(outcome(&cluster), WaitOutcome::Stuck(why) if why.contains("variable KEY"));
    let web = shop::replicas(&cluster, "web");
    assert!(
        web.iter()
            .any(|replica| replica.is_serving() && replica.revision == 1)
    );

    act(&mut cluster, UpdateAction::Abort).unwrap();
    assert_eq!(serving(&cluster, "web"), ["app:1"]);
    assert_eq!(
        spec(&cluster).services["web"].container.environment["KEY"],
        "typo"
    );
}

#[test]
fn key_stays_rotated_if_its_variable_was_renamed() {
    let mut cluster = Cluster::of(3);
    for (tag, name, value) in [("1", "KEY", "leaked"), ("2", "API_KEY", "rotated")] {
        let web = format!("{{image: 'app:{tag}', environment: {{URL: 'url-${{{name}}}'}}}}");
        let resolved = Project::default()
            .file(".env", &format!("{name}={value}"))
            .resolve(JACO, &format!("services: {{web: {web}}}"));
        cluster.must(Command::Apply {
            bundle: Arc::new(resolved.bundle.unwrap()),
            spec: Arc::new(resolved.spec.unwrap()),
            origin: ApplyOrigin::Files,
        });
        run(&mut cluster);
    }

    cluster.must(Command::go_back(rollback()));
    let web = &spec(&cluster).services["web"].container;
    assert_eq!(web.image, "app:1");
    assert_eq!(web.environment["URL"], "url-rotated");
}
