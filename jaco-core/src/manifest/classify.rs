//! The four classes of compose keys (spec 02): honoured, ignored, refused, legacy.
//!
//! The decoders take the honoured keys; these tables hold all the others and the notes that
//! `jaco validate` prints. `tests/manifest_keys.rs` holds the two in step.

use serde::{Deserialize, Serialize};

use super::read::{KeyRefusal, Path};
use super::yaml::YamlNode;
use crate::error::ErrorCode;

/// What JACO does with a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyClass {
    /// It has its effect.
    Honoured,
    /// It has none, and a notice says so.
    Ignored,
    /// It stops the deployment.
    Refused,
    /// A spelling of compose v1 or v2, refused with its successor.
    Legacy,
}

/// One key that a compose file uses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyUse {
    /// `services.web.image`.
    pub path: String,
    /// Its class.
    pub class: KeyClass,
    /// Why it is not simply honoured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

type Notes = [(&'static str, &'static str)];

/// Honoured under a service; the note says what is particular about it, if anything.
#[rustfmt::skip]
pub const HONOURED_SERVICE_KEYS: &Notes = &[
    ("image", ""), ("command", ""), ("entrypoint", ""), ("environment", ""),
    ("env_file", "read by the client"), ("volumes", ""), ("ports", ""), ("depends_on", ""),
    ("healthcheck", ""), ("labels", ""), ("user", ""), ("working_dir", ""), ("tmpfs", ""),
    ("cap_add", ""), ("cap_drop", ""), ("sysctls", ""), ("ulimits", ""), ("read_only", ""),
    ("networks", ""), ("logging", ""), ("stop_signal", ""), ("stop_grace_period", ""),
    ("hostname", ""), ("domainname", ""), ("extra_hosts", ""), ("dns", ""), ("dns_search", ""),
    ("dns_opt", ""), ("init", ""), ("shm_size", ""), ("ipc", ""), ("pid", ""), ("uts", ""),
    ("userns_mode", ""), ("cgroup", ""), ("cgroup_parent", ""),
    ("network_mode", "none, host, service:<name>, or container:<container_name of a service>"),
    ("privileged", "needs the label jaco.io/allow-privileged and the right privileged"),
    ("security_opt", "only no-new-privileges needs neither label nor right"),
    ("devices", ""), ("gpus", ""), ("pull_policy", ""), ("deploy", ""), ("cpus", ""),
    ("mem_limit", ""), ("mem_reservation", ""), ("pids_limit", ""), ("cpu_shares", ""),
    ("cpuset", ""), ("secrets", ""), ("configs", ""),
    ("platform", "also a placement constraint on the node's architecture"),
    ("runtime", ""), ("stdin_open", ""), ("tty", ""), ("group_add", ""), ("annotations", ""),
    ("profiles", "switched on with --profile or COMPOSE_PROFILES"),
    ("extends", "merged by the client"),
    ("post_start", ""), ("pre_stop", ""),
    ("scale", "the same as deploy.replicas"), ("label_file", "read by the client"),
    ("blkio_config", ""), ("cpu_period", ""), ("cpu_quota", ""), ("memswap_limit", ""),
    ("mem_swappiness", "Docker ignores it with cgroup v2"),
    ("storage_opt", "needs a storage driver with quotas"),
    ("cpu_rt_period", "needs the right host"), ("cpu_rt_runtime", "needs the right host"),
    ("device_cgroup_rules", "needs the right host"), ("oom_kill_disable", "needs the right host"),
    ("oom_score_adj", "below 0 it needs the right host"),
    ("restart", "`no` and `on-failure`: a container that ends with exit code 0 is done"),
];

/// Ignored under a service, and why.
pub const IGNORED_SERVICE_KEYS: &Notes = &[
    ("build", "`jaco apply --build` does that"),
    ("container_name", "others reach it by its service name"),
    ("expose", "its networks reach every port"),
    ("attach", "logs are read with `jaco logs`"),
    ("develop", "it is for local development"),
    ("links", "use service names, not link aliases"),
    ("name", "its key under `services` names it"),
    ("pull_refresh_after", "`jaco apply --pull` updates images"),
    ("cpu_count", "it is for Windows containers; use cpus"),
    ("cpu_percent", "it is for Windows containers; use cpus"),
    ("credential_spec", "it is for Windows containers"),
    ("isolation", "it is for Windows containers"),
];

/// Ignored at the top level, and why.
pub const IGNORED_TOP_KEYS: &Notes = &[
    ("name", "`deployment` in jaco.yaml names the deployment"),
    ("version", "the compose format no longer uses it"),
];

/// Spellings of compose v1 and v2, and what to write now.
pub const LEGACY_SERVICE_KEYS: &Notes = &[
    ("log_driver", "logging.driver"),
    ("log_opt", "logging.options"),
    ("net", "network_mode"),
    (
        "volume_driver",
        "no direct equivalent; use long-form `volumes:` with `driver:`",
    ),
    ("dockerfile", "build.dockerfile"),
];

/// Refused under a service although compose knows them, with what to do instead.
pub const REFUSED_SERVICE_KEYS: &Notes = &[
    (
        "pre_start",
        "make it a service, and depend on it with service_completed_successfully",
    ),
    (
        "volumes_from",
        "use a named volume that both services mount",
    ),
    ("external_links", "services find each other by name"),
    ("mac_address", "JACO assigns addresses"),
    ("provider", "run the provider outside of the deployment"),
    ("models", "run the model as a service"),
    (
        "use_api_socket",
        "mount the socket's path, if the container may have the engine",
    ),
];

