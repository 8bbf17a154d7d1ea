//! Runs JACO's ingress and its peers on loopback, each in its own process with one worker, in front
//! of one backend.

pub mod compression;
mod handshakes;
pub mod instructions;
pub mod load;
mod ours;
mod peers;
pub mod sample;

use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use rcgen::{CertificateParams, KeyPair};

use crate::peer::{Running, free_port, start};
use jaco_testkit::bed::memory_of;

pub use handshakes::insecure_client_config;
pub use ours::{Ours, SERVE, one_worker, serve, start_here, start_with};
pub use peers::{backend, caddy, haproxy, nginx};

/// The host name for TLS. It must resolve, so that load generators send it as SNI.
pub const HOST: &str = "localhost";
/// The host name for plain HTTP, which is not redirected to HTTPS.
pub const PLAIN: &str = "127.0.0.1";

/// The Debian packages of the peers.
pub const PACKAGES: [&str; 5] = [
    "nginx-light",
    "libnginx-mod-http-brotli-filter",
    "libnginx-mod-stream",
    "haproxy",
    "caddy",
];

/// A running proxy that listens on loopback.
pub struct Front {
    /// The name of the proxy in result rows.
    pub name: &'static str,
    /// The port for plain HTTP.
    pub http: u16,
    /// The port for HTTP/1.1 and HTTP/2 over TLS.
    pub https: u16,
    /// The port that forwards TCP to the backend, if the proxy supports that.
    pub tcp: Option<u16>,
    running: Running,
    /// The thread whose CPU time is measured, or `None` for all threads.
    thread: Option<&'static str>,
}

impl Front {
    /// Returns the CPU time used so far, which does not depend on other load on the machine.
    ///
    /// # Errors
    ///
    /// Fails if the process has exited.
    pub fn cpu(&self) -> Result<Duration> {
        let mut total = 0;
        for task in std::fs::read_dir(format!("/proc/{}/task", self.running.id()))? {
            let task = task?.path();
            // A thread can exit while the list is being read.
            let name = std::fs::read_to_string(task.join("comm")).unwrap_or_default();
            let time = std::fs::read_to_string(task.join("schedstat")).unwrap_or_default();
            if self.thread.is_none_or(|thread| thread == name.trim()) {
                let first = time.split_whitespace().next();
                total += first.map_or(Ok(0), str::parse::<u64>)?;
            }
        }
        Ok(Duration::from_nanos(total))
    }

    /// Returns the CPU time that the whole process has spent in user space.
    ///
    /// # Errors
    ///
    /// Fails if the process has exited.
    pub fn user_time(&self) -> Result<Duration> {
        let [user, _] = crate::peer::processor_times(self.running.id())?;
        Ok(user)
    }

    /// Returns the resident memory in bytes.
    ///
    /// # Errors
    ///
    /// Fails if the process has exited.
    pub fn resident(&self) -> Result<u64> {
        memory_of(self.running.id().cast_signed(), "VmRSS")
    }

    /// Returns the peak resident memory in bytes.
    ///
    /// # Errors
    ///
    /// Fails if the process has exited.
    pub fn peak(&self) -> Result<u64> {
        memory_of(self.running.id().cast_signed(), "VmHWM")
    }
}

/// Free ports for one proxy.
#[derive(Clone, Copy)]
struct Ports {
    http: u16,
    https: u16,
    tcp: u16,
}

impl Ports {
    fn free() -> Result<Self> {
        Ok(Self {
            http: free_port()?,
            https: free_port()?,
            tcp: free_port()?,
        })
    }
}

/// Creates a self-signed certificate and returns its chain and key as PEM.
///
/// # Errors
///
/// Fails if key generation fails.
pub fn certificate(name: &str) -> Result<(String, String)> {
    let key = KeyPair::generate()?;
    let certificate = CertificateParams::new(vec![name.to_owned()])?.self_signed(&key)?;
    Ok((certificate.pem(), key.serialize_pem()))
}

fn run(
    program: &str,
    arguments: &[&str],
    port: u16,
    variables: &[(&str, &str)],
) -> Result<Running> {
    let address = SocketAddrV4::new(Ipv4Addr::LOCALHOST, port);
    start(program, arguments, address, variables)
}

fn write(files: &Path, name: &str, text: &str) -> Result<String> {
    let path = files.join(name);
    std::fs::write(&path, text)?;
    Ok(path.to_string_lossy().into_owned())
}
