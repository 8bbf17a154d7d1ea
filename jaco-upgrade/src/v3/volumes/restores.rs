pub use crate::v3::cluster::restore_options::RestoreOptions;
