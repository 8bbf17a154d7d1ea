//! The owners that containers set in the copy of a bind last, and tie no service to its node.

use jaco_core::cluster::Command;
use jaco_core::cluster::volume_copies::{CopyEvent, CopyStep};
use jaco_core::manifest::bind_facts::{FileAccess, FileOwners};
use jaco_core::moving::outbound;
use jaco_core::node::containers::bind_copies::{BindCopies, BindCopy, BindPhase};
use jaco_core::node::containers::bind_seed::{BindSeed, seeds};
use jaco_core::node::containers::workloads::Workloads;
use jaco_core::node::containers::{desired, request};
use jaco_core::status::overview;
use jaco_testkit::builders::Cluster;

use crate::support::binds::{deploy, run};
use crate::support::shop::{only, scale};

const ROOT: (u32, u32) = (0, 0);
const WEB: (u32, u32) = (33, 33);
const OTHER: (u32, u32) = (101, 101);

fn deployed() -> Cluster {
    let mut cluster = Cluster::of(3);
    let services = ["a", "b"].map(|name| format!("{name}: {{image: a, volumes: ['./config:/c']}}"));

    deploy(&mut cluster, &[&services[0], &services[1]]).unwrap();
    cluster
}

/// Prepares the copy for a container on the node with `record`, as the daemon does. Returns the
/// owners that an existing copy has to get.
fn mount(
    cluster: &Cluster,
    record: &mut BindCopies,
    (service, user): (&str, (u32, u32)),
) -> (BindSeed, FileOwners) {
    let replica = only(cluster, service);
    let desired = desired(&cluster.state, &replica.node);
    let request = request(&"c".into(), &desired, &replica.id, &Workloads::default()).unwrap();

    let mut seed = seeds(&desired[&replica.id], &request).remove(0);
    seed.open_to(user);
    seed.set_owners(&record.owners.of(&cluster.state, &seed.id()));

    let fresh = BindCopy::new(&seed, &request, cluster.now);
    let mut copy = record
        .get(&fresh.volume.engine_name)
        .unwrap_or(&fresh)
        .clone();
    let lacking = copy.lacking_owners(&seed);

    copy.phase = BindPhase::Unchanged;
    copy.set_owners(&lacking);
    copy.add_user(&replica.id, &seed);
    record.put(&copy);
    (seed, lacking)
}

#[test]
fn new_owner_reaches_the_copies_of_other_nodes() {
    let mut cluster = deployed();
    let [mut here, mut there] = [BindCopies::default(), BindCopies::default()];
    mount(&cluster, &mut there, ("a", ROOT));

    let (seed, _) = mount(&cluster, &mut here, ("a", ROOT));
    let copy = here.all()[0].clone();
    let mut found = seed.entries().to_vec();
    found[1].access = FileAccess::new(WEB, found[1].access.mode);
    assert!(!copy.has_writes(&found));

    here.note_owners(&cluster.state, &copy.volume.engine_name, &found);
    here.forget(&copy.volume.engine_name);
    let (seed, _) = mount(&cluster, &mut here, ("a", ROOT));
    assert_eq!(seed.entries()[1].access.owner(), WEB);

    for ((deployment, bind), finding) in here.owners.findings(&cluster.state) {
        cluster.must(Command::VolumeCopies(CopyStep::Report {
            node: "n1".into(),
            event: CopyEvent::Found {
                volume: bind.clone(),
                finding,
            },
            deployment,
        }));
    }
    here.owners.prune(&cluster.state);
    assert_eq!(here.owners.findings(&cluster.state), []);

    let (_, lacking) = mount(&cluster, &mut there, ("a", ROOT));
    assert_eq!(lacking, FileOwners::from([("users".to_owned(), WEB)]));

    for service in ["a", "b"] {
        run(&mut cluster, scale(service, 0));
    }
    let shop = &cluster.state.deployments["shop"];
    let stopped = overview::report(&cluster.state, &Default::default(), Some(&shop.name), None);
    assert_eq!(
        outbound::owners(&shop.revision().bundle, &stopped.unwrap()),
        FileOwners::from([("config/users".to_owned(), WEB)])
    );
}

#[test]
fn all_users_share_one_copy() {
    let cluster = deployed();

    for (first, second, new_owner) in [
        (("a", ROOT), ("b", WEB), Some(WEB)),
        (("a", WEB), ("b", ROOT), None),
        (("a", WEB), ("b", OTHER), None),
        (("a", WEB), ("a", OTHER), Some(OTHER)),
    ] {
        let mut record = BindCopies::default();
        mount(&cluster, &mut record, first);
        let (_, lacking) = mount(&cluster, &mut record, second);

        assert_eq!(record.all().len(), 1);
        assert_eq!(
            lacking.get("users").copied(),
            new_owner,
            "{first:?} {second:?}"
        );
    }
}
