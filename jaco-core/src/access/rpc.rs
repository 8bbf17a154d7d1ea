//! The right that each API call requires. `docs/reference/rights.md` is generated from this table.

use std::fmt::Write as _;

use super::{Role, workloads};
use crate::error::{Error, ErrorCode};

/// The credential that an API call requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// Access to the host's unix socket.
    Socket,
    /// A join token in the request.
    JoinToken,
    /// This role or a more privileged one.
    Role(Role),
}

/// An API call and its access rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rpc {
    /// The service and method, such as `Cluster/Init`.
    pub path: &'static str,
    /// The credential that the call requires.
    pub need: Need,
    /// True if a token limited to certain deployments sees and changes only those.
    pub is_scoped: bool,
    /// The `jaco` command that makes this call.
    pub command: &'static str,
}

impl Rpc {
    /// Returns true if the domain of `jaco api expose` serves this call.
    pub fn is_exposed(&self) -> bool {
        matches!(self.need, Need::Role(role) if role < Role::Admin)
    }
}

const fn rpc(path: &'static str, need: Need, is_scoped: bool, command: &'static str) -> Rpc {
    Rpc {
        path,
        need,
        is_scoped,
        command,
    }
}

const READ: Need = Need::Role(Role::Read);
const OPERATE: Need = Need::Role(Role::Operate);
const DEPLOY: Need = Need::Role(Role::Deploy);
const ADMIN: Need = Need::Role(Role::Admin);

const ACTIONS: &str = "console; each action needs the role of its command";
const PUSHES: &str = "deploy, image push; of a name outside `jaco/<deployment>/`: admin";

