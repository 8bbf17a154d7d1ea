//! The arguments of `jaco api`, `jaco console` and `jaco login`.

use clap::{Args, Subcommand};

use super::values::seconds;

#[derive(Debug, Subcommand)]
pub(crate) enum ApiCommand {
    /// Serve the API on port 443 of a domain, except to admins; repeat to replace the settings
    Expose(Box<ExposeArgs>),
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
    #[arg(long, value_name = "URL", requires_all = ["console", "groups"], group = "sign_in")]
    pub(crate) sso: Option<String>,
    /// Page at which people sign in, if the login server does not redirect there
    #[arg(long, value_name = "URL", requires = "sso")]
    pub(crate) sso_login: Option<String>,
    /// Sign people in to the console and `jaco login` at this OpenID Connect provider
    #[arg(long, value_name = "ISSUER", requires_all = ["console", "client_id"], group = "sign_in")]
    pub(crate) oidc: Option<String>,
    /// ID of JACO's client at the provider
    #[arg(long, value_name = "ID", requires = "oidc")]
    pub(crate) client_id: Option<String>,
    /// Ask for the client's secret, or read it from standard input (default: as before, or none)
    #[arg(long, requires = "oidc")]
    pub(crate) client_secret: bool,
    /// Give a group the rights of a token; repeatable, first match counts; with --sso, * is all
    #[arg(long = "group", value_name = "GROUP=TOKEN", requires = "sign_in")]
    pub(crate) groups: Vec<String>,
    /// Give an email address, or *@DOMAIN, a token's rights; a --group goes between the two
    #[arg(long = "person", value_name = "ADDRESS=TOKEN", requires = "oidc")]
    pub(crate) people: Vec<String>,
    /// Claim in which the provider lists a person's groups
    #[arg(long, value_name = "CLAIM", default_value = "groups")]
    pub(crate) groups_claim: String,
    /// Time after which a person signs in at the provider again
    #[arg(long, value_name = "DURATION", default_value = "12h", value_parser = seconds)]
    pub(crate) session: u64,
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

#[derive(Debug, Args)]
pub(crate) struct LoginArgs {
    /// Domain of the shared console (default: that of the current context)
    pub(crate) domain: Option<String>,
    /// Name of the context (default: the domain)
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Port of this machine to which the browser returns (default: any free port)
    #[arg(long)]
    pub(crate) port: Option<u16>,
}
