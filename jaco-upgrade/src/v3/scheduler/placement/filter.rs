use std::fmt;

use serde::Serialize;

use crate::v3::cluster::node::{Node, NodeStatus};
use crate::v3::manifest::spec::{Attribute, Constraint, Placement, ServiceSpec};

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum Rejection {
    NotReady(NodeStatus),
    NotListed,
    Constraint(Constraint),
    HostTaken,
    MaxPerNode(u32),
    CoLocation(String),
    DataElsewhere(String),
    Cpu { wanted: u64, free: u64 },
    Memory { wanted: u64, free: u64 },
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
            Rejection::Cpu { wanted, free } => {
                write!(f, "has {free} millicores of CPU free, {wanted} needed")
            }
            Rejection::Memory { wanted, free } => {
                write!(f, "has {free} bytes of memory free, {wanted} needed")
            }
        }
    }
}

pub(crate) fn static_rejection(node: &Node, service: &ServiceSpec) -> Option<Rejection> {
    let status = node.status();
    if status != NodeStatus::Ready {
        return Some(Rejection::NotReady(status));
    }
    excluded(node, service)
}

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

fn holds(node: &Node, constraint: &Constraint) -> bool {
    // The architecture is unknown while Docker is unreachable.
    let arch = node.engine().map(|engine| engine.arch.as_str());

    constraint.admits(&node.name, arch, |key| node.label(key))
}
