//! Command-line arguments. See `docs/reference/cli/index.md`.

mod api;
mod backup;
mod cluster;
mod dns;
pub(crate) mod environment;
mod exec;
mod global;
mod inputs;
mod past;
mod preview;
mod rollout;
mod source;
mod up;
mod upgrade;
mod values;
mod volume;
mod waiting;

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};
use clap_complete::Shell;
use values::{scaling, seconds};

pub(crate) use api::{ApiCommand, ConsoleArgs, ExposeArgs};
pub(crate) use backup::BucketArgs;
pub(crate) use backup::{
    BackupArgs, BackupCommand, BackupScheduleArgs, BackupScheduleCommand, RestoreArgs,
    StoreAccessArgs,
};
pub(crate) use cluster::{ClusterCommand, NodeCommand, StateCommand};
pub(crate) use dns::DnsCommand;
pub(crate) use exec::{CopyArgs, Exec, Forward, RunArgs};
pub(crate) use global::{Format, Global};
pub(crate) use inputs::{ComposeFiles, InputArgs};
pub(crate) use past::{Audit, HistoryArgs, Logs};
pub(crate) use preview::{PreviewCommand, PreviewUp};
pub(crate) use rollout::{RollbackArgs, RolloutCommand};
pub(crate) use source::{AddSource, FollowedSource, SourceCommand};
pub(crate) use up::{Down, Up};
pub(crate) use upgrade::{ClusterUpgrade, SelfUpgrade};
pub(crate) use values::{LabelChange, Scaling, domain};
pub(crate) use volume::{VolumeCommand, VolumeName, VolumeStoreArgs};
pub(crate) use waiting::WaitArgs;

/// JACO runs compose files on a cluster of Docker hosts.
#[derive(Debug, Parser)]
#[command(name = "jaco", version, propagate_version = true)]
#[command(arg = environment::flag(), mut_subcommands = environment::with_flag)]
pub struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: CliCommand,
}

