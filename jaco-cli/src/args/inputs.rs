//! Arguments that `jaco deploy` and `jaco plan` share.

use std::path::PathBuf;

use clap::Args;
use jaco_core::manifest::bundle::AcceptedLosses;

#[derive(Debug, Default, Args)]
pub(crate) struct InputArgs {
    /// Run the commands of `environment` and `x-command` without asking
    #[arg(long)]
    pub(crate) allow_commands: bool,
    /// Use exactly the images that run in this deployment, and build nothing
    #[arg(long, value_name = "DEPLOYMENT")]
    pub(crate) images_from: Option<String>,
    /// Fail unless the deployment is at this revision; 0 means that it must not exist
    #[arg(long, value_name = "REVISION")]
    pub(crate) if_revision: Option<u64>,
    /// Accept what this service, variable or deployment would lose; the error lists the names
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub(crate) accept_loss: Vec<String>,
}

impl InputArgs {
    pub(crate) fn accepted_losses(&self) -> AcceptedLosses {
        AcceptedLosses {
            subjects: self.accept_loss.iter().cloned().collect(),
            data: false,
        }
    }
}

#[derive(Debug, Default, Args)]
pub(crate) struct ComposeFiles {
    /// Compose file, or - for standard input (default: the compose file next to jaco.yaml, plus its
    /// override file); repeat to merge later files over earlier ones
    #[arg(short = 'f', long, value_name = "FILE")]
    pub(crate) compose: Vec<PathBuf>,
    /// Compose profile to enable; can be repeated (default: COMPOSE_PROFILES in .env)
    #[arg(long = "profile")]
    pub(crate) profiles: Vec<String>,
}
