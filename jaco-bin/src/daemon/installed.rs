//! The daemon's settings and data directory on this host, for the commands that work offline.

use std::io::ErrorKind;
use std::path::Path;

use async_trait::async_trait;
use clap::CommandFactory;
use jaco_cli::ports::{InstalledDaemon, Restore, Restored};
use jaco_core::error::{Error, Report};
use jaco_core::members::recover::Recovery;
use jaco_core::migration::GoHost;
use jaco_daemon::ports::HostFileSystem;
use jaco_daemon::{config, identity};

use super::lifecycle::Args;
use super::wiring::environment;
use super::{recover, restore};

pub(crate) struct DaemonFiles;

#[async_trait(?Send)]
impl InstalledDaemon for DaemonFiles {
    fn command(&self) -> clap::Command {
        Args::command()
    }

    fn examine(&self, config: Option<&Path>) -> (GoHost, Report) {
        examine(config)
    }

    async fn recover(
        &self,
        config: Option<&Path>,
        confirm: for<'a> fn(&'a Recovery) -> Result<(), Error>,
    ) -> Result<(Recovery, u64), Error> {
        let stopped = recover::examine(config).await?;
        let recovery = stopped.recovery.clone();
        confirm(&recovery)?;

        Ok((recovery, stopped.make_only_member().await?))
    }

    async fn restore(&self, wanted: &Restore<'_>) -> Result<Restored, Error> {
        restore::restore(wanted).await
    }
}

/// Returns the host facts derived from the configuration, and its violations. If there are
/// violations, the facts are derived from the default configuration.
fn examine(file: Option<&Path>) -> (GoHost, Report) {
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
        } else if identity::has_go_state(&HostFileSystem::default(), &config) {
            host.state_directory = Some(directory);
        }
        host.is_member = identity::exists(&HostFileSystem::default(), &config);
        host.hostname = config.hostname;
    }

    (host, report)
}
