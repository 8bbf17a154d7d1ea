//! The reports about images and registries that users see.

pub mod image;
pub mod image_transfer;
pub mod registry;
