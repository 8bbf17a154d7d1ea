//! Command-line arguments. See `docs/reference/cli/index.md`.

mod api;
mod backup;
mod cluster;
mod dns;
pub(crate) mod environment;
mod exec;
mod global;
mod help;
mod inputs;
mod past;
mod preview;
mod project;
mod rollout;
mod source;
mod store;
mod up;
mod upgrade;
mod values;
mod volume;
mod waiting;

use std::path::PathBuf;

pub(crate) use api::{ApiCommand, ConsoleArgs, ExposeArgs, LoginArgs};
pub(crate) use backup::{
    BackupArgs, BackupCommand, ImportStateArgs, RestoreArgs, RestoreBackupArgs,
};
use clap::{Args, Parser, Subcommand};
use clap_complete::Shell;
pub(crate) use cluster::{ClusterCommand, NodeCommand};
pub(crate) use dns::DnsCommand;
pub(crate) use exec::{CopyArgs, Exec, Forward, ProcessArgs, RunArgs};
pub(crate) use global::{Format, Global};
use help::WithHelp;
pub(crate) use help::overview;
pub(crate) use inputs::{ComposeFiles, InputArgs};
use jaco_core::cluster::incidents::ReceiverKind;
pub(crate) use past::{Audit, HistoryArgs, Logs};
pub(crate) use preview::{PreviewCommand, PreviewUp};
pub(crate) use project::{Apply, ApplyFlags, DeployArgs, Init, MoveOutArgs, PlanArgs, Validate};
pub(crate) use rollout::{RollbackArgs, RolloutCommand};
pub(crate) use source::{AddSource, ConnectForge, FollowedSource, SourceCommand};
pub(crate) use store::{BucketArgs, StoreAccessArgs, VolumeStoreArgs};
pub(crate) use up::{Down, Up};
pub(crate) use upgrade::{ClusterUpgrade, MigrateCommand, SelfUpgrade};
pub(crate) use values::{LabelChange, Scaling, domain, manifest_of};
use values::{implied, scaling, seconds};
pub(crate) use volume::{
    BackupChoice, CreateBackupArgs, ExportVolumeArgs, VolumeCommand, VolumeName,
};
pub(crate) use waiting::WaitArgs;

/// JACO runs compose files on a cluster of Docker hosts.
#[derive(Debug, Parser)]
#[command(name = "jaco", version, propagate_version = true)]
#[command(arg = environment::flag(), mut_subcommands = environment::with_flag)]
#[command(with_help())]
pub struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: CliCommand,
}

