//! Decides the effect of the commands about the cluster's health.

pub(crate) mod incidents;
