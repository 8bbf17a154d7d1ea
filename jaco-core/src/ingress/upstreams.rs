//! Selects the replicas behind a route or published port while revisions overlap.
//!
//! Each replica is dialled at the port of its own revision, since the port may have changed. A
//! service that takes over a frontend from another, as in a rename, shares it with the old replicas
//! until its rollout ends.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddrV4;
use std::sync::Arc;

use serde::Serialize;

use crate::cluster::deployment::{CauseKind, Deployment, Replica};
use crate::cluster::queries::stranded::{is_avoided, is_last_resort};
use crate::cluster::queries::succession::successor;
use crate::cluster::rollout::{Rollout, RolloutStatus};
use crate::cluster::state::ClusterState;
use crate::id::{Domain, NodeName, ReplicaId, ServiceName};
use crate::manifest::spec::{DeploymentSpec, Protocol};
use crate::network::mesh;

/// A replica that the ingress can forward to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Upstream {
    pub replica: ReplicaId,
    pub address: SocketAddrV4,
    /// True if the replica runs on this node, which is preferred when the load is equal.
    pub local: bool,
}

/// The address of a service for clients outside the cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Frontend<'a> {
    /// An HTTP route, by domain and path.
    Route(&'a Domain, &'a str),
    /// A port published on every node.
    Port(u16, Protocol),
}

/// A service and a port of its containers.
pub(super) type ServicePort<'a> = (&'a ServiceName, u16);

/// The replicas of a deployment, as reachable from one node.
pub(super) struct DeploymentUpstreams<'a> {
    state: &'a ClusterState,
    node: &'a NodeName,
    deployment: &'a Deployment,
    pub(super) canaries: BTreeSet<&'a ReplicaId>,
    /// The frontends of earlier revisions that replicas still run or that rollouts started from.
    earlier: BTreeMap<u64, BTreeMap<Frontend<'a>, ServicePort<'a>>>,
}

impl<'a> DeploymentUpstreams<'a> {
    pub(super) fn of(
        state: &'a ClusterState,
        node: &'a NodeName,
        deployment: &'a Deployment,
    ) -> Self {
        let run = deployment.replicas.values().map(|it| it.revision);
        let begun_from = deployment.rollouts.values().filter_map(origin);
        let numbers: BTreeSet<u64> = run.chain(begun_from).collect();
        let earlier = numbers.into_iter().filter_map(|number| {
            let revision = deployment.revisions.get(&number)?;
            (number != deployment.current).then(|| (number, frontends(&revision.spec)))
        });
        Self {
            state,
            node,
            deployment,
            canaries: deployment.canaries(),
            earlier: earlier.collect(),
        }
    }

    /// Returns the replicas that serve `frontend`, which maps to `backend` in the current revision.
    pub(super) fn behind(
        &self,
        frontend: Frontend<'_>,
        backend: ServicePort<'_>,
    ) -> Arc<Vec<Upstream>> {
        let mut upstreams = Vec::new();
        self.add(&mut upstreams, Some(frontend), backend);
        for predecessor in self.predecessors(frontend, backend.0) {
            self.add(&mut upstreams, Some(frontend), predecessor);
        }
        Arc::new(upstreams)
    }

    /// Returns the replicas that served when their nodes became unreachable. A slow disk can also
    /// silence a daemon, so the ingress tries them if a service has no others.
    pub(super) fn on_silent_nodes(
        &self,
        frontend: Frontend<'_>,
        backend: ServicePort<'_>,
    ) -> Arc<Vec<Upstream>> {
        let silent = self.deployment.replicas_of(backend.0).filter(|replica| {
            replica.is_serving() && mesh::connects(self.state, self.node, &replica.node)
        });
        let upstreams =
            silent.filter_map(|replica| self.upstream(replica, Some(frontend), backend));

        Arc::new(upstreams.collect())
    }

    /// Returns the serving replicas of a service that has no frontend of its own.
    pub(super) fn of_service(&self, backend: ServicePort<'_>) -> Arc<Vec<Upstream>> {
        let mut upstreams = Vec::new();
        self.add(&mut upstreams, None, backend);
        Arc::new(upstreams)
    }

