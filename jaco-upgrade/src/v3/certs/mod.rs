pub(crate) mod import;
pub(crate) mod on_demand;
