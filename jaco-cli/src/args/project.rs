//! Arguments of the commands that read a project's files.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::Args;
use jaco_core::id::ServiceName;

use super::inputs::{ComposeFiles, InputArgs};
use super::values::{domain, implied, manifest_path, seconds};
use super::waiting::WaitArgs;

#[derive(Debug, Args)]
pub(crate) struct Init {
    #[command(flatten)]
    pub(crate) files: ComposeFiles,
    /// Domain for the services that publish a web port, or <domain>=<service>:<port> (default:
    /// prompt on a terminal)
    #[arg(long, value_parser = domain)]
    pub(crate) domain: Option<String>,
    /// Use a node's public IP address, or else a temporary domain over plain HTTP
    #[arg(long = "try", conflicts_with = "domain")]
    pub(crate) is_trial: bool,
    /// Use this name although the cluster has such a deployment, whose data the project then gets
    #[arg(long, value_name = "DEPLOYMENT")]
    pub(crate) accept_loss: Option<String>,
}

#[derive(Debug, Args)]
#[command(args = [implied("build").conflicts_with("no_build"), implied("no-deps")])]
pub(crate) struct DeployArgs {
    /// Folder of the project or its jaco.yaml (default: this folder; a missing jaco.yaml is written
    /// for you), and then the only services to build and update (default: all)
    #[arg(value_name = "PROJECT|SERVICE")]
    pub(crate) words: Vec<PathBuf>,
    #[arg(skip)]
    pub(crate) jaco: PathBuf,
    /// Domain for the services that publish a web port, or <domain>=<service>:<port>, used to write
    /// a missing jaco.yaml
    #[arg(long, value_parser = domain)]
    pub(crate) domain: Option<String>,
    /// Build nothing, and keep the images of the last build
    #[arg(long, conflicts_with_all = ["on", "no_cache"])]
    pub(crate) no_build: bool,
    #[command(flatten)]
    pub(crate) build_flags: BuildFlags,
    /// Copy the project's data on this machine to the cluster and stop its docker compose stack,
    /// without asking
    #[arg(long, conflicts_with_all = ["start_empty", "no_wait", "dry_run"])]
    pub(crate) move_in: bool,
    #[command(flatten)]
    pub(crate) flags: ApplyFlags,
}

#[derive(Debug, Args)]
pub(crate) struct BuildFlags {
    /// Build on this node instead of with the local Docker
    #[arg(long, value_name = "NODE")]
    pub(crate) on: Option<String>,
    /// Build every step again, and replace the images even if their inputs are unchanged
    #[arg(long)]
    pub(crate) no_cache: bool,
}

#[derive(Debug, Args)]
pub(crate) struct ApplyFlags {
    #[command(flatten)]
    pub(crate) files: ComposeFiles,
    /// Resolve image tags again and update to the images that they now point to
    #[arg(long, conflicts_with = "images_from")]
    pub(crate) pull: bool,
    /// Leave behind the data that the project has on this machine, or that services no longer mount
    #[arg(long)]
    pub(crate) start_empty: bool,
    /// Update without a snapshot of the data first, as when the store is failing
    #[arg(long)]
    pub(crate) no_save: bool,
    /// Show what would change, and build and change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Reject files outside the project and variables from your environment
    #[arg(long)]
    pub(crate) strict: bool,
    #[command(flatten)]
    pub(crate) inputs: InputArgs,
    #[command(flatten)]
    pub(crate) waiting: WaitArgs,
}

#[derive(Debug, Args)]
pub(crate) struct MoveOutArgs {
    /// New folder for the project of the current folder
    pub(crate) folder: PathBuf,
    /// Compose profile to enable; can be repeated (default: COMPOSE_PROFILES in .env)
    #[arg(long = "profile")]
    pub(crate) profiles: Vec<String>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub(crate) yes: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Apply {
    /// Folder of the project, or its jaco.yaml
    #[arg(value_name = "PROJECT", value_parser = manifest_path())]
    pub(crate) jaco: PathBuf,
    // Only `jaco deploy` builds.
    #[arg(skip)]
    pub(crate) build: Option<BuildFlags>,
    // Only `jaco deploy` prefers an earlier build to an `image:` with a tag.
    #[arg(skip)]
    pub(crate) keeps_builds: bool,
    #[arg(skip)]
    pub(crate) move_in: bool,
    #[arg(skip)]
    pub(crate) services: BTreeSet<ServiceName>,
    #[command(flatten)]
    pub(crate) flags: ApplyFlags,
}

#[derive(Debug, Args)]
pub(crate) struct PlanArgs {
    /// Folder of the project, or its jaco.yaml (default: this folder, or none with --lose)
    #[arg(value_name = "PROJECT", value_parser = manifest_path())]
    pub(crate) jaco: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) files: ComposeFiles,
    /// Simulate the loss of this node, after deploying the project if you name one
    #[arg(long, value_name = "NODE")]
    pub(crate) lose: Option<String>,
    #[command(flatten)]
    pub(crate) inputs: InputArgs,
    /// Reject files outside the project and variables from your environment
    #[arg(long)]
    pub(crate) strict: bool,
    /// Resolve image tags again, as `deploy --pull` does
    #[arg(long, conflicts_with = "images_from")]
    pub(crate) pull: bool,
    /// Build the images, and try the update and its rollback on a copy with the newest backups
    #[arg(long, conflicts_with_all = ["lose", "if_revision"])]
    pub(crate) rehearse: bool,
    /// Rehearse with the `image` of services with `build:` instead of building them
    #[arg(long, requires = "rehearse")]
    pub(crate) no_build: bool,
    /// Maximum time for each stage of the rehearsal
    #[arg(long, default_value = "1h", value_parser = seconds, requires = "rehearse")]
    pub(crate) timeout: u64,
}

#[derive(Debug, Args)]
pub(crate) struct Validate {
    /// Folder of the project, or its jaco.yaml (default: this folder)
    #[arg(value_name = "PROJECT", value_parser = manifest_path(), conflicts_with = "jaco")]
    pub(crate) project: Option<PathBuf>,
    /// Same as PROJECT
    #[arg(long, hide = true)]
    pub(crate) jaco: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) files: ComposeFiles,
    /// Reject files outside the project and variables from your environment
    #[arg(long)]
    pub(crate) strict: bool,
    /// Print the resolved compose document
    #[arg(long)]
    pub(crate) print: bool,
    /// List every key, not only those that are not honoured
    #[arg(long)]
    pub(crate) all: bool,
}
