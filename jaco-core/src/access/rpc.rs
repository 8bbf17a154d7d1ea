//! The right that each API call requires; `docs/reference/rights.md` is made from this table.

use std::fmt::Write as _;

use super::{Role, workloads};

/// What lets a caller in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// The unix socket of the host itself.
    Socket,
    /// A join token, which the request carries.
    JoinToken,
    /// This role, or a stronger one.
    Role(Role),
}

/// One call of the API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rpc {
    /// As in the path: `Cluster/Init`.
    pub path: &'static str,
    /// What lets a caller in.
    pub need: Need,
    /// Whether a token that is bound to deployments sees and changes those only.
    pub is_scoped: bool,
    /// The command of `jaco` that makes it.
    pub command: &'static str,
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
const DEPLOY: Need = Need::Role(Role::Deploy);
const ADMIN: Need = Need::Role(Role::Admin);

/// Every call, in the order of the interface's files.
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
        "cluster rotate-ca, state rotate-key",
    ),
    rpc("Cluster/Networks", READ, true, "network list"),
    rpc("Cluster/CreateNetwork", ADMIN, false, "network create"),
    rpc("Cluster/RemoveNetwork", ADMIN, false, "network remove"),
    rpc("Cluster/CheckNetwork", ADMIN, false, "net check"),
    rpc("Cluster/Diagnose", READ, true, "doctor"),
    rpc("Cluster/Top", READ, true, "top"),
    rpc("Cluster/Backup", ADMIN, false, "backup"),
    rpc("Cluster/BackupSchedule", ADMIN, false, "backup schedule"),
    rpc(
        "Cluster/ScheduleBackups",
        ADMIN,
        false,
        "backup schedule <destination>",
    ),
    rpc(
        "Cluster/EndBackupSchedule",
        ADMIN,
        false,
        "backup schedule remove",
    ),
    rpc("Cluster/Registries", ADMIN, false, "registry list"),
    rpc("Cluster/LogInToRegistry", ADMIN, false, "registry login"),
    rpc("Cluster/LogOutOfRegistry", ADMIN, false, "registry logout"),
    rpc("Cluster/Images", ADMIN, false, "image list"),
    rpc("Cluster/PruneImages", ADMIN, false, "image prune"),
    rpc("Deploy/Apply", DEPLOY, true, "apply"),
    rpc("Deploy/Missing", DEPLOY, true, "apply"),
    rpc("Deploy/Send", DEPLOY, false, "apply"),
    rpc("Deploy/Uploaded", ADMIN, false, "image push, apply --build"),
    rpc(
        "Deploy/PushImage",
        ADMIN,
        false,
        "image push, apply --build",
    ),
    rpc("Deploy/Plan", READ, true, "plan"),
    rpc("Deploy/Delete", DEPLOY, true, "delete"),
    rpc("Deploy/Rollback", DEPLOY, true, "rollback"),
    rpc("Deploy/Scale", DEPLOY, true, "scale"),
    rpc("Deploy/Restart", DEPLOY, true, "restart"),
    rpc("Deploy/Status", READ, true, "status"),
    rpc("Deploy/Get", READ, true, "get, why"),
    rpc("Deploy/History", READ, true, "history"),
    rpc("Deploy/RenewCertificate", ADMIN, false, "cert renew"),
    rpc("Exec/Run", DEPLOY, true, "exec"),
    rpc("Exec/RunOneOff", DEPLOY, true, "run"),
    rpc("Deploy/RunNow", DEPLOY, true, "run --now"),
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
    rpc("Notify/List", ADMIN, false, "notify list"),
    rpc("Notify/Add", ADMIN, false, "notify add"),
    rpc("Notify/Remove", ADMIN, false, "notify remove"),
    rpc("Notify/Test", ADMIN, false, "notify test"),
    rpc("Volume/List", READ, true, "volume list"),
    rpc("Volume/Backup", DEPLOY, true, "volume backup"),
    rpc(
        "Volume/Restore",
        DEPLOY,
        true,
        "volume import, volume restore",
    ),
    rpc("Volume/Remove", DEPLOY, true, "volume remove"),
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
];

/// The row of a path like `/jaco.v1.Cluster/Init`; a call without a row is refused.
pub fn of_path(path: &str) -> Option<&'static Rpc> {
    let path = path.strip_prefix("/jaco.v1.")?;
    RPCS.iter().find(|rpc| rpc.path == path)
}

/// The page that says what each role may do.
pub fn page() -> String {
    let mut page = String::from(
        "# Rights\n\n\
         Generated from the table that the daemon checks before it reads a request\n\
         (`jaco-core/src/access/rpc.rs`).\n\n\
         Each role includes those above it. Where the last column says so, a token\n\
         that was issued with `--deployment` sees and changes those deployments only. What\n\
         reaches into a host needs `--allow-host` as well, and a privileged container\n\
         `--allow-privileged`. The unix socket has every right.\n",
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

/// The commands of a row as code; what is said of them stays prose.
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
