//! What the command line accepts (spec 09).

mod backup;
mod cluster;
mod exec;
mod global;
mod up;
mod upgrade;
mod values;
mod volume;

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};
use clap_complete::Shell;

pub(super) use backup::{
    BackupArgs, BackupCommand, BackupScheduleArgs, BackupScheduleCommand, RestoreArgs,
};
pub(super) use cluster::{ClusterCommand, NodeCommand, StateCommand};
pub(super) use exec::{Exec, Forward, RunArgs};
pub(super) use global::{Format, Global};
pub(super) use up::{Down, Up};
pub(super) use upgrade::{ClusterUpgrade, SelfUpgrade};
use values::scaling;
pub(super) use values::{LabelChange, Scaling, domain, seconds};
pub(super) use volume::{VolumeCommand, VolumeName};

/// JACO runs compose files on a cluster of Docker hosts.
#[derive(Debug, Parser)]
#[command(name = "jaco", version, propagate_version = true)]
pub struct Cli {
    #[command(flatten)]
    pub(super) global: Global,
    #[command(subcommand)]
    pub(super) command: CliCommand,
}

#[derive(Debug, Subcommand)]
pub(super) enum CliCommand {
    /// Make a cluster of hosts that SSH reaches, or add them to one
    Up(Up),
    /// Take hosts out of their cluster, and remove JACO from them
    Down(Down),
    /// Create, inspect and recover the cluster
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Add, list and remove nodes
    #[command(subcommand)]
    Node(NodeCommand),
    /// Manage the key that encrypts the cluster state
    #[command(subcommand)]
    State(StateCommand),
    /// Deploy a folder: write its jaco.yaml if there is none, build, apply, and show the URLs
    Deploy(DeployArgs),
    /// Write a jaco.yaml for a compose file
    Init(Init),
    /// Create or update a deployment from its files
    Apply(Apply),
    /// Check files without a cluster
    Validate(Validate),
    /// Show deployments, replicas and routes
    Status(StatusArgs),
    /// Show deployments, replicas, routes or networks in detail
    #[command(subcommand)]
    Get(GetCommand),
    /// Show which nodes and replicas use the most CPU and memory, how routes serve their visitors,
    /// and what is changing
    Top,
    /// Show the cluster in a browser on this machine, with your own rights
    Console {
        /// Port to serve the page on (default: any free one)
        #[arg(long)]
        port: Option<u16>,
    },
    /// Show what is wrong or soon will be, and what to do
    Doctor,
    /// Choose who is notified of problems, in a chat, by mail or webhook
    #[command(subcommand)]
    Notify(NotifyCommand),
    /// Test the network between nodes
    #[command(subcommand)]
    Net(NetCommand),
    /// Create, list and remove networks that deployments share
    #[command(subcommand)]
    Network(NetworkCommand),
    /// List, push and remove images on the nodes
    #[command(subcommand)]
    Image(ImageCommand),
    /// Manage the logins that nodes pull private images with
    #[command(subcommand)]
    Registry(RegistryCommand),
    /// Set, list and remove secrets that compose files use as `external: true`
    #[command(subcommand)]
    Secret(FileCommand),
    /// Set, list and remove configs that compose files use as `external: true`
    #[command(subcommand)]
    Config(FileCommand),
    /// List, back up, restore and remove the volumes of deployments
    #[command(subcommand)]
    Volume(VolumeCommand),
    /// Save the state of the cluster: deployments, secrets, certificates and tokens, no volumes
    Backup(BackupArgs),
    /// Make this host the first member of a cluster that is restored from a backup
    Restore(RestoreArgs),
    /// Show the logs of a service
    Logs(Logs),
    /// Run a command in a container
    Exec(Exec),
    /// Run a command in a new container of a service, and remove it afterwards
    Run(RunArgs),
    /// Reach a port of a service from this machine, for as long as the command runs
    Forward(Forward),
    /// Stop and delete a deployment
    Delete {
        /// Deployment
        deployment: String,
    },
    /// Roll back to an earlier revision
    Rollback {
        /// Deployment
        deployment: String,
        /// Revision to restore (default: the previous one that worked)
        #[arg(long)]
        to: Option<u64>,
    },
    /// List the revisions of a deployment
    History {
        /// Deployment
        deployment: String,
    },
    /// Set the number of replicas of a service
    Scale {
        /// <deployment>/<service>=<replicas>
        #[arg(value_parser = scaling)]
        target: Scaling,
    },
    /// Show what an apply, or the loss of a node, would do
    Plan(PlanArgs),
    /// Explain why a replica runs where it does, or why it does not run
    Why {
        /// Replica ID, such as shop-web-1
        replica: String,
    },
    /// Restart a deployment or service with a rolling update
    Restart {
        /// <deployment> or <deployment>/<service>
        target: String,
    },
    /// Issue, revoke and list operator tokens
    #[command(subcommand)]
    Token(TokenCommand),
    /// Reach clusters from other machines, such as a laptop or a CI runner
    #[command(subcommand)]
    Context(ContextCommand),
    /// List certificates, or renew one now
    #[command(subcommand)]
    Cert(CertCommand),
    /// Show who changed what
    Audit(Audit),
    /// Upgrade this host to a signed release, and restart its daemon
    SelfUpgrade(SelfUpgrade),
    /// Move over from the Go version of JACO
    #[command(subcommand)]
    Migrate(MigrateCommand),
    /// Explain an error code
    Explain {
        /// Code, as in `Error: <code>: …`
        code: String,
    },
    /// Print a shell completion script
    Completion {
        /// Shell
        shell: Shell,
    },
    /// Write the manual pages of jaco and jacod into a directory
    #[command(hide = true)]
    ManPages {
        /// Directory
        directory: PathBuf,
    },
    /// Print the version
    Version,
    /// Connect standard input and output to the local daemon, for `ssh` contexts
    #[command(hide = true)]
    DialStdio,
}

