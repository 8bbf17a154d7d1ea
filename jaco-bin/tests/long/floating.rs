//! Floating addresses, as a client on the hosts' link sees them.

use std::fs;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use jaco_testkit::bed::http::{Request, send};
use jaco_testkit::bed::{Bed, Host, Namespace, SOON, poll_ok, poll_until};
use jaco_testkit::project::Project;
use serde_json::{Value, json};

use crate::support::{apply, bed, deploy_web};

const V4: &str = "10.99.0.100";
const V6: &str = "fd00:99::100";

#[test]
fn floating_address_follows_the_nodes_that_serve() -> Result<()> {
    let bed = bed("floating", 3);
    ip(&bed.switch(), "addr add fd00:99::fe/64 dev switch nodad");
    for host in bed.hosts() {
        ip(
            host.namespace(),
            &format!("addr add fd00:99::{}/64 dev eth0 nodad", host.index()),
        );
    }
    form(&bed, &json!([{"address": V4}, {"address": V6}]))?;

    for (address, neighbour) in [(V4, "10.99.0.254"), (V6, "fd00:99::fe")] {
        let first = holder(&bed, address)?;
        let route = ip(first.namespace(), &format!("route get {neighbour}"));
        ensure!(!route.contains(address), "{route}");

        while_connecting(&bed, address, || {
            first.jaco_text(&["node", "drain", &first.name()])?;
            moved_from(&bed, address, first)
        })?;
        first.jaco_text(&["node", "undrain", &first.name()])?;
    }

    let stopped = holder(&bed, V4)?;
    while_connecting(&bed, V4, || {
        stopped.stop_daemon()?;
        moved_from(&bed, V4, stopped)
    })?;
    stopped.start_daemon()?;

    let frozen = holder(&bed, V6)?;
    frozen.daemon().pause()?;
    moved_from(&bed, V6, frozen)?;
    frozen.daemon().resume()?;

    let killed = holder(&bed, V4)?;
    killed.kill_daemon()?;
    moved_from(&bed, V4, killed)?;
    killed.start_daemon()?;

    let cut_off = holder(&bed, V4)?;
    let others = Vec::from_iter((1..=3).filter(|index| *index != cut_off.index()));
    bed.partition(&[cut_off.index()], &others)?;
    moved_from(&bed, V4, cut_off)?;
    bed.heal()?;

    let removed = holder(&bed, V4)?;
    while_connecting(&bed, V4, || {
        let other = bed.host(removed.index() % 3 + 1);
        other.jaco_text(&["node", "remove", &removed.name()])?;
        moved_from(&bed, V4, removed)
    })
}

#[test]
fn floating_address_outlasts_a_stop_of_the_only_voter() -> Result<()> {
    let bed = bed("floatpair", 2);
    form(&bed, &json!([{"address": V4}]))?;

    for host in bed.hosts() {
        holder(&bed, V4)?;
        while_connecting(&bed, V4, || {
            host.stop_daemon()?;
            // Longer than a lease.
            thread::sleep(Duration::from_secs(5));
            moved_from(&bed, V4, host)?;
            host.start_daemon()
        })?;
    }
    Ok(())
}

#[test]
fn failing_floating_hook_is_reported_and_retried() -> Result<()> {
    let bed = bed("floathook", 1);
    let host = bed.host(1);
    let calls = host.directory().join("calls");
    let script = r#"[ -e "$0" ] || { echo token expired >&2; exit 1; }; echo "$@" >"$0""#;
    form(
        &bed,
        &json!([
            {"address": V4, "command": ["/bin/sh", "-c", script, calls]},
            {"address": host.address()},
            {"address": "10.98.0.1"},
            {"address": "10.99.0.254"},
        ]),
    )?;

    for reason in [
        "token expired",
        "own network settings",
        "no interface",
        "another machine",
    ] {
        for command in ["status", "doctor"] {
            poll_ok(SOON, reason, || {
                let printed = String::from_utf8(host.jaco(&[command])?.stdout)?;
                ensure!(printed.contains(reason), "{printed}");
                Ok(())
            })?;
        }
    }

    fs::write(&calls, "")?;
    holder(&bed, V4)?;
    assert_eq!(fs::read_to_string(&calls)?, format!("assign {V4} node-1\n"));

    host.stop_daemon()?;
    host.write_config(&[])?;
    host.start_daemon()?;
    poll_until(SOON, "the addresses are withdrawn", || {
        host.jaco_text(&["status"])
            .is_ok_and(|status| !status.contains("FLOATING"))
    })
}

fn form(bed: &Bed, addresses: &Value) -> Result<()> {
    for host in bed.hosts() {
        host.write_config(&[
            ("floating_addresses", addresses.clone()),
            ("http_addr", Value::Null),
            ("https_addr", Value::Null),
        ])?;
    }
    bed.form_cluster()?;

    let project = Project::new(bed.name())?;
    deploy_web(bed, &project, bed.hosts().len());
    apply(bed.host(1), &project);
    Ok(())
}

fn ip(namespace: &Namespace, words: &str) -> String {
    let output = namespace
        .output(Command::new("ip").args(words.split(' ')))
        .unwrap();
    assert!(output.status.success(), "ip {words}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the only host with the address, if the site answers there.
fn serving<'a>(bed: &'a Bed, address: &str) -> Result<&'a Host> {
    let has_address = |host: &&Host| ip(host.namespace(), "addr").contains(address);
    let hosts = Vec::from_iter(bed.hosts().iter().filter(has_address));
    ensure!(hosts.len() == 1, "{} hosts have {address}", hosts.len());

    let request = Request::get("web.example.com", "/").timeout(Duration::from_secs(2));
    let response = bed.switch().enter(|| send((address, 80), &request))??;
    ensure!(response.status == 200, "status {}", response.status);
    Ok(hosts[0])
}

/// Waits until the status names the host that serves, and all others as its standbys.
fn holder<'a>(bed: &'a Bed, address: &str) -> Result<&'a Host> {
    poll_ok(SOON, "the address has a holder", || {
        let host = serving(bed, address)?;
        let rows = host.jaco_json(&["status"])?["floating_addresses"].take();
        let standby = Vec::from_iter(
            bed.hosts()
                .iter()
                .map(Host::name)
                .filter(|name| *name != host.name()),
        );
        let row =
            json!({"address": address, "node": host.name(), "standby": standby, "problem": null});

        ensure!(
            rows.as_array().is_some_and(|rows| rows.contains(&row)),
            "{rows}"
        );
        Ok(host)
    })
}

fn moved_from(bed: &Bed, address: &str, former: &Host) -> Result<()> {
    poll_ok(SOON, &format!("{address} leaves {}", former.name()), || {
        ensure!(serving(bed, address)?.index() != former.index());
        Ok(())
    })
}

/// Runs `change`, and fails if a new connection is refused or unanswered during it.
fn while_connecting(
    bed: &Bed,
    address: &str,
    change: impl FnOnce() -> Result<()> + Send,
) -> Result<()> {
    let target = SocketAddr::new(address.parse()?, 80);

    thread::scope(|scope| {
        let change = scope.spawn(change);
        bed.switch().enter(|| {
            while !change.is_finished() {
                // The move resets a connection whose handshake it interrupts.
                if let Err(error) = TcpStream::connect_timeout(&target, Duration::from_secs(3)) {
                    ensure!(
                        error.kind() == ErrorKind::ConnectionReset,
                        "{target}: {error}"
                    );
                }
                thread::sleep(Duration::from_millis(10));
            }
            Ok(())
        })??;
        change.join().unwrap()
    })
}
