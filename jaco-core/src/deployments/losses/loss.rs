//! The kinds of loss, each with its remedy and the name that accepts it.

use std::collections::BTreeSet;
use std::fmt;

use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, ServiceName};
use crate::manifest::bundle::AcceptedLosses;
use crate::manifest::kept::RegainedAccess;
use crate::notice::Notice;
use crate::shell;

/// Maximum number of losses that an error describes.
const MAX_DESCRIBED: usize = 20;

/// Something that a deployment has, and would no longer have after a change.
///
/// No variant contains the value of a variable.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loss {
    /// The files belong to another project, which would get the deployment's data.
    Project {
        deployment: DeploymentName,
        sign: ForeignSign,
    },
    /// A generated `jaco.yaml` lacks settings of the deployed one.
    Settings { deployment: DeploymentName },
    /// docker compose would share a network with other projects by its `name`, and JACO does not.
    UnsharedNetwork { key: String },
    /// A service no longer finds its data at a path in its containers.
    Data {
        service: ServiceName,
        target: String,
        place: LostPlace,
    },
    /// A file of the project is missing, so an empty volume is mounted in its place.
    ProjectFile {
        service: ServiceName,
        target: String,
    },
    /// The project lacks a file that has moved in with a writable bind, so the deploy deletes it.
    MovedFile { service: ServiceName, path: String },
    /// A running service is removed, because its profile is not enabled.
    Profile {
        service: ServiceName,
        profile: String,
    },
    /// The ports of a service close to other hosts, because its networks become internal.
    Ports { service: ServiceName },
    /// The compose file closes a port, and `jaco.yaml` keeps it open.
    OpenPort { service: ServiceName, port: u16 },
    /// A published port leads to a service without the login or `allow` of its route.
    UnprotectedPort { service: ServiceName, port: u16 },
    /// The compose file adds a port, and `jaco.yaml` keeps it closed.
    ClosedPort { service: ServiceName, port: u16 },
    /// The compose file takes a service off a network, and `jaco.yaml` keeps it there.
    Networks { service: ServiceName },
    /// The compose file closes a site, and a route of `jaco.yaml` keeps it open.
    OpenRoute {
        service: ServiceName,
        domain: String,
    },
    /// The compose file has new settings for a proxy, which a route of `jaco.yaml` ignores.
    ProxySettings {
        service: ServiceName,
        domain: String,
        /// The name of the first new label or variable.
        key: String,
    },
    /// A compose file of the last deploy is no longer read.
    ComposeFile { name: String },
    /// A move leaves these paths in a service's old containers, because no mount has them.
    UnmountedFiles { service: ServiceName, paths: String },
    /// After a move, a service or another container still mounts the original of a copied folder.
    OutdatedMount { reader: String, folder: String },
    /// Another deployment has taken the domain of a `forward_auth`, and would decide who enters.
    LoginServer {
        domain: String,
        owner: DeploymentName,
    },
    /// A database gets data that was written with other secrets or variables.
    OldPassword { service: ServiceName },
    /// A database gets a new major version, and no snapshot has its old data.
    UnsavedUpgrade { service: ServiceName },
    /// A database gets data from before its last major upgrade.
    OlderPostgres { service: ServiceName },
    /// A refresh whose source is named after its target, as if the names were swapped.
    OwnData {
        deployment: DeploymentName,
        origin: DeploymentName,
    },
    /// An earlier release gives a service an address or a privilege that it has since lost.
    WiderAccess {
        service: ServiceName,
        access: RegainedAccess,
    },
    /// A variable no longer has a value, so it is empty or takes its default.
    Variable { name: String },
    /// The file of a secret, or the variable of a secret or config, becomes empty.
    EmptySecret { name: String },
    /// A stored variable is replaced by a file's value or a default.
    StoredVariable { name: String },
    /// A service got the stored variables in place of an env file, and no longer does.
    UnreadVariable { name: String },
    /// The deployment has stored variables, and its services would get other values.
    IgnoredStore { deployment: DeploymentName },
    /// A deleted deployment starts with variables that a person has replaced since.
    ReplacedVariables { deployment: DeploymentName },
    /// The running release ignores `.env`, which would now set these variables.
    EnvFileRead { names: String },
}

