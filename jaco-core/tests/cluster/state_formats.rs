//! New rules apply only once every member supports them.

use std::sync::Arc;

use jaco_core::access::Caller;
use jaco_core::cluster::admission::check_version;
use jaco_core::cluster::{Command, Outcome, precheck};
use jaco_core::manifest::spec::RestartPolicy;
use jaco_testkit::builders::Cluster;

use crate::support::shop::{apply, command, converge, lose, restart};

const COMPOSE: &str = "
services:
  always: {image: a, restart: always}
  thrice: {image: t, restart: 'on-failure:3'}
  job: {image: j, deploy: {mode: replicated-job}}
";

/// Returns a cluster whose node `n3` runs version 0.1.0.
fn mixed() -> Cluster {
    let mut cluster = Cluster::of(3);
    cluster.report_version("n3", "0.1.0");
    cluster
}

/// Applies [`COMPOSE`] as version 0.1.0 parsed it, with three attempts for every service.
fn apply_as_before(cluster: &mut Cluster) {
    let mut command = command("", COMPOSE);
    if let Command::Apply { spec, .. } = &mut command {
        for service in Arc::make_mut(spec).services.values_mut() {
            service.restart.max_attempts = 3;
        }
    }
    cluster.must(command);
}

#[test]
fn mixed_cluster_keeps_the_rules_of_format_1() {
    let mut cluster = mixed();
    apply_as_before(&mut cluster);
    converge(&mut cluster, |_| {});

    cluster.must(restart("always"));
    converge(&mut cluster, |_| {});

    assert_eq!(cluster.state.format, 1);
    assert_eq!(cluster.state.subnets.values().next().unwrap().used.len(), 3);
}

#[test]
fn migration_gives_the_specs_that_the_files_mean() {
    let mut cluster = mixed();
    apply_as_before(&mut cluster);
    converge(&mut cluster, |_| {});

    cluster.report_version("n3", "0.2.0");
    assert_eq!(cluster.state.format, 1);
    let outcome = apply(&mut cluster, "", COMPOSE).unwrap();

    assert_eq!(cluster.state.format, 2);
    assert!(matches!(outcome, Outcome::Revision { changed: false, .. }));
    let services = &cluster.state.deployments["shop"].spec().services;
    let attempts = ["always", "thrice", "job"].map(|name| services[name].restart.max_attempts);
    assert_eq!(attempts, [RestartPolicy::UNLIMITED, 3, 0]);

    assert!(check_version(&cluster.state, &"n4".into(), "0.1.0").is_err());
    assert!(check_version(&cluster.state, &"n4".into(), "0.3.0").is_ok());
}

#[test]
fn new_features_are_refused_while_a_member_is_older() {
    let mut cluster = mixed();
    apply_as_before(&mut cluster);
    lose(&mut cluster, &"n3".into());

    let caller = Caller::local("n1".into(), 0, "root".to_owned());
    let commands = [
        command("services: [{name: always, group: g}]", COMPOSE),
        command("services: [{name: always, volumes: shared}]", COMPOSE),
        restart("job"),
    ];
    for command in &commands {
        let error = precheck::check(&cluster.state, &caller, command).unwrap_err();
        let expected = "needs JACO 0.2.0 on every node, but n3 runs 0.1.0";
        assert!(error.message.contains(expected), "{error}");
    }

    cluster.report_version("n3", "0.2.0");
    for command in &commands {
        precheck::check(&cluster.state, &caller, command).unwrap();
    }
}

#[test]
fn scrub_from_is_refused_while_a_member_would_ignore_it() {
    let mut cluster = Cluster::of(3);
    cluster.report_version("n3", "0.2.0");

    let settings = "backup: '0 3 * * *'\n\
        previews: {domain: '{name}.preview.test', data: {db: {scrub: fill, scrub_from: /copy}}}";
    let command = command(settings, crate::support::copies::COMPOSE);
    let caller = Caller::local("n1".into(), 0, "root".to_owned());

    let error = precheck::check(&cluster.state, &caller, &command).unwrap_err();
    let expected = "`scrub_from` needs JACO 0.3.0";
    assert!(error.message.contains(expected), "{error}");
}
