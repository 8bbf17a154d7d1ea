//! Real applications through their life on three hosts: `make test-apps`.
//!
//! Each folder in `apps/stacks` is a compose project with a client. `apps/README.md` describes the
//! files. Every stack goes through the same steps while its client reads and writes. After each
//! step, the client verifies every write that the application has acknowledged so far.

use std::collections::BTreeSet;

use jaco_testkit::bed::Host;
use jaco_testkit::postgres_pair::{await_pair, push_official_image};

use crate::support::bed;
use crate::support::operator::operate;
use crate::support::stack::{Stack, Step};
use crate::support::team::Team;

fn go_through_life(name: &str) {
    let bed = bed(name, 3);
    bed.form_cluster().unwrap();

    let mut stack = Stack::new(&bed, name);
    stack.deploy().unwrap();
    stack.prepare();

    for _ in 0..3 {
        stack.raise_release();
        stack.under_load(Step::Update, |stack| stack.deploy().unwrap());
    }

    stack.under_load(Step::BadUpdate, |stack| {
        let error = stack.deploy_broken().unwrap_err().to_string();
        assert!(error.contains("not converged"), "{error}");
        stack.wait_for_rollback();
    });

    stack.under_load(Step::DatabaseRestart, |stack| {
        let database = format!("{name}/{}", stack.plan.database);
        stack.jaco(&["restart", &database]).unwrap();
    });

    stack.under_load(Step::Scale, |stack| {
        let replicas = format!("{name}/{}=3", stack.plan.scaled);
        stack.jaco(&["scale", &replicas]).unwrap();
        stack.wait_for_replicas(&stack.plan.scaled, 3);
    });

    // A host without data is not needed, so the application must work before it returns.
    let with_data = stack.nodes_with_volumes();
    let replaceable = bed
        .hosts()
        .iter()
        .filter(|host| !with_data.contains(&host.name()));
    if let Some(host) = replaceable.max_by_key(|host| stack.replicas_on(host)) {
        lose(&mut stack, host, Step::HostLoss, true);
    }

    let database_nodes: BTreeSet<String> = stack.nodes_of(&stack.plan.database);
    let mut hosts = bed.hosts().iter();
    let host = hosts.find(|host| database_nodes.contains(&host.name()));
    let is_replicated = stack.plan.is_replicated;
    lose(
        &mut stack,
        host.unwrap(),
        Step::DatabaseHostLoss,
        is_replicated,
    );

    stack.finish();
}

/// Cuts the power of a host under load, and restores it once the cluster has noticed.
fn lose(stack: &mut Stack, host: &Host, step: Step, works_without: bool) {
    stack.expect_loss_of(host);

    stack.under_load(step, |stack| {
        host.power_off().unwrap();

        stack.wait_for_node(host, "unreachable");
        if works_without {
            stack.wait_until_usable();
        }

        host.power_on().unwrap();
        stack.wait_for_node(host, "ready");
    });
}

#[test]
#[ignore = "needs a Debian root: make test-apps"]
fn wordpress_with_mariadb() {
    go_through_life("wordpress");
}

#[test]
#[ignore = "needs a Debian root: make test-apps"]
fn nginx_with_php_fpm() {
    go_through_life("php");
}

#[test]
#[ignore = "needs a Debian root: make test-apps"]
fn django_with_celery_behind_nginx() {
    go_through_life("django");
}

#[test]
#[ignore = "needs a Debian root: make test-apps"]
fn django_outlives_the_host_of_its_database() {
    let bed = bed("djangosync", 3);
    bed.form_cluster().unwrap();
    let mut stack = Stack::new(&bed, "django");
    push_official_image(&bed, "15", "postgres:15").unwrap();
    stack.add_files("updates/synchronous");
    stack.deploy().unwrap();
    stack.prepare();

    if await_pair(&bed).unwrap()[0].index() == 1 {
        stack.jaco(&["volume", "move", "django/postgres"]).unwrap();
    }
    let primary = await_pair(&bed).unwrap()[0];
    lose(&mut stack, primary, Step::DatabaseHostLoss, true);
    stack.finish();
}