/// The place of the data that a service loses.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LostPlace {
    /// The volume with this Docker name.
    Volume(String),
    /// The volume with this Docker name, which holds a bind with files of the project.
    Bind(String),
    /// The volume with this Docker name, below a new mount.
    HiddenIn(String),
    /// A path of the host, or an external volume.
    Host(String),
    UnnamedVolume,
}

impl Loss {
    /// Returns the name that accepts this loss: usually that of a service or a variable.
    pub fn subject(&self) -> String {
        match self {
            Self::Project { deployment, .. } | Self::OwnData { deployment, .. } => {
                deployment.to_string()
            }
            Self::IgnoredStore { .. } | Self::ReplacedVariables { .. } => "cluster".to_owned(),
            Self::EnvFileRead { .. } => ".env".to_owned(),
            Self::Settings { .. } => "jaco.yaml".to_owned(),
            Self::Data { service, .. }
            | Self::ProjectFile { service, .. }
            | Self::MovedFile { service, .. }
            | Self::Profile { service, .. }
            | Self::UnmountedFiles { service, .. }
            | Self::Networks { service }
            | Self::OldPassword { service }
            | Self::OlderPostgres { service }
            | Self::UnsavedUpgrade { service }
            | Self::WiderAccess { service, .. }
            | Self::Ports { service } => service.to_string(),
            Self::OpenPort { port, .. }
            | Self::UnprotectedPort { port, .. }
            | Self::ClosedPort { port, .. } => port.to_string(),
            Self::OutdatedMount { reader: name, .. }
            | Self::OpenRoute { domain: name, .. }
            | Self::ProxySettings { domain: name, .. }
            | Self::LoginServer { domain: name, .. }
            | Self::UnsharedNetwork { key: name }
            | Self::ComposeFile { name }
            | Self::Variable { name }
            | Self::EmptySecret { name }
            | Self::StoredVariable { name }
            | Self::UnreadVariable { name } => name.clone(),
        }
    }