#[derive(Debug, Subcommand)]
pub(super) enum CertCommand {
    /// List the certificates of all domains
    List,
    /// Request a certificate now instead of at the next scheduled attempt
    Renew {
        /// Domain
        domain: String,
    },
}

#[derive(Clone, Debug, Subcommand)]
pub(super) enum ImageCommand {
    /// Send an image from this machine's Docker to the nodes that lack it
    Push {
        /// Image, such as web:1.2
        image: String,
        /// Send it to these nodes only, comma-separated (default: all)
        #[arg(long, value_delimiter = ',')]
        to: Vec<String>,
    },
    /// List the images on every node
    List,
    /// Remove unused images now (only those that JACO put there)
    Prune,
}

#[derive(Debug, Subcommand)]
pub(super) enum NetCommand {
    /// Test connections, DNS and firewall on every node; exits with 1 if a test fails
    Check,
}

#[derive(Debug, Subcommand)]
pub(super) enum NetworkCommand {
    /// Create a network that compose files join with `external: true`
    Create {
        /// Name
        name: String,
    },
    /// List the shared networks and the deployments on them
    List,
    /// Remove a shared network that no deployment uses
    Remove {
        /// Name
        name: String,
    },
}

#[derive(Debug, Default, Args)]
pub(super) struct ComposeFiles {
    /// Compose file, or - for standard input (default: the one next to jaco.yaml, with its override
    /// file); repeat it to merge later files over earlier ones
    #[arg(long)]
    pub(super) compose: Vec<PathBuf>,
    /// Compose profile to enable; can be repeated (default: COMPOSE_PROFILES in .env)
    #[arg(long = "profile")]
    pub(super) profiles: Vec<String>,
}

#[derive(Debug, Args)]
pub(super) struct Init {
    #[command(flatten)]
    pub(super) files: ComposeFiles,
    /// Domain for services that publish port 80 or 443 (default: ask on a terminal)
    #[arg(long, value_parser = domain)]
    pub(super) domain: Option<String>,
    /// Use a domain that leads to a node without any DNS record, over plain HTTP
    #[arg(long = "try", conflicts_with = "domain")]
    pub(super) is_trial: bool,
}

#[derive(Debug, Args)]
pub(super) struct DeployArgs {
    /// Folder with the compose file
    #[arg(default_value = ".")]
    pub(super) directory: PathBuf,
    /// Compose profile to enable; can be repeated (default: COMPOSE_PROFILES in .env)
    #[arg(long = "profile")]
    pub(super) profiles: Vec<String>,
    /// Domain for services that publish port 80 or 443, if there is no jaco.yaml yet
    #[arg(long, value_parser = domain)]
    pub(super) domain: Option<String>,
}

