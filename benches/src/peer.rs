//! Installs, starts and stops the programs that JACO is compared with.

use std::net::{Ipv4Addr, SocketAddrV4, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

const START_LIMIT: Duration = Duration::from_secs(10);

/// Installs missing Debian packages.
///
/// # Errors
///
/// Fails if the installation fails.
pub fn install(packages: &[&str]) -> Result<()> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../packaging/install-deps.sh");
    let status = Command::new("sh").arg(script).args(packages).status()?;
    ensure!(status.success(), "failed to install the peers");
    Ok(())
}

/// Reads a number from the environment.
pub fn setting(name: &str, default: usize) -> usize {
    let text = std::env::var(name).ok();
    text.and_then(|text| text.parse().ok()).unwrap_or(default)
}

/// Returns a loopback port that was free at the time of the call.
///
/// # Errors
///
/// Fails if no port is free.
pub fn free_port() -> Result<u16> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    Ok(listener.local_addr()?.port())
}

/// A child process that is killed on drop, or by the kernel when this process dies.
pub struct Running(Child);

impl Running {
    /// Returns the process ID.
    pub fn id(&self) -> u32 {
        self.0.id()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts a program and waits until it accepts TCP connections on an address.
///
/// # Errors
///
/// Fails if it does not start, exits, or does not listen in time.
pub fn start(
    program: &str,
    arguments: &[&str],
    address: SocketAddrV4,
    variables: &[(&str, &str)],
) -> Result<Running> {
    let child = Command::new("setpriv")
        .args(["--pdeathsig", "KILL", program])
        .args(arguments)
        .envs(variables.iter().copied())
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .with_context(|| format!("{program} did not start"))?;
    let mut running = Running(child);
    let begin = Instant::now();
    while TcpStream::connect(address).is_err() {
        ensure!(
            begin.elapsed() < START_LIMIT,
            "{program} does not listen on {address}"
        );
        let ended = running.0.try_wait()?;
        ensure!(ended.is_none(), "{program} exited: {ended:?}");
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(running)
}

/// Returns the processor time that a process has spent in user space and in the kernel.
///
/// # Errors
///
/// Fails if the process has exited.
pub fn processor_times(pid: u32) -> Result<[Duration; 2]> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let fields = stat.rsplit(')').next().unwrap_or_default();

    // They are the twelfth and thirteenth fields after the name, in hundredths of a second.
    let time = |index| -> Result<Duration> {
        let ticks = fields.split_whitespace().nth(index).unwrap_or_default();
        Ok(Duration::from_millis(10 * ticks.parse::<u64>()?))
    };
    Ok([time(11)?, time(12)?])
}
