//! The scheduler for a program that has its own machines and needs no replicated log.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::cluster::addresses::Pool;
use crate::cluster::command::{ClusterInit, NewNode, Observed, Step};
use crate::cluster::deployment::{Observation, ReplicaState};
use crate::cluster::mesh_pool::MeshPool;
use crate::cluster::node::{Engine, Isolation, NodeCondition, NodeReport};
use crate::cluster::update_action::UpdateAction;
use crate::cluster::{Applied, ClusterState, Command, Proposal};
use crate::error::{Error, ErrorCode};
use crate::id::{ClusterId, NodeName, ReplicaId, is_hostname};
use crate::manifest::spec::Resources;
use crate::manifest::{Bundle, parse};
use crate::node::containers::replacement;
use crate::scheduler::{Planner, decide};
use crate::time::Timestamp;

/// The name of the cluster, and of the author of its audit events.
const NAME: &str = "embedded";

/// A cluster's state in memory, with the scheduler that decides from it.
///
/// The program repeats three steps: it calls [`schedule`](Self::schedule), starts and stops
/// containers to match the replicas of [`state`](Self::state), and calls
/// [`report`](Self::report) for each replica.
#[derive(Default)]
pub struct Scheduler {
    state: ClusterState,
    planner: Planner,
    now: Timestamp,
}

impl Scheduler {
    /// Returns the nodes, deployments and replicas.
    pub fn state(&self) -> &ClusterState {
        &self.state
    }

    /// Sets the time, on which rollouts, restarts and scheduled jobs depend.
    pub fn set_time(&mut self, now: Timestamp) {
        self.now = now;
    }

    /// Adds an amd64 node without labels. To describe it further, apply a [`Command::NodeReport`].
    ///
    /// # Errors
    ///
    /// Fails if the name is taken or is not a hostname, or if there are 254 nodes.
    pub fn add_node(&mut self, name: &str, capacity: Resources) -> Result<(), Error> {
        if !is_hostname(name) {
            let message = format!("\"{name}\" is not a hostname, such as node-1");
            return Err(Error::new(ErrorCode::ValidationFailed, message));
        }

        let node = NodeName::new(name);
        self.admit(&node)?;

        let engine = Engine {
            version: "28.0.0".to_owned(),
            api_version: "1.48".to_owned(),
            arch: "amd64".to_owned(),
            capacity,
        };
        let report = Box::new(NodeReport {
            engine: Some(engine),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            isolation: Isolation::Verified,
            ..NodeReport::default()
        });
        self.apply(Command::NodeReport { node, report })?;

        // A node gets replicas only after it has confirmed that it runs no stale container.
        self.regain_node(name)
    }

    /// Marks a node as unreachable. Its replicas are replaced, except those that have data on it.
    ///
    /// # Errors
    ///
    /// Fails if the node does not exist.
    pub fn lose_node(&mut self, name: &str) -> Result<(), Error> {
        self.set_condition(name, NodeCondition::Unreachable)
    }

    /// Marks a lost node as reachable. Remove the containers that it should no longer run first.
    ///
    /// # Errors
    ///
    /// Fails if the node does not exist.
    pub fn regain_node(&mut self, name: &str) -> Result<(), Error> {
        self.set_condition(name, NodeCondition::Reachable)?;

        let node = NodeName::new(name);
        let index = self.state.index;
        self.apply(Command::Swept { node, index }).map(drop)
    }

    /// Creates or updates a deployment from the text of its `jaco.yaml` and its compose file.
    ///
    /// # Errors
    ///
    /// Fails if there is no node, or if the files are invalid, need access to the host, or conflict
    /// with another deployment.
    pub fn deploy(&mut self, jaco: &str, compose: &str) -> Result<(), Error> {
        if self.state.cluster.is_none() {
            let message = "the scheduler has no node: call add_node first";
            return Err(Error::new(ErrorCode::ValidationFailed, message));
        }

        let bundle = Bundle {
            jaco: jaco.to_owned(),
            compose: compose.to_owned(),
            ..Bundle::default()
        };

        let spec = parse(&bundle)?;
        self.apply(Command::apply(bundle, spec)).map(drop)
    }

    /// Plans the next steps, commits them and returns them. Stop routing to a replica once it is
    /// drained, since the next call may stop it.
    ///
    /// # Errors
    ///
    /// Fails if the state rejects the plan, which is a bug.
    pub fn schedule(&mut self) -> Result<Vec<Step>, Error> {
        let steps = decide(&mut self.planner, &self.state, self.now);
        if steps.is_empty() {
            return Ok(steps);
        }

        self.apply(Command::Schedule {
            after: self.state.index,
            steps: steps.clone(),
        })?;

        // The drain barrier waits until each node has published the routes of this plan.
        let index = self.state.index;
        let nodes: Vec<NodeName> = self.state.nodes.keys().cloned().collect();
        for node in nodes {
            let in_use = BTreeSet::new();
            self.apply(Command::Published {
                node,
                index,
                in_use,
            })?;
        }
        Ok(steps)
    }

