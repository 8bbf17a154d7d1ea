//! Decides the effect of the commands about networks and addresses.

pub(crate) mod addresses;
pub(crate) mod floating;
pub(crate) mod networks;
