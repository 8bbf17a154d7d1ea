//! Detects host problems that affect JACO or soon will, for the node's report.

use std::collections::BTreeMap;

use crate::cluster::ClusterState;
use crate::cluster::engine::Disk;
use crate::cluster::node::HostProblem;

/// Minimum number of inotify instances. Each container that watches files uses one, as do many host
/// programs.
const INOTIFY_INSTANCES: u64 = 256;

/// Minimum open file limit, which client connections share with everything else in the daemon.
const OPEN_FILES: u64 = 65_536;

/// The percentage of free disk space below which a disk counts as full.
const LOW: u64 = 10;

/// The names of the disk space problems.
const DATA_DISK: &str = "data_disk";
const ENGINE_DISK: &str = "engine_disk";
const VOLUME_DISK: &str = "volume_disk";

/// The problem with Docker's nftables backend.
pub const ON_NFTABLES: &str = "Docker's firewall backend is nftables, which blocks traffic \
    between nodes on internal networks";
/// The remedy for [`ON_NFTABLES`].
pub const USE_IPTABLES: &str =
    "set `\"firewall-backend\": \"iptables\"` in /etc/docker/daemon.json, and restart Docker";

/// Measurements of a host. A value is `None` if it could not be read.
#[derive(Clone, Copy, Debug, Default)]
pub struct HostLimits {
    /// The disk that holds JACO's data directory.
    pub data: Option<Disk>,
    /// The disk that holds Docker's data.
    pub engine: Option<Disk>,
    /// The daemon's open file limit.
    pub files: Option<u64>,
    /// The value of `fs.inotify.max_user_instances`.
    pub inotify: Option<u64>,
    /// True if Docker uses its nftables firewall backend.
    pub is_engine_on_nftables: bool,
    /// True if the `docker` command is missing.
    pub lacks_docker: bool,
    /// True if the daemon cannot open the lock file of iptables-legacy.
    pub is_iptables_locked: bool,
    /// Seconds by which the host's clock is ahead of the leader's, or negative if it is behind.
    pub clock_offset: i64,
}

/// Returns the host's problems by name, each with advice. The texts omit exact sizes, because every
/// change triggers a new node report.
pub fn problems(limits: &HostLimits) -> BTreeMap<String, HostProblem> {
    let full = |what: &str, cure: &str| {
        HostProblem::new(format!("{what} has less than {LOW} % free"), cure)
    };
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
            HostProblem::new(
                format!("its clock is {seconds} s {side} the leader's"),
                "synchronize both, for example with `timedatectl set-ntp true`",
            ),
        ),
        (
            DATA_DISK,
            limits.data.is_some_and(is_full),
            full("the disk of JACO's data directory", "free up space on it"),
        ),
        (
            ENGINE_DISK,
            limits.engine.is_some_and(is_full),
            full("Docker's disk", "run `jaco image prune`, or remove volumes"),
        ),
        (
            "engine_firewall",
            limits.is_engine_on_nftables,
            HostProblem::new(ON_NFTABLES, USE_IPTABLES),
        ),
        (
            "docker_command",
            limits.lacks_docker,
            HostProblem::new(
                "the `docker` command is missing, which `jaco deploy` and `jaco cluster down` need",
                "install the package docker-cli",
            ),
        ),
        (
            "iptables_lock",
            limits.is_iptables_locked,
            HostProblem::new(
                "jacod cannot open /run/xtables.lock, which iptables-legacy needs",
                "run `systemd-tmpfiles --create jaco.conf`",
            ),
        ),
        (
            "open_files",
            limits.files.is_some_and(|files| files < OPEN_FILES),
            HostProblem::new(
                format!("jacod's open file limit is below {OPEN_FILES}"),
                "set LimitNOFILE in its unit",
            ),
        ),
        (
            "inotify",
            limits.inotify.is_some_and(|it| it < INOTIFY_INSTANCES),
            HostProblem::new(
                "programs that watch files may fail",
                format!(
                    "run `sysctl -w fs.inotify.max_user_instances={INOTIFY_INSTANCES}`, and \
                     persist it in /etc/sysctl.d"
                ),
            ),
        ),
    ];
    let found = checks.into_iter().filter(|(_, is_low, _)| *is_low);
    found
        .map(|(name, _, text)| (name.to_owned(), text))
        .collect()
}

fn is_full(disk: Disk) -> bool {
    (disk.size - disk.used.min(disk.size)) * 100 < disk.size * LOW
}

/// Returns the named problem of the volumes, by Docker name, whose own disks are full.
pub fn full_volume_disks(disks: &BTreeMap<String, Disk>) -> Option<(String, HostProblem)> {
    let full = disks.iter().filter(|(_, disk)| is_full(**disk));
    let names = Vec::from_iter(full.map(|(name, _)| name.as_str())).join(", ");

    (!names.is_empty()).then(|| {
        let problem = format!("the disk of volume {names} has less than {LOW} % free");
        (
            VOLUME_DISK.to_owned(),
            HostProblem::new(problem, "enlarge it, or delete data"),
        )
    })
}

/// Returns the named problem of a host that lacks `br_netfilter`.
pub fn missing_bridge_netfilter() -> (String, HostProblem) {
    let text = HostProblem::new(
        "the kernel module br_netfilter is not loaded, so a container that resolved a name once \
         may lose its service in an update",
        "run `modprobe br_netfilter`",
    );
    ("bridge_netfilter".to_owned(), text)
}

/// Returns the problem of a host that could not poll the git sources as the leader.
pub fn missing_for_sources(
    state: &ClusterState,
    has_program: impl Fn(&str) -> bool,
) -> Option<(String, HostProblem)> {
    let sources = &state.sources;
    let uses_ssh = sources
        .iter()
        .any(|(_, record)| record.source.ssh_host().is_some());
    let (program, _) = [("git", !sources.is_empty()), ("ssh", uses_ssh)]
        .into_iter()
        .find(|(program, is_needed)| *is_needed && !has_program(program))?;

    let text = HostProblem::new(
        format!("`{program}` is missing, which git sources need on the leader"),
        "install it",
    );
    Some(("source_programs".to_owned(), text))
}

/// Returns the bytes that a standby copy leaves free, so that its disk does not count as full.
pub fn standby_reserve(disk: Disk) -> u64 {
    disk.size * LOW / 100
}

/// Returns the bytes that a temporary copy leaves free for the raft log and the logs of containers.
pub fn temporary_reserve(disk: Disk) -> u64 {
    standby_reserve(disk).min(512 << 20)
}

/// Returns true if a problem name in a node's report refers to disk space.
pub fn is_disk(limit: &str) -> bool {
    [DATA_DISK, ENGINE_DISK, VOLUME_DISK].contains(&limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_full_disk_of_a_volume_is_reported() {
        let disk = |name: &str, used| (name.to_owned(), Disk { used, size: 100 });
        assert!(full_volume_disks(&[disk("a", 90)].into()).is_none());

        let (name, text) = full_volume_disks(&[disk("a", 90), disk("b", 91)].into()).unwrap();
        assert!(is_disk(&name));
        assert_eq!(text.problem, "the disk of volume b has less than 10 % free");
    }

    #[test]
    fn unknown_disk_space_is_not_reported() {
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
