//! The users of the cluster. They call the control plane of any daemon, as the API server would.

pub(crate) mod client;
pub(crate) mod deployments;
mod members;
mod pipelines;
pub(crate) mod pushes;
mod tenant;
mod volumes;
