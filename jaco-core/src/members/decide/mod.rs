//! Decides the effect of the commands about nodes and keys.

pub(crate) mod detaching;
pub(crate) mod imports;
pub(crate) mod keys;
pub(crate) mod membership;
pub(crate) mod node_findings;