    /// Returns the change to the files that avoids the loss.
    fn remedy(&self) -> String {
        match self {
            Self::Project { .. } => "to deploy this one next to it, write another name after \
                `deployment:` in jaco.yaml"
                .into(),
            Self::Settings { deployment } => {
                format!("put the deployed file back; `jaco get deployment {deployment}` shows it")
            }
            Self::UnsharedNetwork { .. } => "run `jaco network create` and write `external: true` \
                in each project, or else remove its `name`"
                .into(),
            Self::Data { target, place, .. } => match place {
                LostPlace::Volume(name) => {
                    format!("to keep it, mount a volume with `name: {name}` at {target}")
                }
                LostPlace::Bind(_) => {
                    "to keep it, copy it with `jaco backup export` and `jaco volume \
                    import`"
                        .into()
                }
                LostPlace::HiddenIn(_) => "move those files out of the way first".into(),
                LostPlace::Host(_) => "to keep it, mount it again".into(),
                LostPlace::UnnamedVolume => "save it first with `jaco cp`".into(),
            },
            Self::ProjectFile { .. } => "put the file back into the project".into(),
            Self::MovedFile { .. } => "to keep it, set the bind to `data` in jaco.yaml".into(),
            Self::Profile { profile, .. } => {
                format!("pass --profile {profile}, or write `COMPOSE_PROFILES={profile}` in .env")
            }
            Self::Ports { .. } => "add a network without `internal`".into(),
            Self::OpenPort { .. } | Self::ClosedPort { .. } => {
                "change the service's `ports` in jaco.yaml too".into()
            }
            Self::UnprotectedPort { .. } => {
                "remove it from the service's `ports`, or publish it on 127.0.0.1".into()
            }
            Self::Networks { .. } => "change the service's `networks` in jaco.yaml too".into(),
            Self::OpenRoute { .. } => "remove the route from jaco.yaml too".into(),
            Self::ProxySettings { .. } => "change the route in jaco.yaml too".into(),
            Self::EmptySecret { .. } => "give it a value".into(),
            Self::ComposeFile { .. } => {
                "pass each file with --compose, or list them in `COMPOSE_FILE` in .env".into()
            }
            Self::IgnoredStore { .. } => "write `environment: [cluster]` in jaco.yaml, after \
                `.env` if there is one; a list without `cluster` ignores them"
                .into(),
            Self::EnvFileRead { .. } => "write `environment: []` in jaco.yaml to keep the \
                running values, or `environment: .env` to use the file"
                .into(),
            Self::UnmountedFiles { .. } => "save them with `docker cp` and mount them, or list \
                them under the service's `disposable` in jaco.yaml"
                .into(),
            Self::OutdatedMount { .. } => "give that folder an absolute path".into(),
            Self::OldPassword { .. } => {
                "afterwards, set that password in the database with `jaco exec` unless it is \
                 POSTGRES_PASSWORD, and drop the logins that were removed since"
                    .into()
            }
            Self::OlderPostgres { .. } => {
                "restore the entire deployment, which brings back the old image too".into()
            }
            Self::UnsavedUpgrade { .. } => "give its volume backups, in a store".into(),
            Self::ReplacedVariables { .. } => {
                "deploy its files instead, or run `jaco env apply` afterwards".into()
            }
            Self::OwnData { .. } => "--into names the deployment that is overwritten".into(),
            Self::WiderAccess { .. } => "to run the old code without that, deploy it".into(),
            Self::LoginServer { .. } => "name another server in `forward_auth`".into(),
            Self::Variable { name } => format!(
                "set it in its env file or with `jaco env set`, or write `{name}=` in that file"
            ),
            Self::StoredVariable { .. } => "move the env file away and list `cluster` under \
                `environment` in jaco.yaml, or store the file's value"
                .into(),
            Self::UnreadVariable { .. } => "name it in the service's `environment`".into(),
        }
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Project { deployment, sign } => {
                write!(f, "{deployment} seems to belong to another project: {sign}")
            }
            Self::Settings { deployment } => write!(
                f,
                "this folder has no jaco.yaml, and a new one would lack settings of {deployment}"
            ),
            Self::UnsharedNetwork { key } => write!(
                f,
                "the network {key} does not reach other projects that have its `name`"
            ),
            Self::Data {
                service,
                target,
                place,
            } => match place {
                LostPlace::Volume(name) | LostPlace::Bind(name) | LostPlace::Host(name) => write!(
                    f,
                    "{service} no longer has its data at {target}, which stays in {name}"
                ),
                LostPlace::HiddenIn(name) => write!(
                    f,
                    "the new mount at {target} hides what {service} has there in {name}"
                ),
                LostPlace::UnnamedVolume => write!(
                    f,
                    "{service} no longer has the data of its unnamed volume at {target}"
                ),
            },
            Self::ProjectFile { service, target } => write!(
                f,
                "{service} gets an empty volume in place of its files at {target}"
            ),
            Self::MovedFile { service, path } => write!(
                f,
                "{service} loses {path:.200}, which the project no longer has"
            ),
            Self::Profile { service, .. } => {
                write!(f, "{service} is removed, because its profile is off")
            }
            Self::Ports { service } => write!(
                f,
                "the ports of {service} close to other hosts, because its networks are internal"
            ),
            Self::OpenPort { service, port } => write!(
                f,
                "port {port} of {service} stays open, although the compose file closes it"
            ),
            Self::UnprotectedPort { service, port } => write!(
                f,
                "port {port} reaches {service} without the login or `allow` of its route"
            ),
            Self::ClosedPort { service, port } => write!(
                f,
                "port {port} of {service} stays closed, although the compose file adds it"
            ),
            Self::Networks { service } => write!(
                f,
                "{service} stays on a network that the compose file takes it off"
            ),
            Self::OpenRoute { service, domain } => write!(
                f,
                "{service} stays open at {domain}, although the compose file closes it"
            ),
            Self::ProxySettings {
                service,
                domain,
                key,
            } => write!(
                f,
                "the route at {domain} ignores the new `{key:.200}` of {service}"
            ),
            Self::EmptySecret { name } => write!(f, "the secret from {name:.200} becomes empty"),
            Self::ComposeFile { name } => {
                write!(f, "the last deploy read {name:.200}, and this one does not")
            }
            Self::IgnoredStore { deployment } => {
                write!(f, "the stored variables of {deployment} are not read")
            }
            Self::EnvFileRead { names } => {
                write!(f, "the last deploy ignored .env, which sets {names:.200}")
            }
            Self::UnmountedFiles { service, paths } => write!(
                f,
                "{service} has files outside any mount, which stay in its old container: {paths}"
            ),
            Self::OutdatedMount { reader, folder } => {
                write!(f, "{reader} will not see later changes of {folder}")
            }
            Self::LoginServer { domain, owner } => {
                write!(f, "deployment {owner} becomes the login server at {domain}")
            }
            Self::OldPassword { service } => write!(
                f,
                "the data for {service} was written with other secrets or variables, and may not \
                 accept its current password"
            ),
            Self::OwnData { deployment, origin } => {
                write!(f, "the data of {origin} replaces that of {deployment}")
            }
            Self::OlderPostgres { service } => write!(
                f,
                "the data for {service} is from before its last image, and does not start if that \
                 has another major version"
            ),
            Self::UnsavedUpgrade { service } => write!(
                f,
                "{service} gets a new major version without a snapshot, so no rollback can undo it"
            ),
            Self::ReplacedVariables { deployment } => write!(
                f,
                "{deployment} starts with the old values of variables that were stored since its \
                 deletion"
            ),
            Self::WiderAccess { service, access } => write!(f, "{service} {access}"),
            Self::Variable { name } => write!(f, "the variable {name:.200} loses its value"),
            Self::StoredVariable { name } => {
                write!(f, "a file or a default replaces the stored {name:.200}")
            }
            Self::UnreadVariable { name } => {
                write!(f, "the stored {name:.200} no longer reaches its service")
            }
        }
    }
}

