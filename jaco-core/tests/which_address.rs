//! The table of hosts of spec 11, "Which address".

use std::net::IpAddr;

use jaco_core::cluster::addresses::Pool;
use jaco_core::cluster::mesh_pool::MeshPool;
use jaco_core::error::ErrorCode;
use jaco_core::node::advertise::{Interface, InterfaceKind, check_kept, choose};

/// `name kind address…`; a kind with a `+` is of a port of a bridge, `-` is a physical card.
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

/// What is chosen, or the words of the refusal.
fn check(interfaces: &[&str], expect: &str) {
    let ipam = Pool::parse("10.244.0.0/16").unwrap();
    let mesh = MeshPool::parse("10.245.0.0/24").unwrap();
    let got = match choose(&host(interfaces), ipam, mesh) {
        Ok(address) => address.to_string(),
        Err(error) => {
            assert_eq!(error.code, ErrorCode::ConfigInvalid);
            let (problem, cure) = error.message.rsplit_once("; ").unwrap();
            assert_eq!(cure, "name the one that others dial as `advertise_addr`");
            problem.to_owned()
        }
    };
    assert_eq!(got, expect, "{interfaces:?}");
}

const DOCKER0: &str = "docker0 bridge 172.17.0.1";

#[test]
fn regression_a_bridge_is_never_taken_for_the_hosts_address() {
    check(&["eth0 - 10.0.0.5 fe80::1", DOCKER0], "10.0.0.5");
    check(
        &[DOCKER0],
        "this host has no address that other hosts could dial",
    );
    // After a first deployment: our own bridges and mesh, the ends of containers' links.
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
    // A host that is a namespace has the end of a pair for a card.
    check(&["eth0 veth 10.99.0.1", DOCKER0], "10.99.0.1");
}

#[test]
fn regression_the_first_class_with_one_address_gives_it() {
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
fn regression_public_and_ipv6_addresses_are_taken_only_by_name() {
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
        "this host has no address that other hosts could dial",
    );
}

#[test]
fn regression_an_address_that_is_gone_is_told_not_replaced() {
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
