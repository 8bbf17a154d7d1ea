//! Tests the choice of the advertise address on typical hosts.

use std::net::IpAddr;

use jaco_core::cluster::addresses::Pool;
use jaco_core::cluster::mesh_pool::MeshPool;
use jaco_core::error::ErrorCode;
use jaco_core::network::advertise::{Interface, InterfaceKind, check_kept, choose};

/// Parses `name kind address…`. A kind with a `+` marks a bridge port, and `-` is a physical
/// interface.
fn interface(text: &str) -> Interface {
    let words: Vec<&str> = text.split(' ').collect();
    let is_port = words[1].ends_with('+');
    let word = Some(words[1].trim_end_matches('+')).filter(|word| *word != "-");
    Interface {
        name: words[0].to_owned(),
        kind: InterfaceKind::of(word, is_port),
        addresses: words[2..].iter().flat_map(|it| it.parse()).collect(),
    }
}

fn host(interfaces: &[&str]) -> Vec<Interface> {
    let loopback = ["lo - 127.0.0.1 ::1"].into_iter();
    loopback
        .chain(interfaces.iter().copied())
        .map(interface)
        .collect()
}

/// Asserts the chosen address or the error message.
fn check(interfaces: &[&str], expect: &str) {
    let ipam = Pool::parse("10.244.0.0/16").unwrap();
    let mesh = MeshPool::parse("10.245.0.0/24").unwrap();
    let got = match choose(&host(interfaces), ipam, mesh) {
        Ok(address) => address.to_string(),
        Err(error) => {
            assert_eq!(error.code, ErrorCode::ConfigInvalid);
            let (problem, cure) = error.message.rsplit_once("; ").unwrap();
            assert_eq!(
                cure,
                "set `advertise_addr` to the address that other nodes should use"
            );
            problem.to_owned()
        }
    };
    assert_eq!(got, expect, "{interfaces:?}");
}

const DOCKER0: &str = "docker0 bridge 172.17.0.1";

#[test]
fn regression_bridge_address_is_never_chosen() {
    check(&["eth0 - 10.0.0.5 fe80::1", DOCKER0], "10.0.0.5");
    check(
        &[DOCKER0],
        "this host has no address that other hosts can reach",
    );
    // After the first deployment, the host also has JACO's bridges, the mesh and container veth
    // pairs.
    check(
        &[
            "eth0 - 10.0.0.5",
            DOCKER0,
            "br-1a2b3c bridge 10.244.3.1",
            "docker_gwbridge bridge 172.18.0.1",
            "veth12ab+ veth+ fe80::2",
            "jaco-wg wireguard 10.245.0.1",
            "virbr0 bridge 192.168.122.1",
            "dummy0 dummy 192.168.9.9",
            "vpn0 tun 10.8.0.2",
        ],
        "10.0.0.5",
    );
    // A host that is a network namespace has a veth as its main interface.
    check(&["eth0 veth 10.99.0.1", DOCKER0], "10.99.0.1");
}

#[test]
fn regression_first_class_with_one_address_wins() {
    check(
        &[
            "eth0 - 203.0.113.5",
            "eth1 - 10.0.0.5",
            "tailscale0 tun 100.64.0.9",
        ],
        "10.0.0.5",
    );
    check(
        &["eth0 - 203.0.113.5", "tailscale0 tun 100.64.0.9"],
        "100.64.0.9",
    );
    check(
        &["eth0 - 203.0.113.5", "wg0 wireguard 10.8.0.2"],
        "10.8.0.2",
    );
    check(&["bond0 bond 192.168.1.2", "eth0 - "], "192.168.1.2");
    check(
        &[
            "eth0 - 192.168.1.2",
            "eth1 - 10.0.0.5",
            "tailscale0 tun 100.64.0.9",
        ],
        "this host has several private addresses: 10.0.0.5 (eth1), 192.168.1.2 (eth0)",
    );
}

#[test]
fn regression_public_and_ipv6_addresses_are_not_chosen() {
    check(
        &["eth0 - 203.0.113.5", DOCKER0],
        "this host has public addresses only: 203.0.113.5 (eth0)",
    );
    check(
        &["eth0 - 2001:db8::5 fe80::1", DOCKER0],
        "this host has IPv6 addresses only (2001:db8::5), and nodes reach each other over IPv4",
    );
    check(
        &["eth0 - 169.254.3.4"],
        "this host has no address that other hosts can reach",
    );
}

#[test]
fn regression_missing_address_is_reported_not_replaced() {
    let kept: IpAddr = "10.0.0.5".parse().unwrap();
    assert!(check_kept(kept, &host(&["eth0 - 10.0.0.5", DOCKER0])).is_ok());
    let error = check_kept(kept, &host(&["eth0 - 10.0.0.6", DOCKER0])).unwrap_err();
    assert!(
        error
            .message
            .contains("10.0.0.5, which this host no longer has"),
        "{error}"
    );
}
