//! Digest pinning: a service runs the same image on all nodes until a new lookup is requested.

use std::collections::{BTreeMap, BTreeSet};

use jaco_core::cluster::ClusterState;
use jaco_core::id::{DeploymentName, NodeName, ServiceName};
use jaco_core::images::digests::{DigestLookup, DigestSource, images_to_look_up, missing, pin};
use jaco_core::images::{Digest, LocalImage};
use jaco_core::manifest::spec::{DeploymentSpec, PullPolicy, ServiceSpec};
use jaco_testkit::builders::{Cluster, deployment, revert, service};
use proptest::prelude::*;

use crate::support::texts;

/// For each image: the digest from its registry, if that responds, and the image on each of two
/// nodes.
type World = BTreeMap<String, (Option<u8>, [Option<u8>; 2])>;

fn world() -> impl Strategy<Value = World> {
    let seen = || {
        (
            prop::option::of(0..3u8),
            any::<[bool; 2]>(),
            any::<[u8; 2]>(),
        )
    };
    let images = prop::collection::vec(seen(), 3);
    images.prop_map(|images| {
        let named = images.into_iter().enumerate();
        let had = |has: bool, id: u8| has.then_some(id % 2);
        let image = |(number, (digest, has, ids)): (usize, (_, [bool; 2], [u8; 2]))| {
            let nodes = [had(has[0], ids[0]), had(has[1], ids[1])];
            (format!("image:{number}"), (digest, nodes))
        };
        named.map(image).collect()
    })
}

fn policy() -> impl Strategy<Value = PullPolicy> {
    prop::sample::select(vec![
        PullPolicy::Missing,
        PullPolicy::Missing,
        PullPolicy::Always,
        PullPolicy::Never,
    ])
}

fn answers(
    world: &World,
    asked: &BTreeMap<String, DigestSource>,
) -> BTreeMap<String, DigestLookup> {
    let answer = |(image, whom): (&String, &DigestSource)| {
        let (digest, nodes) = &world[image];
        let digest = digest.filter(|_| *whom == DigestSource::Registry);
        let registry = digest.map(|digest| format!("sha256:{digest}"));
        let local = |id: u8| LocalImage {
            id: format!("sha256:1{id}"),
            tags: vec![image.clone()],
            ..LocalImage::default()
        };
        let nodes = nodes.iter().enumerate();
        let nodes = nodes.filter_map(|(node, id)| {
            let node = NodeName::new(format!("n{node}"));
            Some((node, local((*id)?)))
        });
        let answer = DigestLookup {
            registry: registry.ok_or_else(|| "it is silent".to_owned()),
            nodes: nodes.collect(),
        };
        (image.clone(), answer)
    };
    asked.iter().map(answer).collect()
}

/// Returns the deployment as an apply would commit it.
fn applied(
    state: &ClusterState,
    mut spec: DeploymentSpec,
    pull: bool,
    world: &World,
) -> (DeploymentSpec, Vec<String>) {
    let old = state.deployments.get(&spec.name).map(AsRef::as_ref);
    let asked = images_to_look_up(old, &spec, pull);
    let notices = pin(old, &mut spec, pull, &answers(world, &asked));
    (spec, texts(&notices))
}

fn spec(services: &[(usize, PullPolicy)]) -> DeploymentSpec {
    let services = services.iter().zip(["a", "b", "c", "d"]);
    let services = services.map(|((image, policy), name)| {
        let mut service = service(1, &image.to_string());
        service.pull_policy = *policy;
        (name, service)
    });
    deployment("shop", services)
}

fn hashes(spec: &DeploymentSpec) -> Vec<&str> {
    let services = spec.services.values();
    services.map(|service| service.spec_hash.as_str()).collect()
}