    /// Records the state of a replica's container, such as `Running`, `Failed` or `Stopped`.
    /// During an update, this also confirms that its node has the new image.
    ///
    /// # Errors
    ///
    /// Fails if the replica does not exist.
    pub fn report(&mut self, id: &ReplicaId, state: ReplicaState) -> Result<(), Error> {
        let replica = self.state.replica(id)?;
        let last = &replica.observed;
        let is_same_container = last.generation == replica.generation;
        let deployment = &self.state.deployments[&replica.deployment];
        let replacement = replacement::fetched(deployment, replica);
        if is_same_container && last.state == state && last.replacement == replacement {
            return Ok(());
        }

        let started_at = last.started_at.filter(|_| is_same_container);
        let since = last
            .since
            .filter(|_| is_same_container && last.state == state);

        // Until a service has a container, the scheduler assumes that its image declares a volume,
        // and stops each old replica before it starts the new one.
        let has_container = !matches!(state, ReplicaState::Pending | ReplicaState::Pulling);
        let container_id = has_container.then(|| format!("{id}.{}", replica.generation));

        let observed = Observed {
            deployment: replica.deployment.clone(),
            replica: id.clone(),
            observation: Observation {
                generation: replica.generation,
                state,
                container_id,
                started_at: started_at.or(Some(self.now)),
                since: since.or(Some(self.now)),
                replacement,
                ..Observation::default()
            },
            last_lines: Vec::new(),
            is_crash: false,
        };

        let node = replica.node.clone();
        let observations = vec![observed];
        self.apply(Command::Observe { node, observations })
            .map(drop)
    }

    /// Returns `None` unless the replica is a canary. Otherwise returns the percentage of clients
    /// that the canaries of its service should get together.
    pub fn canary_share(&self, id: &ReplicaId) -> Option<u8> {
        let replica = self.state.replica(id).ok()?;
        let deployment = &self.state.deployments[&replica.deployment];

        deployment
            .canary_share(&replica.service)
            .filter(|_| deployment.canaries().contains(&replica.id))
    }

    /// Continues the update of a deployment beyond its canaries.
    ///
    /// # Errors
    ///
    /// Fails if the deployment does not exist, or if no canary waits for promotion.
    pub fn promote(&mut self, deployment: &str) -> Result<(), Error> {
        let command = Command::SteerUpdate(deployment.into(), UpdateAction::Promote);
        self.apply(command).map(drop)
    }

    /// Ends the update of a deployment, and returns to its last healthy revision.
    ///
    /// # Errors
    ///
    /// Fails if the deployment does not exist, or if no update is in progress.
    pub fn abort(&mut self, deployment: &str) -> Result<(), Error> {
        let command = Command::SteerUpdate(deployment.into(), UpdateAction::Abort);
        self.apply(command).map(drop)
    }

    /// Applies any other command, with every right.
    ///
    /// # Errors
    ///
    /// Returns the reason why the state rejects the command.
    pub fn apply(&mut self, command: Command) -> Applied {
        let proposal = Proposal::trusted(&self.state, self.now, command);
        crate::log::decide(&mut self.state, &proposal)
    }

    fn set_condition(&mut self, name: &str, condition: NodeCondition) -> Result<(), Error> {
        let node = NodeName::new(name);
        self.state.node(&node)?;

        self.apply(Command::NodeCondition { node, condition })
            .map(drop)
    }

    /// Forms the cluster with its first node, and joins each other one. No node has a key, so the
    /// log index serves as every value that must be unique.
    fn admit(&mut self, name: &NodeName) -> Applied {
        let token_hash = self.state.index.to_string();
        let node = NewNode {
            name: name.clone(),
            api_address: format!("{name}:7000"),
            cluster_address: format!("{name}:7001"),
            serial: token_hash.clone(),
            key_hash: String::new(),
        };

        if self.state.cluster.is_none() {
            return self.apply(Command::ClusterInit(Box::new(ClusterInit {
                id: ClusterId::new(NAME),
                name: NAME.to_owned(),
                ca_cert: String::new(),
                ca_key_sealed: String::new(),
                ipam_pool: Pool::parse("10.244.0.0/16").expect("the pool is a /16"),
                mesh_pool: MeshPool::parse("10.245.0.0/24").expect("the pool is a /24"),
                node,
                token_hash,
            })));
        }

        self.apply(Command::JoinTokenIssue {
            hash: token_hash.clone(),
            node: None,
            sans: Vec::new(),
            ttl: Duration::from_secs(3_600),
        })?;
        self.apply(Command::NodeJoin { token_hash, node })
    }
}
