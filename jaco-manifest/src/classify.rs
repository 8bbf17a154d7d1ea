//! The four classes of compose keys: honoured, ignored, refused and legacy. See
//! `docs/reference/compose.md`.
//!
//! The decoders consume the honoured keys. These tables list every key with the note that `jaco
//! validate` prints, and `tests/manifest/keys.rs` keeps the two in sync.

use serde::{Deserialize, Serialize};

use super::read::{KeyRefusal, Path};
use super::yaml::YamlNode;
use crate::values::error::ErrorCode;

/// The way in which JACO treats a compose key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyClass {
    /// The key takes effect.
    Honoured,
    /// The key has no effect and produces a notice.
    Ignored,
    /// The key makes the deployment fail validation.
    Refused,
    /// A compose v1 or v2 key. It is rejected, and the error names its replacement.
    Legacy,
}

/// A key that appears in a compose file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyUse {
    /// The path of the key, such as `services.web.image`.
    pub path: String,
    pub class: KeyClass,
    /// An explanation, if the key is not fully supported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

type Notes = [(&'static str, &'static str)];

/// Supported service keys, each with an optional note on its caveats.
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
    ("container_name", "a name in the service's networks; containers are named after replicas"),
    ("network_mode", "none, host, service:<name>, or container:<container_name of a service>"),
    ("privileged", "needs the label jaco.io/allow-privileged and the right privileged"),
    ("security_opt", "only no-new-privileges needs neither label nor right"),
    ("devices", ""), ("gpus", ""), ("pull_policy", ""), ("deploy", ""), ("cpus", ""),
    ("mem_limit", ""), ("mem_reservation", ""), ("pids_limit", ""), ("cpu_shares", ""),
    ("cpuset", ""), ("secrets", ""), ("configs", ""),
    ("platform", "also a placement constraint on the node's architecture"),
    ("runtime", ""), ("stdin_open", ""), ("tty", ""), ("group_add", ""), ("annotations", ""),
    ("profiles", "enabled with --profile or COMPOSE_PROFILES"),
    ("extends", "merged by the client"),
    ("post_start", ""), ("pre_stop", ""),
    ("pre_start", "runs once in the cluster for each change of the service"),
    ("scale", "the same as deploy.replicas"), ("label_file", "read by the client"),
    ("blkio_config", ""), ("cpu_period", ""), ("cpu_quota", ""), ("memswap_limit", ""),
    ("mem_swappiness", "Docker ignores it with cgroup v2"),
    ("storage_opt", "needs a storage driver with quotas"),
    ("cpu_rt_period", "needs the right host"), ("cpu_rt_runtime", "needs the right host"),
    ("device_cgroup_rules", "needs the right host"), ("oom_kill_disable", "needs the right host"),
    ("oom_score_adj", "a value below 0 requires the right `host`"),
    ("restart", "only `always` and `unless-stopped` restart after an exit with code 0"),
    ("links", "the service waits for the linked one, and an alias resolves for it"),
];

/// Ignored service keys, each with the reason.
pub const IGNORED_SERVICE_KEYS: &Notes = &[
    ("build", "only `jaco deploy` builds images"),
    ("expose", "all ports are reachable within its networks"),
    ("attach", "logs are read with `jaco logs`"),
    ("develop", "it is for local development"),
    ("name", "a service is named by its key under `services`"),
    ("pull_refresh_after", "`jaco deploy --pull` updates images"),
    ("cpu_count", "it is for Windows containers; use cpus"),
    ("cpu_percent", "it is for Windows containers; use cpus"),
    ("credential_spec", "it is for Windows containers"),
    ("isolation", "it is for Windows containers"),
];

/// Ignored top-level keys, each with the reason.
pub const IGNORED_TOP_KEYS: &Notes = &[
    ("name", "`deployment` in jaco.yaml names the deployment"),
    ("version", "the compose format no longer uses it"),
];

/// Service keys of compose v1 and v2, each with its modern equivalent.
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

/// Valid compose service keys that JACO rejects, each with an alternative.
pub const REFUSED_SERVICE_KEYS: &Notes = &[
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
        "mount the socket explicitly if the container should control Docker",
    ),
];

/// Rejected top-level keys, each with an alternative.
pub const REFUSED_TOP_KEYS: &Notes = &[("models", "run the model as a service")];

/// Supported top-level keys.
pub const TOP_KEYS: &Notes = &[
    ("services", ""),
    ("networks", ""),
    ("volumes", ""),
    ("secrets", ""),
    ("configs", ""),
    ("include", "merged by the client"),
];

/// Supported keys under `deploy`.
pub const DEPLOY_KEYS: &Notes = &[
    ("replicas", ""),
    ("mode", ""),
    ("resources", ""),
    ("update_config", ""),
    ("rollback_config", ""),
    ("restart_policy", ""),
    ("placement", ""),
];

/// Ignored keys under `deploy`, each with the reason.
pub const IGNORED_DEPLOY_KEYS: &Notes = &[
    (
        "endpoint_mode",
        "a service name always resolves to its replicas' addresses",
    ),
    ("labels", "containers get the `labels` of the service"),
];

/// Returns all supported keys, written as `image` for a service key, `deploy.mode` for a deploy key
/// and `volumes:` for a top-level key.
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

/// Returns the keys of a compose document with their classes, in file order.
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

/// Returns the reason for rejecting a service key that no decoder consumed.
pub(crate) fn service_refusal(key: &str) -> Option<KeyRefusal> {
    if let Some(modern) = find(LEGACY_SERVICE_KEYS, key) {
        return Some(KeyRefusal {
            code: ErrorCode::LegacyComposeField,
            message: format!("legacy key {key:?} (modern equivalent: {modern})"),
            details: vec![
                ("field", key.to_owned()),
                ("modern_equivalent", modern.to_owned()),
            ],
            suggestion: None,
        });
    }
    KeyRefusal::unsupported(REFUSED_SERVICE_KEYS, key)
}

/// Returns the reason for rejecting a top-level key that no decoder consumed.
pub(crate) fn top_refusal(key: &str) -> Option<KeyRefusal> {
    if key != "include" {
        return KeyRefusal::unsupported(REFUSED_TOP_KEYS, key);
    }
    Some(KeyRefusal {
        code: ErrorCode::ValidationFailed,
        message: "unresolved key \"include\" (the client must merge it)".to_owned(),
        details: Vec::new(),
        suggestion: None,
    })
}

type KeyHandling = (KeyClass, &'static str);

fn service_class(key: &str) -> KeyHandling {
    let tables = [
        (HONOURED_SERVICE_KEYS, KeyClass::Honoured),
        (IGNORED_SERVICE_KEYS, KeyClass::Ignored),
        (LEGACY_SERVICE_KEYS, KeyClass::Legacy),
        (REFUSED_SERVICE_KEYS, KeyClass::Refused),
        (&[("triggers", "an entry of `jobs`")], KeyClass::Honoured),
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
