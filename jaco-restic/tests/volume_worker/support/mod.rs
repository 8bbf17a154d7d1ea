//! The parts that the tests share.

pub(crate) mod changes;
pub(crate) mod disk;
pub(crate) mod listing;
pub(crate) mod random;
pub(crate) mod store;
pub(crate) mod volume;

pub(crate) const MIB: usize = 1 << 20;
