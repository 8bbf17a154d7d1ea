//! Integration tests of the module `jaco_core::access`.

mod access_props;
mod workload_rights;