proptest! {
    #[test]
    fn reapply_keeps_digests_without_pull(
        services in prop::collection::vec((0..3usize, policy()), 1..4),
        worlds in prop::collection::vec(world(), 2..5),
    ) {
        let mut cluster = Cluster::of(2);
        let (first, _) = applied(&cluster.state, spec(&services), false, &worlds[0]);
        cluster.deploy(first.clone()).unwrap();
        cluster.settle();
        for world in &worlds[1..] {
            let (again, _) = applied(&cluster.state, spec(&services), false, world);
            for (name, service) in &again.services {
                if service.pull_policy != PullPolicy::Always {
                    prop_assert_eq!(service, &first.services[name]);
                }
            }
            // Applying again produces the same result.
            let twice = applied(&cluster.state, spec(&services), false, world).0;
            prop_assert_eq!(&twice, &again);
            cluster.deploy(again).unwrap();
            cluster.settle();
        }
    }

    #[test]
    fn services_with_one_tag_share_its_digest(
        services in prop::collection::vec((0..3usize, policy()), 1..4),
        before in world(),
        now in world(),
    ) {
        let mut cluster = Cluster::of(2);
        let (first, notices) = applied(&cluster.state, spec(&services), false, &before);
        let by_image = |spec: &DeploymentSpec| {
            let mut found: BTreeMap<String, BTreeSet<Option<Digest>>> = BTreeMap::new();
            for service in spec.services.values() {
                let container = &service.container;
                let digests = found.entry(container.image.clone()).or_default();
                digests.insert(container.digest.clone());
            }
            found
        };
        prop_assert!(by_image(&first).values().all(|digests| digests.len() == 1));
        // Every unpinned image gets a notice.
        let tags = first.services.values().filter(|it| it.container.digest.is_none());
        prop_assert!(notices.len() >= tags.count());
        cluster.deploy(first.clone()).unwrap();
        cluster.settle();

        let (pulled, _) = applied(&cluster.state, spec(&services), true, &now);
        prop_assert!(by_image(&pulled).values().all(|digests| digests.len() == 1));
        for (name, service) in &pulled.services {
            let same = service.container.digest == first.services[name].container.digest;
            let hash = service.spec_hash == first.services[name].spec_hash;
            prop_assert_eq!(same, hash, "the hash follows the digest");
            let asked = services.iter().any(|(image, policy)| {
                *policy != PullPolicy::Never && service.container.image == format!("image:{image}")
            });
            if let (Some(digest), true) = (now[&service.container.image].0, asked) {
                let digest = Digest::Index(format!("sha256:{digest}"));
                prop_assert_eq!(service.container.digest.as_ref(), Some(&digest));
            }
            if service.container.digest.is_none() {
                prop_assert!(first.services[name].container.digest.is_none(), "a pinned digest is \
                    never lost");
            }
        }
    }
}

/// Returns a world whose registry resolves `image:1` to this digest.
fn registry(digest: Option<u8>) -> World {
    BTreeMap::from([("image:1".to_owned(), (digest, [None, None]))])
}

#[test]
fn regression_rollback_restores_the_old_digest() {
    let mut cluster = Cluster::of(1);
    let text = spec(&[(1, PullPolicy::Missing)]);
    let mut deploy = |digest: u8| {
        let (spec, notices) = applied(&cluster.state, text.clone(), true, &registry(Some(digest)));
        assert!(notices.is_empty(), "{notices:?}");
        cluster.deploy(spec.clone()).unwrap();
        cluster.settle();
        spec
    };
    let first = deploy(1);
    let second = deploy(2);
    assert_ne!(hashes(&first), hashes(&second));
    let name = DeploymentName::new("shop");
    cluster.must(revert(name.clone(), None));
    assert_eq!(cluster.state.deployments[&name].spec().as_ref(), &first);
}

#[test]
fn legacy_unpinned_containers_are_not_replaced() {
    let plain = service(1, "1");
    let stored = serde_json::to_value(&plain).unwrap();
    assert!(stored["container"].get("digest").is_none());
    assert_eq!(
        serde_json::from_value::<ServiceSpec>(stored).unwrap(),
        plain
    );

    let mut cluster = Cluster::of(1);
    let text = spec(&[(1, PullPolicy::Missing)]);
    cluster.deploy(text.clone()).unwrap();
    cluster.settle();
    let world = registry(Some(1));
    let (again, notices) = applied(&cluster.state, text.clone(), false, &world);
    assert_eq!(again, text);
    assert!(notices[0].contains("is not pinned"), "{notices:?}");
    let (pulled, notices) = applied(&cluster.state, text.clone(), true, &world);
    assert!(pulled != text && notices.is_empty());
}

#[test]
fn unknown_tag_is_looked_up_again_until_it_runs() {
    let mut cluster = Cluster::of(1);
    let text = spec(&[(1, PullPolicy::Missing)]);
    let (tag, notices) = applied(&cluster.state, text.clone(), false, &registry(None));
    assert_eq!(tag, text);
    assert!(notices[0].contains("it is silent"), "{notices:?}");
    cluster.deploy(tag).unwrap();
    let (pinned, _) = applied(&cluster.state, text.clone(), false, &registry(Some(1)));
    assert_ne!(pinned, text);
}

#[test]
fn image_pushed_after_failure_creates_a_revision() {
    let mut cluster = Cluster::of(1);
    let works = BTreeMap::from([("image:0".to_owned(), (Some(1), [None, None]))]);
    let (works, _) = applied(
        &cluster.state,
        spec(&[(0, PullPolicy::Missing)]),
        false,
        &works,
    );
    cluster.deploy(works).unwrap();
    cluster.settle();
    let text = spec(&[(1, PullPolicy::Missing)]);
    let (missing, _) = applied(&cluster.state, text.clone(), false, &registry(None));
    cluster.deploy(missing.clone()).unwrap();
    cluster.schedule();
    // The containers of the first revision still run.
    let (pushed, _) = applied(&cluster.state, text, false, &registry(Some(1)));
    assert_ne!(hashes(&pushed), hashes(&missing));
}