/// All API calls, in the order of the proto files.
pub const RPCS: &[Rpc] = &[
    rpc("Cluster/Init", Need::Socket, false, "cluster init"),
    rpc("Cluster/Join", Need::Socket, false, "node join"),
    rpc("Cluster/Status", READ, false, "cluster status"),
    rpc(
        "Cluster/IssueJoinToken",
        ADMIN,
        false,
        "node issue-join-token",
    ),
    rpc("Cluster/Enter", Need::JoinToken, false, "node join"),
    rpc("Cluster/Nodes", READ, true, "node list"),
    rpc(
        "Cluster/DrainNode",
        ADMIN,
        false,
        "node drain, node undrain",
    ),
    rpc("Cluster/RemoveNode", ADMIN, false, "node remove"),
    rpc("Cluster/LabelNode", ADMIN, false, "node label"),
    rpc(
        "Cluster/RotateKeys",
        ADMIN,
        false,
        "cluster rotate-ca, cluster rotate-key",
    ),
    rpc("Cluster/Networks", READ, true, "network list"),
    rpc("Cluster/CreateNetwork", ADMIN, false, "network create"),
    rpc("Cluster/RemoveNetwork", ADMIN, false, "network remove"),
    rpc("Cluster/CheckNetwork", ADMIN, false, "network check"),
    rpc("Cluster/Diagnose", READ, true, "doctor"),
    rpc("Cluster/Top", READ, true, "top"),
    rpc("Cluster/SlowPaths", READ, true, "top --slow"),
    rpc("Cluster/UsageHistory", READ, true, "console"),
    rpc("Cluster/KeepHistory", ADMIN, false, "cluster keep-usage"),
    rpc("Cluster/Backup", ADMIN, false, "cluster export"),
    rpc("Cluster/Registries", ADMIN, false, "registry list"),
    rpc("Cluster/LogInToRegistry", ADMIN, false, "registry login"),
    rpc("Cluster/LogOutOfRegistry", ADMIN, false, "registry logout"),
    rpc("Cluster/Images", ADMIN, false, "image list"),
    rpc("Cluster/PruneImages", ADMIN, false, "image prune"),
    rpc("Deploy/Apply", DEPLOY, true, "deploy, preview up"),
    rpc(
        "Deploy/RunningImages",
        READ,
        true,
        "deploy --images-from staging; on that deployment",
    ),
    rpc("Deploy/OutdatedImages", DEPLOY, true, "image outdated"),
    rpc("Deploy/Missing", DEPLOY, true, "deploy"),
    rpc("Deploy/Send", DEPLOY, false, "deploy"),
    rpc(
        "Deploy/Uploaded",
        ADMIN,
        false,
        "image push; of a complete archive",
    ),
    rpc(
        "Deploy/PushImage",
        ADMIN,
        false,
        "image push; of a complete archive",
    ),
    rpc("Deploy/PlanPush", DEPLOY, true, PUSHES),
    rpc("Deploy/PushLayers", DEPLOY, true, PUSHES),
    rpc(
        "Deploy/BuildImage",
        DEPLOY,
        true,
        "deploy --on <node>; also requires `--allow-host`",
    ),
    rpc("Deploy/Plan", READ, true, "plan"),
    rpc("Deploy/Delete", DEPLOY, true, "delete, preview down"),
    rpc(
        "Deploy/Rollback",
        OPERATE,
        true,
        "rollback; with data, old values or a loss: deploy",
    ),
    rpc("Deploy/Rollout", READ, true, "rollout status"),
    rpc("Deploy/PromoteRollout", DEPLOY, true, "rollout promote"),
    rpc("Deploy/AbortRollout", DEPLOY, true, "rollout abort"),
    rpc("Deploy/Scale", OPERATE, true, "scale, stop, start"),
    rpc("Deploy/Restart", OPERATE, true, "restart"),
    rpc("Deploy/Maintenance", OPERATE, true, "maintenance"),
    rpc("Deploy/Lock", DEPLOY, true, "lock"),
    rpc("Deploy/Unlock", DEPLOY, true, "unlock"),
    rpc("Deploy/Status", READ, true, "status"),
    rpc("Deploy/Get", READ, true, "get, why"),
    rpc("Deploy/History", READ, true, "history"),
    rpc("Deploy/Diff", READ, true, "history --diff"),
    rpc("Deploy/RenewCertificate", ADMIN, false, "cert renew"),
    rpc("Deploy/ImportCertificate", ADMIN, false, "cert import"),
    rpc("Deploy/RemoveCertificate", ADMIN, false, "cert remove"),
    rpc("Exec/Run", DEPLOY, true, "exec"),
    rpc("Exec/RunOneOff", DEPLOY, true, "run"),
    rpc("Deploy/RunNow", DEPLOY, true, "run --now"),
    rpc("Deploy/RunDetached", DEPLOY, true, "run --detach"),
    rpc("Deploy/CancelRun", OPERATE, true, "run --cancel"),
    rpc("File/List", READ, true, "secret list, config list"),
    rpc(
        "File/Set",
        DEPLOY,
        false,
        "secret set, config set; for all deployments",
    ),
    rpc(
        "File/Remove",
        DEPLOY,
        false,
        "secret remove, config remove; for all deployments",
    ),
    rpc(
        "File/Variables",
        READ,
        true,
        "env list; with the values: deploy",
    ),
    rpc("File/ChangeVariables", DEPLOY, true, "env set, env remove"),
    rpc("Notify/List", ADMIN, false, "notify list"),
    rpc("Notify/Add", ADMIN, false, "notify add"),
    rpc("Notify/Remove", ADMIN, false, "notify remove"),
    rpc("Notify/Test", ADMIN, false, "notify test"),
    rpc("Volume/List", READ, true, "volume list"),
    rpc("Volume/Backup", DEPLOY, true, "backup export"),
    rpc("Volume/Restore", DEPLOY, true, "volume import"),
    rpc("Volume/Remove", DEPLOY, true, "volume remove"),
    rpc("Volume/Status", READ, true, "backup status, volume status"),
    rpc("Volume/SetStore", ADMIN, false, "backup store"),
    rpc("Volume/Snapshots", DEPLOY, true, "backup list shop"),
    rpc("Volume/Snapshot", DEPLOY, true, "backup create"),
    rpc(
        "Volume/RestoreSnapshot",
        DEPLOY,
        true,
        "backup restore shop/db",
    ),
    rpc(
        "Volume/RestoreDeployment",
        ADMIN,
        false,
        "backup restore shop",
    ),
    rpc(
        "Volume/PreviewRestore",
        DEPLOY,
        true,
        "backup restore --dry-run",
    ),
    rpc("Volume/MoveTo", DEPLOY, true, "volume move"),
    rpc("Volume/Promote", DEPLOY, true, "volume promote"),
    rpc("Releases/PlanRollback", READ, true, "rollback --dry-run"),
    rpc("Releases/ApplyVariables", DEPLOY, true, "env apply"),
    rpc("Releases/UpdateImage", DEPLOY, true, "image update"),
    rpc(
        "Releases/PlanVariables",
        DEPLOY,
        true,
        "env apply; only its plan",
    ),
    rpc(
        "Releases/PlanImage",
        DEPLOY,
        true,
        "image update; only its plan",
    ),
    rpc("Releases/PlanAction", OPERATE, true, ACTIONS),
    rpc("Releases/PerformAction", OPERATE, true, ACTIONS),
    rpc("Releases/Subscribe", ADMIN, false, "notify add --deploys"),
    rpc("Releases/Undelete", DEPLOY, true, "undelete"),
    rpc("Imports/Prepare", DEPLOY, true, "deploy --move-in"),
    rpc("DnsRecords/List", ADMIN, false, "dns list"),
    rpc("DnsRecords/Manage", ADMIN, false, "dns manage"),
    rpc("DnsRecords/Unmanage", ADMIN, false, "dns unmanage"),
    rpc("DnsRecords/Adopt", ADMIN, false, "dns adopt"),
    rpc("DnsRecords/Release", ADMIN, false, "dns release"),
    rpc("HostData/Forget", DEPLOY, true, "volume forget"),
    rpc("Volume/Cancel", DEPLOY, true, "volume cancel"),
    rpc("Watch/Status", READ, true, "status --watch"),
    rpc("Token/Issue", ADMIN, false, "token issue"),
    rpc(
        "Token/Revoke",
        READ,
        false,
        "token revoke; of another identity: admin",
    ),
    rpc("Token/List", ADMIN, false, "token list"),
    rpc("Token/Own", READ, false, "console"),
    rpc("Audit/List", READ, true, "audit"),
    rpc("Audit/Follow", READ, true, "audit --follow"),
    rpc("Logs/Stream", READ, true, "logs"),
    rpc("Preview/List", READ, true, "preview list"),
    rpc("Preview/Rehearse", DEPLOY, true, "plan --rehearse"),
    rpc(
        "Preview/OpenBackup",
        DEPLOY,
        true,
        "exec --at 1h, cp --at 1h",
    ),
    rpc("Commits/List", READ, true, "source commits"),
    rpc("Commits/Output", DEPLOY, true, "source logs"),
    rpc("Commits/Plan", DEPLOY, true, "source plan"),
    rpc("Commits/Approve", DEPLOY, true, "source approve"),
    rpc("Source/List", READ, true, "source list"),
    rpc("Source/Add", ADMIN, false, "source add"),
    rpc("Source/Remove", ADMIN, false, "source remove"),
    rpc("Source/SyncNow", DEPLOY, true, "source sync"),
    rpc("Source/Pause", DEPLOY, true, "source pause"),
    rpc("Source/Resume", DEPLOY, true, "source resume"),
    rpc("Source/ConnectForge", ADMIN, false, "source connect"),
    rpc("Source/DisconnectForge", ADMIN, false, "source disconnect"),
    rpc("Exposure/Status", ADMIN, false, "api status"),
    rpc("Exposure/Expose", ADMIN, false, "api expose"),
    rpc("Exposure/Hide", ADMIN, false, "api hide"),
    rpc("Exposure/IssueLink", READ, false, "console --link"),
    rpc("Disasters/ListStore", ADMIN, false, "backup list"),
    rpc("Disasters/Restore", ADMIN, false, "backup restore-cluster"),
    rpc("Disasters/AdoptVolume", DEPLOY, true, "volume adopt"),
    rpc("Disasters/Leave", Need::Socket, false, "cluster leave"),
];

