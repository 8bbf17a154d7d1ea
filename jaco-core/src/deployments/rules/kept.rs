//! Keeps a limited token from taking what another deployment needs to go back, or the port of a
//! host's program.
//!
//! The check for conflicts compares only current revisions. Suppose that `shop` stops publishing
//! port 9000, or is deleted. If a token for `blog` could take that port, the rollback or undelete
//! would be refused.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use crate::access::Rights;
use crate::cluster::occupied_ports::OccupiedPorts;
use crate::cluster::queries::claims::host_ports;
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::DeploymentName;
use crate::manifest::spec::{DeploymentSpec, Protocol};

/// The specs that are current, or that a rollback or an undelete can bring back.
#[derive(Default)]
pub(super) struct KeptSpecs {
    own: Vec<Arc<DeploymentSpec>>,
    foreign: Vec<Arc<DeploymentSpec>>,
}

impl KeptSpecs {
    /// Collects the specs for a change of `name` by a caller with these rights.
    pub(super) fn of(state: &ClusterState, name: &DeploymentName, rights: &Rights) -> Self {
        let deleted = state
            .deleted
            .values()
            .filter(|record| !record.has_expired(state.clock))
            .map(|record| Arc::clone(&record.deployment));

        let mut kept = Self::default();
        for deployment in state.deployments.values().cloned().chain(deleted) {
            let revisions = deployment.revisions.values();
            let specs = revisions.map(|revision| Arc::clone(&revision.spec));

            if deployment.name == *name {
                kept.own.extend(specs);
            } else if !rights.covers(&deployment.name) {
                kept.foreign.extend(specs);
            }
        }
        kept
    }

    /// Returns those of the deployment that is being changed.
    pub(super) fn own(&self) -> impl Iterator<Item = &DeploymentSpec> {
        self.own.iter().map(|spec| &**spec)
    }

    /// Returns those of the deployments that the caller cannot change.
    pub(super) fn foreign(&self) -> impl Iterator<Item = &DeploymentSpec> {
        self.foreign.iter().map(|spec| &**spec)
    }
}

/// Something that only one deployment can have. Domains have rules of their own.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum ExclusiveClaim {
    Port(u16, Protocol),
    ReplicaPrefix(String),
}

impl fmt::Display for ExclusiveClaim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Port(port, protocol) => write!(f, "host port {port}/{protocol}"),
            Self::ReplicaPrefix(prefix) => write!(f, "the replica name \"{prefix}\""),
        }
    }
}

/// Checks the ports and replica names that no kept revision of the deployment itself has.
pub(super) fn check(
    state: &ClusterState,
    spec: &DeploymentSpec,
    rights: &Rights,
    kept: &KeptSpecs,
) -> Result<(), Error> {
    // The handler reports a conflict with a current revision, which no right overrides.
    let current = state.deployments.values().map(|other| &**other.spec());

    let mut added: BTreeSet<ExclusiveClaim> = claims(spec).collect();
    for claim in kept.own().chain(current).flat_map(claims) {
        added.remove(&claim);
    }

    if !rights.allow_host {
        check_unoccupied(state, &added)?;
    }

    let mut foreign = kept.foreign().flat_map(claims);
    let Some(claim) = foreign.find(|claim| added.contains(claim)) else {
        return Ok(());
    };

    let message = format!(
        "another deployment needs {claim} for a rollback or an undelete; choose another, or use a \
         token for all deployments"
    );
    Err(Error::new(ErrorCode::PermissionDenied, message).with("right", "deploy, all deployments"))
}

fn check_unoccupied(state: &ClusterState, added: &BTreeSet<ExclusiveClaim>) -> Result<(), Error> {
    let occupied = OccupiedPorts::of(state);
    let mut ports = occupied
        .ports()
        .map(|(port, protocol)| ExclusiveClaim::Port(port, protocol));
    let Some(claim) = ports.find(|claim| added.contains(claim)) else {
        return Ok(());
    };

    let message = format!(
        "a program on a node listens on {claim}, or did so recently; choose another port, or use a \
         token with --allow-host"
    );
    Err(Error::new(ErrorCode::PermissionDenied, message).with("right", "host"))
}

fn claims(spec: &DeploymentSpec) -> impl Iterator<Item = ExclusiveClaim> {
    let ports = host_ports(spec).map(|user| ExclusiveClaim::Port(user.port, user.protocol));
    let prefixes = spec
        .services
        .keys()
        .map(move |service| ExclusiveClaim::ReplicaPrefix(format!("{}-{service}", spec.name)));

    ports.chain(prefixes)
}