#[derive(Debug, Subcommand)]
pub(crate) enum CliCommand {
    /// Create a cluster from hosts reachable over SSH, or add hosts to it
    Up(Up),
    /// Remove hosts from their cluster and uninstall JACO from them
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
    /// Deploy a directory: create jaco.yaml if it is missing, build, apply and print the URLs
    Deploy(DeployArgs),
    /// Write a folder for docker compose with the current data, then delete the deployment
    MoveOut(MoveOutArgs),
    /// Create a jaco.yaml for a compose file
    Init(Init),
    /// Create or update a deployment from its files
    Apply(Apply),
    /// Run a branch next to production, under its own names and for a limited time
    #[command(subcommand)]
    Preview(PreviewCommand),
    /// Let the cluster deploy a git branch whenever it changes
    #[command(subcommand)]
    Source(SourceCommand),
    /// Validate deployment files without contacting a cluster
    Validate(Validate),
    /// Show deployments, replicas and routes
    Status(StatusArgs),
    /// List the replicas of a deployment or service
    Ps {
        /// <deployment> or <deployment>/<service> (default: the deployment of ./jaco.yaml, or all)
        target: Option<String>,
    },
    /// Show deployments, replicas, routes or networks in detail
    #[command(subcommand)]
    Get(GetCommand),
    /// Show five-minute averages of CPU and memory, route traffic and changes in progress
    Top {
        /// Show the paths of requests that took a second or more in the last hour
        #[arg(long)]
        slow: bool,
    },
    /// Open a web console on this machine, using your own rights
    Console(ConsoleArgs),
    /// Serve tools for an AI assistant on standard input and output (Model Context Protocol)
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
    /// Test the network between nodes
    #[command(subcommand)]
    Net(NetCommand),
    /// Create, list and remove networks shared between deployments
    #[command(subcommand)]
    Network(NetworkCommand),
    /// List, push and remove images on the nodes, and find outdated ones
    #[command(subcommand)]
    Image(ImageCommand),
    /// Manage registry logins for pulling private images
    #[command(subcommand)]
    Registry(RegistryCommand),
    /// Set, list and remove the variables that the cluster stores for a deployment
    #[command(subcommand)]
    Env(environment::EnvCommand),
    /// Set, list and remove secrets that compose files use as `external: true`
    #[command(subcommand)]
    Secret(FileCommand),
    /// Set, list and remove configs that compose files use as `external: true`
    #[command(subcommand)]
    Config(FileCommand),
    /// List, back up, restore, move and remove the volumes of deployments
    #[command(subcommand)]
    Volume(VolumeCommand),
    /// Back up the cluster state: deployments, secrets, certificates and tokens, but not volumes
    Backup(BackupArgs),
    /// Bring every deployment back from a store, with its data and images
    Restore(RestoreArgs),
    /// Show the logs of a deployment, a service or a replica in order of time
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
    Delete {
        /// Deployment name
        deployment: String,
        /// Do not ask for confirmation on a terminal
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        waiting: WaitArgs,
    },
    /// Bring back a deployment that was deleted in the last week
    Undelete {
        /// Deployment name
        deployment: String,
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
    /// Preview the effect of an apply or of losing a node
    Plan(PlanArgs),
    /// Explain a replica's placement and crashes, or why it is not running
    Why {
        /// Replica ID, such as shop-web-1, or <deployment>/<service>
        replica: String,
    },
    /// Restart a deployment or service with a rolling update
    Restart {
        /// <deployment> or <deployment>/<service> (default: the deployment of ./jaco.yaml)
        target: Option<String>,
        /// Keep the containers and their files, and restart all at once, like docker compose
        #[arg(long)]
        in_place: bool,
        #[command(flatten)]
        waiting: WaitArgs,
    },
    /// Scale a deployment or service to zero; named volumes are kept
    Stop {
        /// <deployment> or <deployment>/<service> (default: the deployment of ./jaco.yaml)
        target: Option<String>,
        /// Do not ask for confirmation on a terminal
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        waiting: WaitArgs,
    },
    /// Return a stopped deployment or service to its number of replicas before the stop
    Start {
        /// <deployment> or <deployment>/<service> (default: the deployment of ./jaco.yaml)
        target: Option<String>,
        #[command(flatten)]
        waiting: WaitArgs,
    },
    /// Close a deployment's routes for maintenance, or open them again
    #[command(subcommand)]
    Maintenance(MaintenanceCommand),
    /// Issue, revoke and list operator tokens
    #[command(subcommand)]
    Token(TokenCommand),
    /// Manage access to clusters from other machines, such as a laptop or a CI runner
    #[command(subcommand)]
    Context(ContextCommand),
    /// Serve the API and the console on a public domain, for hosted CI and colleagues
    #[command(subcommand)]
    Api(ApiCommand),
    /// List certificates, or renew one now
    #[command(subcommand)]
    Cert(CertCommand),
    /// Keep the DNS records of your domains on the nodes that serve
    #[command(subcommand)]
    Dns(DnsCommand),
    /// Show the audit log
    Audit(Audit),
    /// Upgrade this host to a signed release and restart its daemon
    SelfUpgrade(SelfUpgrade),
    /// Migrate from the Go version of JACO
    #[command(subcommand)]
    Migrate(MigrateCommand),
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
pub(crate) enum NetCommand {
    /// Test connectivity, DNS and the firewall on every node; exit with 1 if a test fails
    Check,
}

#[derive(Debug, Subcommand)]
pub(crate) enum NetworkCommand {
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
}

#[derive(Debug, Args)]
pub(crate) struct DeployArgs {
    /// Directory that contains the compose file
    #[arg(default_value = ".")]
    pub(crate) directory: PathBuf,
    #[command(flatten)]
    pub(crate) inputs: InputArgs,
    /// Compose profile to enable; can be repeated (default: COMPOSE_PROFILES in .env)
    #[arg(long = "profile")]
    pub(crate) profiles: Vec<String>,
    /// Domain for the services that publish a web port, or <domain>=<service>:<port>, used to write
    /// a missing jaco.yaml
    #[arg(long, value_parser = domain)]
    pub(crate) domain: Option<String>,
    /// Build on this node instead of with the local Docker
    #[arg(long, value_name = "NODE")]
    pub(crate) on: Option<String>,
    /// Build every step again, and replace the images even if their inputs are unchanged
    #[arg(long)]
    pub(crate) no_cache: bool,
    /// Deploy for the first time without the data that the project has on this machine
    #[arg(long)]
    pub(crate) start_empty: bool,
    /// Copy that data to the cluster and stop its docker compose stack, without asking
    #[arg(long, conflicts_with_all = ["start_empty", "no_wait"])]
    pub(crate) move_in: bool,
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

/// The treatment of the data that a new deployment's project has on this machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ProjectData {
    #[default]
    Ignore,
    Ask,
    MoveIn,
}

#[derive(Debug, Args)]
pub(crate) struct Apply {
    /// Path to the deployment's jaco.yaml
    pub(crate) jaco: PathBuf,
    #[command(flatten)]
    pub(crate) inputs: InputArgs,
    #[command(flatten)]
    pub(crate) files: ComposeFiles,
    /// Reject files outside the project and variables from your environment
    #[arg(long)]
    pub(crate) strict: bool,
    /// Build the images of services with `build:` first, using the local Docker; a dry run builds
    /// nothing and assumes the current images
    #[arg(long, conflicts_with = "images_from")]
    pub(crate) build: bool,
    /// Build on this node instead of with the local Docker
    #[arg(long, value_name = "NODE", requires = "build")]
    pub(crate) on: Option<String>,
    /// Build every step again, and replace the images even if their inputs are unchanged
    #[arg(long, requires = "build")]
    pub(crate) no_cache: bool,
    /// Resolve image tags again and update to the images that they now point to
    #[arg(long, conflicts_with = "images_from")]
    pub(crate) pull: bool,
    /// Show what would change without applying it
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[arg(skip)]
    pub(crate) project_data: ProjectData,
    #[command(flatten)]
    pub(crate) waiting: WaitArgs,
}

#[derive(Debug, Args)]
pub(crate) struct PlanArgs {
    /// Path to the deployment's jaco.yaml (default: ./jaco.yaml, or none with --lose)
    pub(crate) jaco: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) files: ComposeFiles,
    /// Simulate the loss of this node, after applying jaco.yaml if you specify one
    #[arg(long, value_name = "NODE")]
    pub(crate) lose: Option<String>,
    #[command(flatten)]
    pub(crate) inputs: InputArgs,
    /// Reject files outside the project and variables from your environment
    #[arg(long)]
    pub(crate) strict: bool,
    /// Resolve image tags again, as `apply --pull` does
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
    /// Path to the deployment's jaco.yaml (default: ./jaco.yaml, if it exists)
    #[arg(long)]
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
    /// List deployments
    Deployments,
    /// Show a deployment and its manifests
    Deployment {
        /// Deployment name
        name: String,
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
        /// File that contains the value (default: prompt on a terminal, otherwise read standard
        /// input)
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
pub(crate) enum MigrateCommand {
    /// Show how migrating affects the settings, deployments and volumes of the Go version of JACO;
    /// exit with 1 if you must change something first
    Check {
        /// Path to each deployment's jaco.yaml (default: ./jaco.yaml, if it exists)
        deployments: Vec<PathBuf>,
        /// Compose file (default: the compose file next to each jaco.yaml); can be repeated
        #[arg(long)]
        compose: Vec<PathBuf>,
        /// Configuration file of jacod (default: /etc/jaco/jacod.yaml, if it exists)
        #[arg(long, env = "JACO_CONFIG", value_name = "FILE")]
        config: Option<PathBuf>,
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
        /// Receiver type: slack (also for Mattermost and Rocket.Chat), email, or webhook for JSON
        #[arg(value_parser = ["webhook", "slack", "email"])]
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

/// The holder and the rights of a new token.
#[derive(Debug, Args)]
pub(crate) struct IssueToken {
    /// Name of the user or program, as shown in the audit log
    #[arg(long)]
    pub(crate) name: String,
    /// Role of the token; each role includes the rights of the roles before it
    #[arg(long, default_value = "deploy", value_parser = ["read", "deploy", "admin"])]
    pub(crate) role: String,
    /// Limit the token to these deployments, comma-separated (default: all)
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
        /// Deployment name
        deployment: String,
        /// Text for clients, unless the route has an error page for 503
        #[arg(long)]
        message: Option<String>,
        /// Let each request wait this long for `jaco maintenance off`, such as 30s
        #[arg(long, value_name = "DURATION", value_parser = seconds)]
        hold: Option<u64>,
    },
    /// Forward requests again, including those that are being held
    Off {
        /// Deployment name
        deployment: String,
        #[command(flatten)]
        waiting: WaitArgs,
    },
}
