//! Builders of small, valid states, specs and logs for tests of the core.

use std::collections::BTreeMap;
use std::sync::Arc;

use jaco_core::access::Author;
use jaco_core::cluster::addresses::Pool;
use jaco_core::cluster::command::{ClusterInit, NewNode, Observed, Step};
use jaco_core::cluster::deployment::{Observation, Phase, Replica, ReplicaState};
use jaco_core::cluster::mesh_pool::MeshPool;
use jaco_core::cluster::node::{Engine, Isolation, MeshBackend, MeshEnd, NodeReport};
use jaco_core::cluster::way_back::{RollbackOrder, RollbackScope};
use jaco_core::cluster::{Applied, ClusterState, Command, Proposal, invariants};
use jaco_core::error::Error;
use jaco_core::id::{ClusterId, DeploymentName, MeshKey, NodeName, ServiceName, SpecHash};
use jaco_core::log::{self, LogFollower, decide};
use jaco_core::manifest::Bundle;
use jaco_core::manifest::spec::{
    ContainerSpec, DeploymentSpec, Mount, MountSource, NetworkAttachment, NetworkSpec, Resources,
    ServiceSpec,
};
use jaco_core::manifest::volume_policy::VolumePolicy;
use jaco_core::node::containers::replacement;
use jaco_core::scheduler::{self, Planner, plan};
use jaco_core::time::Timestamp;

/// A cluster state that tests change with commands, as the raft log would.
#[derive(Clone, Debug)]
pub struct Cluster {
    pub state: ClusterState,
    /// The timestamp of the next entry.
    pub now: Timestamp,
    planner: Planner,
}

impl Cluster {
    /// Creates a cluster of nodes `n1`, `n2`, …, all of which have reported.
    pub fn of(nodes: usize) -> Self {
        let mut cluster = Self::empty();
        for number in 2..=nodes {
            cluster.join(&format!("n{number}"));
        }
        for number in 1..=nodes {
            cluster.report(&format!("n{number}"), capacity());
        }
        cluster
    }

    /// Creates a cluster with the single node `n1`, which has not reported yet.
    pub fn empty() -> Self {
        let state = ClusterState::default();
        let mut cluster = Self {
            state,
            now: Timestamp(1_000_000),
            planner: Planner::default(),
        };
        cluster.must(init());
        cluster
    }

    /// Applies a command and returns its outcome.
    pub fn apply(&mut self, command: Command) -> Applied {
        self.propose(&Proposal::trusted(&self.state, self.now, command))
    }

    /// Decides a proposal and returns its outcome.
    pub fn propose(&mut self, proposal: &Proposal) -> Applied {
        let mut state = Arc::new(std::mem::take(&mut self.state));
        let applied = commit(&mut state, proposal);
        self.state = Arc::unwrap_or_clone(state);
        applied
    }

    /// Applies a command that must succeed.
    ///
    /// # Panics
    ///
    /// Panics if the command is rejected.
    pub fn must(&mut self, command: Command) {
        if let Err(error) = self.apply(command) {
            panic!("rejected: {error}");
        }
    }

    /// Adds a node to the cluster.
    pub fn join(&mut self, name: &str) {
        let hash = format!("join-{name}");
        let ttl = std::time::Duration::from_secs(60);
        self.must(Command::JoinTokenIssue {
            hash: hash.clone(),
            node: None,
            sans: vec![],
            ttl,
        });
        self.must(Command::NodeJoin {
            token_hash: hash,
            node: new_node(name),
        });
    }

    /// Applies a node's report of its capacity.
    pub fn report(&mut self, name: &str, capacity: Resources) {
        self.must(Command::NodeReport {
            node: NodeName::new(name),
            report: Box::new(node_report(name, capacity)),
        });
        self.must(Command::Swept {
            node: NodeName::new(name),
            index: self.state.index,
        });
    }

    /// Applies a deployment spec.
    pub fn deploy(&mut self, spec: DeploymentSpec) -> Applied {
        self.apply(Command::apply(bundle(), spec))
    }

    /// Plans once and applies the steps. Returns true if there were any.
    pub fn schedule(&mut self) -> bool {
        let planned = self.planner.plan(&self.state, self.now);
        let fresh = plan(&self.state, self.now);
        assert_eq!(
            planned, fresh,
            "the planner's cache must not change the plan"
        );
        let steps = scheduler::decide(&mut self.planner, &self.state, self.now);
        let any = !steps.is_empty();
        if any {
            self.execute(steps);
        }
        any
    }