/// Refused at the top level, with what to do instead.
pub const REFUSED_TOP_KEYS: &Notes = &[("models", "run the model as a service")];

/// Honoured at the top level.
pub const TOP_KEYS: &Notes = &[
    ("services", ""),
    ("networks", ""),
    ("volumes", ""),
    ("secrets", ""),
    ("configs", ""),
    ("include", "merged by the client"),
];

/// Honoured under `deploy`.
pub const DEPLOY_KEYS: &Notes = &[
    ("replicas", ""),
    ("mode", ""),
    ("resources", ""),
    ("update_config", ""),
    ("rollback_config", ""),
    ("restart_policy", ""),
    ("placement", ""),
];

/// Ignored under `deploy`, and why.
pub const IGNORED_DEPLOY_KEYS: &Notes = &[
    ("endpoint_mode", "every service has its replicas' addresses"),
    ("labels", "containers have those of the service"),
];

/// Every honoured key: `image` under a service, `deploy.mode` under its `deploy`, and with a
/// colon, as `volumes:`, at the top level.
pub fn honoured_keys() -> impl Iterator<Item = String> {
    let service = HONOURED_SERVICE_KEYS
        .iter()
        .map(|(key, _)| (*key).to_owned());
    let deploy = DEPLOY_KEYS.iter().map(|(key, _)| format!("deploy.{key}"));
    let top = TOP_KEYS.iter().map(|(key, _)| format!("{key}:"));
    service
        .chain(deploy)
        .chain(top.filter(|key| key != "services:"))
}

/// The keys that a compose document uses, in file order, with their classes.
pub(crate) fn keys(document: &YamlNode) -> Vec<KeyUse> {
    let mut uses = Vec::new();
    each_key(document, &Path::Root, |key, path, value| {
        if key != "services" {
            uses.push(used(path, top_class(key)));
            return;
        }
        each_key(value, path, |_, path, service| {
            each_key(service, path, |key, path, value| {
                uses.push(used(path, service_class(key)));
                if key == "deploy" {
                    each_key(value, path, |key, path, _| {
                        uses.push(used(path, deploy_class(key)));
                    });
                }
            });
        });
    });
    uses
}

/// Why a service key that no decoder took is refused.
pub(crate) fn service_refusal(key: &str) -> Option<KeyRefusal> {
    if let Some(modern) = find(LEGACY_SERVICE_KEYS, key) {
        return Some(KeyRefusal {
            code: ErrorCode::LegacyComposeField,
            message: format!("legacy key {key:?} (modern equivalent: {modern})"),
            details: vec![
                ("field", key.to_owned()),
                ("modern_equivalent", modern.to_owned()),
            ],
            meant: None,
        });
    }
    KeyRefusal::unsupported(REFUSED_SERVICE_KEYS, key)
}

/// Why a top-level key that no decoder took is refused.
pub(crate) fn top_refusal(key: &str) -> Option<KeyRefusal> {
    if key != "include" {
        return KeyRefusal::unsupported(REFUSED_TOP_KEYS, key);
    }
    Some(KeyRefusal {
        code: ErrorCode::ValidationFailed,
        message: "unresolved key \"include\" (the client must merge it)".to_owned(),
        details: Vec::new(),
        meant: None,
    })
}

type KeyHandling = (KeyClass, &'static str);

fn service_class(key: &str) -> KeyHandling {
    let tables = [
        (HONOURED_SERVICE_KEYS, KeyClass::Honoured),
        (IGNORED_SERVICE_KEYS, KeyClass::Ignored),
        (LEGACY_SERVICE_KEYS, KeyClass::Legacy),
        (REFUSED_SERVICE_KEYS, KeyClass::Refused),
    ];
    class(key, &tables)
}

fn top_class(key: &str) -> KeyHandling {
    class(
        key,
        &[
            (TOP_KEYS, KeyClass::Honoured),
            (IGNORED_TOP_KEYS, KeyClass::Ignored),
            (REFUSED_TOP_KEYS, KeyClass::Refused),
        ],
    )
}

fn deploy_class(key: &str) -> KeyHandling {
    class(
        key,
        &[
            (DEPLOY_KEYS, KeyClass::Honoured),
            (IGNORED_DEPLOY_KEYS, KeyClass::Ignored),
        ],
    )
}

fn class(key: &str, tables: &[(&Notes, KeyClass)]) -> KeyHandling {
    if key.starts_with("x-") {
        return (KeyClass::Ignored, "extension");
    }
    let found = tables
        .iter()
        .find_map(|(notes, class)| Some((*class, find(notes, key)?)));
    found.unwrap_or((KeyClass::Refused, "unknown key"))
}

fn find(notes: &Notes, key: &str) -> Option<&'static str> {
    notes
        .iter()
        .find(|(name, _)| *name == key)
        .map(|(_, note)| *note)
}

fn used(path: &Path<'_>, (class, note): KeyHandling) -> KeyUse {
    KeyUse {
        path: path.to_string(),
        class,
        note: (!note.is_empty()).then(|| note.to_owned()),
    }
}

fn each_key(node: &YamlNode, path: &Path<'_>, mut visit: impl FnMut(&str, &Path<'_>, &YamlNode)) {
    for entry in node
        .as_mapping()
        .into_iter()
        .flat_map(|mapping| &mapping.entries)
    {
        visit(&entry.key, &Path::Key(path, &entry.key), &entry.value);
    }
}
