//! Relative binds, which become bundled files or volumes because nodes have no project directory.

use std::sync::Arc;

use jaco_core::cluster::Command;
use jaco_core::cluster::command::ApplyOrigin;
use jaco_core::cluster::deployment::Phase;
use jaco_core::id::NodeName;
use jaco_core::manifest::spec::{MountSource, ServiceSpec};
use jaco_testkit::builders::Cluster;
use proptest::prelude::*;

use crate::support::{JACO, Project, service};

const DATABASE: &[u8] = b"SQLite format 3\0";

fn with_bind_kind(bind: &str, word: &str) -> String {
    format!("{JACO}services: [{{name: web, binds: {{{bind}: {word}}}}}]\n")
}

/// Describes the first mount of `web` as `volume <key>` or `<access> <number of files>`.
fn mounted(web: &ServiceSpec) -> String {
    let mount = &web.container.mounts[0];
    match &mount.source {
        MountSource::Volume { key, .. } => format!("volume {key}"),
        MountSource::Files(tree) if mount.read_only => format!("reads {}", tree.files.len()),
        MountSource::Files(tree) => format!("writes {}", tree.files.len()),
        other => panic!("{other:?}"),
    }
}

#[test]
fn bind_kind_is_inferred_from_the_directory() {
    let project = Project::default()
        .file("conf/a.conf", "a")
        .file("conf/b.conf", "b")
        .file_with_mode("logo.png", 0o644, vec![0xff, 0]);
    for (bind, expected) in [
        ("./conf:/x", "writes 2"),
        ("./conf:/x:ro", "reads 2"),
        ("./conf/a.conf:/x", "writes 1"),
        ("./logo.png:/x:ro", "reads 1"),
        ("./data/../db/:/x", "volume ./db"),
        ("../shared:/x", "volume ../shared"),
        ("{type: bind, source: db, target: /x}", "volume ./db"),
    ] {
        let web = project.web(
            JACO,
            &service(
                &format!("volumes: [{bind:?}]")
                    .replace("\"{", "{")
                    .replace("}\"", "}"),
            ),
        );
        assert_eq!(mounted(&web), expected, "{bind}");
        assert_eq!(web.is_stateful(), !expected.starts_with("reads"));
    }
    let volumes = project
        .spec(JACO, &service("volumes: ['./my data/db:/x', '../y:/y']"))
        .volumes;
    let names: Vec<&str> = volumes
        .values()
        .map(|volume| &*volume.engine_name)
        .collect();
    assert_eq!(names, ["jaco_shop_.._y", "jaco_shop_my_data_db"]);
}

#[test]
fn large_writable_bind_requires_an_explicit_kind() {
    let project = Project::default()
        .file_with_mode("db/main.sqlite", 0o644, DATABASE.to_vec())
        .file_with_mode("one.sqlite", 0o644, DATABASE.to_vec())
        .file("big/log.txt", &"x".repeat(17 << 20));
    let compose = service("volumes: ['./db:/db']");
    assert!(project.web(JACO, &compose).is_stateful());
    assert_eq!(
        mounted(&project.web(&with_bind_kind("./db", "data"), &compose)),
        "volume ./db"
    );
    assert_eq!(
        mounted(&project.web(&with_bind_kind("db/", "config"), &compose)),
        "writes 1"
    );

    let big = service("volumes: ['./big:/big']");
    let refused = project.refused(JACO, &big);
    assert!(refused.contains("`binds: {./big: data}`"), "{refused}");
    assert_eq!(
        mounted(&project.web(&with_bind_kind("./big", "config"), &big)),
        "writes 1"
    );

    let file = service("volumes: ['./one.sqlite:/one']");
    assert_eq!(mounted(&project.web(JACO, &file)), "writes 1");
    let refused = project.refused(&with_bind_kind("./one.sqlite", "data"), &file);
    assert!(
        refused.contains("only a folder can be data, not a file"),
        "{refused}"
    );
}

#[test]
fn conflicting_binds_fail_and_unused_ones_warn() {
    let project = Project::default().file("a.conf", "a");
    let compose = service("volumes: ['./data:/a', 'data:/b']") + "volumes: {data: {}}\n";
    assert_eq!(
        project.refused(JACO, &compose),
        "compose.yaml:4:15 validation_failed services.web.volumes[0]: bind \"./data\" and \"data\" \
         would be the same volume on a node; rename one"
    );
    let resolved = project.resolve(
        &with_bind_kind("./b.conf", "config"),
        &service("volumes: ['./a.conf:/a']"),
    );
    let reported: Vec<&str> = resolved
        .notices
        .iter()
        .map(|notice| &*notice.message)
        .collect();
    assert_eq!(reported, ["no active service has the bind \"./b.conf\"",]);
}

/// Applies a project whose directory contents are selected by `here`, and whose `binds` setting by
/// `choice`.
fn apply(cluster: &mut Cluster, here: u8, choice: u8) -> Option<String> {
    let project = match here {
        0 => Project::default(),
        1 => Project::default().file("data/a.txt", "a"),
        _ => Project::default().file_with_mode("data/db", 0o644, DATABASE.to_vec()),
    };
    let jaco = match choice {
        0 => with_bind_kind("./data", "data"),
        1 => with_bind_kind("./data", "config"),
        _ => JACO.to_owned(),
    };
    let resolved = project.resolve(&jaco, &service("volumes: ['./data:/data']"));
    let (bundle, spec) = (resolved.bundle?, resolved.spec?);
    let kind = mounted(&spec.services["web"]);
    let applied = cluster.apply(Command::Apply {
        bundle: Arc::new(bundle),
        spec: Arc::new(spec),
        origin: ApplyOrigin::Files,
    });
    applied.ok().map(|_| kind)
}

proptest! {
    /// A volume is dropped only on explicit request, and its containers stay on its node.
    #[test]
    fn bind_volume_is_never_dropped_implicitly(
        applies in prop::collection::vec((0..3u8, 0..5u8), 1..8),
    ) {
        let mut cluster = Cluster::of(3);
        let (mut kind, mut home): (Option<String>, Option<NodeName>) = (None, None);
        for (here, choice) in applies {
            let Some(now) = apply(&mut cluster, here, choice) else { continue };
            let is_mentioned = choice < 2;
            let before = kind.replace(now.clone());
            prop_assert!(is_mentioned || before.is_none_or(|before| before == now));
            cluster.settle();
            let replicas = cluster.state.replicas();
            let active: Vec<_> = replicas.filter(|it| it.phase == Phase::Active).collect();
            if now.starts_with("volume") {
                let [replica] = &*active else { panic!("{active:?}") };
                let home = home.get_or_insert_with(|| replica.node.clone());
                prop_assert_eq!(&replica.node, home);
            } else {
                home = None;
            }
        }
    }
}

#[test]
fn path_without_its_shell_variable_is_rejected() {
    for mount in [
        "'${PWD}/data:/d'",
        "'/home/$USER/data:/d'",
        "{type: bind, source: $HOME/data, target: /d}",
    ] {
        let compose = format!("services: {{a: {{image: a}}, b: {{image: b, volumes: [{mount}]}}}}");
        let error = Project::default().refused(JACO, &compose);
        assert!(error.contains("is not set, so this would mount"), "{error}");

        let inactive = compose.replace("image: b", "image: b, profiles: [tools]");
        Project::default().spec(JACO, &inactive);
    }
}
