//! Tests of the services, with three members in one process connected through fake ports.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use futures::FutureExt;
use jaco_core::access::Caller;
use jaco_core::cluster::backup::BackupMeta;
use jaco_core::cluster::backup::destination::Destination;
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::hash::{hex, sha256_hex};
use jaco_core::id::{self, ClusterId, DeploymentName};
use jaco_core::images::layers::PushScope;
use jaco_core::images::push::{MIN_KEPT_BYTES, Part};
use jaco_core::manifest::spec::FileKind;
use jaco_core::members::keys::CA_KEY;
use jaco_core::members::view::keys::rotations;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::control_plane::Parts;
use jaco_core::ports::node_api::Dial;
use jaco_core::ports::volume_copies::RepositoryFiles;
use jaco_core::ports::{Consensus, NodeError, NodeStorage, Sealer};
use jaco_testkit::builders::Cluster;
use jaco_testkit::fakes::{
    FakeBlobStore, FakeClock, FakeConsensus, FakeDisk, FakeIds, FakeKeyring, FakePki,
};
use parking_lot::Mutex;
use tempfile::TempDir;

use super::backups::BackupService;
use super::blobs::{BlobError, BlobService};
use super::keys::{KeyError, KeyService, StoredKeys};
use super::local_node::LocalStorage;
use super::uploads::Uploads;
use crate::config::{self, HostEnvironment};
use crate::identity::{self, Identity, StateKeys};
use crate::member::LocalMember;
use crate::ports::{BackupError, BackupMedia, HostFileSystem, TokioExecutor};
use crate::removal::until_dropped;

const FIRST_KEY: [u8; 32] = [7; 32];
const SECRET: &[u8] = b"battery-staple";
const DAY: Duration = Duration::from_secs(86_400);

struct TestNode {
    address: String,
    store: Arc<FakeBlobStore>,
    disk: Arc<FakeDisk>,
    pki: Arc<FakePki>,
    blobs: Arc<BlobService>,
    keys: Arc<KeyService>,
    _directory: TempDir,
}

struct Members {
    clock: Arc<FakeClock>,
    consensus: Arc<FakeConsensus>,
    reachable: Arc<Mutex<BTreeMap<String, Arc<dyn NodeStorage>>>>,
    nodes: Vec<TestNode>,
}

impl Members {
    async fn new() -> Self {
        let Cluster { mut state, now, .. } = Cluster::of(3);
        let cluster = state.cluster.as_mut().unwrap();
        cluster.ca_cert = "ca\n".to_owned();
        cluster.ca_key_sealed = hex(&FakeKeyring::new(FIRST_KEY).seal(CA_KEY, b"ca key"));
        let clock = Arc::new(FakeClock::at(now));
        let consensus = Arc::new(FakeConsensus::leading(state, clock.clone()));
        consensus
            .change_members([1, 2, 3].into(), [].into())
            .await
            .unwrap();
        let mut members = Self {
            clock,
            consensus,
            reachable: Arc::default(),
            nodes: Vec::new(),
        };
        for number in 1..=3 {
            members.nodes.push(members.start(number));
        }
        members
    }

