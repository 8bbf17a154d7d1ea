//! The owners that containers set in the copy of a bind last, and tie no service to its node.

use jaco_core::cluster::Command;
use jaco_core::cluster::volume_copies::CopyStep;
use jaco_core::manifest::bind_facts::{FileAccess, FileOwners};
use jaco_core::node::containers::bind_copies::{BindCopies, BindCopy, BindPhase};
use jaco_core::node::containers::bind_seed::{BindSeed, seeds};
use jaco_core::node::containers::workloads::Workloads;
use jaco_core::node::containers::{desired, request};
use jaco_testkit::builders::Cluster;

use crate::support::binds::deploy;
use crate::support::shop::only;

const ROOT: (u32, u32) = (0, 0);
const WEB: (u32, u32) = (33, 33);

fn deployed() -> Cluster {
    let mut cluster = Cluster::of(3);
    deploy(
        &mut cluster,
        &["a: {image: a, volumes: ['./config:/config']}"],
    )
    .unwrap();
    cluster
}

/// Gives a container of `user` its copy on the node with `record`, as the daemon does.
fn mount(cluster: &Cluster, record: &mut BindCopies, user: (u32, u32)) -> (BindSeed, BindCopy) {
    let replica = only(cluster, "a");
    let desired = desired(&cluster.state, &replica.node);
    let request = request(&"c".into(), &desired, &replica.id, &Workloads::default()).unwrap();

    let mut seed = seeds(&desired[&replica.id], &request).remove(0);
    seed.open_to(user);
    seed.set_owners(&record.owners.of(&cluster.state, &seed.id()));

    let fresh = record.fresh(&seed, &request, cluster.now);
    let mut copy = record
        .get(&fresh.volume.engine_name)
        .unwrap_or(&fresh)
        .clone();
    copy.phase = BindPhase::Unchanged;
    copy.add_user(&replica.id, &seed);
    record.put(&copy);
    (seed, copy)
}

fn owners(seed: &BindSeed) -> Vec<(u32, u32)> {
    let entries = seed.entries().iter();

    entries.map(|entry| entry.access.owner()).collect()
}

#[test]
fn new_owner_reaches_the_copies_of_other_nodes() {
    let mut cluster = deployed();
    let [mut here, mut there] = [BindCopies::default(), BindCopies::default()];
    let (_, earlier) = mount(&cluster, &mut there, ROOT);

    let (seed, copy) = mount(&cluster, &mut here, ROOT);
    let mut found = seed.entries().to_vec();
    found[1].access = FileAccess::new(WEB, found[1].access.mode);
    assert!(!copy.has_writes(&found));

    here.note_owners(&cluster.state, &copy.volume.engine_name, &found);
    here.forget(&copy.volume.engine_name);
    assert_eq!(owners(&mount(&cluster, &mut here, ROOT).0), [ROOT, WEB]);

    for ((deployment, bind), finding) in here.owners.findings(&cluster.state) {
        cluster.must(Command::VolumeCopies(CopyStep::Report {
            node: "n1".into(),
            event: finding.event(&cluster.state, &bind).unwrap(),
            deployment,
        }));
    }
    here.owners.prune(&cluster.state);
    assert_eq!(here.owners.findings(&cluster.state), []);

    let (seed, _) = mount(&cluster, &mut there, ROOT);
    assert_eq!(owners(&seed), [ROOT, WEB]);
    assert_eq!(
        earlier.lacking_owners(&seed),
        FileOwners::from([("users".to_owned(), WEB)])
    );
}

#[test]
fn root_shares_a_copy_with_another_user_in_any_order() {
    let cluster = deployed();

    for (users, is_shared) in [
        ([ROOT, WEB], true),
        ([WEB, ROOT], true),
        ([WEB, WEB], true),
        ([WEB, (101, 101)], false),
    ] {
        let mut record = BindCopies::default();
        let [(_, first), (seed, second)] = users.map(|user| mount(&cluster, &mut record, user));

        assert_eq!(first.volume == second.volume, is_shared, "{users:?}");
        assert_eq!(second.lacking_owners(&seed).is_empty(), users[0] != ROOT);
    }
}
