//! Runs the contract tests of the mesh, routes and firewall against the kernel, in a separate
//! network namespace.

use std::process::Command;

use jaco_adapters::netlink::LinuxNetwork;
use jaco_adapters::nftables::Nftables;
use jaco_adapters::wireguard::WireGuardMesh;
use jaco_testkit::contract::host_network;
use nix::sched::{CloneFlags, unshare};

/// Runs a system command in the current namespace.
fn system(line: &str) {
    let mut words = line.split(' ');
    let mut command = Command::new(words.next().unwrap());
    assert!(command.args(words).status().unwrap().success(), "{line}");
}

#[test]
fn kernel_adapters_satisfy_contracts() {
    // This moves only the current thread and the processes that it starts.
    unshare(CloneFlags::CLONE_NEWNET).unwrap();
    system("ip link set lo up");
    system("ip link add bridge0 type bridge");
    // The engine would normally create this chain.
    system("iptables -N DOCKER-USER");
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async {
        let mesh = WireGuardMesh::new([5; 32], 51820);
        host_network::mesh(&mesh).await;
        host_network::host_network(&LinuxNetwork, "bridge0").await;
        host_network::firewall(&Nftables::start()).await;
    });
}