    fn start(&self, number: u64) -> TestNode {
        let state = self.state();
        let directory = TempDir::new().unwrap();
        let node = state.member(number).unwrap();
        let environment = HostEnvironment {
            data_dir: Some(directory.path().join("data")),
            state_key: Some(directory.path().join("state.key")),
            hostname: node.name.to_string(),
            ..HostEnvironment::default()
        };
        let config = Arc::new(config::parse("", &environment).unwrap());
        let sealer = Arc::new(FakeKeyring::new(FIRST_KEY));
        identity::prepare(&HostFileSystem, &config).unwrap();
        identity::mesh_key(&HostFileSystem, &config, &*sealer, || [1; 32]).unwrap();
        let identity = Identity {
            cluster_id: "cluster".to_owned(),
            member: number,
            hostname: node.name.to_string(),
            chain: "leaf\nca\n".to_owned(),
            key: "node key".to_owned().into(),
            ca_cert: "ca\n".to_owned(),
            address: None,
        };
        let member = LocalMember {
            name: node.name.clone(),
            joined: ClusterId::new("cluster"),
            consensus: self.consensus.clone(),
            clock: self.clock.clone(),
            executor: Arc::new(TokioExecutor),
            files: Arc::new(HostFileSystem),
        };
        let reachable = Arc::clone(&self.reachable);
        let dial: Dial<dyn NodeStorage> =
            Arc::new(move |to| reachable.lock().get(to).cloned().ok_or(NodeError::Timeout));
        let store = Arc::new(FakeBlobStore::default());
        let disk = Arc::new(FakeDisk::default());
        let pki = Arc::new(FakePki::default());
        let blobs = Arc::new(BlobService::new(
            member.clone(),
            store.clone(),
            disk.clone(),
            dial.clone(),
        ));
        let keys = Arc::new(KeyService {
            config,
            member,
            sealer,
            pki: pki.clone(),
            ids: Arc::new(FakeIds::seeded(number)),
            dial,
            log: self.consensus.clone(),
            blobs: store.clone(),
            container_logs: Arc::new(FakeBlobStore::default()),
            uploads: Uploads::new(
                disk.clone(),
                self.clock.clone(),
                Arc::new(FakeBlobStore::default()),
            ),
            stored: StoredKeys::new(identity, StateKeys::new(vec![FIRST_KEY])).into(),
        });
        let served = LocalStorage {
            blobs: blobs.clone(),
            keys: keys.clone(),
        };
        let address = node.cluster_address.clone();
        self.reachable
            .lock()
            .insert(address.clone(), Arc::new(served));
        TestNode {
            address,
            store,
            disk,
            pki,
            blobs,
            keys,
            _directory: directory,
        }
    }

    fn state(&self) -> Arc<ClusterState> {
        self.consensus.snapshot()
    }

    fn disconnect(&self, index: usize) {
        self.reachable.lock().remove(&self.nodes[index].address);
    }

    async fn commit(&self, command: Command) {
        let operator = Caller::local(id::NodeName::new("n1"), 0, "root".to_owned());
        self.consensus
            .write(&operator.author, command)
            .await
            .unwrap()
            .unwrap();
    }

    /// Stores a secret through the first node, and returns its hash.
    async fn set_secret(&self) -> Result<String, Error> {
        let by = id::Identity::new("alice");
        let hash = self.nodes[0]
            .blobs
            .store_one(&self.state(), &by, SECRET.to_vec())
            .await?;
        self.commit(Command::FileSet {
            kind: FileKind::Secret,
            name: "key".to_owned(),
            hash: hash.clone(),
            size: SECRET.len() as u64,
        })
        .await;
        Ok(hash)
    }

    fn holders(&self, hash: &str) -> Vec<bool> {
        self.nodes
            .iter()
            .map(|node| node.store.blobs.lock().contains_key(hash))
            .collect()
    }

    /// Runs the key loop and the heartbeat of every node for several rounds. Returns the errors.
    async fn reconcile_keys(&self) -> Vec<KeyError> {
        let mut errors = Vec::new();
        for TestNode { keys, .. } in self.nodes.iter().cycle().take(24) {
            errors.extend(keys.reconcile(&self.state()).await.err());
            let node = keys.member.name.clone();
            let mut report = Box::new(self.state().nodes[&node].report.clone().unwrap());
            report.keys = keys.held();
            keys.member
                .write(Command::NodeReport { node, report })
                .await;
        }
        errors
    }
}

#[tokio::test]
async fn blob_reaches_majority_and_others_catch_up() {
    let members = Members::new().await;
    members.disconnect(1);
    let hash = members.set_secret().await.unwrap();
    assert_eq!(members.holders(&hash), [true, false, true]);
    members.disconnect(0);
    members.nodes[1].blobs.sync(&members.state()).await.unwrap();
    assert_eq!(members.holders(&hash), [true; 3]);
}

#[tokio::test]
async fn blob_is_rejected_without_a_majority_or_disk_space() {
    let members = Members::new().await;
    members.disconnect(1);
    members.disconnect(2);
    assert_eq!(
        members.set_secret().await.unwrap_err().code,
        ErrorCode::QuorumLost
    );
    members.nodes[0].disk.fill();
    assert_eq!(
        members.set_secret().await.unwrap_err().code,
        ErrorCode::StorageFailed
    );
}

