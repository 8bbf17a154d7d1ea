//! Tests migration from the Go version: unlabelled volumes and the report of
//! `jaco cluster from-go check`.

use std::collections::BTreeMap;

use jaco_core::manifest::host_access::Granted;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::migration::{GoHost, Migration};
use jaco_core::node::containers::owned;
use jaco_core::volumes::ownership::{adopted, is_own};
use jaco_testkit::builders::Cluster;

use crate::support::{JACO, Project};

#[test]
fn foreign_unlabelled_volume_requires_the_host_right() {
    for (name, host, expected) in [
        ("jaco_shop_data", false, true),
        ("jaco_shop-2_data", false, false),
        ("portainer_data", false, false),
        ("portainer_data", true, true),
    ] {
        let mut volume = VolumeSpec::of("shop", "data");
        volume.engine_name = name.to_owned();
        let volume = owned(&"cluster".into(), &"shop".into(), "data", &volume);
        let granted = Granted {
            host,
            ..Granted::default()
        };
        assert_eq!(
            is_own(&volume, &BTreeMap::new(), granted),
            expected,
            "{name}"
        );
        let foreign = [("com.docker.compose.project".to_owned(), "x".to_owned())];
        assert!(!is_own(&volume, &foreign.into(), granted));
    }
}

#[test]
fn unlabelled_volume_is_attributed_by_its_name() {
    let state = Cluster::of(1).state;
    let owner = |name| adopted(&state, &"n1".into(), name);
    let volume = owner("jaco_shop_pg_data").unwrap();
    assert_eq!(
        (volume.deployment.as_str(), &*volume.key),
        ("shop", "pg_data")
    );
    assert!(owner("portainer_data").is_none());
}

#[test]
fn check_requires_action_if_a_service_would_start_empty() {
    let compose = "services: {web: {image: w, restart: 'no', volumes: ['a:/a', 'b:/b']}}\n\
                   volumes: {a: {name: shared}, b: {driver: local}}\n";
    let resolved = Project::default().resolve(JACO, compose);
    let (spec, compose) = (resolved.spec.unwrap(), resolved.document.unwrap().printed());
    let host = GoHost {
        unlabelled_volumes: ["shared".to_owned()].into(),
        hashed_volumes: vec![[spec.name.as_str(), "b", "jaco_v2_0f"].map(str::to_owned)],
        ..GoHost::default()
    };
    let mut migration = Migration::default();
    migration.add_deployment("jaco.yaml", &spec, &compose, &host);
    let changes: Vec<_> = migration
        .changes
        .iter()
        .map(|it| (it.required, &*it.change))
        .collect();
    let expected = [
        (true, "web keeps its data in shared only if it runs here"),
        (
            true,
            "volume b would start empty: its data is in jaco_v2_0f",
        ),
        (
            false,
            "web: `volumes: a: name shared` needs the right `host`",
        ),
        (false, "web is no longer restarted after exit code 0"),
        (false, "volumes.b.driver now takes effect"),
    ];
    assert_eq!(changes, expected);
    assert!(!migration.is_ready());
}
