//! `jaco up`, `jaco down`.

use std::path::PathBuf;

use clap::Args;
use jaco_core::context::Remote;

use super::values::InvalidArgument;

#[derive(Debug, Args)]
pub(in crate::cli) struct Up {
    /// Hosts as `ssh` takes them: [user@]host or ssh://[user@]host[:port]
    #[arg(required = true, value_name = "HOST", value_parser = host)]
    pub(in crate::cli) hosts: Vec<String>,
    /// Package to install: a .deb or .tar.gz of JACO (default: what is installed on this
    /// machine, or else each host's package of the release that this program came from)
    #[arg(long, value_name = "FILE")]
    pub(in crate::cli) package: Option<PathBuf>,
    /// URL of a directory with the signed release of this version, such as a mirror
    #[arg(
        long,
        env = "JACO_RELEASE_URL",
        hide_env_values = true,
        value_name = "URL"
    )]
    pub(in crate::cli) release_url: Option<String>,
    /// Create a cluster of this name (default: add the hosts to the cluster that one of them, or
    /// the current context, belongs to; without any, create "jaco")
    #[arg(long)]
    pub(in crate::cli) name: Option<String>,
    /// Let nodes without a private address reach each other over their public ones
    #[arg(long)]
    pub(in crate::cli) public: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub(in crate::cli) yes: bool,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct Down {
    /// Hosts as `ssh` takes them: [user@]host or ssh://[user@]host[:port]
    #[arg(required = true, value_name = "HOST", value_parser = host)]
    pub(in crate::cli) hosts: Vec<String>,
    /// Skip the drain, and remove nodes even if replicas with data are lost
    #[arg(long)]
    pub(in crate::cli) force: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub(in crate::cli) yes: bool,
}

/// Nothing that `ssh` could take for an option. Returns the URL.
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
