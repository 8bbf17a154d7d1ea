//! Tests of when the ingress listens, and what happens to connections when it stops.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, mpsc};

use jaco_adapters::ingress::{IngressLimits, IngressSettings};
use jaco_core::ingress::listeners::ConnectionLimits;
use jaco_core::ports::ingress_proxy::IngressProxy;

use super::support::{
    DEADLINE, Rig, Upstream, Wire, free_port, get, ok, port, route, sealer, tcp, until,
};

fn listens(address: SocketAddr) -> bool {
    TcpStream::connect(address).is_ok()
}

#[test]
fn http_listener_is_open_while_domain_is_routed() {
    let upstream = Upstream::text("one");
    let rig = Rig::new();
    assert_eq!(rig.ingress.http_address(), None);
    for _ in 0..3 {
        rig.route("a.test", "", &[&upstream]);
        // The previous listener may still be closing.
        until("the listener is open", || {
            rig.ingress.http_address().is_some()
        });
        let address = rig.ingress.http_address().unwrap();
        assert_eq!(rig.get("/").text(), "one");
        rig.change(|table| table.domains.clear());
        assert_eq!(rig.ingress.http_address(), None);
        until("the listener is closed", || !listens(address));
    }
}

#[test]
fn clients_connect_over_ipv4_and_ipv6() {
    let upstream = Upstream::text("one");
    let port = free_port();
    let rig = Rig::on(
        (Ipv6Addr::UNSPECIFIED, port).into(),
        2,
        IngressLimits::default(),
    );
    rig.route("a.test", "", &[&upstream]);
    let published = free_port();
    rig.change(|table| {
        let route = self::port(&[upstream.address]);
        table.ports.insert(tcp(published), route);
    });
    for here in [
        IpAddr::from(Ipv4Addr::LOCALHOST),
        Ipv6Addr::LOCALHOST.into(),
    ] {
        for port in [published, port] {
            let mut client = Wire::connect((here, port).into());
            client.send(&get("a.test", "/"));
            assert_eq!(client.response().text(), "one", "{here} {port}");
        }
        let requests = upstream.requests();
        let told = requests.last().unwrap().header("x-forwarded-for");
        assert_eq!(told, [here.to_string()]);
    }
}

#[test]
fn all_workers_serve_same_address() {
    let upstream = Upstream::text("one");
    let rig = Rig::on((Ipv4Addr::LOCALHOST, 0).into(), 4, IngressLimits::default());
    rig.route("a.test", "", &[&upstream]);
    for _ in 0..40 {
        assert_eq!(rig.get("/").text(), "one");
    }
    // Each worker has its own pool.
    assert!(
        (2..=4).contains(&upstream.connections()),
        "{}",
        upstream.connections()
    );
}

#[test]
fn address_in_use_is_reported_and_retried() {
    let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = taken.local_addr().unwrap();
    let rig = Rig::on(address, 2, IngressLimits::default());
    assert!(rig.ingress.failed_listeners().is_empty());
    let upstream = Upstream::text("one");
    rig.route("a.test", "", &[&upstream]);
    let failed = rig.ingress.failed_listeners();
    assert_eq!(failed.len(), 1);
    assert_eq!(failed[0].0, address.to_string());
    assert!(failed[0].1.contains("in use"), "{failed:?}");
    drop(taken);
    until("the listener is open", || {
        rig.ingress.failed_listeners().is_empty()
    });
    assert_eq!(rig.get("/").text(), "one");
}

#[test]
fn full_ingress_closes_longest_idle_client() {
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let rig = Rig::start(IngressSettings {
        workers: 1,
        room: ConnectionLimits {
            visitors: 20,
            ..ConnectionLimits::of(0)
        },
        ..IngressSettings::new(any, any, Arc::new(sealer()))
    });
    let upstream = Upstream::text("one");
    let published = free_port();
    rig.route("a.test", "", &[&upstream]);
    let repeats = Upstream::raw(|mut wire| {
        while let Some(line) = wire.line() {
            wire.send(&format!("{line}\n"));
        }
    });
    rig.change(|table| drop(table.ports.insert(tcp(published), port(&[repeats.address]))));
    let connect = || Wire::connect((Ipv4Addr::LOCALHOST, published).into());
    let (mut client, mut caller) = (rig.client(), connect());
    let mut silent = Vec::new();
    for number in 0..100 {
        // Both kinds of connection count toward the limit, and active ones are kept.
        silent.push(if number % 2 == 0 {
            rig.client()
        } else {
            connect()
        });
        client.send(&get("a.test", "/"));
        assert_eq!(client.response().text(), "one");
        caller.send("x\n");
        assert_eq!(caller.line().unwrap(), "x");
    }
    for mut early in silent.drain(..80) {
        assert!(early.ended());
    }
}