impl From<&Loss> for Notice {
    fn from(loss: &Loss) -> Self {
        Self::AcceptedLoss {
            loss: loss.to_string(),
        }
    }
}

/// Accepts these losses, as the approval of a held commit does.
pub(crate) fn accept(losses: &[Loss]) -> AcceptedLosses {
    AcceptedLosses {
        subjects: losses.iter().map(Loss::subject).collect(),
        data: false,
    }
}

/// Checks that each loss is accepted.
///
/// # Errors
///
/// `loss_not_accepted`. Its detail `accept_loss` has the missing subjects.
pub fn check_accepted(accepted: &AcceptedLosses, losses: &[Loss]) -> Result<(), Error> {
    let refused: Vec<&Loss> = losses
        .iter()
        .filter(|loss| !is_accepted(accepted, loss))
        .collect();
    if refused.is_empty() {
        return Ok(());
    }

    let described: Vec<String> = refused
        .iter()
        .take(MAX_DESCRIBED)
        .map(|loss| format!("{loss} ({})", loss.remedy()))
        .collect();
    let subjects: BTreeSet<String> = refused.iter().map(|loss| loss.subject()).collect();
    let quoted = Vec::from_iter(subjects.iter().map(|name| shell::quote(name))).join(",");
    let subjects = Vec::from_iter(subjects).join(",");

    let message = format!(
        "{}; if this is intended, pass --accept-loss {quoted:.2000}",
        described.join("; ")
    );
    Err(Error::new(ErrorCode::LossNotAccepted, message)
        .with("accept_loss", format!("{subjects:.2000}")))
}

fn is_accepted(accepted: &AcceptedLosses, loss: &Loss) -> bool {
    accepted.subjects.contains(&loss.subject())
        || accepted.data && matches!(loss, Loss::Data { .. })
}

/// The evidence that a deployment belongs to another project.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ForeignSign {
    /// It was deployed from this other repository.
    Repository(String),
    /// The files give the compose project this new name.
    Name(String),
    /// The files have none of its services, by name or by image.
    Services,
    /// The files have none of its domains, and lack this service or give it another program.
    DomainsAndService(ServiceName),
    /// The project has no `jaco.yaml` yet, and no common repository shows that it is the same.
    NewProject,
}

impl fmt::Display for ForeignSign {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Repository(url) => write!(f, "it was deployed from {url:.200}"),
            Self::Name(name) => write!(f, "this compose project is named {name:.200}"),
            Self::Services => f.write_str("these files have none of its services"),
            Self::DomainsAndService(service) => write!(
                f,
                "these files have none of its domains, and not its service {service}"
            ),
            Self::NewProject => f.write_str("it exists, and this folder has no jaco.yaml yet"),
        }
    }
}
