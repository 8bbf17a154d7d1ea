//! Decides the effect of the commands about images and registries.

pub(crate) mod registries;
