//! Finds the settings with which a PostgreSQL cannot have a synchronous standby.

use super::spec::{DeploymentSpec, NetworkMode, ServiceSpec};
use crate::values::id::ServiceName;

/// The first version of PostgreSQL that is supported.
const MIN_MAJOR: u32 = 14;

/// The settings that JACO makes. One in `command` would override them.
const OWN_SETTINGS: [&str; 3] = [
    "synchronous_standby_names",
    "primary_conninfo",
    "primary_slot_name",
];

/// The values with which a standby would not start, or would not get every commit.
const UNFIT_VALUES: [(&str, &[&str]); 5] = [
    ("synchronous_commit", &["off", "false", "no", "0", "local"]),
    ("fsync", &["off", "false", "no", "0"]),
    ("hot_standby", &["off", "false", "no", "0"]),
    ("wal_level", &["minimal"]),
    ("max_wal_senders", &["0", "1", "2"]),
];

impl DeploymentSpec {
    /// Returns true if `jaco.yaml` asks for a synchronous standby of a volume.
    pub fn is_synchronous(&self, key: &str) -> bool {
        self.policy(key).is_some_and(|policy| policy.is_synchronous)
    }

    /// Returns the reason why a volume cannot have a synchronous standby, with the remedy.
    pub fn sync_obstacle(&self, key: &str) -> Option<String> {
        if !self.volumes.get(key)?.is_plain() {
            return Some(format!("volume {key:?} is external or has a driver"));
        }

        let users = Vec::from_iter(self.mounting(key));
        let [(name, service)] = users[..] else {
            return Some(format!("exactly one service must mount volume {key:?}"));
        };
        if self.postgres_on(key).is_none() || !service.container.runs_postgres() {
            return Some(format!(
                "volume {key:?} must have the data of a PostgreSQL with the entrypoint and the \
                 command of its image; give other data an interval, such as `standby: 1m`"
            ));
        }
        if let Some(other) = service.volume_keys().find(|other| *other != key) {
            return Some(format!(
                "{name} also has the volume {other:?}, which the standby would lack; remove it, \
                 add `:ro` to a bind, or list its path as disposable"
            ));
        }

        let reason = self
            .unfit_service(name, service)
            .map(str::to_owned)
            .or_else(|| unfit_argument(service))?;
        Some(format!("{name} {reason}"))
    }

    fn unfit_service(&self, name: &ServiceName, service: &ServiceSpec) -> Option<&'static str> {
        let container = &service.container;
        let shared = NetworkMode::Service(name.clone());
        let has_sidecar = self
            .services
            .values()
            .any(|other| other.network_mode == shared);

        Some(
            if container
                .postgres_major()
                .is_some_and(|major| major < MIN_MAJOR)
            {
                "must run PostgreSQL 14 or later"
            } else if service.replicas > 1 || service.spans_nodes() {
                "must have a single replica"
            } else if service.network_mode != NetworkMode::Networks || has_sidecar {
                "must have a network of its own; remove network_mode"
            } else if container.ipc.as_deref().is_some_and(|ipc| ipc != "private") {
                "must have its own /dev/shm; remove ipc"
            } else if !container.post_start.is_empty() {
                "has post_start, which would fail on the read-only standby; use pre_start or a job"
            } else if container.environment.contains_key("POSTGRES_INITDB_WALDIR") {
                "must keep its write-ahead log in PGDATA; remove POSTGRES_INITDB_WALDIR"
            } else {
                return None;
            },
        )
    }
}

fn unfit_argument(service: &ServiceSpec) -> Option<String> {
    service
        .container
        .command
        .iter()
        .flatten()
        .find_map(|argument| {
            let (name, value) = argument.split_once('=')?;
            let name = name
                .strip_prefix("--")
                .or(name.strip_prefix("-c"))
                .unwrap_or(name);
            let name = name.trim().replace('-', "_").to_ascii_lowercase();

            let is_unfit = UNFIT_VALUES.iter().any(|(setting, values)| {
                *setting == name && values.contains(&value.to_ascii_lowercase().as_str())
            });
            (is_unfit || OWN_SETTINGS.contains(&name.as_str()))
                .then(|| format!("has {name}={value} in its command; remove that"))
        })
}
