pub(crate) mod filter;

pub(crate) use filter::static_rejection;