#[test]
fn image_unknown_to_its_registry_is_missing() {
    let cluster = Cluster::of(1);
    let text = spec(&[(1, PullPolicy::Missing)]);
    let is_missing = |reason: &str, nodes: &[&str]| {
        let local = |node: &&str| (NodeName::new(*node), LocalImage::default());
        let answer = DigestLookup {
            registry: Err(reason.to_owned()),
            nodes: nodes.iter().map(local).collect(),
        };
        let answers = BTreeMap::from([("image:1".to_owned(), answer)]);
        let old = cluster.state.deployments.get(&text.name);
        missing(old.map(AsRef::as_ref), &text, false, &answers).is_some()
    };
    assert!(is_missing("manifest unknown: manifest unknown", &[]));
    assert!(is_missing("invalid reference format", &[]));
    assert!(!is_missing("manifest unknown: manifest unknown", &["n1"]));
    assert!(!is_missing("its registry does not answer within 5 s", &[]));
}

#[test]
fn new_service_inherits_digest_of_the_same_image() {
    let mut cluster = Cluster::of(1);
    let one = spec(&[(1, PullPolicy::Missing)]);
    let (one, _) = applied(&cluster.state, one, false, &registry(Some(1)));
    cluster.deploy(one).unwrap();
    let two = spec(&[(1, PullPolicy::Missing), (1, PullPolicy::Missing)]);
    let (two, _) = applied(&cluster.state, two, false, &registry(Some(2)));
    let digest = |name: &str| &two.services[&ServiceName::new(name)].container.digest;
    assert_eq!(digest("b"), digest("a"));
    assert_eq!(digest("a"), &Some(Digest::Index("sha256:1".to_owned())));
}

/// With the containerd image store, a built or loaded image has a digest too: its own id.
#[test]
fn rebuilt_local_image_replaces_the_pinned_one() {
    let rebuilt = |id: &str| {
        let local = |is_pulled: bool| LocalImage {
            id: if is_pulled { "sha256:config" } else { id }.to_owned(),
            tags: vec!["image:1".to_owned()],
            digests: vec![format!("image@{id}")],
            ..LocalImage::default()
        };
        let answer = |pulled: [bool; 2]| DigestLookup {
            registry: Err("it is silent".to_owned()),
            nodes: ["n1", "n2"]
                .map(NodeName::new)
                .into_iter()
                .zip(pulled.map(local))
                .collect(),
        };
        (answer([false, false]), answer([false, true]))
    };
    let pinned = |old: Option<&DeploymentSpec>, answer: DigestLookup| {
        let mut cluster = Cluster::of(1);
        if let Some(old) = old {
            cluster.deploy(old.clone()).unwrap();
        }
        let mut new = spec(&[(1, PullPolicy::Missing)]);
        let old = cluster.state.deployments.get(&new.name).map(AsRef::as_ref);
        let answers = BTreeMap::from([("image:1".to_owned(), answer)]);
        pin(old, &mut new, true, &answers);
        new
    };
    let digest = |spec: &DeploymentSpec| {
        spec.services[&ServiceName::new("a")]
            .container
            .digest
            .clone()
    };
    let first = pinned(None, rebuilt("sha256:1").0);
    assert_eq!(digest(&first), Some(Digest::Loaded("sha256:1".to_owned())));
    let second = pinned(Some(&first), rebuilt("sha256:2").0);
    assert_eq!(digest(&second), Some(Digest::Loaded("sha256:2".to_owned())));
    // With Docker's classic store, only pulled images have digests.
    let pulled = pinned(None, rebuilt("sha256:1").1);
    assert_eq!(digest(&pulled), Some(Digest::Index("sha256:1".to_owned())));
}

#[test]
fn image_stays_unpinned_if_nodes_disagree() {
    let state = Cluster::of(1).state;
    let text = spec(&[(1, PullPolicy::Never)]);
    let of = |nodes| BTreeMap::from([("image:1".to_owned(), (Some(1), nodes))]);
    let (same, _) = applied(&state, text.clone(), false, &of([Some(1), Some(1)]));
    let digest = &same.services[&ServiceName::new("a")].container.digest;
    assert_eq!(digest, &Some(Digest::Loaded("sha256:11".to_owned())));
    let (tag, notices) = applied(&state, text.clone(), false, &of([Some(0), Some(1)]));
    assert_eq!(tag, text);
    assert!(notices[0].contains("n0 has 10, n1 has 11"), "{notices:?}");
}

#[test]
fn requested_lookup_that_fails_is_an_error() {
    let fails = |policy, pull, nodes: &[&str]| {
        let local = |node: &&str| (NodeName::new(*node), LocalImage::default());
        let answer = DigestLookup {
            registry: Err("403 Forbidden".to_owned()),
            nodes: nodes.iter().map(local).collect(),
        };
        missing(
            None,
            &spec(&[(1, policy)]),
            pull,
            &[("image:1".to_owned(), answer)].into(),
        )
        .is_some()
    };

    assert!(fails(PullPolicy::Missing, true, &[]));
    assert!(fails(PullPolicy::Always, false, &[]));
    assert!(!fails(PullPolicy::Missing, false, &[]));
    assert!(
        !fails(PullPolicy::Missing, true, &["n1"]),
        "it was loaded by hand"
    );
}