#[derive(Debug, Args)]
pub(super) struct Apply {
    /// The deployment's jaco.yaml
    pub(super) jaco: PathBuf,
    #[command(flatten)]
    pub(super) files: ComposeFiles,
    /// Refuse files from outside the project and variables from your environment
    #[arg(long)]
    pub(super) strict: bool,
    /// Build the images of services with `build:` first, with this machine's Docker
    #[arg(long, conflicts_with = "dry_run")]
    pub(super) build: bool,
    /// Look up image tags again and update to the images they now point to
    #[arg(long)]
    pub(super) pull: bool,
    /// Show what would change without applying it
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Wait until the deployment is ready (default on a terminal)
    #[arg(long, overrides_with = "no_wait")]
    pub(super) wait: bool,
    /// Return as soon as the revision is committed
    #[arg(long)]
    pub(super) no_wait: bool,
    /// Maximum time to wait, such as 90s or 10m
    #[arg(long, default_value = "10m", value_parser = seconds)]
    pub(super) timeout: u64,
}

#[derive(Debug, Args)]
pub(super) struct PlanArgs {
    /// The deployment's jaco.yaml (default: ./jaco.yaml, or none with --lose)
    pub(super) jaco: Option<PathBuf>,
    #[command(flatten)]
    pub(super) files: ComposeFiles,
    /// Simulate the loss of this node, after the apply if jaco.yaml is given
    #[arg(long, value_name = "NODE")]
    pub(super) lose: Option<String>,
    /// Look up image tags again, as `apply --pull` does
    #[arg(long)]
    pub(super) pull: bool,
}

#[derive(Debug, Args)]
pub(super) struct Validate {
    /// The deployment's jaco.yaml (default: ./jaco.yaml, if it exists)
    #[arg(long)]
    pub(super) jaco: Option<PathBuf>,
    #[command(flatten)]
    pub(super) files: ComposeFiles,
    /// Refuse files from outside the project and variables from your environment
    #[arg(long)]
    pub(super) strict: bool,
    /// Print the resolved compose document
    #[arg(long)]
    pub(super) print: bool,
}

#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    /// <deployment> or <deployment>/<service>
    pub(super) target: Option<String>,
    /// Keep running and show every change
    #[arg(short, long)]
    pub(super) watch: bool,
}

#[derive(Debug, Subcommand)]
pub(super) enum GetCommand {
    /// List deployments
    Deployments,
    /// Show a deployment and its manifests
    Deployment {
        /// Deployment
        name: String,
        /// Show values instead of redacting them
        #[arg(long)]
        show_secrets: bool,
    },
    /// List replicas
    Replicas {
        /// Only those of this deployment
        #[arg(long)]
        deployment: Option<String>,
        /// Only those of this service
        #[arg(long)]
        service: Option<String>,
    },
    /// Show a replica, its dependencies and its placement
    Replica {
        /// Replica ID, such as shop-web-1
        id: String,
    },
    /// List routes
    Routes {
        /// Only those of this domain
        #[arg(long)]
        domain: Option<String>,
    },
    /// Show the routes of a domain in the order they match
    Route {
        /// Domain or published port
        domain: String,
    },
    /// Show the nodes of a network and the address of each replica
    Network {
        /// <deployment>/<network>, or @<network> for a shared one
        name: String,
    },
}

#[derive(Debug, Args)]
pub(super) struct Logs {
    /// <deployment>, <deployment>/<service> or a replica
    pub(super) target: String,
    /// Keep printing new lines
    #[arg(short, long)]
    pub(super) follow: bool,
    /// Only lines newer than this time (RFC 3339), date or age (such as 10m)
    #[arg(long)]
    pub(super) since: Option<String>,
    /// Number of lines to show from the end of each replica's log
    #[arg(long)]
    pub(super) tail: Option<u32>,
    /// Show timestamps
    #[arg(short, long)]
    pub(super) timestamps: bool,
}