    /// Commits steps that were planned on the current state.
    pub fn execute(&mut self, steps: Vec<Step>) {
        let after = self.state.index;
        self.must(Command::Schedule { after, steps });
    }

    /// Simulates nodes that reach the desired state immediately and without failures.
    pub fn obey(&mut self) {
        let nodes: Vec<NodeName> = self.state.nodes.keys().cloned().collect();
        for node in nodes {
            let index = self.state.index;
            let name = node.clone();
            self.must(Command::Published {
                node: name,
                index,
                in_use: Default::default(),
            });
            self.must(Command::Swept { node, index });
        }
        let mut by_node: BTreeMap<NodeName, Vec<Observed>> = BTreeMap::new();
        for replica in self.state.replicas() {
            let state = match replica.phase {
                Phase::Active | Phase::Draining { .. } => ReplicaState::Running,
                Phase::Stopping => ReplicaState::Stopped,
            };
            let mut seen = seen(replica, state);
            let deployment = &self.state.deployments[&replica.deployment];
            seen.observation.replacement = replacement::fetched(deployment, replica);
            by_node.entry(replica.node.clone()).or_default().push(seen);
        }
        for (node, observations) in by_node {
            self.must(Command::Observe { node, observations });
        }
    }

    /// Plans and simulates the nodes until the cluster has converged, and returns the number of
    /// rounds.
    ///
    /// # Panics
    ///
    /// Panics if it does not converge within 1,000 rounds.
    pub fn settle(&mut self) -> usize {
        for round in 0..1_000 {
            if !self.schedule() {
                let Some(due) = self.planner.due(self.now) else {
                    return round;
                };
                self.now = due;
            }
            self.obey();
        }
        panic!("the cluster does not converge");
    }
}

/// Builds an observation of a replica.
pub fn seen(replica: &Replica, state: ReplicaState) -> Observed {
    Observed {
        deployment: replica.deployment.clone(),
        replica: replica.id.clone(),
        observation: Observation {
            generation: replica.generation,
            state,
            container_id: Some(format!("c-{}-{}", replica.id, replica.generation)),
            ..Observation::default()
        },
        last_lines: Vec::new(),
        is_crash: false,
    }
}

/// Builds the record of a joining node.
pub fn new_node(name: &str) -> NewNode {
    NewNode {
        key_hash: format!("key-{name}"),
        name: NodeName::new(name),
        api_address: format!("{name}:7000"),
        cluster_address: format!("{name}:7001"),
        serial: format!("serial-{name}"),
    }
}

/// Builds the report of a healthy node.
pub fn node_report(name: &str, capacity: Resources) -> NodeReport {
    let engine = Engine {
        version: "20.10".to_owned(),
        api_version: "1.41".to_owned(),
        arch: "amd64".to_owned(),
        capacity,
    };
    NodeReport {
        key_hash: String::new(),
        keys: Default::default(),
        workloads: Default::default(),
        addresses: Default::default(),
        metrics_port: Some(9_100),
        closed: BTreeMap::new(),
        is_web_ipv4_only: false,
        host: BTreeMap::new(),
        failed_upgrade: None,
        is_disk_full: false,
        engine: Some(engine),
        labels: BTreeMap::from([("name".to_owned(), name.to_owned())]),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        mesh: Some(mesh_end(name)),
        isolation: Isolation::Verified,
    }
}

/// Returns the default capacity: two cores and 4 GiB.
pub fn capacity() -> Resources {
    Resources {
        cpu_millis: 2_000,
        memory_bytes: 4 << 30,
    }
}

/// Builds a bundle with empty manifests.
pub fn bundle() -> Bundle {
    serde_json::from_value(serde_json::json!({
        "jaco": "", "compose": "{}", "inactive": [], "files": {}, "variables": {}, "contents": {},
    }))
    .expect("an empty bundle")
}