#[tokio::test]
async fn damaged_blob_is_fetched_from_another_member() {
    let members = Members::new().await;
    members.disconnect(1);
    let hash = members.set_secret().await.unwrap();
    let damaged = &members.nodes[0];
    let late = &members.nodes[1];
    damaged
        .store
        .blobs
        .lock()
        .insert(hash.clone(), b"other".to_vec());
    let fetched = late
        .blobs
        .fetch([hash.clone()], Some(&damaged.address))
        .await;
    assert!(matches!(fetched, Err(BlobError::WrongHash { .. })));
    late.blobs.sync(&members.state()).await.unwrap();
    assert_eq!(*late.store.blobs.lock(), [(hash, SECRET.to_vec())].into());
}

#[tokio::test]
async fn upload_belongs_to_its_sender_and_expires_unused() {
    let members = Members::new().await;
    let used = members.set_secret().await.unwrap();
    let blobs = &members.nodes[0].blobs;
    let state = members.state();
    let [alice, bob] = ["alice", "bob"].map(id::Identity::new);
    let unused = blobs.send(&alice, b"unused".to_vec()).await.unwrap();
    let shop = DeploymentName::new("shop");
    for (caller, count) in [(alice, 0), (bob, 1)] {
        let missing = blobs.missing(&state, &caller, &shop, [unused.clone()].into());
        assert_eq!(missing.await.unwrap().len(), count);
    }
    members.clock.advance(DAY);
    blobs.sync(&state).await.unwrap();
    assert!(members.holders(&used)[0] && !members.holders(&unused)[0]);
}

#[tokio::test]
async fn state_key_rotation_leaves_only_the_new_key() {
    let members = Members::new().await;
    members
        .commit(Command::RotateKeys {
            ca: false,
            state_key: true,
        })
        .await;
    assert!(members.reconcile_keys().await.is_empty());
    let state = members.state();
    let new = members.nodes[0].keys.newest();
    assert!(new != FIRST_KEY && rotations(&state).is_empty());
    let after_restart = FakeKeyring::new(new);
    for TestNode { keys, store, .. } in &members.nodes {
        assert_eq!(
            *identity::load_state_keys(&HostFileSystem, &keys.config, 0).unwrap(),
            [new]
        );
        assert_eq!(
            *identity::load(&HostFileSystem, &keys.config, &after_restart)
                .unwrap()
                .key,
            "node key"
        );
        let mesh_key =
            identity::mesh_key(&HostFileSystem, &keys.config, &after_restart, || [2; 32]);
        assert_eq!(*mesh_key.unwrap(), [1; 32]);
        assert_eq!(
            keys.ca_key(state.cluster.as_ref().unwrap())
                .unwrap()
                .as_bytes(),
            b"ca key"
        );
        assert_eq!(store.reseals.load(Ordering::Relaxed), 1);
    }
}

#[tokio::test]
async fn new_state_key_is_not_used_until_members_have_it() {
    let members = Members::new().await;
    members.disconnect(0);
    members
        .commit(Command::RotateKeys {
            ca: false,
            state_key: true,
        })
        .await;
    assert!(matches!(
        members.reconcile_keys().await[..],
        [KeyError::Fetch(_), ..]
    ));
    assert!(
        members
            .nodes
            .iter()
            .all(|node| node.keys.newest() == FIRST_KEY)
    );
}

#[tokio::test]
async fn ca_rotation_renews_every_node_and_drops_the_old_ca() {
    let members = Members::new().await;
    members
        .commit(Command::RotateKeys {
            ca: true,
            state_key: false,
        })
        .await;
    assert!(members.reconcile_keys().await.is_empty());
    let ca = members.state().cluster.as_ref().unwrap().ca_cert.clone();
    assert_ne!(ca, "ca\n");
    for TestNode { keys, pki, .. } in &members.nodes {
        let stored = identity::load(&HostFileSystem, &keys.config, &*keys.sealer).unwrap();
        assert!(
            stored
                .chain
                .starts_with(&format!("{} by {ca}", stored.hostname))
        );
        assert_eq!(*pki.installed.lock(), (ca.clone(), stored.chain));
    }
}