#[derive(Debug, Args)]
pub(super) struct Audit {
    /// Only events newer than this time (RFC 3339), date or age (such as 10m)
    #[arg(long)]
    pub(super) since: Option<String>,
    /// Only these event types, comma-separated
    #[arg(long = "type", value_delimiter = ',')]
    pub(super) types: Vec<String>,
    /// Keep printing new events
    #[arg(short, long)]
    pub(super) follow: bool,
}

#[derive(Debug, Subcommand)]
pub(super) enum ContextCommand {
    /// Create a token and print the line that `context add` or $JACO_CONTEXT_LINE takes elsewhere
    Export(IssueToken),
    /// Save a cluster on this machine
    Add {
        /// Line from `jaco context export`, or ssh://[user@]host[:port] to go through a node's
        /// SSH server (default: ask for it, or read standard input)
        line: Option<String>,
        /// Name of the context (default: that of the cluster)
        #[arg(long)]
        name: Option<String>,
    },
    /// Use a context for all commands that name no other
    Use {
        /// Context
        name: String,
    },
    /// List the contexts
    List,
    /// Remove a context from this machine
    Remove {
        /// Context
        name: String,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum FileCommand {
    /// Set a value; services that use it are updated one after the other
    Set {
        /// Name
        name: String,
        /// File with the value (default: ask on a terminal, else read standard input)
        file: Option<PathBuf>,
    },
    /// List names and the deployments that use them
    List,
    /// Show when a value was changed, and by whom
    History {
        /// Name
        name: String,
    },
    /// Remove a value that no deployment uses
    Remove {
        /// Name
        name: String,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum MigrateCommand {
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

#[derive(Debug, Subcommand)]
pub(super) enum NotifyCommand {
    /// Send a test message to a webhook or by mail, and notify of problems from then on
    ///
    /// The URL is read from standard input, or asked for on a terminal. For email it names the mail
    /// server: smtps://user:password@mail.example.com/?from=jaco@example.com&to=ops@example.com
    Add {
        /// slack (also for Mattermost and Rocket.Chat), email, or webhook for JSON
        #[arg(value_parser = ["webhook", "slack", "email"])]
        kind: String,
        /// Name for it, such as ops
        name: String,
    },
    /// List who is notified, without their URLs
    List,
    /// Stop notifying somebody
    Remove {
        /// Name
        name: String,
    },
    /// Send a test message now
    Test {
        /// Name (default: all)
        name: Option<String>,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum RegistryCommand {
    /// Check a login and give it to all nodes
    Login {
        /// Registry, such as registry.example:5000, ghcr.io/team or docker.io
        registry: String,
        /// Username (default: ask on a terminal)
        #[arg(short, long)]
        username: Option<String>,
        /// Read the password from standard input (default: ask on a terminal)
        #[arg(long)]
        password_stdin: bool,
    },
    /// Remove a login
    Logout {
        /// Registry
        registry: String,
    },
    /// List logins, without their passwords
    List,
}

#[derive(Debug, Subcommand)]
pub(super) enum TokenCommand {
    /// Create a token and print it once
    Issue(IssueToken),
    /// Revoke a token
    Revoke {
        /// Name that the token was issued for
        name: String,
        /// Revoke the token even if it is the last admin token
        #[arg(long)]
        force: bool,
    },
    /// List tokens, without their secrets
    List,
}

/// Whose a new token is, and what it allows.
#[derive(Debug, Args)]
pub(super) struct IssueToken {
    /// Name of the user or program, as shown in the audit log
    #[arg(long)]
    pub(super) name: String,
    /// Role; each one includes the rights of those before it
    #[arg(long, default_value = "deploy", value_parser = ["read", "deploy", "admin"])]
    pub(super) role: String,
    /// Limit the token to these deployments, comma-separated (default: all)
    #[arg(long = "deployment", value_delimiter = ',')]
    pub(super) deployments: Vec<String>,
    /// Allow services that access their host: bind mounts, devices, added capabilities
    #[arg(long)]
    pub(super) allow_host: bool,
    /// Allow privileged containers
    #[arg(long)]
    pub(super) allow_privileged: bool,
    /// How long the token is valid, such as 12h or 90d (default: until revoked)
    #[arg(long, value_parser = seconds)]
    pub(super) ttl: Option<u64>,
}
