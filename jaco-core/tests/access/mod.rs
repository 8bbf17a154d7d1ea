//! Integration tests of the module `jaco_core::access`.

mod access_props;
mod foreign_names_props;
mod image_rights;
mod oidc;
mod sessions;
mod token_requests;
mod variable_rights;
mod workload_rights;