#[tokio::test]
async fn rejoined_node_ignores_its_earlier_removal() {
    let members = Members::new().await;
    let member = &members.nodes[2].keys.member;
    let mut earlier = Box::pin(until_dropped(member, 3));
    let mut rejoined = Box::pin(until_dropped(member, 4));
    assert!(earlier.as_mut().now_or_never().is_none());
    assert!(rejoined.as_mut().now_or_never().is_none());

    members
        .commit(Command::NodeRemove {
            node: member.name.clone(),
            force: true,
            is_compromised: false,
        })
        .await;
    assert!(earlier.await.member(3).is_some());
    assert!(rejoined.now_or_never().is_none());
}

#[tokio::test]
async fn removed_node_writes_no_keys() {
    let members = Members::new().await;
    let removed = &members.nodes[2].keys;
    removed.leave().unwrap();
    members
        .commit(Command::RotateKeys {
            ca: true,
            state_key: true,
        })
        .await;
    assert!(matches!(
        members.reconcile_keys().await[..],
        [KeyError::Removed, ..]
    ));
    assert!(
        !removed.config.state_key.exists() && !identity::exists(&HostFileSystem, &removed.config)
    );
}

#[tokio::test]
async fn export_fails_with_a_lost_blob() {
    let members = Members::new().await;
    members.set_secret().await.unwrap();
    for node in &members.nodes {
        node.store.blobs.lock().clear();
    }

    let node = &members.nodes[0];
    let service = BackupService {
        member: node.keys.member.clone(),
        blobs: node.blobs.clone(),
        media: Arc::new(NoMedia),
    };
    let lost = service.archive(members.state()).await.err().unwrap();
    assert_eq!(lost.code, ErrorCode::StorageFailed);
}

struct NoMedia;

impl BackupMedia for NoMedia {
    fn repositories(&self, _: &Destination) -> Result<Arc<dyn RepositoryFiles>, BackupError> {
        unreachable!()
    }

    fn write(&self, _: &BackupMeta, _: &ClusterState) -> Result<Box<dyn Archive>, Error> {
        unreachable!()
    }
}

struct OnePart(Option<Part>);

#[async_trait]
impl Parts for OnePart {
    async fn next(&mut self) -> Option<Result<Part, String>> {
        self.0.take().map(Ok)
    }
}

#[tokio::test]
async fn deployment_can_name_only_the_parts_that_it_has_sent() {
    let members = Members::new().await;
    let uploads = &members.nodes[0].keys.uploads;
    let scope = |name: &str| PushScope::Deployment(name.into());
    let push = |name, part| uploads.assemble(scope(name), Box::new(OnePart(Some(part))));
    let layer = vec![1; MIN_KEPT_BYTES];
    let named = Part::Kept(sha256_hex(&layer));
    push("shop", Part::Sent(layer.clone())).next().await;

    assert!(uploads.held_for(&scope("blog")).await.is_empty());
    assert!(push("blog", named.clone()).next().await.unwrap().is_err());

    assert_eq!(uploads.held_for(&scope("shop")).await.len(), 1);
    assert_eq!(push("shop", named).next().await, Some(Ok(layer)));
}

#[tokio::test]
async fn image_parts_are_reused_and_pruned_only_between_pushes() {
    let members = Members::new().await;
    let uploads = &members.nodes[0].keys.uploads;
    let push = |part| uploads.assemble(PushScope::All, Box::new(OnePart(Some(part))));
    let layer = vec![1; MIN_KEPT_BYTES];
    let hash = sha256_hex(&layer);
    assert_eq!(
        push(Part::Sent(layer.clone())).next().await,
        Some(Ok(layer.clone()))
    );
    let mut resumed = push(Part::Kept(hash.clone()));
    members.nodes[0].disk.fill();
    uploads.prune().await;
    assert_eq!(resumed.next().await, Some(Ok(layer)));
    drop(resumed);
    uploads.prune().await;
    assert!(push(Part::Kept(hash)).next().await.unwrap().is_err());
}