#[test]
fn second_ingress_cannot_share_address() {
    let upstream = Upstream::text("one");
    let first = Rig::single(&upstream);
    let address = first.ingress.http_address().unwrap();
    let second = Rig::on(address, 1, IngressLimits::default());
    second.route("a.test", "", &[&upstream]);
    assert_eq!(second.ingress.failed_listeners().len(), 1);
}

#[test]
fn request_survives_removal_of_route_and_listener() {
    let (step, steps) = mpsc::channel::<()>();
    let steps = Mutex::new(steps);
    let upstream = Upstream::answering(move |_| {
        steps.lock().unwrap().recv_timeout(DEADLINE).unwrap();
        Some(ok("late"))
    });
    let rig = Rig::single(&upstream);
    let address = rig.ingress.http_address().unwrap();
    let mut client = rig.client();
    client.send(&get("a.test", "/"));
    until("the upstream has received the request", || {
        upstream.requests().len() == 1
    });
    rig.change(|table| table.domains.clear());
    until("the listener is closed", || !listens(address));
    step.send(()).unwrap();
    assert_eq!(client.response().text(), "late");
    client.send(&get("a.test", "/"));
    assert_eq!(client.response().status(), 404);
}

#[test]
fn table_changes_drop_no_connections() {
    let (one, two) = (Upstream::text("one"), Upstream::text("two"));
    let rig = Rig::single(&one);
    let published = free_port();
    let mut clients: Vec<_> = (0..8).map(|_| rig.client()).collect();
    for round in 0..40 {
        rig.change(|table| {
            let upstream = if round % 2 == 0 { &two } else { &one };
            let routes = table.domains.get_mut("a.test").unwrap();
            *routes = vec![route("", false, &[upstream.address])];
            if round % 3 == 0 {
                table.ports.insert(tcp(published), port(&[one.address]));
            } else {
                table.ports.clear();
            }
        });
        for client in &mut clients {
            client.send(&get("a.test", "/"));
            let expected = if round % 2 == 0 { "two" } else { "one" };
            assert_eq!(client.response().text(), expected);
        }
    }
}

#[test]
fn dropping_ingress_frees_its_addresses() {
    let upstream = Upstream::text("one");
    let rig = Rig::single(&upstream);
    let address = rig.ingress.http_address().unwrap();
    let mut client = rig.client();
    client.send(&get("a.test", "/"));
    client.response();
    drop(rig);
    assert!(client.ended());
    assert!(!listens(address));
}

#[test]
fn immediately_reopened_address_is_not_a_failure() {
    let upstream = Upstream::text("one");
    let published = free_port();
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, published));
    let rig = Rig::new();
    for _ in 0..5 {
        rig.change(|table| {
            table
                .ports
                .insert(tcp(published), port(&[upstream.address]));
        });
        assert!(rig.ingress.failed_listeners().is_empty());
        until("the port is open", || listens(address));
        rig.change(|table| table.ports.clear());
    }
}

#[test]
fn ports_beyond_open_file_limit_stay_closed() {
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let room = ConnectionLimits {
        visitors: 4,
        ..ConnectionLimits::of(0)
    };
    let rig = Rig::start(IngressSettings {
        workers: 1,
        room,
        ..IngressSettings::new(any, any, Arc::new(sealer()))
    });
    for _ in 0..=room.max_ports() {
        rig.change(|table| drop(table.ports.insert(tcp(free_port()), port(&[]))));
    }
    let failed = rig.ingress.failed_listeners();
    assert!(
        failed.len() == 1 && failed[0].1.contains("LimitNOFILE"),
        "{failed:?}"
    );
    rig.route("a.test", "", &[&Upstream::text("one")]);
    assert_eq!(rig.get("/").text(), "one");
}