/// Builds a deployment of these services on its default network.
pub fn deployment(
    name: &str,
    services: impl IntoIterator<Item = (&'static str, ServiceSpec)>,
) -> DeploymentSpec {
    let services: BTreeMap<ServiceName, ServiceSpec> = services
        .into_iter()
        .map(|(name, service)| (ServiceName::new(name), service))
        .collect();
    let used = services
        .values()
        .flat_map(|service| service.networks.keys().cloned());
    DeploymentSpec {
        policies: BTreeMap::new(),
        default_policy: VolumePolicy::default(),
        name: DeploymentName::new(name),
        acme: true,
        acme_email: None,
        routes: Vec::new(),
        networks: used
            .map(|network| (network, NetworkSpec::default()))
            .collect(),
        services,
        volumes: BTreeMap::new(),
        contents: BTreeMap::new(),
        previews: None,
    }
}

/// Builds a spread service on the default network.
pub fn service(replicas: u32, hash: &str) -> ServiceSpec {
    ServiceSpec {
        replicas,
        container: ContainerSpec {
            image: format!("image:{hash}"),
            ..ContainerSpec::default()
        },
        networks: BTreeMap::from([("_default".into(), NetworkAttachment::default())]),
        spec_hash: SpecHash::new(hash),
        ..ServiceSpec::default()
    }
}

/// Builds a mount of the volume `data` at `/data`, which pins a replica to its node.
pub fn data_mount() -> Mount {
    Mount {
        target: "/data".to_owned(),
        source: MountSource::Volume {
            key: "data".to_owned(),
            nocopy: false,
            subpath: None,
        },
        read_only: false,
    }
}

/// Builds a mesh endpoint with a key derived from the node's name.
fn mesh_end(name: &str) -> MeshEnd {
    let mut key = [0; 32];
    for (byte, letter) in key.iter_mut().zip(name.bytes()) {
        *byte = letter;
    }
    MeshEnd {
        public_key: MeshKey(key),
        port: 51820,
        backend: MeshBackend::Userspace,
    }
}

/// Returns the sorted images of the replicas that serve, of one service or of all.
pub fn serving_images(state: &ClusterState, service: Option<&str>) -> Vec<String> {
    let mut images: Vec<String> = state
        .replicas()
        .filter(|replica| replica.is_serving())
        .filter(|replica| service.is_none_or(|name| replica.service.as_str() == name))
        .filter_map(|replica| state.deployments[&replica.deployment].service_of(replica))
        .map(|service| service.container.image.clone())
        .collect();

    images.sort();
    images
}

/// Decides a proposal, and takes its effect through the log as a member would.
///
/// # Panics
///
/// Panics if the member's state then differs from the leader's, or newly breaks an invariant.
pub fn commit(state: &mut Arc<ClusterState>, proposal: &Proposal) -> Applied {
    let mut decided = ClusterState::clone(state);
    let applied = decide(&mut decided, proposal);
    assert!(
        applied.is_ok() || decided == **state,
        "the refused {proposal:?} has changed the state"
    );

    let mut follower = LogFollower::new(Arc::clone(state));
    for entry in log::entries(state, &decided, proposal.at) {
        follower
            .apply(entry)
            .expect("the leader's rows are readable");
    }
    assert!(
        **follower.state() == decided,
        "the log lost a change of {proposal:?}"
    );

    // A test may have built an impossible state by hand.
    let broken = invariants::check(&decided);
    assert!(
        broken.is_empty() || !invariants::check(state).is_empty(),
        "{broken:?} after {proposal:?}"
    );

    *state = Arc::clone(follower.state());
    applied
}

/// Decides an author's command on a copy of the state.
///
/// # Errors
///
/// The reason why the command is refused.
pub fn try_command(state: &ClusterState, author: &Author, command: &Command) -> Result<(), Error> {
    let proposal = Proposal {
        at: state.clock,
        author: author.clone(),
        command: command.clone(),
    };

    decide(&mut state.clone(), &proposal).map(drop)
}

/// Returns the command that creates a cluster with the node `n1`.
pub fn init() -> Command {
    let pool = Pool::parse("10.244.0.0/16").expect("a valid pool");
    let init = ClusterInit {
        id: ClusterId::new("cluster"),
        name: "test".to_owned(),
        ca_cert: String::new(),
        ca_key_sealed: String::new(),
        ipam_pool: pool,
        mesh_pool: MeshPool::parse("10.240.0.0/16").expect("a valid pool"),
        node: new_node("n1"),
        token_hash: "bootstrap".to_owned(),
    };
    Command::ClusterInit(Box::new(init))
}

/// Returns the command of `jaco rollback`, with an optional `--to`.
pub fn revert(deployment: DeploymentName, to: Option<u64>) -> Command {
    Command::go_back(RollbackOrder::new(deployment, RollbackScope::Revision, to))
}
