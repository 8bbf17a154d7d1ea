//! `make bench NAME=scale`: a cluster with many replicas, and one with many hosts.

mod hosts;
mod replicas;

use anyhow::Result;
use clap::ValueEnum;

/// The dimension in which the cluster is large.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Dimension {
    Replicas,
    Hosts,
}

pub(crate) fn main(only: Option<Dimension>) -> Result<()> {
    if only != Some(Dimension::Hosts) {
        replicas::main()?;
    }
    if only != Some(Dimension::Replicas) {
        hosts::main()?;
    }
    Ok(())
}