// A hidden command with "Same as" is a spelling of the Go version, or of docker compose.
#[derive(Debug, Subcommand)]
pub(crate) enum CliCommand {
    /// Install, add, upgrade and uninstall hosts; recover the cluster
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// List, label, drain and remove the cluster's members
    #[command(subcommand)]
    Node(NodeCommand),
    /// Build and deploy a compose project, and print its URLs
    Deploy(DeployArgs),
    /// Return a deployment and its data to docker compose, and delete it
    MoveOut(MoveOutArgs),
    /// Create a jaco.yaml for a compose file
    Init(Init),
    /// Same as `jaco deploy --no-build`, but prefers an `image:` with a tag to the last build
    #[command(hide = true)]
    Apply(Apply),
    /// Run a branch next to production for a limited time
    #[command(subcommand)]
    Preview(PreviewCommand),
    /// Let the cluster deploy a git branch whenever it changes
    #[command(subcommand)]
    Source(SourceCommand),
    /// Validate deployment files without contacting a cluster
    Validate(Validate),
    /// Show deployments, replicas and routes
    Status(StatusArgs),
    /// List the deployments
    #[command(alias = "list")]
    Ls,
    /// List the replicas of a deployment or service
    Ps(PsArgs),
    /// Show deployments, replicas, routes or networks in detail
    #[command(subcommand)]
    Get(GetCommand),
    /// Show CPU, memory and traffic as five-minute averages
    Top {
        /// Show the paths of requests that took a second or more in the last hour
        #[arg(long)]
        slow: bool,
    },
    /// Open a web console on this machine, using your own rights
    Console(ConsoleArgs),
    /// Serve tools for an AI assistant (Model Context Protocol)
    Mcp {
        /// Directory of the project to validate, plan and apply
        #[arg(default_value = ".")]
        directory: PathBuf,
        /// Also let the assistant apply and roll back the deployment of that project
        #[arg(long)]
        allow_apply: bool,
    },
    /// Diagnose current and upcoming problems and suggest fixes
    Doctor,
    /// Manage problem notifications by chat, email or webhook
    #[command(subcommand)]
    Notify(NotifyCommand),
    /// Test the network, and share networks between deployments
    #[command(subcommand)]
    Network(NetworkCommand),
    /// List, push, update and remove images
    #[command(subcommand)]
    Image(ImageCommand),
    /// Manage registry logins for pulling private images
    #[command(subcommand)]
    Registry(RegistryCommand),
    /// Manage the variables that the cluster stores for a deployment
    #[command(subcommand)]
    Env(environment::EnvCommand),
    /// Manage secrets that compose files use as `external: true`
    #[command(subcommand)]
    Secret(FileCommand),
    /// Manage configs that compose files use as `external: true`
    #[command(subcommand)]
    Config(FileCommand),
    /// List, fill, move and remove volumes
    #[command(subcommand)]
    Volume(VolumeCommand),
    /// Back up and restore volumes, deployments and the cluster
    Backup(BackupArgs),
    /// Same as `jaco cluster import`
    #[command(hide = true)]
    #[command(mut_arg("file", |file| file.long("input")))]
    Restore(ImportStateArgs),
    /// Show the logs of a deployment, a service or a replica
    Logs(Logs),
    /// Run a command in a container
    Exec(Exec),
    /// Run a command in a temporary container of a service
    Run(RunArgs),
    /// Copy a file or folder to or from a container that has `tar`
    Cp(CopyArgs),
    /// Forward a local port to a service until interrupted
    Forward(Forward),
    /// Stop and delete a deployment
    Delete(DeleteArgs),
    /// Same as `jaco delete`, but refuses the name of a service, as in `docker compose rm web`
    #[command(hide = true)]
    Rm(DeleteArgs),
    /// Bring back a deployment that was deleted in the last week
    Undelete {
        /// Deployment name (default: the deployment of ./jaco.yaml)
        deployment: Option<String>,
        /// Start without the variables that were stored since; the error lists the name
        #[arg(long, value_name = "NAME", value_delimiter = ',')]
        accept_loss: Vec<String>,
        #[command(flatten)]
        waiting: WaitArgs,
    },
    /// Roll back to an earlier release or revision
    Rollback(RollbackArgs),
    /// Show, promote or abort an update
    #[command(subcommand)]
    Rollout(RolloutCommand),
    /// List the revisions of a deployment, or compare two
    History(HistoryArgs),
    /// Set the number of replicas of a service
    Scale {
        /// <deployment>/<service>=<replicas>, or <service>=<replicas> next to jaco.yaml
        #[arg(value_parser = scaling)]
        target: Scaling,
        /// Do not ask for confirmation on a terminal
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        waiting: WaitArgs,
    },
    /// Preview the effect of a deploy or of losing a node
    Plan(PlanArgs),
    /// Explain where a replica runs, or why it does not
    Why {
        /// Replica ID, such as shop-web-1, <deployment>/<service>, or <service> next to jaco.yaml
        replica: String,
    },
    /// Restart the containers of a deployment or service in turn
    Restart {
        /// <deployment>, or one or more <deployment>/<service> (default: the deployment of
        /// ./jaco.yaml)
        #[arg(value_name = "TARGET")]
        targets: Vec<String>,
        /// Create new containers, which lack the files outside their mounts
        #[arg(long)]
        recreate: bool,
        #[command(flatten)]
        waiting: WaitArgs,
    },
    /// Stop a deployment or service; its containers and volumes are kept
    Stop {
        /// <deployment> or <deployment>/<service> (default: the deployment of ./jaco.yaml)
        target: Option<String>,
        /// Do not ask for confirmation on a terminal
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        waiting: WaitArgs,
    },
    /// Start a stopped deployment or service again
    Start {
        /// <deployment> or <deployment>/<service> (default: the deployment of ./jaco.yaml)
        target: Option<String>,
        #[command(flatten)]
        waiting: WaitArgs,
    },
    /// Close a deployment's routes for maintenance, or open them again
    #[command(subcommand)]
    Maintenance(MaintenanceCommand),
    /// Stop the deploys and rollbacks of others, and automatic updates
    Lock {
        /// Deployment name (default: the deployment of ./jaco.yaml)
        deployment: Option<String>,
        /// The reason, which the others see
        #[arg(short, long)]
        message: String,
    },
    /// End a lock
    Unlock {
        /// Deployment name (default: the deployment of ./jaco.yaml)
        deployment: Option<String>,
        /// End the lock of another identity
        #[arg(long)]
        force: bool,
    },
    /// Issue, revoke and list operator tokens
    #[command(subcommand)]
    Token(TokenCommand),
    /// Connect a laptop or a CI runner to a cluster
    #[command(subcommand)]
    Context(ContextCommand),
    /// Sign in with your account, and make that session the current context
    Login(LoginArgs),
    /// Serve the API and the console on a public domain
    #[command(subcommand)]
    Api(ApiCommand),
    /// List, renew and import certificates
    #[command(subcommand)]
    Cert(CertCommand),
    /// Keep the DNS records of your domains on the nodes that serve
    #[command(subcommand)]
    Dns(DnsCommand),
    /// Show the audit log
    Audit(Audit),
    /// Same as `jaco cluster self-upgrade`
    #[command(hide = true)]
    SelfUpgrade(SelfUpgrade),
    /// Explain an error code
    Explain {
        /// Error code, as in `Error: <code>: …`
        code: String,
    },
    /// Print the JSON Schema of jaco.yaml, for editors
    Schema,
    /// Print a shell completion script
    Completion {
        /// Shell to generate the script for
        shell: Shell,
    },
    /// Write the manual pages of jaco and jacod to a directory
    #[command(hide = true)]
    ManPages {
        /// Output directory
        directory: PathBuf,
    },
    /// Print the version
    Version,
    /// Connect standard input and output to the local daemon, for `ssh` contexts
    #[command(hide = true)]
    DialStdio,
}

