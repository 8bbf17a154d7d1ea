//! Retention of blobs, which are stored separately from the revisions that refer to them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jaco_core::cluster::blobs::{StoredContent, is_safe, may_upload, named_by, plan};
use jaco_core::id::DeploymentName;
use jaco_core::manifest::spec::Content;
use jaco_core::time::Timestamp;
use jaco_testkit::builders::{Cluster, deployment, service};
use proptest::prelude::*;

/// Returns a reference to a blob that is stored separately.
fn apart(size: usize) -> Content {
    let mut content = Content::of(vec![0; size]);
    content.take();
    content
}

fn cluster(revisions: &[BTreeSet<u8>]) -> Cluster {
    let mut cluster = Cluster::of(1);
    for (number, names) in revisions.iter().enumerate() {
        let hash = format!("{number:064}");
        let mut spec = deployment("shop", [("web", service(0, &hash))]);
        let contents = names.iter().map(|name| (name.to_string(), apart(1)));
        spec.contents = contents.collect();
        cluster.deploy(spec).unwrap();
    }
    cluster
}

#[test]
fn each_identity_keeps_a_share_of_the_upload_space() {
    let state = Cluster::of(1).state;
    let (size, since) = (16 << 20, state.clock);
    let mut held = BTreeMap::new();
    let accepted = ["a", "b", "c"].map(|identity| {
        let mut sent = BTreeSet::new();
        for hash in (0..30).map(|number| format!("{identity}{number}")) {
            if may_upload(&state, &held, &sent, &hash, size) {
                held.insert(hash.clone(), StoredContent { size, since });
                sent.insert(hash);
            }
        }
        sent.len()
    });
    assert_eq!(accepted, [24, 24, 2]);
}

proptest! {
    #[test]
    fn referenced_blobs_are_kept_and_plan_converges(
        revisions in prop::collection::vec(prop::collection::btree_set(0..20u8, 0..5), 1..15),
        held in prop::collection::btree_map(0..30u8, (0..200_000_000u64, 0..10_000u64), 0..20),
    ) {
        let state = cluster(&revisions).state;
        let now = Timestamp(10_000_000);
        let held = held.into_iter().map(|(name, (size, age))| {
            let since = now - Duration::from_secs(age);
            (name.to_string(), StoredContent { size, since })
        });
        let mut held: BTreeMap<String, StoredContent> = held.collect();
        let named = named_by(&state, &DeploymentName::new("shop"));
        let first = plan(&state, &held, now);
        prop_assert!(first.drop.iter().all(|hash| !named.contains(hash)));
        for hash in &first.drop {
            held.remove(hash);
        }
        for hash in first.fetch {
            held.insert(hash, StoredContent { size: 1, since: now });
        }
        prop_assert!(named.iter().all(|hash| held.contains_key(hash)));
        prop_assert_eq!(plan(&state, &held, now), Default::default());
    }

    #[test]
    fn safe_blob_survives_any_minority_failure(
        voters in prop::collection::btree_set(1..8u64, 1..7),
        having in prop::collection::btree_set(1..10u64, 0..9),
        lost in prop::collection::btree_set(1..8u64, 0..7),
    ) {
        let left: BTreeSet<u64> = voters.difference(&lost).copied().collect();
        if is_safe(&voters, &having) && left.len() > voters.len() / 2 {
            prop_assert!(left.intersection(&having).next().is_some());
        }
    }
}

#[test]
fn unreferenced_blob_is_kept_for_an_hour() {
    let since = Timestamp(0);
    let held = [("blob".to_owned(), StoredContent { size: 1, since })].into();
    let dropped = |millis| {
        plan(&Default::default(), &held, Timestamp(millis))
            .drop
            .len()
    };

    assert_eq!([dropped(3_599_999), dropped(3_600_000)], [0, 1]);
}

#[test]
fn deployment_refers_to_the_blobs_of_all_its_revisions() {
    let state = cluster(&[[1].into(), [2].into()]).state;

    let named = named_by(&state, &DeploymentName::new("shop"));

    assert_eq!(Vec::from_iter(named), ["1", "2"]);
    assert!(named_by(&state, &DeploymentName::new("other")).is_empty());
}
