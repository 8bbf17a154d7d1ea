//! `jaco migrate`.

use std::path::PathBuf;

use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum MigrateCommand {
    /// Show what changes for the settings, deployments and volumes of the Go version of JACO; exits
    /// with 1 if something has to be done first
    Check {
        /// The jaco.yaml of each deployment (default: ./jaco.yaml, if it exists)
        deployments: Vec<PathBuf>,
        /// Compose file (default: the one next to each jaco.yaml); can be repeated
        #[arg(long)]
        compose: Vec<PathBuf>,
        /// Configuration file of jacod (default: /etc/jaco/jacod.yaml, if it exists)
        #[arg(long, env = "JACO_CONFIG", value_name = "FILE")]
        config: Option<PathBuf>,
    },
}
