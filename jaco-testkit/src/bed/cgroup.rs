//! Mounts control groups on a bare machine, and finds the containers of a test cluster in them.
//!
//! Each engine runs its containers below a group named after its host, so containers can be found
//! even after their engine and shim have died.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};

use super::layout::belongs_to;

const ROOT: &str = "/sys/fs/cgroup";
/// The cgroup v1 controllers that report resource usage.
const MEASURED: [&str; 2] = ["cpuacct", "memory"];

/// Mounts the control groups unless they are already mounted.
///
/// A machine without an init system has no such mount, and the engine then fails to start. The v1
/// controllers are mounted separately, as engine 20.10 requires.
pub(super) fn ensure_mounted() -> Result<()> {
    let root = Path::new(ROOT);
    if root.join("cgroup.controllers").exists() || root.join("devices/tasks").exists() {
        return Ok(());
    }
    let table = fs::read_to_string("/proc/cgroups").context("the kernel has no control groups")?;
    let enabled: Vec<&str> = enabled_controllers(&table).collect();
    if enabled.is_empty() {
        return mount_one("cgroup2", root, "").context("cannot mount cgroup2");
    }
    mount_one("tmpfs", root, "mode=755").context("cannot mount a tmpfs for control groups")?;
    for controller in enabled {
        let target = root.join(controller);
        fs::create_dir_all(&target)?;
        mount_one("cgroup", &target, controller)
            .with_context(|| format!("cannot mount controller {controller}"))?;
    }
    Ok(())
}

/// Moves a process into a new group in which the kernel kills it above `bytes` of memory.
pub(super) fn limit_memory(name: &str, pid: i32, bytes: u64) -> Result<()> {
    let root = Path::new(ROOT);
    let (group, limit) = if root.join("cgroup.controllers").exists() {
        (root.join(name), "memory.max")
    } else {
        (root.join("memory").join(name), "memory.limit_in_bytes")
    };
    fs::create_dir_all(&group)?;
    fs::write(group.join(limit), bytes.to_string())?;
    Ok(fs::write(group.join("cgroup.procs"), pid.to_string())?)
}

/// Bind-mounts the group `name` over the root, for this thread and its children.
pub(super) fn bind_as_root(name: &str) -> Result<()> {
    unshare(CloneFlags::CLONE_NEWNS)?;
    let private = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
    mount(None::<&str>, "/", None::<&str>, private, None::<&str>)?;
    let root = Path::new(ROOT);
    let hierarchies = if root.join("cgroup.controllers").exists() {
        vec![root.to_owned()]
    } else {
        MEASURED.map(|controller| root.join(controller)).to_vec()
    };
    for hierarchy in hierarchies {
        let group = hierarchy.join(name);
        fs::create_dir_all(&group)?;
        let bound = mount(
            Some(&group),
            &hierarchy,
            None::<&str>,
            MsFlags::MS_BIND,
            None::<&str>,
        );
        bound.with_context(|| format!("cannot bind {}", group.display()))?;
    }
    Ok(())
}

/// Returns the control groups of the test cluster `name` in every mounted hierarchy.
pub(super) fn groups_of(name: &str) -> Vec<PathBuf> {
    let mut hierarchies = vec![PathBuf::from(ROOT)];
    hierarchies.extend(folders(Path::new(ROOT)));
    hierarchies
        .iter()
        .flat_map(|hierarchy| folders(hierarchy))
        .filter(|group| {
            let last = group.file_name().and_then(|last| last.to_str());
            last.is_some_and(|last| belongs_to(name, last))
        })
        .collect()
}

/// Returns the processes in `group` and its descendants.
pub(super) fn members(group: &Path) -> Vec<i32> {
    let own = fs::read_to_string(group.join("cgroup.procs")).unwrap_or_default();
    let mut pids: Vec<i32> = own.lines().filter_map(|line| line.parse().ok()).collect();
    for child in folders(group) {
        pids.extend(members(&child));
    }
    pids
}

/// Thaws `group` and its descendants, because frozen processes cannot be killed.
pub(super) fn thaw(group: &Path) {
    for (file, word) in [("freezer.state", "THAWED"), ("cgroup.freeze", "0")] {
        // A hierarchy has at most one of the two files.
        let _ = fs::write(group.join(file), word);
    }
    for child in folders(group) {
        thaw(&child);
    }
}

/// Removes `group` and its descendants, which must contain no processes.
pub(super) fn remove(group: &Path) -> Result<()> {
    for child in folders(group) {
        remove(&child)?;
    }
    match fs::remove_dir(group) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(error).with_context(|| format!("cannot remove {}", group.display()))
        }
        _ => Ok(()),
    }
}

fn mount_one(kind: &str, target: &Path, options: &str) -> Result<()> {
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(Some(kind), target, Some(kind), flags, Some(options))?;
    Ok(())
}

fn folders(parent: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(parent) else {
        return Vec::new();
    };
    entries
        .filter_map(|entry| entry.ok())
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
        .map(|entry| entry.path())
        .collect()
}

/// Returns the enabled controllers in `/proc/cgroups`: those whose last column is 1.
fn enabled_controllers(table: &str) -> impl Iterator<Item = &str> {
    table
        .lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| {
            let mut columns = line.split_whitespace();
            let name = columns.next()?;
            (columns.next_back() == Some("1")).then_some(name)
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_enabled_controllers_are_mounted() {
        let table = "#subsys_name\thierarchy\tnum_cgroups\tenabled\n\
                     cpu\t1\t3\t1\nrdma\t0\t1\t0\ndevices\t5\t2\t1\n";
        assert_eq!(
            enabled_controllers(table).collect::<Vec<_>>(),
            ["cpu", "devices"]
        );
    }
}