#[derive(Debug, Subcommand)]
pub(crate) enum CertCommand {
    /// List the certificates of all domains
    List,
    /// Request a certificate now instead of at the next scheduled attempt
    Renew {
        /// Domain of the certificate
        domain: String,
        #[command(flatten)]
        waiting: WaitArgs,
    },
    /// Serve your own certificate for every domain that it covers, instead of using ACME
    Import {
        /// PEM file with the certificate, followed by its intermediates
        chain: PathBuf,
        /// PEM file with the unencrypted private key
        key: PathBuf,
    },
    /// Remove an imported certificate, whose domains return to ACME, or one on demand
    Remove {
        /// One of the certificate's names, such as '*.example.com'
        domain: String,
    },
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum ImageCommand {
    /// Push an image from the local Docker to the nodes that do not have it
    Push {
        /// Image name, such as web:1.2
        image: String,
        /// Push only to these nodes, comma-separated (default: all)
        #[arg(long, value_delimiter = ',')]
        to: Vec<String>,
    },
    /// List the images on every node
    List,
    /// Ask the registries which tags have moved since their images were deployed
    Outdated {
        /// Deployment name (default: all)
        deployment: Option<String>,
    },
    /// Update the image of a service, and of the others that share it, without the project's files
    Update {
        /// <deployment>/<service>, or <service> next to jaco.yaml
        target: String,
        /// New image, such as postgres:17.2 (default: the latest image of the current tag)
        image: Option<String>,
        #[command(flatten)]
        waiting: WaitArgs,
    },
    /// Remove unused images now (only images that JACO pulled or pushed)
    Prune,
}

#[derive(Debug, Subcommand)]
pub(crate) enum NetworkCommand {
    /// Test connectivity, DNS and the firewall on every node; exit with 1 if a test fails
    Check,
    /// Create a network that compose files join with `external: true`
    Create {
        /// Network name
        name: String,
    },
    /// List shared networks and the deployments that use them
    List,
    /// Remove an unused shared network
    Remove {
        /// Network name
        name: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct DeleteArgs {
    /// Deployment name
    pub(crate) deployment: String,
    /// Do not ask for confirmation on a terminal
    #[arg(short, long)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) waiting: WaitArgs,
}

#[derive(Debug, Args)]
#[command(arg = implied("all").short('a'))]
pub(crate) struct PsArgs {
    /// <deployment> or <deployment>/<service> (default: the deployment of ./jaco.yaml, or all)
    pub(crate) target: Option<String>,
    /// Show only replicas in these states, comma-separated
    #[arg(long, value_delimiter = ',')]
    #[arg(value_parser = [
        "pending", "pulling", "starting", "running", "degraded", "updating", "draining",
        "completed", "failed", "stopped",
    ])]
    pub(crate) status: Vec<String>,
    /// Print only the names of the services; with --quiet instead, only the IDs
    #[arg(long)]
    pub(crate) services: bool,
}

