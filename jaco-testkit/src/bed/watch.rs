//! Follows the status of a deployment on one host.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use jaco_core::status::overview::Status;

use super::host::Host;

/// A running `jaco status -w`, which is killed on drop.
#[derive(Debug)]
pub struct StatusWatch {
    child: Child,
    seen: Receiver<(Instant, Status)>,
}

impl StatusWatch {
    /// Starts the watch, whose first item is the current status.
    pub fn start(host: &Host, deployment: &str) -> Result<Self> {
        let mut command = Command::new(host.daemon().binary("jaco")?);
        command
            .args(["status", deployment, "--watch", "-o", "json"])
            .envs(host.environment())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        let mut child = host.enter(|| command.spawn())??;
        let lines = child
            .stdout
            .take()
            .context("stdout was configured as piped")?;
        let (sender, seen) = mpsc::channel();
        thread::spawn(move || {
            for line in BufReader::new(lines).lines().map_while(Result::ok) {
                let Ok(status) = serde_json::from_str(&line) else {
                    return;
                };
                if sender.send((Instant::now(), status)).is_err() {
                    return;
                }
            }
        });
        Ok(Self { child, seen })
    }

    /// Waits for the next changed status, and returns it with its arrival time.
    pub fn next(&self, deadline: Duration) -> Result<(Instant, Status)> {
        let next = self.seen.recv_timeout(deadline);
        next.context("no further status arrived")
    }

    /// Returns the statuses that arrived since the last call.
    pub fn pending(&self) -> impl Iterator<Item = (Instant, Status)> {
        self.seen.try_iter()
    }
}

impl Drop for StatusWatch {
    fn drop(&mut self) {
        // The process can have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
