//! Filters the nodes that are eligible for a replica. Each rejection has a reason to display.

use std::fmt;

use serde::Serialize;

use crate::cluster::node::{Node, NodeStatus};
use crate::manifest::spec::{Attribute, Constraint, Placement, Resources, ServiceSpec};

/// The reason why a node cannot run a replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum Rejection {
    NotReady(NodeStatus),
    NotListed,
    Constraint(Constraint),
    HostTaken,
    MaxPerNode(u32),
    CoLocation(String),
    /// The replica's data is on these other nodes.
    DataElsewhere(String),
    /// The deployment that owns this external volume has its data on another node.
    LacksVolume(String),
    Cpu {
        wanted: u64,
        free: u64,
    },
    Memory {
        wanted: u64,
        free: u64,
    },
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Rejection::NotReady(NodeStatus::Joining) => f.write_str("still joining"),
            Rejection::NotReady(NodeStatus::DockerUnreachable) => {
                f.write_str("Docker is not responding")
            }
            Rejection::NotReady(NodeStatus::Draining | NodeStatus::DrainTimeout) => {
                f.write_str("being drained")
            }
            Rejection::NotReady(NodeStatus::Unreachable) => f.write_str("unreachable"),
            Rejection::NotReady(_) => f.write_str("not accepting new replicas"),
            Rejection::NotListed => f.write_str("not among the hosts of the service"),
            Rejection::Constraint(constraint) => {
                let (what, sign) = (&constraint.attribute, &constraint.value);
                let operator = if constraint.equal { "==" } else { "!=" };
                match what {
                    Attribute::Hostname => write!(f, "fails node.hostname {operator} {sign}"),
                    Attribute::Label(key) => {
                        write!(f, "fails node.labels.{key} {operator} {sign}")
                    }
                    Attribute::Arch => write!(f, "fails node.platform.arch {operator} {sign}"),
                }
            }
            Rejection::HostTaken => f.write_str("already has a replica of this service"),
            Rejection::MaxPerNode(max) => {
                write!(f, "already has {max} replicas, the maximum per node")
            }
            Rejection::CoLocation(with) => write!(f, "has no replica of \"{with}\""),
            Rejection::DataElsewhere(nodes) => write!(f, "its data is on {nodes}"),
            Rejection::LacksVolume(name) => write!(f, "does not have the current data of {name}"),
            Rejection::Cpu { wanted, free } => {
                write!(f, "has {free} millicores of CPU free, {wanted} needed")
            }
            Rejection::Memory { wanted, free } => {
                write!(f, "has {free} bytes of memory free, {wanted} needed")
            }
        }
    }
}

/// Returns the first reason to reject a node, or `None` if it can run another replica.
///
/// `here` is the number of the service's replicas on the node, and `reserved` the total
/// reservations of all replicas there.
pub fn reject(
    node: &Node,
    service: &ServiceSpec,
    here: u32,
    reserved: Resources,
) -> Option<Rejection> {
    static_rejection(node, service).or_else(|| load_rejection(node, service, here, reserved))
}

/// Returns a reason to reject a node that does not depend on its load.
pub(crate) fn static_rejection(node: &Node, service: &ServiceSpec) -> Option<Rejection> {
    let status = node.status();
    if status != NodeStatus::Ready {
        return Some(Rejection::NotReady(status));
    }
    excluded(node, service)
}

/// Returns a reason to reject a node based on the service's hosts and constraints.
pub(crate) fn excluded(node: &Node, service: &ServiceSpec) -> Option<Rejection> {
    if let Placement::Hosts(hosts) = &service.placement
        && !hosts.contains(&node.name)
    {
        return Some(Rejection::NotListed);
    }
    let failed = service
        .constraints
        .iter()
        .find(|constraint| !holds(node, constraint));
    failed.cloned().map(Rejection::Constraint)
}

/// Returns true if a node passes [`static_rejection`] for the same services before and after a
/// change.
pub(crate) fn is_equally_eligible(before: &Node, after: &Node) -> bool {
    let arch = |node: &Node| node.engine().map(|engine| engine.arch.clone());
    before.status() == after.status()
        && arch(before) == arch(after)
        && before.labels() == after.labels()
}

fn holds(node: &Node, constraint: &Constraint) -> bool {
    // The architecture is unknown while Docker is unreachable.
    let arch = node.engine().map(|engine| engine.arch.as_str());

    constraint.admits(&node.name, arch, |key| node.label(key))
}

/// Returns a reason to reject a node based on its load.
pub(super) fn load_rejection(
    node: &Node,
    service: &ServiceSpec,
    here: u32,
    reserved: Resources,
) -> Option<Rejection> {
    let one_each = matches!(service.placement, Placement::Hosts(_) | Placement::Global);
    if one_each && here > 0 {
        return Some(Rejection::HostTaken);
    }
    if let Some(max) = service.max_replicas_per_node.filter(|max| here >= *max) {
        return Some(Rejection::MaxPerNode(max));
    }
    let capacity = node
        .engine()
        .map(|engine| engine.capacity)
        .unwrap_or_default();
    let wanted = service.reservations;
    let free = capacity.cpu_millis.saturating_sub(reserved.cpu_millis);
    if wanted.cpu_millis > free {
        return Some(Rejection::Cpu {
            wanted: wanted.cpu_millis,
            free,
        });
    }
    let free = capacity.memory_bytes.saturating_sub(reserved.memory_bytes);
    if wanted.memory_bytes > free {
        return Some(Rejection::Memory {
            wanted: wanted.memory_bytes,
            free,
        });
    }
    None
}
