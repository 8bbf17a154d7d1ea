//! The capabilities and system calls of a worker.
//!
//! `trusted.*` attributes are invisible without `CAP_SYS_ADMIN`. With that capability, Docker's own
//! seccomp profile would also allow `mount`, `bpf` and `setns`, so the worker has a narrower one.

use bollard::models::HostConfig;
use jaco_core::ports::volume_copies::WorkerMounts;
use serde_json::json;

/// The capability to connect to the daemon's socket, and to open the files of any user.
const ALWAYS: [&str; 1] = ["DAC_OVERRIDE"];
/// The capability for `trusted.*` and `security.*` attributes.
const WITH_VOLUMES: [&str; 1] = ["SYS_ADMIN"];
/// The capabilities to restore owners, modes, times, devices and the capabilities of files.
const WITH_WRITABLE_VOLUMES: [&str; 5] = ["CHOWN", "FOWNER", "FSETID", "MKNOD", "SETFCAP"];

/// The system calls for files and directories.
const FILE_CALLS: &str = "access chdir chmod chown close close_range dup dup2 dup3 faccessat \
    faccessat2 fchdir fchmod fchmodat fchmodat2 fchown fchownat fcntl fdatasync fgetxattr \
    flistxattr fstat fstatfs fsync ftruncate getcwd getdents64 lchown lgetxattr link linkat \
    llistxattr lremovexattr lseek lsetxattr lstat mkdir mkdirat mknod mknodat newfstatat open \
    openat openat2 pread64 pwrite64 read readlink readlinkat readv rename renameat renameat2 rmdir \
    stat statfs statx symlink symlinkat syncfs umask unlink unlinkat utimensat write writev";
/// The system calls for the socket, for threads and memory, and those with which the container's
/// runtime starts a program.
const PROCESS_CALLS: &str = "arch_prctl brk capget capset clock_getres clock_gettime \
    clock_nanosleep clone clone3 connect epoll_create1 epoll_ctl epoll_pwait epoll_wait eventfd2 \
    execve exit exit_group futex getcpu getegid geteuid getgid getpid getppid getrandom getrlimit \
    getrusage gettid gettimeofday getuid madvise membarrier mmap mprotect mremap munmap nanosleep \
    pipe2 poll ppoll prctl prlimit64 recvfrom recvmsg restart_syscall rseq rt_sigaction \
    rt_sigprocmask rt_sigreturn sched_getaffinity sched_yield sendmsg sendto set_robust_list \
    set_tid_address setgid setgroups setresgid setresuid setrlimit setuid sigaltstack sysinfo \
    tgkill time uname";

/// The `ioctl` that clones a file.
const FICLONE: u64 = 0x4004_9409;
const AF_UNIX: u64 = 1;
/// The error of all other calls, after which the C library tries an older call. Engine 20.10
/// returns `EPERM` instead, so the lists include the newer calls too.
const ENOSYS: u32 = 38;

/// Limits a container to what a worker with these mounts needs.
pub(super) fn restrict(host: &mut HostConfig, mounts: &WorkerMounts) {
    let mut capabilities = ALWAYS.to_vec();
    if !mounts.volumes.is_empty() {
        capabilities.extend(WITH_VOLUMES);
    }
    if mounts.is_writable {
        capabilities.extend(WITH_WRITABLE_VOLUMES);
    }

    host.cap_drop = Some(vec!["ALL".to_owned()]);
    host.cap_add = Some(capabilities.into_iter().map(str::to_owned).collect());
    let options = host.security_opt.get_or_insert_default();
    options.push(format!("seccomp={}", seccomp_profile()));
}

fn seccomp_profile() -> serde_json::Value {
    let lists = [FILE_CALLS, PROCESS_CALLS].into_iter();
    let names: Vec<&str> = lists.flat_map(str::split_whitespace).collect();
    let allowed_with = |name: &str, argument: u32, value: u64| {
        json!({
            "names": [name],
            "action": "SCMP_ACT_ALLOW",
            "args": [{"index": argument, "value": value, "op": "SCMP_CMP_EQ"}],
        })
    };

    json!({
        "defaultAction": "SCMP_ACT_ERRNO",
        "defaultErrnoRet": ENOSYS,
        "syscalls": [
            {"names": names, "action": "SCMP_ACT_ALLOW"},
            allowed_with("ioctl", 1, FICLONE),
            allowed_with("socket", 0, AF_UNIX),
        ],
    })
}
