//! Integration tests of the module `jaco_core::network`.

mod advertise_address;
mod checks_props;
mod dns_props;
mod firewall_props;
mod forward_props;
mod kept_addresses;
mod mesh_props;
mod service_names;
