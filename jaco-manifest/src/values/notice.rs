//! Every remark that JACO makes about a command without stopping it.
//!
//! A script reads no notice, so a notice must never be what prevents harm. Anything that loses
//! data, opens access or gives a wrong result is an error or a loss. Each group of
//! variants begins with the reason why it can be ignored. A new notice that fits no group is not a
//! notice.

use std::borrow::Cow;
use std::fmt;

use derive_more::Display;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::values::error::Span;
use crate::values::id::{DeploymentName, NodeName, ServiceName};
use crate::values::shell::Suggestion;
use crate::values::time::Timestamp;

/// A remark that does not stop a command. In JSON, it is its text.
#[derive(Clone, Debug, Display, PartialEq, Eq, PartialOrd, Ord)]
pub enum Notice {
    // docker compose does the same with these files. The notice points at a probable mistake.
    #[display("Swarm's templates are not expanded; remove `hostname` to give each replica its own")]
    HostnameTemplate,
    #[display(
        "bind {path:?} is a volume that starts empty; use an absolute path to mount a directory \
         of the node"
    )]
    EmptyHomeBind { path: String },
    #[display(
        "bind {path:?} has no file, so it becomes an empty folder; use `env_file`, which stored \
         variables can replace"
    )]
    MissingEnvBind { path: String },
    #[display("bind {path:?} starts empty, and {service:?} only reads it: check the path")]
    EmptyReadOnlyBind { path: String, service: String },
    #[display("build argument {name:?} has no value{hint}")]
    UnsetBuildArgument { name: String, hint: String },
    #[display("variable {name:?} is not set; using an empty value{hint}")]
    UnsetVariable { name: String, hint: String },
    #[display("two entries mount {target:?}; the later one is used")]
    RepeatedMount { target: String },
    #[display("this key starts with a no-break space (U+00A0); indent with normal spaces")]
    NoBreakSpace,
    #[display("{path} is outside the project and will be read")]
    FileOutsideProject { path: String },
    #[display("environment variable {name} will be sent to the cluster")]
    ShellVariableSent { name: String },
    #[display("{service} is stopped, and will be started")]
    StoppedServiceStarts { service: String },
    #[display("{name} has {count} containers, and the files ask for fewer; `scale` keeps them")]
    FewerContainers { name: String, count: usize },

    // A setting has no effect, and neither data nor access depends on it.
    #[display("{path} is ignored: {note}")]
    IgnoredKey { path: String, note: String },
    #[display("constraint {text:?} is ignored: every node is a manager")]
    IgnoredRole { text: String },
    #[display("pull_policy {text} is ignored: `jaco deploy --pull` updates images")]
    IgnoredPullPolicy { text: String },
    #[display("no active service has the bind {path:?}")]
    UnusedBind { path: String },
    #[display("services.{service}.{key} has no effect on {nodes}: Docker is too old there")]
    OldEngine {
        service: ServiceName,
        key: &'static str,
        nodes: String,
    },
    #[display("`cache_to` has no effect on a node, which keeps its own cache")]
    IgnoredCacheExport,
    #[display("this release does not read {name}")]
    UnreadVariable { name: String },
    #[display("a source after `cluster` in `environment` overrides {name}")]
    OverriddenVariable { name: String },
    #[display("the cluster has no variables for {deployment}; see `jaco env set`")]
    NoStoredVariables { deployment: String },
    #[display("{owner} is not deployed")]
    NotDeployed { owner: String },

    // JACO has taken the safe side: a service pauses, a request is refused, or something is kept.
    #[display("{name} stops first despite `order: start-first`: {reason}")]
    StartFirstOverruled { name: ServiceName, reason: String },
    #[display("{name} stops before its replacement starts, because {reason}")]
    StopsFirst { name: ServiceName, reason: String },
    #[display("{name} is down while its pre_start runs, because both write to its volumes")]
    DownForPreStart { name: ServiceName },
    #[display(
        "{name} is down while its data is checked and, for a new major version of PostgreSQL, \
         converted; that needs room for a dump and a second copy"
    )]
    DownForConversion { name: ServiceName },
    #[display(
        "{name} can write to {paths}, so it stays on the node that has those writes; if it only \
         reads them, add `:ro`, which lets it spread, fail over and update without a gap"
    )]
    TiedByBind { name: ServiceName, paths: String },
    #[display(
        "{path} is now a copy of the project's files; whatever was written to it stays in its \
         volume until you run {remove}"
    )]
    BindFreed { path: String, remove: Suggestion },
    #[display("{path:?} is mounted read-only, because {service:?} is `read_only`")]
    ReadOnlyFile { path: String, service: String },
    #[display("{name} has only internal networks, so its ports open only on 127.0.0.1")]
    PortsOnLoopback { name: ServiceName },
    #[display(
        "{name} sees clients of its ports as 192.88.99.x if they use IPv6, or a node without \
         its replicas; `mode: host` closes a port on those nodes"
    )]
    StandInAddresses { name: ServiceName },
    #[display("{name} sees clients of its ports as 192.88.99.x if they use IPv6")]
    StandInAddressesForIpv6 { name: ServiceName },
    #[display("line {number} does not have the form name:hash")]
    MalformedLogin { number: usize },
    #[display("user \"{name}\" cannot log in with basic_auth: {reason}")]
    UnusableLogin { name: String, reason: String },
    #[display("the user of line {number} cannot log in with basic_auth: {reason}")]
    UnusableLoginLine { number: usize, reason: String },
    #[display("it lists no user, so every login fails")]
    NoLogins,
    #[display(
        "no deployment routes {domain}, which forward_auth names, so requests get 503; apply \
         the login server, and then this deployment again"
    )]
    LoginServerUnrouted { domain: String },
    #[display(
        "{domain}{path}, which forward_auth names, {reason}, so requests get 503; give that \
         path a route to the login server, with `public: true` and without protection"
    )]
    LoginServerUnusable {
        domain: String,
        path: String,
        reason: &'static str,
    },
    #[display("{name} is left out, because it accesses its host")]
    HostServiceOmitted { name: String },
    #[display("{name} is left out, because it uses the host's network or remote storage")]
    OmittedFromDrill { name: String },
    #[display("git sources are paused")]
    SourcesPaused,
    #[display("no commit is deployed until `jaco source resume {deployment}`")]
    SourcePaused { deployment: String },
    #[display("{name} ends, because the rules for previews change")]
    PreviewEnds { name: String },
    #[display("previews.basic_auth names a secret that is not set; run `jaco secret set {name}`")]
    PreviewLoginUnset { name: String },
    #[display("volume {key} starts empty")]
    PreviewVolumeEmpty { key: String },
    #[display("volume {key} gets no backup without --reset")]
    PreviewVolumeNotReset { key: String },
    #[display(
        "the build of {service} gets no .env; pass what it needs with `args`, and list .env in \
         .dockerignore"
    )]
    BuildWithoutEnvFile { service: String },
    #[display("{name} stays under maintenance")]
    StaysUnderMaintenance { name: DeploymentName },
    #[display(
        "the migration or pre_start of {service} is skipped, because the data may have had a \
         later one; if the new values need it, run its command with `jaco run`"
    )]
    MigrationSkipped { service: ServiceName },
    #[display("{job} is left to finish; another `jaco rollout abort` stops it")]
    MigrationFinishes { job: String },
    #[display(
        "the backup of {at} {reason}, so it is skipped; `--snapshot {id:.8}` restores it anyway"
    )]
    BackupSkipped {
        at: Timestamp,
        id: String,
        reason: &'static str,
    },
    #[display("the backup of {at} is missing or damaged, so it is skipped")]
    BackupUnreadable { at: Timestamp },
    #[display("volume {volume} gets the data of {at}; the store lacks the log that follows it")]
    WalMissing { volume: String, at: Timestamp },
    #[display("files in volume {volume} that PostgreSQL did not write go back to {at}")]
    OtherFilesOlder { volume: String, at: Timestamp },
    #[display("{path} is damaged, and is skipped")]
    StateUnreadable { path: String },
    #[display(
        "the store has backups of an earlier volume {target}, so its schedule is on hold; \
         restore them with {restore}, or back up the new contents with {create}"
    )]
    EarlierBackups {
        restore: Suggestion,
        create: Suggestion,
        target: String,
    },
    #[display(
        "backups from before a recovery, or from another cluster, never expire; remove those \
         that no cluster needs with `restic --repo <store>/{deployment}/{volume} forget \
         <snapshot>`"
    )]
    ForeignBackupsKept { deployment: String, volume: String },
    #[display(
        "{domain} has no route, because the compose file does not show which service and port \
         should get it. Add this under `routes:` in jaco.yaml:\n  - {{domain: {domain}, \
         service: <service>, port: <port>}}\nOr remove jaco.yaml, and pass --domain \
         {domain}=<service>:<port>"
    )]
    RouteUnknown { domain: String },
    #[display("{reason} It is commented out in jaco.yaml.")]
    RouteWithheld { reason: String },
    #[display("`basic_auth` needs the secret {name}. Before you deploy, run:\n  {command}")]
    LoginSecretNeeded { name: String, command: String },
    #[display(
        "service \"{service}\" stores {path} in a volume on {node}; if you do not need that \
         data, list it under `disposable` in jaco.yaml"
    )]
    ImageVolume {
        service: String,
        path: String,
        node: String,
    },
    #[display("the proxy {service} is stopped, and does not move in")]
    ProxyStays { service: String },
    #[display(
        "{service} now gets its requests from JACO's ingress; to pass on the client's address and \
         scheme, replace $remote_addr with $http_x_real_ip, and $scheme with \
         $http_x_forwarded_proto, in its `proxy_set_header` lines"
    )]
    NginxBehindIngress { service: String },

    // A flag, a key or the command itself has asked for this.
    #[display("{loss}")]
    AcceptedLoss { loss: String },
    #[display(
        "the old and the new container of {name} use its volumes at the same time, because it \
         sets `order: start-first`"
    )]
    StartsFirstOnVolume { name: ServiceName },
    #[display("{name} holds each new image at its canary until you promote it; set `rollout.for`")]
    UpdatesHoldAtCanary { name: String },
    #[display(
        "{name} has no `healthcheck` or `verify`, so a broken image can roll out at a quiet \
         time"
    )]
    UpdatesUnchecked { name: String },
    #[display(
        "with two nodes, losing the voter kills the containers on volume {key} wherever they \
         run; add a third node, or remove `promote_after`"
    )]
    LeaseOnTwoNodes { key: String },
    #[display("a preview can take any free name below {zone}; prefer preview.{zone}")]
    PreviewZoneShared { zone: String },
    #[display("{name} is still in use, and is now empty or has its default")]
    RemovedVariableInUse { name: String },
    #[display("the release stays the same; `jaco rollback` without --to returns to the one before")]
    SameRelease,
    #[display("release {release} has never served")]
    ReleaseNeverServed { release: u64 },
    #[display(
        "release {release} is newer than the current one; `jaco rollback` without --to returns \
         to the one before"
    )]
    NewerRelease { release: u64 },
    #[display("this goes further back than release {skipped}, which served last")]
    ReleaseSkipped { skipped: u64 },
    #[display("only {replaced} went back; the next deploy or rollback starts on this mixed data")]
    MixedData { replaced: String },
    #[display("snapshot {id:.8} failed its test")]
    UntestedSnapshot { id: String },
    #[display(
        "volume {key} is mounted with it, and keeps its current data; `jaco backup restore \
         {deployment}` restores all volumes together"
    )]
    OtherVolumeKept {
        key: String,
        deployment: DeploymentName,
    },
    #[display(
        "requests to {host} are not encrypted. Backups are, but an eavesdropper can replay each \
         request for an hour; use an https:// endpoint"
    )]
    StoreWithoutTls { host: String },
    #[display(
        "{path} is a volume that starts without the files of that folder; {import} fills an \
         empty one"
    )]
    EmptyDataFolder { path: String, import: Suggestion },
    #[display(
        "the next `jaco deploy` returns to the number of replicas in the files; to keep this \
         one, set `replicas` in jaco.yaml"
    )]
    ScaleIsTemporary,
    #[display("change the image in the project too, or its next deploy goes back")]
    ImageIsTemporary,
    #[display("restarting the deployment {name}, not the service {service}")]
    ShadowedService { name: String, service: String },
    #[display("{service} keeps its image {image}; `jaco deploy` builds a new one")]
    ImageNotRebuilt { service: String, image: String },
    #[display(
        "the chain lacks the certificate of its issuer, {issuer}. Unless clients trust that as \
         a root, append it to the file and import again"
    )]
    IssuerMissing { issuer: String },
    #[display("{name} is not promoted: {source} does not run {image} for it")]
    ServiceNotPromoted {
        name: ServiceName,
        source: String,
        image: String,
    },
    #[display("{source} is also the target, so it keeps its images")]
    PromotedToItself { source: String },
    #[display("{image} is not promoted, since only pre_start uses it; name it with a digest")]
    StepNotPromoted { image: String },
    #[display("{source} runs commit {theirs}, and these files are from {ours}")]
    PromotedFromOtherCommit {
        source: String,
        theirs: String,
        ours: String,
    },

    // A copy lacks something, and its original is unchanged.
    #[display("the copies lack extended attributes, such as ACLs")]
    CopiesLackAttributes,
    #[display("docker compose has no routes: publish the ports, or add a proxy")]
    RoutesStay,
    #[display("{name} needs {path}, which stays on its node")]
    HostPathStays { name: ServiceName, path: String },
    #[display("{name} loses its schedule, and runs at each `docker compose up`")]
    ScheduleStays { name: ServiceName },
    #[display(
        "this import drops hard links, holes and extended attributes; keeping them needs Linux \
         on this machine"
    )]
    PlainImport,
    #[display("cannot look for volumes of docker compose: {failure}")]
    LocalEngineDown { failure: String },
    #[display(
        "the snapshots from before the updates of {names} stay in {store}; for `jaco rollback \
         --data`, set that store again with its --password-file"
    )]
    SnapshotsInOldStore { names: String, store: String },

    // This describes a plan, a trial or a step, and nothing is at stake.
    #[display("{reason}; the plan assumes its current value")]
    AssumedValue { reason: String },
    #[display("{reason}, so values that may depend on it are not checked")]
    UncheckedValues { reason: String },
    #[display("{service} was not built, so its code is not compared")]
    NotBuilt { service: String },
    #[display("{service} is not built here, so changes of its code need `jaco deploy`")]
    NotBuiltHere { service: String },
    #[display("{reason} until `jaco cluster recover`")]
    MajorityWouldBeLost { reason: String },
    #[display("the containers on {volume} would be killed, because their lease would expire")]
    LeaseWouldExpire { volume: String },
    #[display("{replica} would get a new container on {node}")]
    ContainerWouldChange { replica: String, node: NodeName },
    #[display(
        "only {lost} has the image {image}; its replicas would start only if {source} has it"
    )]
    ImageOnOneNode {
        lost: NodeName,
        image: String,
        source: &'static str,
    },
    #[display("the pre_start of {name} runs while the old version serves")]
    PreStartWhileServing { name: ServiceName },
    #[display("volume {key} gets the backup of {at}")]
    PreviewVolumeFilled { key: String, at: Timestamp },
    #[display("{key} is not copied, because `previews.data` of {source} does not list it")]
    VolumeNotRefreshed { key: String, source: DeploymentName },
    #[display("volume {key} is new, and starts empty")]
    RehearsalVolumeEmpty { key: String },
    #[display(
        "the end of {name} is not awaited; if it is a migration, give it `deploy.mode: \
         replicated-job`"
    )]
    RehearsalNotAwaited { name: ServiceName },
    #[display("{name} remains until it expires in six hours")]
    RehearsalRemains { name: String },
    #[display("volume {key} gets a snapshot of {source}")]
    SnapshotOfOtherVolume { key: String, source: String },
    #[display("the data of {at} was saved for `jaco rollback {name} --data`")]
    DataSaved { at: Timestamp, name: String },
    #[display(
        "no kept revision shows a stop of {service}; its files set the number of replicas to \
         {replicas}"
    )]
    DeclaredReplicas { service: String, replicas: u32 },
    #[display("found no lines of removed containers of {targets}")]
    NoPreviousLogs { targets: String },
    #[display("a notice depends on the variables of the cluster; `jaco plan` shows it")]
    DependsOnVariables,
    #[display("too many notices; the rest are not shown")]
    TooMany,

    // The exit code, `jaco status`, `jaco doctor` or the next attempt shows this problem too.
    #[display(
        "services.{name}: {image} {outcome}: {reason}; `jaco deploy --pull` looks it up again"
    )]
    TagUnresolved {
        name: ServiceName,
        image: String,
        outcome: String,
        reason: String,
    },
    #[display("{problem}")]
    Condition { problem: String },
    #[display("{problem}; {advice}")]
    Problem { problem: String, advice: String },
    #[display(
        "the update is still open, and continues when it can; `jaco rollout abort {deployment}` \
         ends it"
    )]
    UpdateStillOpen { deployment: DeploymentName },
    #[display("{replica}: {code}: {message}")]
    ReplicaTrouble {
        replica: String,
        code: String,
        message: String,
    },
    #[display(
        "{step} may still be running on {node}, which is down; make sure that it has ended \
         before you deploy again"
    )]
    StepMayRun { step: String, node: NodeName },
    #[display("that release has older variables; `jaco env apply {name}` applies the stored ones")]
    OlderVariables { name: DeploymentName },
    #[display("{node}: {reason}")]
    NodeSilent { node: String, reason: String },
    #[display("the log of {replica}@{host} is unavailable: {reason}")]
    LogUnavailable {
        replica: String,
        host: String,
        reason: String,
    },
    #[display("could not push {name} to a node: {reason}")]
    PushIncomplete { name: String, reason: String },
    #[display("the image {image} is not in the store: {reason}")]
    ImageNotStored { image: String, reason: String },
    #[display("the image {image} is not restored: {error}")]
    ImageNotRestored { image: String, error: String },
    #[display("{name} still leads to {node}: {reason}")]
    RecordKeepsNode {
        name: String,
        node: NodeName,
        reason: String,
    },
    #[display("{failure}")]
    StepFailed { failure: String },
    #[display(
        "the move could not be undone completely: {failure}; repeat the command to continue it"
    )]
    MoveNotUndone { failure: String },
    #[display("the copy of volume {deployment}/{volume} is not exact: {warning}")]
    InexactCopy {
        deployment: DeploymentName,
        volume: String,
        warning: String,
    },

    // Not harmless: data is split, unprotected or not updated, as `docs/guides/data.md` describes.
    #[display("volume {key:?} is not backed up: it is external or has a driver")]
    ForeignVolumeNotBackedUp { key: String },
    #[display("each replica has its own volume {key:?}, and only the first is backed up")]
    OnlyFirstReplicaBackedUp { key: String },
    #[display(
        "{path} is a volume, so the project's changes to {files:.300} do not arrive; copy them \
         into a container with `jaco cp`"
    )]
    EditsNotCopied { path: String, files: String },
    #[display(
        "{path:.300} is a volume, so commits do not change its files; copy them with `jaco cp`, \
         or build them into the image"
    )]
    CommitsNotCopied { path: String },
    #[display("{volume} no longer exists, and starts empty")]
    VolumeGone { volume: String },

    // Not harmless: going back has this effect. A terminal shows it before it asks.
    #[display("{service} keeps its data, which the restored image may be unable to read")]
    NewerData { service: ServiceName },
    #[display(
        "secrets or variables of {services} have changed since the snapshot; if the data has a \
         copy, such as a database's password, set the new value there again"
    )]
    NewerSecrets { services: String },
    #[display(
        "the migration of {service} runs again, because the data is older; to undo that migration, \
         use `jaco rollback --data`"
    )]
    MigrationRepeats { service: ServiceName },
    #[display("volume {key} has no backup, so it is not restored")]
    VolumeNotRestored { key: String },
    #[display("volume {key} has no backup, and starts empty")]
    VolumeStartsEmpty { key: String },
    #[display("{service}:{path} has no name, and starts empty")]
    UnnamedVolumeStartsEmpty { service: String, path: String },
    #[display("{service}:{path} is a path of the host, and will show what {to} has there")]
    HostPathDiffers {
        service: String,
        path: String,
        to: NodeName,
    },

    // These carry one of the above.
    #[display("{subject}: {notice}")]
    About { subject: String, notice: Box<Self> },
    /// The text of a notice that was stored, or that another process has sent.
    #[display("{_0}")]
    Rendered(String),
}

