//! The nouns of a story: features, services, flaws, secrets and tokens.

use std::collections::BTreeSet;
use std::fmt;

use clap::ValueEnum;

pub(crate) const DEPLOYMENT: &str = "shop";
pub(crate) const PREVIEW_NAME: &str = "pr-1";
pub(crate) const PREVIEW: &str = "shop.pr-1";

/// The times that the files and the tokens of a story have, in seconds.
pub(crate) const CANARY_SECONDS: u64 = 20;
pub(crate) const PREVIEW_SECONDS: u64 = 80;
pub(crate) const TOKEN_SECONDS: u64 = 60;

pub(crate) type FeatureSet = BTreeSet<ProjectFeature>;

/// An addition to the smallest project, which is two replicas of `web` behind a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum ProjectFeature {
    Database,
    /// The database keeps its files in a path of its host.
    HostPath,
    /// The database writes to a folder of the project.
    ProjectPath,
    /// The database's volume has no name.
    Unnamed,
    PreStart,
    MigrationJob,
    /// A migration fails on a schema that is newer than its own.
    StrictSchema,
    Backup,
    OnUpdate,
    /// The cluster has no store for the backups.
    NoStore,
    Standby,
    PromoteAfter,
    Worker,
    /// A service that `web` calls for each request.
    Api,
    Schedule,
    /// Three services of one `group`, of which two must run.
    Quorum,
    Healthcheck,
    /// `verify`, and a time limit for all hooks.
    Verify,
    Canary,
    TimedCanary,
    StopFirst,
    PauseOnFailure,
    /// `web` mounts a file of its host, read-only.
    HostFile,
    Secret,
    Login,
    Variables,
    Source,
    /// All releases are published under one tag.
    MovingTag,
    AutoUpdate,
    /// Images are pushed to the nodes, and are in no registry.
    Build,
    Previews,
    /// The database's place on its host is an external volume, which exists on every host.
    ExternalVolume,
    /// Two replicas of `worker` write to the database's volume.
    SharedVolume,
    /// The servers get one password from `.env`, and one from a file of the project.
    LocalPasswords,
}

impl ProjectFeature {
    /// Returns true if a project with the `others` can have this feature. Only features that are
    /// declared earlier matter.
    pub(crate) fn fits(self, others: &FeatureSet) -> bool {
        let has = |feature| others.contains(&feature);
        let has_path = has(Self::HostPath) || has(Self::ProjectPath) || has(Self::Unnamed);

        match self {
            Self::HostPath | Self::PreStart => has(Self::Database),
            Self::MigrationJob => has(Self::Database) && !has(Self::PreStart),
            Self::StrictSchema => has(Self::PreStart),
            Self::ProjectPath => has(Self::Database) && !has(Self::HostPath),
            Self::Unnamed => has(Self::Database) && !has(Self::HostPath) && !has(Self::ProjectPath),
            Self::Backup | Self::Standby => has(Self::Database) && !has(Self::HostPath),
            Self::OnUpdate => has(Self::Backup),
            Self::NoStore => has(Self::Backup) && !has(Self::OnUpdate),
            Self::PromoteAfter => has(Self::Standby),
            Self::TimedCanary => has(Self::Canary),
            Self::StopFirst | Self::HostFile => !has(Self::Canary),
            Self::Source => !has(Self::ProjectPath),
            Self::MovingTag => !has(Self::Source),
            Self::AutoUpdate => has(Self::MovingTag),
            Self::Build => !has(Self::Source) && !has(Self::MovingTag),
            Self::Previews => !has_path && !has(Self::HostFile) && !has(Self::Build),
            Self::ExternalVolume => has(Self::HostPath),
            Self::SharedVolume => {
                // Without a backup, an image that writes to the data is not updated unattended.
                let may_update = has(Self::OnUpdate);
                has(Self::Database)
                    && has(Self::Worker)
                    && !has_path
                    && !has(Self::Previews)
                    && (may_update || !has(Self::AutoUpdate))
            }
            Self::LocalPasswords => !has(Self::Source) && !has(Self::Previews),
            _ => true,
        }
    }
}

/// The program in a container. Most are also the name of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum AppRole {
    Web,
    Worker,
    Api,
    Db,
    Member,
    Migrate,
    Verify,
    Report,
}

impl AppRole {
    /// The programs that run until they are stopped.
    pub(crate) const SERVERS: [Self; 5] =
        [Self::Web, Self::Worker, Self::Api, Self::Db, Self::Member];

    /// Returns true if this server names another one in `depends_on`, so that it starts with it.
    pub(crate) fn depends_on(self, other: Self) -> bool {
        matches!(self, Self::Web | Self::Worker | Self::Api) && other == Self::Db
    }
}

/// The behaviour of a release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Quality {
    Good,
    SlowMigration,
    FailingMigration,
    HangingMigration,
    CrashingWeb,
    CrashingWorker,
    /// `web` passes its health check, and answers 500.
    FailingWeb,
    FailingApi,
    /// Only `verify` shows the defect.
    FailingVerify,
    Unpublished,
}

impl Quality {
    pub(crate) fn works(self) -> bool {
        matches!(self, Self::Good | Self::SlowMigration)
    }
}

/// A secret of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum StorySecret {
    /// Mounted into `web`, `worker` and `api`.
    Key,
    /// The users of the route.
    Users,
}

/// The token with which a command runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum StoryToken {
    /// No token, but the unix socket of a node.
    Admin,
    /// May deploy `shop`, without host access.
    Ci,
    /// Like `ci`, until it expires.
    Temporary,
    Reader,
    /// May deploy only another deployment.
    OtherTeam,
    /// May manage only the previews of `shop`.
    PullRequests,
}

macro_rules! display_as_word {
    ($($name:ty),+) => {$(
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.to_possible_value().ok_or(fmt::Error)?.get_name())
            }
        }
    )+};
}

display_as_word!(ProjectFeature, AppRole, Quality, StorySecret, StoryToken);
