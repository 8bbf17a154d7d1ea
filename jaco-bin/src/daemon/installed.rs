//! The daemon's settings and data directory on this host, for `jaco migrate check`.

use std::io::ErrorKind;
use std::path::Path;

use jaco_core::error::Report;
use jaco_core::migration::GoHost;

use super::wiring::environment;
use super::{config, identity};

/// Returns the host facts derived from the configuration, and its violations. If there are
/// violations, the facts are derived from the default configuration.
pub(crate) fn examine(file: Option<&Path>) -> (GoHost, Report) {
    let environment = environment();
    let (config, report) = match config::load(file, &environment) {
        Ok(config) => (Ok(config), Report::default()),
        Err(report) => (config::parse("", &environment), report),
    };
    let mut host = GoHost::default();
    if let Ok(config) = config {
        let directory = config.data_dir.display().to_string();
        let listed = config.data_dir.read_dir();
        if listed.is_err_and(|error| error.kind() == ErrorKind::PermissionDenied) {
            host.unchecked.push(directory);
        } else if identity::has_go_state(&config) {
            host.state_directory = Some(directory);
        }
        host.is_member = identity::exists(&config);
        host.hostname = config.hostname;
    }
    (host, report)
}
