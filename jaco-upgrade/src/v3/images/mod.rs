pub(crate) mod reference;
pub(crate) mod registries;
