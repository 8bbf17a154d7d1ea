//! The changes that hold a commit.

use jaco_core::view::losses::warnings;

use crate::support::shop::running;
use crate::support::{JACO, Project};

const COMPOSE: &str = "
services:
  db: {image: d, volumes: ['data:/data'], environment: {KEY: secret}}
  web: {image: w}
volumes: {data: {}, other: {}}
";

#[test]
fn left_data_and_lost_variables_are_named() {
    let cluster = running("", COMPOSE);
    let left = "db no longer has its data at /data";

    for (old, new, expected) in [
        (
            "'data:",
            "'other:",
            Some("volume other is new and starts empty"),
        ),
        (":/data", ":/elsewhere", Some(left)),
        ("'data:/data'", "", Some(left)),
        ("  db:", "  #", Some(left)),
        (
            "']",
            "', 'other:/data/x']",
            Some("the new mount at /data/x hides"),
        ),
        ("KEY", "OTHER", Some("db loses the variables KEY")),
        ("secret", "''", Some("db loses the variables KEY")),
        ("secret", "rotated", None),
        ("  db:", "  renamed:", None),
        ("  web:", "  #", None),
    ] {
        let found = warnings(
            &cluster.state,
            &Project::default().spec(JACO, &COMPOSE.replace(old, new)),
        );

        assert_eq!(
            found.len(),
            usize::from(expected.is_some()),
            "{new}: {found:?}"
        );
        assert!(
            found.concat().starts_with(expected.unwrap_or_default()),
            "{new}: {found:?}"
        );
    }
}

#[test]
fn mounted_file_that_git_ignores_is_named() {
    let compose = "services: {web: {image: w, volumes: ['./users:/etc/users:ro']}}";
    let mut cluster = jaco_testkit::builders::Cluster::of(1);
    cluster
        .deploy(
            Project::default()
                .file("users", "admin")
                .spec(JACO, compose),
        )
        .unwrap();

    assert_eq!(
        warnings(&cluster.state, &Project::default().spec(JACO, compose)),
        ["web gets a volume in place of its files at /etc/users"]
    );
}
