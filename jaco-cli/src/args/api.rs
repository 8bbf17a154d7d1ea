//! The arguments of `jaco api` and `jaco console`.

use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub(crate) enum ApiCommand {
    /// Serve the API on port 443 of a domain, except to admins; repeat to replace the settings
    Expose(ExposeArgs),
    /// Stop serving the API on its domain
    Hide,
    /// Show the domain and its settings
    Status,
}

#[derive(Debug, Args)]
pub(crate) struct ExposeArgs {
    /// Domain that points to the nodes, such as ops.example.com
    pub(crate) domain: String,
    /// Admit only these addresses or networks, comma-separated (default: all)
    #[arg(long, value_delimiter = ',')]
    pub(crate) allow: Vec<String>,
    /// Also serve the console
    #[arg(long)]
    pub(crate) console: bool,
    /// Sign people in to the console through this `forward_auth` URL
    #[arg(long, value_name = "URL", requires_all = ["console", "groups"])]
    pub(crate) sso: Option<String>,
    /// Page at which people sign in, if the login server does not redirect there
    #[arg(long, value_name = "URL", requires = "sso")]
    pub(crate) sso_login: Option<String>,
    /// Give a group, or * for all, the rights of a token; can be repeated, first match counts
    #[arg(long = "group", value_name = "GROUP=TOKEN", requires = "sso")]
    pub(crate) groups: Vec<String>,
    /// Header in which the login server names the person
    #[arg(long, default_value = "Remote-User")]
    pub(crate) user_header: String,
    /// Header in which the login server lists the person's groups
    #[arg(long, default_value = "Remote-Groups")]
    pub(crate) groups_header: String,
}

#[derive(Debug, Args)]
pub(crate) struct ConsoleArgs {
    /// Port to serve the console on (default: any free port)
    #[arg(long, conflicts_with = "link")]
    pub(crate) port: Option<u16>,
    /// Print a single-use link to the shared console instead, with your rights up to deploy
    #[arg(long)]
    pub(crate) link: bool,
    /// Name of the person who gets the link, for the audit log
    #[arg(long = "for", value_name = "NAME", requires = "link")]
    pub(crate) person: Option<String>,
    /// Let the link's session change nothing
    #[arg(long, requires = "link")]
    pub(crate) read_only: bool,
}