impl Notice {
    /// Puts the name of a secret, a deployment or a place in a file before the text.
    #[must_use]
    pub fn about(self, subject: impl fmt::Display) -> Self {
        Self::About {
            subject: subject.to_string(),
            notice: Box::new(self),
        }
    }
}

impl Serialize for Notice {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Notice {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(Self::Rendered)
    }
}

impl JsonSchema for Notice {
    fn schema_name() -> Cow<'static, str> {
        String::schema_name()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        String::json_schema(generator)
    }

    fn inline_schema() -> bool {
        true
    }
}

/// A notice about a place in a project's files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileNotice {
    /// The text of the [`Notice`], which is shortened if it quotes a long value.
    pub message: String,
    /// The file name as the user specified it.
    pub file: String,
    /// The path of the key.
    pub path: String,
    /// The location, or `None` if the notice concerns the entire file.
    #[serde(default, flatten, skip_serializing_if = "Option::is_none")]
    pub span: Option<Span>,
}

impl fmt::Display for FileNotice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.message.starts_with(&self.path) {
            f.write_str(&self.message)
        } else {
            write!(f, "{}: {}", self.path, self.message)
        }
    }
}

impl From<&FileNotice> for Notice {
    fn from(notice: &FileNotice) -> Self {
        Self::Rendered(notice.to_string())
    }
}
