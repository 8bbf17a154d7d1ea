//! The responses that confirm a change.
//!
//! Fields are in alphabetical order, because `-o json` prints them in declaration order.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::Outcome;
use crate::cluster::incidents::ReceiverKind;
use crate::cluster::registry_logins::RegistryName;
use crate::error::Error;
use crate::id::{DeploymentName, Domain, Identity, NodeName, ReceiverName, ReplicaId};
use crate::manifest::spec::FileKind;
use crate::members::view::keys::{NodeExposure, Rotation};
use crate::time::Timestamp;

/// The output of `jaco node join`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeJoined {
    pub hostname: NodeName,
    pub joined: bool,
}

/// The output of `jaco node drain` and `jaco node undrain`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeDraining {
    pub draining: bool,
    pub hostname: NodeName,
}

/// The output of `jaco maintenance`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MaintenanceSet {
    pub deployment: DeploymentName,
    pub maintenance: bool,
}

/// The output of `jaco node label`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeLabels {
    pub hostname: NodeName,
    pub labels: BTreeMap<String, String>,
}

/// The output of `jaco node remove`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeRemoved {
    /// Present if the node was removed as compromised.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exposed: Option<NodeExposure>,
    pub hostname: NodeName,
    pub removed: bool,
}

/// The key rotations in progress, including the requested ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RotationsStarted {
    pub rotations: Vec<Rotation>,
}

/// The output of `jaco network create`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NetworkCreated {
    pub created: bool,
    pub name: String,
}

/// The output of `jaco network remove`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NetworkRemoved {
    pub name: String,
    pub removed: bool,
}

/// The output of `jaco registry login`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RegistryLoggedIn {
    pub registry: RegistryName,
}

/// The output of `jaco registry logout`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RegistryLoggedOut {
    pub registry: RegistryName,
    pub removed: bool,
}

/// The output of `jaco delete`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeploymentDeleting {
    pub deleting: bool,
    pub deployment: DeploymentName,
}

/// A run of a scheduled service that was started on request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RunStarted {
    pub replica: ReplicaId,
}

impl RunStarted {
    /// Reads the outcome of a command that starts a one-off container.
    ///
    /// # Errors
    ///
    /// `internal` for any other outcome.
    pub fn of(outcome: Outcome) -> Result<Self, Error> {
        match outcome {
            Outcome::OneOff { replica } => Ok(Self { replica }),
            other => Err(Error::internal(format!("unexpected outcome {other:?}"))),
        }
    }
}

/// The output of `jaco run --cancel`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RunCancelled {
    pub replica: ReplicaId,
}

/// The output of `jaco lock` and `jaco unlock`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LockSet {
    pub deployment: DeploymentName,
    pub locked: bool,
}

/// The output of `jaco cert renew`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateOrdering {
    pub domain: Domain,
    pub ordering: bool,
}

/// The output of `jaco cert import`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateImported {
    pub names: Vec<Domain>,
    pub serial: String,
    pub not_after: Timestamp,
}

/// The output of `jaco cert remove`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateRemoved {
    pub domain: Domain,
    pub removed: bool,
}

/// The output of `jaco secret set` and `jaco config set`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FileStored {
    pub kind: FileKind,
    pub name: String,
}

/// The output of `jaco secret remove` and `jaco config remove`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FileRemoved {
    pub kind: FileKind,
    pub name: String,
    pub removed: bool,
}

/// The output of `jaco notify add`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReceiverAdded {
    pub kind: ReceiverKind,
    pub name: ReceiverName,
}

/// The output of `jaco notify remove`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReceiverRemoved {
    pub name: ReceiverName,
    pub removed: bool,
}

/// The output of `jaco token revoke`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TokenRevoked {
    pub name: Identity,
    pub revoked: bool,
}

/// The output of `jaco volume remove`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumeRemoved {
    pub deployment: DeploymentName,
    pub node: NodeName,
    pub volume: String,
}

/// The output of `jaco volume forget`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HostDataForgotten {
    pub deployment: DeploymentName,
    /// The path of the host, or the name of the external volume.
    pub volume: String,
}
