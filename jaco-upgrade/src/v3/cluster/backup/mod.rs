pub(crate) mod destination;
pub(crate) mod schedule;