#[derive(Debug, Args)]
pub(crate) struct StatusArgs {
    /// <deployment> or <deployment>/<service>
    pub(crate) target: Option<String>,
    /// Keep running and show every change
    #[arg(short, long)]
    pub(crate) watch: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum GetCommand {
    /// Same as `jaco ls`
    #[command(hide = true)]
    Deployments,
    /// Show a deployment and its manifests
    Deployment {
        /// Deployment name (default: the deployment of ./jaco.yaml)
        name: Option<String>,
        /// Show values instead of redacting them
        #[arg(long)]
        show_secrets: bool,
    },
    /// List replicas
    Replicas {
        /// Show only replicas of this deployment
        #[arg(long)]
        deployment: Option<String>,
        /// Show only replicas of this service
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
        /// Show only routes of this domain
        #[arg(long)]
        domain: Option<String>,
    },
    /// Show the routes of a domain in matching order
    Route {
        /// Domain or published port
        domain: String,
    },
    /// Show the nodes of a network and the address of each replica
    Network {
        /// <deployment>/<network>, or @<network> for a shared network
        name: String,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum ContextCommand {
    /// Create a token and print a line for `context add` or $JACO_CONTEXT_LINE on another machine
    Export(IssueToken),
    /// Save a cluster's connection details on this machine
    Add {
        /// Line from `jaco context export`, or ssh://[user@]host[:port] to connect through a node's
        /// SSH server (default: prompt, or read standard input)
        line: Option<String>,
        /// Context name (default: the cluster's name)
        #[arg(long)]
        name: Option<String>,
    },
    /// Set the default context
    Use {
        /// Context name
        name: String,
    },
    /// List the contexts
    List,
    /// Remove a context from this machine
    Remove {
        /// Context name
        name: String,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum FileCommand {
    /// Set a value and update the services that use it, one at a time
    Set {
        /// Name of the secret or config
        name: String,
        /// File that contains the exact value (default: prompt on a terminal, otherwise read
        /// standard input; a secret of one line then loses its newline)
        file: Option<PathBuf>,
        #[command(flatten)]
        waiting: WaitArgs,
    },
    /// List names and the deployments that use them
    List,
    /// Show when a value was changed and who changed it
    History {
        /// Name of the secret or config
        name: String,
    },
    /// Remove an unused value
    Remove {
        /// Name of the secret or config
        name: String,
        /// Do not ask for confirmation on a terminal
        #[arg(short, long)]
        yes: bool,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum NotifyCommand {
    /// Add a receiver of problem notifications and send it a test message
    ///
    /// The receiver's URL is read from standard input, or prompted for on a terminal. For email,
    /// the URL specifies the mail server:
    /// smtps://user:password@mail.example.com/?from=jaco@example.com&to=ops@example.com
    Add {
        /// Receiver type: slack also serves Mattermost and Rocket.Chat, and webhook gets JSON
        #[arg(value_parser = ReceiverKind::ALL.map(ReceiverKind::as_str))]
        kind: String,
        /// Receiver name, such as ops
        name: String,
        /// Also send a message for each successful deploy
        #[arg(long)]
        deploys: bool,
    },
    /// List receivers, without their URLs
    List,
    /// Remove a receiver
    Remove {
        /// Receiver name
        name: String,
    },
    /// Send a test message now
    Test {
        /// Receiver name (default: all)
        name: Option<String>,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum RegistryCommand {
    /// Verify a login and distribute it to all nodes
    Login {
        /// Registry, such as registry.example:5000, ghcr.io/team or docker.io
        registry: String,
        /// Username (default: prompt on a terminal)
        #[arg(short, long)]
        username: Option<String>,
        /// Read the password from standard input (default: prompt on a terminal)
        #[arg(long)]
        password_stdin: bool,
    },
    /// Remove a login
    Logout {
        /// Registry to log out of
        registry: String,
    },
    /// List logins, without their passwords
    List,
}

#[derive(Debug, Subcommand)]
pub(crate) enum TokenCommand {
    /// Create a token and print it once
    #[command(mut_arg("holder", |holder| holder.conflicts_with("name")))]
    Issue {
        /// Same as NAME
        #[arg(long, hide = true)]
        name: Option<String>,
        #[command(flatten)]
        token: IssueToken,
    },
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

/// The holder and the rights of a new token.
#[derive(Debug, Args)]
pub(crate) struct IssueToken {
    /// Name of the user or program, as shown in the audit log
    #[arg(value_name = "NAME", required = true)]
    pub(crate) holder: Option<String>,
    /// Role of the token; each role includes the rights of the roles before it (default: deploy)
    #[arg(long, value_parser = ["read", "operate", "deploy", "admin"])]
    pub(crate) role: Option<String>,
    /// Let the token cover all deployments
    #[arg(long, conflicts_with_all = ["deployments", "previews_of"])]
    pub(crate) all: bool,
    /// Limit the token to these deployments, comma-separated
    #[arg(long = "deployment", value_delimiter = ',')]
    pub(crate) deployments: Vec<String>,
    /// Limit the token to the previews of these deployments, comma-separated
    #[arg(long, value_name = "DEPLOYMENTS", value_delimiter = ',')]
    #[arg(conflicts_with_all = ["allow_host", "allow_privileged"])]
    pub(crate) previews_of: Vec<String>,
    /// Limit its routes to these domains, comma-separated; *.example.com covers all names below
    #[arg(long = "domain", value_delimiter = ',', requires = "deployments")]
    pub(crate) domains: Vec<String>,
    /// Allow services that access their host: bind mounts, devices, added capabilities
    #[arg(long)]
    pub(crate) allow_host: bool,
    /// Allow privileged containers
    #[arg(long)]
    pub(crate) allow_privileged: bool,
    /// Lifetime of the token, such as 12h or 90d (default: until revoked)
    #[arg(long, value_parser = seconds)]
    pub(crate) ttl: Option<u64>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum MaintenanceCommand {
    /// Answer new requests with 503 and a page, or hold them
    On {
        /// Deployment name (default: the deployment of ./jaco.yaml)
        deployment: Option<String>,
        /// Text for clients, unless the route has an error page for 503
        #[arg(long)]
        message: Option<String>,
        /// Let each request wait this long for `jaco maintenance off`, such as 30s
        #[arg(long, value_name = "DURATION", value_parser = seconds)]
        hold: Option<u64>,
    },
    /// Forward requests again, including those that are being held
    Off {
        /// Deployment name (default: the deployment of ./jaco.yaml)
        deployment: Option<String>,
        #[command(flatten)]
        waiting: WaitArgs,
    },
}
