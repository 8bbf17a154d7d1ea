//! The arguments of `jaco preview`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::inputs::{ComposeFiles, InputArgs};
use super::values::manifest_path;
use super::waiting::WaitArgs;

#[derive(Debug, Subcommand)]
pub(crate) enum PreviewCommand {
    /// Build the project, run it under its own names, and print its URLs
    Up(PreviewUp),
    /// Remove a preview with its volumes, and block its name for an hour
    Down {
        /// Name such as pr-12 next to jaco.yaml, or shop.pr-12
        name: String,
        #[command(flatten)]
        waiting: WaitArgs,
    },
    /// List previews and rehearsals
    List {
        /// Parent deployment (default: all)
        deployment: Option<String>,
    },
}

#[derive(Debug, Args)]
#[command(mut_arg("timeout", |arg| arg.default_value("30m")))]
pub(crate) struct PreviewUp {
    /// Name of the preview, such as pr-12
    pub(crate) name: String,
    /// Folder of the project, or its jaco.yaml
    #[arg(long = "project", default_value = "jaco.yaml")]
    #[arg(value_name = "PROJECT", value_parser = manifest_path())]
    pub(crate) jaco: PathBuf,
    #[command(flatten)]
    pub(crate) files: ComposeFiles,
    #[command(flatten)]
    pub(crate) inputs: InputArgs,
    /// Use the `image` of services with `build:` instead of building them
    #[arg(long)]
    pub(crate) no_build: bool,
    /// Remove the preview first, so that it starts with new data
    #[arg(long)]
    pub(crate) reset: bool,
    /// Create the preview even if `jaco preview down` closed it within the last hour
    #[arg(long)]
    pub(crate) reopen: bool,
    #[command(flatten)]
    pub(crate) waiting: WaitArgs,
}
