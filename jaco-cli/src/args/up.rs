//! Arguments of `jaco up` and `jaco down`.

use std::path::PathBuf;

use clap::Args;
use jaco_core::context::Remote;

use super::values::InvalidArgument;

#[derive(Debug, Args)]
pub(crate) struct Up {
    /// SSH destinations: [user@]host or ssh://[user@]host[:port]
    #[arg(required = true, value_name = "HOST", value_parser = host)]
    pub(crate) hosts: Vec<String>,
    /// JACO package to install, a .deb or .tar.gz (default: the programs installed on this machine,
    /// or else the package for each host from this program's release)
    #[arg(long, value_name = "FILE")]
    pub(crate) package: Option<PathBuf>,
    /// URL of a directory that contains the signed release of this version, such as a mirror
    #[arg(
        long,
        env = "JACO_RELEASE_URL",
        hide_env_values = true,
        value_name = "URL"
    )]
    pub(crate) release_url: Option<String>,
    /// Create a cluster with this name (default: add the hosts to the cluster of one of the hosts
    /// or of the current context; if there is none, create "jaco")
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Allow nodes without a private address to communicate over their public addresses
    #[arg(long)]
    pub(crate) public: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub(crate) yes: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Down {
    /// SSH destinations: [user@]host or ssh://[user@]host[:port]
    #[arg(required = true, value_name = "HOST", value_parser = host)]
    pub(crate) hosts: Vec<String>,
    /// Skip the drain and remove nodes even if replicas with data are lost
    #[arg(long)]
    pub(crate) force: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub(crate) yes: bool,
}

/// Parses an SSH destination into a URL. Rejects text that `ssh` could interpret as an option.
pub(super) fn host(text: &str) -> Result<String, InvalidArgument> {
    let url = if text.contains("://") {
        text.to_owned()
    } else {
        format!("ssh://{text}")
    };
    match Remote::parse(&url) {
        Ok(Remote::Ssh(urls)) if urls.len() == 1 => Ok(url),
        _ => Err(InvalidArgument::Host),
    }
}
