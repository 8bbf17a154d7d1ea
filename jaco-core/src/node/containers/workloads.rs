//! The host access that a node allows, and the default limits for its containers.
//!
//! The defaults keep one workload from exhausting the host: processes and logs are limited, and raw
//! sockets must be requested explicitly.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::manifest::host_access::Allowed;
use crate::manifest::spec::{ContainerSpec, Logging};

/// The `workloads` section of the daemon's configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Workloads {
    /// Host directories that can be mounted. Paths below them are allowed only in existing
    /// revisions.
    pub allow_binds: Vec<String>,
    /// Allowed devices, by their path on the host.
    pub allow_devices: Vec<String>,
    /// Allowed container runtimes.
    pub allow_runtimes: Vec<String>,
    /// The process limit for containers that set none.
    pub pids_limit: i64,
    /// Maximum size of a log file, in the format of Docker's `json-file` driver, such as `10m`.
    pub log_max_size: String,
    /// Number of log files to keep per container.
    pub log_max_file: u32,
}

impl Default for Workloads {
    fn default() -> Self {
        Self {
            allow_binds: Vec::new(),
            allow_devices: Vec::new(),
            allow_runtimes: Vec::new(),
            pids_limit: 4_096,
            log_max_size: "10m".to_owned(),
            log_max_file: 3,
        }
    }
}

impl Workloads {
    /// Returns the key and an error message for each invalid value.
    pub fn violations(&self) -> Vec<(&'static str, String)> {
        let mut found = Vec::new();
        for (key, paths) in [
            ("workloads.allow_binds", &self.allow_binds),
            ("workloads.allow_devices", &self.allow_devices),
        ] {
            let relative = paths.iter().filter(|path| !path.starts_with('/'));
            found.extend(relative.map(|path| (key, format!("\"{path}\" is not an absolute path"))));
        }
        if self.pids_limit < 1 {
            let message = format!("process limit must be at least 1, got {}", self.pids_limit);
            found.push(("workloads.pids_limit", message));
        }
        let size = self.log_max_size.trim_end_matches(['k', 'm', 'g']);
        if size.parse::<u32>().is_ok_and(|number| number > 0) && self.log_max_file > 0 {
            return found;
        }
        let message = format!(
            "log size must be a size such as 10m and the file count at least 1, got \"{}\" and {}",
            self.log_max_size, self.log_max_file
        );
        found.push(("workloads.log_max_size", message));
        found
    }

    /// Returns the host access that is allowed for every workload.
    pub fn allowed(&self) -> Allowed {
        Allowed {
            allow_binds: self.allow_binds.clone(),
            allow_devices: self.allow_devices.clone(),
            allow_runtimes: self.allow_runtimes.clone(),
        }
    }

    /// Fills in JACO's defaults for the settings that a container's spec leaves unset.
    pub fn complete(&self, mut spec: ContainerSpec) -> ContainerSpec {
        if !(spec.privileged || asks_for_raw_sockets(&spec)) {
            spec.cap_drop.push("NET_RAW".to_owned());
        }
        spec.limits.pids.get_or_insert(self.pids_limit);
        let logging = spec.logging.get_or_insert_with(|| Logging {
            driver: Some("json-file".to_owned()),
            options: BTreeMap::new(),
        });
        if logging.driver.as_deref().is_none_or(|it| it == "json-file") {
            logging.driver = Some("json-file".to_owned());
            let mut default = |key: &str, value: String| {
                logging.options.entry(key.to_owned()).or_insert(value);
            };
            default("max-size", self.log_max_size.clone());
            default("max-file", self.log_max_file.to_string());
        }
        spec
    }
}

/// Returns true if the spec adds or drops `NET_RAW` explicitly, by name or with `ALL`.
fn asks_for_raw_sockets(spec: &ContainerSpec) -> bool {
    let is_named = |names: &[String], wanted: &[&str]| {
        names.iter().any(|name| {
            let name = name.to_ascii_uppercase();
            wanted.contains(&name.strip_prefix("CAP_").unwrap_or(&name))
        })
    };
    is_named(&spec.cap_add, &["NET_RAW", "ALL"]) || is_named(&spec.cap_drop, &["NET_RAW", "ALL"])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn complete(change: impl FnOnce(&mut ContainerSpec)) -> ContainerSpec {
        let mut spec = ContainerSpec::default();
        change(&mut spec);
        Workloads::default().complete(spec)
    }

    #[test]
    fn containers_get_default_limits() {
        let spec = complete(|_| {});
        assert_eq!(spec.limits.pids, Some(4_096));
        assert_eq!(spec.cap_drop, ["NET_RAW"]);
        let options = spec.logging.map(|it| it.options).unwrap_or_default();
        assert_eq!(options.get("max-size").map(String::as_str), Some("10m"));
        assert_eq!(options.get("max-file").map(String::as_str), Some("3"));
    }

    #[test]
    fn explicit_limits_override_defaults() {
        let spec = complete(|spec| {
            spec.limits.pids = Some(-1);
            spec.cap_add = vec!["cap_net_raw".to_owned()];
            spec.logging = Some(Logging {
                driver: Some("journald".to_owned()),
                options: BTreeMap::new(),
            });
        });
        assert_eq!((spec.limits.pids, spec.cap_drop.len()), (Some(-1), 0));
        assert!(spec.logging.is_some_and(|it| it.options.is_empty()));
        let all = complete(|spec| spec.cap_drop = vec!["ALL".to_owned()]);
        assert_eq!(all.cap_drop, ["ALL"]);
    }
}
