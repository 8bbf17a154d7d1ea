//! Integration tests of the module `jaco_core::node::containers`.

mod blobs_props;
mod containers_props;
mod log_archive_props;
mod paused_checks;
mod port_probe_props;
mod pulls_props;
mod reserved_labels;
mod stop_timeout_props;
mod unnamed_volumes;