    /// Returns the frontend's previous backends while the rollout of `name` is open: that from
    /// before an update, and the services that it replaces under another name, also in a rollback.
    fn predecessors(
        &self,
        frontend: Frontend<'_>,
        name: &ServiceName,
    ) -> BTreeMap<&'a ServiceName, u16> {
        let Some(rollout) = self
            .deployment
            .rollouts
            .get(name)
            .filter(|rollout| rollout.is_open())
        else {
            return BTreeMap::new();
        };

        self.deployment
            .replicas
            .values()
            .filter(|replica| {
                replica.service != *name && successor(self.deployment, replica) == Some(name)
            })
            .map(|replica| replica.revision)
            .chain(origin(rollout))
            .filter_map(|revision| self.backend(revision, frontend))
            .filter(|(service, _)| *service != name)
            .collect()
    }

    /// Returns the backend of a frontend in an earlier revision.
    fn backend(&self, revision: u64, frontend: Frontend<'_>) -> Option<ServicePort<'a>> {
        self.earlier.get(&revision)?.get(&frontend).copied()
    }

    /// Adds the serving replicas of a service.
    fn add(
        &self,
        upstreams: &mut Vec<Upstream>,
        frontend: Option<Frontend<'_>>,
        backend: ServicePort<'_>,
    ) {
        let reached = |replica: &&Arc<Replica>| {
            (replica.is_serving() || is_last_resort(self.state, self.deployment, replica))
                && mesh::reaches(self.state, self.node, &replica.node)
                && !is_avoided(self.state, self.deployment, replica)
                && !is_rejected(self.deployment, replica)
                && (matches!(frontend, Some(Frontend::Route(..)))
                    || !self.canaries.contains(&replica.id))
        };
        let replicas = self.deployment.replicas_of(backend.0).filter(reached);
        upstreams.extend(replicas.filter_map(|replica| self.upstream(replica, frontend, backend)));
    }

    /// Returns a replica as an upstream. `port` is the default if its revision specifies no other.
    fn upstream(
        &self,
        replica: &Replica,
        frontend: Option<Frontend<'_>>,
        (service, port): ServicePort<'_>,
    ) -> Option<Upstream> {
        let own = frontend.and_then(|frontend| self.backend(replica.revision, frontend));
        let own = own.filter(|(name, _)| *name == service);
        let port = own.map_or(port, |(_, port)| port);
        let address = mesh::dial_address(self.state, self.deployment, replica)?;
        Some(Upstream {
            replica: replica.id.clone(),
            address: SocketAddrV4::new(address, port),
            local: replica.node == *self.node,
        })
    }
}

/// Returns true for a replica whose errors have paused its rollout, while a proven one serves.
fn is_rejected(deployment: &Deployment, replica: &Replica) -> bool {
    let rollout = deployment.rollouts.get(&replica.service);
    let cause = rollout
        .filter(|rollout| rollout.status == RolloutStatus::Paused)
        .and_then(|rollout| rollout.cause.as_ref());

    cause.is_some_and(|cause| cause.kind == Some(CauseKind::FailedResponses))
        && !deployment.is_proven(replica)
        && deployment
            .replicas_of(&replica.service)
            .any(|old| old.is_serving() && deployment.is_proven(old))
}

/// Returns the revision whose services share their frontends during `rollout`.
fn origin(rollout: &Rollout) -> Option<u64> {
    (rollout.is_open() && !rollout.is_rollback).then_some(rollout.from)
}

/// Returns all frontends of a revision with their backends.
fn frontends(spec: &DeploymentSpec) -> BTreeMap<Frontend<'_>, ServicePort<'_>> {
    let routes = spec.routes.iter().map(|route| {
        let frontend = Frontend::Route(&route.domain, &route.path);
        (frontend, (&route.service, route.port))
    });
    let ports = spec.services.iter().flat_map(|(name, service)| {
        let ports = service.ports.iter();
        ports.map(move |port| {
            let frontend = Frontend::Port(port.host, port.protocol);
            (frontend, (name, port.container))
        })
    });
    routes.chain(ports).collect()
}