/// Looks up the call for a path such as `/jaco.v1.Cluster/Init`. Unlisted calls must be rejected.
pub fn of_path(path: &str) -> Option<&'static Rpc> {
    let path = path.strip_prefix("/jaco.v1.")?;
    RPCS.iter().find(|rpc| rpc.path == path)
}

/// Checks a call that arrived on the domain of `jaco api expose`. A token that leaks from a
/// laptop must not let the internet administer the cluster.
///
/// # Errors
///
/// `permission_denied` for an admin's call or token.
pub fn check_exposed(rpc: &Rpc, role: Role) -> Result<(), Error> {
    if rpc.is_exposed() && role < Role::Admin {
        return Ok(());
    }

    let message = "this address serves only tokens and calls of the roles below admin; \
                   admins use a node's own API port, its socket or SSH";
    Err(Error::new(ErrorCode::PermissionDenied, message).with("right", "a node's own address"))
}

/// Generates `docs/reference/rights.md`.
pub fn page() -> String {
    let mut page = String::from(
        "# Rights\n\nGenerated from the table that the daemon checks before it reads a \
         request\n(`jaco-core/src/access/rpc.rs`).\n\nEach role includes those above it. For \
         calls marked in the last column, a token\nissued with `--deployment` sees and changes \
         only those deployments. Host access\nalso requires `--allow-host`, and a privileged \
         container requires\n`--allow-privileged`. The unix socket has every right.\n",
    );
    let mut section = |title: &str, need: Need| {
        let _ = write!(
            page,
            "\n## {title}\n\n| command | call | its deployments only |\n|---|---|---|\n"
        );
        for rpc in RPCS.iter().filter(|rpc| rpc.need == need) {
            let scoped = if rpc.is_scoped { "yes" } else { "" };
            let (commands, call) = (commands(rpc.command), rpc.path.replace('/', "."));
            let _ = writeln!(page, "| {commands} | `{call}` | {scoped} |");
        }
    };
    for role in Role::ALL {
        section(&format!("`{role}`"), Need::Role(role));
    }
    section("The unix socket of the host itself", Need::Socket);
    section("A join token", Need::JoinToken);
    workloads::describe(&mut page);
    page
}

/// Formats the commands of a row as code, leaving the remark after `;` as prose.
fn commands(text: &str) -> String {
    let (names, remark) = match text.split_once(';') {
        Some((names, remark)) => (names, Some(remark)),
        None => (text, None),
    };
    let names: Vec<String> = names.split(", ").map(|n| format!("`jaco {n}`")).collect();
    match remark {
        Some(remark) => format!("{};{remark}", names.join(", ")),
        None => names.join(", "),
    }
}
