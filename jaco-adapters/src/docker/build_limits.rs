//! Enforces the limits of a source's build.
//!
//! The engine's BuildKit ignores `--memory`, but runs its steps below a given control group. The
//! daemon cannot create one, so a helper container does, next to the groups of the containers.

use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use bollard::models::{HostConfigCgroupnsModeEnum, Mount};
use jaco_core::cluster::builds::BuildLimits;
use jaco_core::ports::RuntimeError;

use super::engine::DockerEngine;
use super::images;
use super::launch::{HelperLauncher, bind, unique_name};

/// The argument with which `jaco` creates the control group. The memory in bytes follows it.
pub const LIMIT_COMMAND: &str = "limit-builds";

const GROUP: &str = "jaco-build";
/// The path of the host's control groups in the helper.
const MOUNTED_AT: &str = "/cgroups";
const DISK_INTERVAL: Duration = Duration::from_millis(500);

/// Returns the memory for a build that starts now, in bytes.
pub(super) fn memory(limits: &BuildLimits) -> io::Result<u64> {
    let meminfo = fs::read_to_string("/proc/meminfo")?;
    let bytes = |key: &str| {
        let value = meminfo
            .lines()
            .find_map(|line| line.strip_prefix(key)?.split_whitespace().next());
        let kilobytes: u64 = value
            .unwrap_or_default()
            .parse()
            .map_err(io::Error::other)?;
        io::Result::Ok(kilobytes << 10)
    };

    Ok(limits.memory_within(bytes("MemTotal:")?, bytes("MemAvailable:")?))
}

/// Returns the flags for the engine's classic builder, which needs no control group of ours.
pub(super) fn classic_flags(memory: u64) -> [String; 3] {
    [
        format!("--memory={memory}"),
        format!("--memory-swap={memory}"),
        format!("--cpu-shares={}", BuildLimits::CPU_SHARES),
    ]
}

/// Creates or updates the control group, and returns its path.
pub(super) async fn ensure_group(launcher: &HelperLauncher, memory: u64) -> io::Result<String> {
    let groups = Mount {
        read_only: None,
        ..bind(Path::new("/sys/fs/cgroup"), MOUNTED_AT)
    };
    let (mut body, mut host) = launcher
        .body(LIMIT_COMMAND, vec![groups])
        .await
        .map_err(io::Error::other)?;
    body.cmd.get_or_insert_default().push(memory.to_string());
    host.cgroupns_mode = Some(HostConfigCgroupnsModeEnum::HOST);
    host.cap_drop = Some(vec!["ALL".to_owned()]);
    host.cap_add = Some(vec!["DAC_OVERRIDE".to_owned()]);

    let ended = async {
        launcher
            .start_temporary(unique_name("limit"), body, host)
            .await?
            .ended()
            .await
    };
    match ended
        .await
        .map_err(|failure| io::Error::other(RuntimeError::from(failure)))?
    {
        (0, path) if path.ends_with(GROUP) => Ok(path),
        (_, output) => Err(io::Error::other(format!(
            "cannot limit the build: {output}"
        ))),
    }
}

/// Sets the limits of the control group from within the helper, and returns its path.
///
/// # Errors
///
/// Fails if the kernel lacks a controller.
pub fn run_limit(memory: u64) -> io::Result<String> {
    write_limits(
        Path::new(MOUNTED_AT),
        &fs::read_to_string("/proc/self/cgroup")?,
        memory,
    )
}

fn write_limits(root: &Path, own_groups: &str, memory: u64) -> io::Result<String> {
    let is_unified = root.join("cgroup.controllers").exists();
    let parent = own_groups
        .lines()
        .find_map(|line| line.split_once(if is_unified { "0::" } else { ":memory:" }))
        .and_then(|(_, own)| own.rsplit_once('/'))
        .ok_or_else(|| io::Error::other("the kernel has no memory controller"))?
        .0;
    let group = format!("{parent}/{GROUP}");

    let write = |file: &str, value: u64| {
        let hierarchy = file
            .split('.')
            .next()
            .filter(|_| !is_unified)
            .unwrap_or_default();
        let directory = root.join(hierarchy).join(&group[1..]);

        fs::create_dir_all(&directory)
            .and_then(|()| fs::write(directory.join(file), value.to_string()))
            .map_err(|error| io::Error::other(format!("{file}: {error}")))
    };

    if is_unified {
        write("memory.max", memory)?;
        // A kernel without swap accounting lacks this file.
        let _ = write("memory.swap.max", 0);
        write("cpu.weight", BuildLimits::CPU_SHARES * 100 / 1_024)?;
    } else {
        write("memory.limit_in_bytes", memory)?;
        write("memory.swappiness", 0)?;
        write("cpu.shares", BuildLimits::CPU_SHARES)?;
    }
    write("pids.max", BuildLimits::PROCESSES)?;
    Ok(group)
}

/// Waits until the engine's disk has grown by more than a build may use, or its time is over.
pub(super) async fn exceeded(engine: &DockerEngine, limits: &BuildLimits) -> io::Error {
    let watch = async {
        let before = images::disk(engine).await?;
        let allowed = limits.disk_within(before.size, before.size.saturating_sub(before.used));

        // A busy engine may miss a call.
        while !images::disk(engine)
            .await
            .is_ok_and(|disk| disk.used > before.used + allowed)
        {
            tokio::time::sleep(DISK_INTERVAL).await;
        }
        Ok::<_, RuntimeError>(allowed >> 20)
    };

    match tokio::time::timeout(limits.timeout(), watch).await {
        Ok(Ok(allowed)) => io::Error::new(
            io::ErrorKind::StorageFull,
            format!("it needs more than {allowed} MiB of disk; free some, or raise --build-disk"),
        ),
        Ok(Err(error)) => io::Error::other(error),
        Err(_) => io::Error::other(format!(
            "it took more than {} s; raise --build-timeout",
            limits.timeout().as_secs()
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_is_a_sibling_of_the_containers_in_cgroup_v2() {
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join("cgroup.controllers"), "").unwrap();

        let group = write_limits(root.path(), "0::/system.slice/docker-1.scope\n", 4_096).unwrap();
        let limit = root.path().join("system.slice/jaco-build/memory.max");
        assert_eq!(group, "/system.slice/jaco-build");
        assert_eq!(fs::read_to_string(limit).unwrap(), "4096");
    }
}
