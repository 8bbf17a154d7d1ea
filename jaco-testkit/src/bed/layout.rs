//! Derives the names, addresses and paths of a test cluster from its name.
//!
//! Every machine-wide name starts with `jb-<cluster>-`, so that the remains of a crashed cluster
//! can be found by name alone.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use serde::{Deserialize, Serialize};

/// The parent of the working directories of all test clusters.
pub const BEDS: &str = "/var/lib/jaco-bed";
/// The image cache, which outlives test clusters.
pub(super) const CACHE: &str = "/var/cache/jaco-bed";
/// The environment variable that marks each process with the name of its test cluster.
pub(super) const OWNER: &str = "JACO_BED_OWNER";
/// The port of the test registry.
pub(super) const REGISTRY_PORT: u16 = 5000;

/// The name, subnet and size of a test cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    /// The cluster's name: 1 to 16 lower-case letters and digits.
    pub name: String,
    /// The first three octets of the hosts' /24.
    pub subnet: [u8; 3],
    /// The number of hosts.
    pub hosts: usize,
}

impl Layout {
    /// Validates the name and the host count. The subnet has room for 250 hosts and the switch.
    pub fn new(name: &str, subnet: [u8; 3], hosts: usize) -> Result<Self> {
        check_name(name)?;
        if hosts == 0 || hosts > 250 {
            bail!("a test cluster must have 1 to 250 hosts, got {hosts}");
        }
        Ok(Self {
            name: name.to_owned(),
            subnet,
            hosts,
        })
    }

    /// Returns the working directory of the test cluster `name`.
    pub fn directory_of(name: &str) -> PathBuf {
        Path::new(BEDS).join(name)
    }

    /// Returns the cluster's working directory.
    pub fn directory(&self) -> PathBuf {
        Self::directory_of(&self.name)
    }

    /// Returns the path of the file that describes the cluster to other processes.
    pub fn state_file(&self) -> PathBuf {
        self.directory().join("state.json")
    }

    /// Returns the namespace of the switch and the registry.
    pub fn switch_namespace(&self) -> String {
        format!("jb-{}-sw", self.name)
    }

    /// Returns the namespace of host `index`, starting at 1.
    pub fn host_namespace(&self, index: usize) -> String {
        format!("jb-{}-{index}", self.name)
    }

    /// Returns the switch's address, on which the registry listens.
    pub fn switch_address(&self) -> Ipv4Addr {
        self.address(254)
    }

    /// Returns the address of host `index`, starting at 1.
    pub fn host_address(&self, index: usize) -> Ipv4Addr {
        let last = u8::try_from(index).expect("a layout has at most 250 hosts");
        self.address(last)
    }

    /// Returns the path of the certificate that the registry uses in private mode.
    pub fn registry_certificate(&self) -> PathBuf {
        self.directory().join("registry.crt")
    }

    /// Returns the registry as it appears in an image reference.
    pub fn registry(&self) -> String {
        format!("{}:{REGISTRY_PORT}", self.switch_address())
    }

    fn address(&self, last: u8) -> Ipv4Addr {
        let [a, b, c] = self.subnet;
        Ipv4Addr::new(a, b, c, last)
    }
}

/// Returns true if a namespace or control group belongs to the test cluster `name`.
pub(super) fn belongs_to(name: &str, namespace: &str) -> bool {
    let Some(rest) = namespace
        .strip_prefix("jb-")
        .and_then(|rest| rest.strip_prefix(name))
    else {
        return false;
    };
    match rest.strip_prefix('-') {
        Some("sw") => true,
        Some(index) => !index.is_empty() && index.bytes().all(|byte| byte.is_ascii_digit()),
        None => false,
    }
}

/// Checks that a name is safe to use in paths, namespaces and control groups.
pub(super) fn check_name(name: &str) -> Result<()> {
    let plain = name
        .bytes()
        .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit());
    if name.is_empty() || name.len() > 16 || !plain {
        bail!("a test cluster's name must be 1 to 16 lower-case letters and digits, got {name:?}");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn namespaces_are_found_by_cluster_name() {
        let layout = Layout::new("x", [10, 99, 0], 12).unwrap();
        assert!(belongs_to("x", &layout.switch_namespace()));
        for index in 1..=12 {
            assert!(belongs_to("x", &layout.host_namespace(index)));
        }
    }

    #[test]
    fn namespaces_of_other_clusters_do_not_match() {
        for namespace in [
            "jb-xy-1", "jb-x-", "jb-x-1-1", "jb-x-s", "x-1", "jb-x", "jb-y-1",
        ] {
            assert!(!belongs_to("x", namespace), "{namespace}");
        }
    }

    #[test]
    fn names_that_escape_the_directory_are_rejected() {
        for name in ["", "..", "a/b", "a-b", "A", "seventeenletters1"] {
            assert!(Layout::new(name, [10, 99, 0], 1).is_err(), "{name}");
        }
    }

    #[test]
    fn addresses_follow_the_index() {
        let layout = Layout::new("x", [10, 99, 7], 3).unwrap();
        assert_eq!(layout.host_address(3).to_string(), "10.99.7.3");
        assert_eq!(layout.registry(), "10.99.7.254:5000");
    }
}
