//! The project's files in the volume of a writable bind: their owners, and the merge of edits.

use std::sync::Arc;

use jaco_core::cluster::Command;
use jaco_core::cluster::command::ApplyOrigin;
use jaco_core::manifest::bind_facts::FileAccess;
use jaco_core::node::containers::bind_copies::{BindCopy, BindMerge};
use jaco_core::node::containers::bind_seed::{BindSeed, seeds};
use jaco_core::node::containers::workloads::Workloads;
use jaco_core::node::containers::{DesiredReplica, desired, request};
use jaco_core::ports::RuntimeError;
use jaco_core::ports::volume_store::{EntryBody, VolumeEntry};
use jaco_core::volumes::bind_layout::arrange;
use jaco_core::volumes::transfers::plan_move;
use jaco_testkit::builders::Cluster;

use crate::support::binds::run;
use crate::support::copies::{complete, wanted};
use crate::support::shop::{converge, only, scale};
use crate::support::{JACO, Project};

const ROOT: (u32, u32) = (0, 0);
const WEB: (u32, u32) = (33, 33);
const OTHER: (u32, u32) = (101, 101);

type Files<'a> = &'a [(&'a str, &'a str)];

fn deploy(cluster: &mut Cluster, replicas: u32, files: Files<'_>) {
    let service = format!("{{image: a, scale: {replicas}, volumes: ['./config:/c']}}");
    let project = files
        .iter()
        .fold(Project::default(), |project, (path, text)| {
            project.file(&format!("config/{path}"), text)
        });
    let resolved = project.resolve(JACO, &format!("services: {{a: {service}, b: {service}}}"));

    let (mut bundle, mut spec) = (resolved.bundle.unwrap(), resolved.spec.unwrap());
    arrange(&cluster.state, &mut bundle, &mut spec).unwrap();
    run(
        cluster,
        Command::Apply {
            bundle: Arc::new(bundle),
            spec: Arc::new(spec),
            origin: ApplyOrigin::Files,
        },
    );
}

/// Returns what the node of a service's replica has for its bind.
fn mount(
    cluster: &Cluster,
    service: &str,
    user: (u32, u32),
) -> (DesiredReplica, BindSeed, BindCopy) {
    let replica = only(cluster, service);
    let desired = desired(&cluster.state, &replica.node);
    let request = request(&"c".into(), &desired, &replica.id, &Workloads::default()).unwrap();

    let mut seed = seeds(&desired[&replica.id], &request).remove(0);
    seed.open_to(user);
    let fresh = BindCopy::new(&seed, &request, cluster.now);
    (desired[&replica.id].clone(), seed, fresh)
}

fn entries(files: Files<'_>) -> Vec<VolumeEntry> {
    let entry = |(path, text): &(&str, &str)| {
        VolumeEntry::new(
            path,
            FileAccess::default(),
            EntryBody::File(text.as_bytes().to_vec()),
        )
    };

    files.iter().map(entry).collect()
}

/// Returns the paths that a merge writes, and those that it removes.
fn changes(merge: Result<BindMerge, RuntimeError>) -> (Vec<String>, Vec<String>) {
    let merge = merge.unwrap();

    (
        merge.write.into_iter().map(|entry| entry.path).collect(),
        merge.remove,
    )
}

#[test]
fn edits_arrive_unless_the_service_changed_that_file() {
    let first = [("conf", "1"), ("old", "1"), ("users", "admin")];
    let mut cluster = Cluster::of(3);
    deploy(&mut cluster, 1, &first);
    let (.., copy) = mount(&cluster, "a", ROOT);
    let written = entries(&[("conf", "1"), ("old", "1"), ("users", "admin, eve")]);

    deploy(
        &mut cluster,
        1,
        &[("conf", "2"), ("new", "1"), ("users", "admin")],
    );
    let (wanted, seed, _) = mount(&cluster, "a", ROOT);
    let merged = changes(copy.merge(&wanted, &seed, &written));
    assert_eq!(
        merged,
        (
            vec!["conf".to_owned(), "new".to_owned()],
            vec!["old".to_owned()]
        )
    );

    deploy(&mut cluster, 1, &[("conf", "2"), ("users", "root")]);
    let (wanted, seed, _) = mount(&cluster, "a", ROOT);
    let refusal = copy
        .merge(&wanted, &seed, &written)
        .unwrap_err()
        .to_string();
    assert!(
        refusal.contains("have changed users in ./config"),
        "{refusal}"
    );
}

/// Tries a file that is absent or has one of three texts: in the old project, the new one and the
/// volume.
#[test]
fn merge_never_drops_what_either_side_has_changed() {
    let versions = [None, Some("1"), Some("2"), Some("3")];
    let files = |text: Option<&'static str>| {
        let file = text.map(|text| ("file", text));
        Vec::from_iter(file.into_iter().chain([("other", "1")]))
    };

    for (base, new) in versions[..2]
        .iter()
        .flat_map(|base| versions.map(|new| (*base, new)))
    {
        let mut cluster = Cluster::of(1);
        deploy(&mut cluster, 1, &files(base));
        let (.., copy) = mount(&cluster, "a", ROOT);
        deploy(&mut cluster, 1, &files(new));
        let (wanted, seed, _) = mount(&cluster, "a", ROOT);

        for found in versions {
            let merged = copy.merge(&wanted, &seed, &entries(&files(found))).ok();
            let result = merged.map(|merge| match (&merge.write[..], &merge.remove[..]) {
                ([], []) => found,
                ([_], []) => new,
                _ => None,
            });

            let expected = if new == base || new == found {
                Some(found)
            } else {
                (found == base).then_some(new)
            };
            assert_eq!(result, expected, "{base:?} to {new:?}, with {found:?}");
        }
    }
}

#[test]
fn edit_of_a_stopped_service_arrives_after_a_move() {
    let mut cluster = Cluster::of(3);
    deploy(&mut cluster, 1, &[("conf", "1")]);
    for version in 2..15 {
        deploy(&mut cluster, 0, &[("conf", &version.to_string())]);
    }

    cluster.must(Command::VolumeCopies(
        plan_move(&cluster.state, &wanted("./config")).unwrap(),
    ));
    complete(&mut cluster);
    cluster.must(scale("a", 1));
    cluster.schedule();

    let (wanted, seed, fresh) = mount(&cluster, "a", ROOT);
    let copy = fresh.existing(None, &cluster.state);
    let merged = changes(copy.merge(&wanted, &seed, &entries(&[("conf", "1")])));
    assert_eq!(merged.0, ["conf"]);

    converge(&mut cluster, |_| {});
    let (_, seed, fresh) = mount(&cluster, "a", ROOT);
    assert!(
        fresh
            .existing(None, &cluster.state)
            .edited(&seed)
            .is_empty()
    );
}

#[test]
fn first_user_that_needs_the_files_owns_them() {
    let mut cluster = Cluster::of(3);
    deploy(&mut cluster, 1, &[("users", "admin")]);

    for (first, second, new_owner) in [
        (("a", ROOT), ("b", WEB), Some(WEB)),
        (("a", WEB), ("b", ROOT), None),
        (("a", WEB), ("b", OTHER), None),
        (("a", WEB), ("a", OTHER), Some(OTHER)),
    ] {
        let (wanted, seed, mut copy) = mount(&cluster, first.0, first.1);
        copy.add_user(&wanted.replica.id, &seed);

        let (_, seed, _) = mount(&cluster, second.0, second.1);
        let owners = copy.take_lacking_owners(&seed);
        assert_eq!(
            owners.get("users").copied(),
            new_owner,
            "{first:?} {second:?}"
        );
    }
}