#[test]
#[ignore = "needs a Debian root: make test-apps"]
fn django_survives_bad_updates() {
    let bed = bed("djangobad", 3);
    bed.form_cluster().unwrap();
    let store = bed.host(1).directory().join("backups");
    let mut stack = Stack::new(&bed, "django");
    stack
        .jaco(&["backup", "store", store.to_str().unwrap()])
        .unwrap();
    stack.add_files("updates/guarded");
    stack.deploy().unwrap();
    stack.prepare();

    stack.add_files("updates/errors");
    stack.under_load(Step::Update, |stack| {
        let error = stack.deploy().unwrap_err().to_string();
        assert!(error.contains("requests failed after"), "{error}");
        stack.wait_for_rollback();
    });

    for folder in [".", "updates/guarded", "updates/failing"] {
        stack.add_files(folder);
    }
    stack.under_load(Step::BadUpdate, |stack| {
        let error = stack.deploy().unwrap_err().to_string();
        assert!(
            error.contains("column \"missing\" does not exist"),
            "{error}"
        );
        stack.wait_for_rollback();
    });

    stack.add_files("updates/destructive");
    stack.under_load(Step::Update, |stack| {
        stack.losing_writes(|| {
            stack.deploy().unwrap();
            stack.verify().expect_err("the migration deletes all rows");

            // The failed migration before this one may have changed the data too.
            let error = stack.jaco(&["rollback", "--data"]).unwrap_err().to_string();
            assert!(error.contains("`--to 5` for the newest"), "{error}");
            stack.jaco(&["rollback", "--data", "--to", "5"]).unwrap();
        });
    });

    stack.finish();
}

#[test]
#[ignore = "needs a Debian root: make test-apps"]
fn django_is_drained_without_a_failed_request() {
    let bed = bed("djangodrain", 3);
    bed.form_cluster().unwrap();
    let mut stack = Stack::new(&bed, "django");
    stack.add_files("uploads-in-project");
    stack.deploy().unwrap();
    stack.prepare();

    for service in ["web", "postgres"] {
        let node = stack.nodes_of(service).pop_first().unwrap();
        stack.under_load(Step::Drain, |stack| {
            stack
                .jaco(&["node", "drain", &node, "--move-volumes"])
                .unwrap();
        });

        assert!(!stack.nodes_of(service).contains(&node));
        stack.jaco(&["node", "undrain", &node]).unwrap();
    }
    stack.finish();
}

#[test]
#[ignore = "needs a Debian root: make test-apps"]
fn etcd_with_three_members() {
    go_through_life("etcd");
}

#[test]
#[ignore = "needs a Debian root: make test-apps"]
fn haproxy_with_flask_and_redis() {
    go_through_life("haproxy");
}

#[test]
#[ignore = "needs a Debian root: make test-apps"]
fn prometheus_with_exporters() {
    go_through_life("prometheus");
}

#[test]
#[ignore = "run by `make test-apps`"]
fn django_goes_from_a_branch_to_production() {
    jaco_testkit::bed::install("openssh-server").unwrap();
    let team = Team::form(bed("djangogit", 3));

    team.run("django", "main");
    team.expire_preview_without_its_node("django");
}

#[test]
#[ignore = "run by `make test-apps`"]
fn django_is_built_from_a_push() {
    jaco_testkit::bed::install("openssh-server").unwrap();
    let bed = crate::support::builder("djangopush", 3).engine("28");

    Team::form(bed.build().unwrap()).run("django", "push_to_deploy");
}

#[test]
#[ignore = "run by `make test-apps`"]
fn django_is_undone_after_ten_failed_retries() {
    Team::form(bed("djangoundo", 3)).run("django", "incident");
}

#[test]
#[ignore = "run by `make test-apps`"]
fn django_gets_deleted_rows_back() {
    Team::form(bed("djangorows", 3)).run("django", "deleted_rows");
}

#[test]
#[ignore = "run by `make test-apps`"]
fn postfix_is_no_open_relay_and_dnsmasq_serves() {
    let bed = crate::support::builder("postfix", 3)
        .engine("28")
        .build()
        .unwrap();
    bed.start_daemons().unwrap();

    operate(
        &bed,
        &jaco_testkit::project::Project::new("postfix").unwrap(),
        "ports",
        "mail_and_dns",
    );
}
