//! What a node says of its host: what is or soon will be in JACO's way there.

use std::collections::BTreeMap;

use crate::ports::container_runtime::Disk;

/// Each container that watches files takes one, and so do many programs of the host.
const INOTIFY_INSTANCES: u64 = 256;

/// Visitors' connections share them with everything else that the daemon opens.
const OPEN_FILES: u64 = 65_536;

/// Percent of a disk.
const LOW: u64 = 10;

/// The names of the limits that are disks.
const DATA_DISK: &str = "data_disk";
const ENGINE_DISK: &str = "engine_disk";

/// The problem with Docker's nftables backend.
pub const ON_NFTABLES: &str = "Docker's firewall backend is nftables, which keeps containers of \
                               internal networks on different nodes apart";
/// The remedy for [`ON_NFTABLES`].
pub const USE_IPTABLES: &str =
    "write `\"firewall-backend\": \"iptables\"` to /etc/docker/daemon.json, and restart Docker";

/// What was measured; absent where the host did not say.
#[derive(Clone, Copy, Debug, Default)]
pub struct HostLimits {
    /// The disk of the data directory.
    pub data: Option<Disk>,
    /// The disk of the engine.
    pub engine: Option<Disk>,
    /// Files that the daemon may open.
    pub files: Option<u64>,
    /// `fs.inotify.max_user_instances`.
    pub inotify: Option<u64>,
    /// Docker uses its nftables firewall backend.
    pub is_engine_on_nftables: bool,
    /// The `docker` command is missing.
    pub lacks_docker: bool,
    /// The daemon cannot open the lock file of iptables-legacy.
    pub is_iptables_locked: bool,
    /// Seconds by which the host's clock is ahead of the leader's; negative when it is behind.
    pub clock_offset: i64,
}

/// The limits that are too low, each by its name with what to do. The text does not change with
/// every byte, because nodes report every change.
pub fn problems(limits: &HostLimits) -> BTreeMap<String, String> {
    let is_full = |disk: Disk| (disk.size - disk.used.min(disk.size)) * 100 < disk.size * LOW;
    let full = |what: &str, cure: &str| format!("{what} has less than {LOW} % left; {cure}");
    let seconds = limits.clock_offset.unsigned_abs();
    let side = if limits.clock_offset > 0 {
        "ahead of"
    } else {
        "behind"
    };
    let checks = [
        (
            "clock",
            seconds > 0,
            format!(
                "its clock is {seconds} s {side} the leader's; synchronize both, for example with \
                 `timedatectl set-ntp true`"
            ),
        ),
        (
            DATA_DISK,
            limits.data.is_some_and(is_full),
            full("the disk of JACO's data directory", "free space there"),
        ),
        (
            ENGINE_DISK,
            limits.engine.is_some_and(is_full),
            full("Docker's disk", "run `jaco image prune`, or remove volumes"),
        ),
        (
            "engine_firewall",
            limits.is_engine_on_nftables,
            format!("{ON_NFTABLES}; {USE_IPTABLES}"),
        ),
        (
            "docker_command",
            limits.lacks_docker,
            "the `docker` command is missing, which `jaco apply --build` and `jaco down` need; \
             install the package docker-cli"
                .to_owned(),
        ),
        (
            "iptables_lock",
            limits.is_iptables_locked,
            "jacod cannot open /run/xtables.lock, which iptables-legacy needs; run \
             `systemd-tmpfiles --create jaco.conf`"
                .to_owned(),
        ),
        (
            "open_files",
            limits.files.is_some_and(|files| files < OPEN_FILES),
            format!("jacod may open fewer than {OPEN_FILES} files; set LimitNOFILE in its unit"),
        ),
        (
            "inotify",
            limits.inotify.is_some_and(|it| it < INOTIFY_INSTANCES),
            format!(
                "programs that watch files may fail; run `sysctl -w \
                 fs.inotify.max_user_instances={INOTIFY_INSTANCES}`, and keep it in /etc/sysctl.d"
            ),
        ),
    ];
    let found = checks.into_iter().filter(|(_, is_low, _)| *is_low);
    found
        .map(|(name, _, text)| (name.to_owned(), text))
        .collect()
}

/// Whether a limit in a node's report is a disk that fills up.
pub fn is_disk(limit: &str) -> bool {
    [DATA_DISK, ENGINE_DISK].contains(&limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_known_to_be_low_is_told() {
        let names = |limits: HostLimits| problems(&limits).into_keys().collect::<Vec<_>>();
        assert!(names(HostLimits::default()).is_empty());
        let disk = |used| Some(Disk { used, size: 100 });
        let fine = HostLimits {
            data: disk(90),
            engine: disk(0),
            files: Some(OPEN_FILES),
            inotify: Some(INOTIFY_INSTANCES),
            ..HostLimits::default()
        };
        assert!(names(fine).is_empty());
        let low = HostLimits {
            data: disk(91),
            engine: disk(120),
            files: Some(1_024),
            inotify: Some(128),
            is_engine_on_nftables: true,
            lacks_docker: true,
            is_iptables_locked: true,
            clock_offset: -3,
        };
        let all = "clock data_disk docker_command engine_disk engine_firewall inotify \
                   iptables_lock open_files";
        assert_eq!(names(low).join(" "), all);
    }
}
