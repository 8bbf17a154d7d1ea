//! Removes a test cluster, even if the process that created it has crashed.
//!
//! Its resources are found by namespace, control group, environment and directory rather than from
//! a record, so removal works from any state and is idempotent.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use nix::mount::{MntFlags, umount2};
use nix::sys::signal::Signal;

use super::cgroup;
use super::layout::{BEDS, Layout, belongs_to, check_name};
use super::locks;
use super::namespace::{NAMESPACES, Namespace, identity};
use super::poll::{poll_ok, poll_until};
use super::process::{all_pids, owner_of, send, stat};
use super::state::State;

const DEADLINE: Duration = Duration::from_secs(20);

/// The resources that a test cluster still has on the machine. Empty after [`destroy`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Remains {
    /// Network namespaces under `/run/netns`.
    pub namespaces: Vec<String>,
    /// Processes, found by namespace, control group and environment.
    pub processes: BTreeSet<i32>,
    /// Mount points below the cluster's directory.
    pub mounts: Vec<PathBuf>,
    /// The control groups of its containers.
    pub control_groups: Vec<PathBuf>,
    /// The cluster's directory, if it exists.
    pub directory: Option<PathBuf>,
}

impl Remains {
    /// Finds the current resources of the test cluster `name`.
    pub fn of(name: &str) -> Self {
        let directory = Layout::directory_of(name);
        Self {
            namespaces: namespaces(name),
            processes: processes(name),
            mounts: mounts_below(&directory),
            control_groups: cgroup::groups_of(name),
            directory: directory.exists().then_some(directory),
        }
    }

    /// Returns true if no resources remain.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Removes all resources of the test cluster `name`, if it has any.
pub fn destroy(name: &str) -> Result<()> {
    check_name(name)?;
    let directory = Layout::directory_of(name);
    let shim_sockets = shim_sockets(&directory);
    poll_until(
        DEADLINE,
        &format!("the processes of test cluster {name} exit"),
        || {
            cgroup::groups_of(name)
                .iter()
                .for_each(|it| cgroup::thaw(it));
            let alive = processes(name);
            for pid in &alive {
                // If the signal fails, the next poll finds the process again.
                let _ = send(*pid, Signal::SIGKILL);
            }
            alive.is_empty()
        },
    )?;
    for mount in mounts_below(&directory) {
        umount2(&mount, MntFlags::MNT_DETACH)
            .with_context(|| format!("cannot unmount {}", mount.display()))?;
    }
    for namespace in namespaces(name) {
        Namespace::named(namespace).remove()?;
    }
    // The kernel empties a group shortly after its last process is reaped.
    poll_ok(DEADLINE, "the control groups are removed", || {
        cgroup::groups_of(name)
            .iter()
            .try_for_each(|group| cgroup::remove(group))
    })?;
    for socket in shim_sockets {
        let _ = fs::remove_file(socket);
    }
    poll_ok(
        DEADLINE,
        "the directory is removed",
        || match fs::remove_dir_all(&directory) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        },
    )
}

/// Removes the test clusters of crashed processes, except those in use or kept on purpose.
pub(super) fn destroy_leftovers() -> Result<()> {
    let Ok(entries) = fs::read_dir(BEDS) else {
        return Ok(());
    };
    for entry in entries {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_bed = entry.file_type()?.is_dir() && check_name(&name).is_ok();
        let kept = State::load(&name).is_ok_and(|state| state.kept);
        if !is_bed || kept {
            continue;
        }
        if let Some(_lock) = locks::abandoned(&name)? {
            destroy(&name)?;
        }
    }
    Ok(())
}

fn namespaces(name: &str) -> Vec<String> {
    let Ok(entries) = fs::read_dir(NAMESPACES) else {
        return Vec::new();
    };
    let mut found: Vec<String> = entries
        .filter_map(|entry| entry.ok()?.file_name().into_string().ok())
        .filter(|namespace| belongs_to(name, namespace))
        .collect();
    found.sort();
    found
}

fn processes(name: &str) -> BTreeSet<i32> {
    let identities: Vec<_> = namespaces(name)
        .into_iter()
        .filter_map(|namespace| Namespace::named(namespace).identity().ok())
        .collect();
    let is_member = |pid: i32| {
        identity(Path::new(&format!("/proc/{pid}/ns/net")))
            .is_ok_and(|identity| identities.contains(&identity))
    };
    let mut found: BTreeSet<i32> = all_pids()
        .into_iter()
        .filter(|pid| is_member(*pid) || owner_of(*pid).as_deref() == Some(name))
        .collect();
    for group in cgroup::groups_of(name) {
        found.extend(cgroup::members(&group));
    }
    // `jaco-lab down` can be run from a shell inside the cluster.
    for pid in own_ancestry() {
        found.remove(&pid);
    }
    found
}

fn own_ancestry() -> Vec<i32> {
    let mut line = Vec::new();
    let mut next = i32::try_from(std::process::id()).ok();
    while let Some(pid) = next.filter(|pid| *pid > 0) {
        line.push(pid);
        next = parent_of(pid);
    }
    line
}

fn parent_of(pid: i32) -> Option<i32> {
    stat(pid)?.get(1)?.parse().ok()
}

/// Returns the mounts below a directory, innermost first, in the order for unmounting.
fn mounts_below(directory: &Path) -> Vec<PathBuf> {
    let table = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let mut found: Vec<PathBuf> = table
        .lines()
        .filter_map(|line| line.split_whitespace().nth(1))
        .map(PathBuf::from)
        .filter(|mount| mount.starts_with(directory))
        .collect();
    found.reverse();
    found
}

/// Returns the sockets of the cluster's containerd shims. They are in one folder for the whole
/// machine, and only each task's `address` file has their names.
fn shim_sockets(directory: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for index in 1.. {
        let host = directory.join(index.to_string());
        if !host.exists() {
            break;
        }
        let tasks = host.join("exec/containerd/daemon/io.containerd.runtime.v2.task/moby");
        let Ok(entries) = fs::read_dir(tasks) else {
            continue;
        };
        for entry in entries.filter_map(|entry| entry.ok()) {
            let address = fs::read_to_string(entry.path().join("address")).unwrap_or_default();
            if let Some(path) = address.strip_prefix("unix://") {
                found.push(PathBuf::from(path));
            }
        }
    }
    found
}
