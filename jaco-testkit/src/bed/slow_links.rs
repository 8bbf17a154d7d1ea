//! Delays and drops the traffic between hosts.
//!
//! Not every kernel has netem, so each host's frames pass through `wirefilter` in user space:
//!
//! ```text
//! host ── port ── bridge ── tap ── wirefilter ── tap ── switch
//! ```

use std::process::Command;
use std::time::Duration;

use anyhow::Result;

use super::host::Host;
use super::namespace::ip;
use super::poll::{SOON, poll_until};
use super::process::Process;
use super::{Bed, install};

impl Bed {
    /// Gives all hosts this round trip to each other, and drops `loss_percent` of the packets in
    /// each direction. This lasts until the test cluster is removed.
    pub fn slow_down(&self, round_trip: Duration, loss_percent: f64) -> Result<()> {
        install("wires")?;

        // A packet passes the links of two hosts, and so does its answer.
        self.hosts()
            .iter()
            .try_for_each(|host| self.insert_wire(host, round_trip / 4, loss_percent / 2.0))
    }

    fn insert_wire(&self, host: &Host, delay: Duration, loss_percent: f64) -> Result<()> {
        let switch = self.switch();
        let namespace = switch.name();
        let port = host.port();
        let [bridge, near, far] =
            ["wire", "near", "far"].map(|end| format!("{end}{}", host.index()));
        ip(&[
            format!("-n {namespace} link add {bridge} up type bridge"),
            format!("-n {namespace} tuntap add {near} mode tap"),
            format!("-n {namespace} tuntap add {far} mode tap"),
            format!("-n {namespace} link set {near} master {bridge} up"),
            format!("-n {namespace} link set {far} master switch up"),
        ])?;

        let mut command = Command::new("dpipe");
        command
            .args(["vde_plug", &format!("tap://{near}"), "=", "wirefilter"])
            .args(["--delay", &(delay.as_secs_f64() * 1_000.0).to_string()])
            .args(["--loss", &loss_percent.to_string()])
            .args(["=", "vde_plug", &format!("tap://{far}")]);
        Process::new(self.name(), "wire", host.directory()).start(&switch, command)?;

        // A tap has a carrier once its program has opened it.
        poll_until(SOON, "the wire is connected", || {
            let mut list = Command::new("ip");
            let listed = switch.output(list.args(["link", "show", "type", "tun"]));
            listed.is_ok_and(|links| !String::from_utf8_lossy(&links.stdout).contains("NO-CARRIER"))
        })?;
        ip(&[format!("-n {namespace} link set {port} master {bridge}")])
    }
}
