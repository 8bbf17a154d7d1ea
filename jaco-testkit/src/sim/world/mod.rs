//! The surroundings of the daemons: processes, hosts, clocks and the network.

pub(crate) mod clock;
pub(crate) mod dice;
pub(crate) mod guest;
pub(crate) mod host;
pub(crate) mod network;
pub(crate) mod process;
