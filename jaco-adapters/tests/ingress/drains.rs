//! Tests counting in-flight requests and connections to a replica that was removed from the table.
//! The replica is stopped once they have ended.

use std::sync::{Mutex, mpsc};

use jaco_core::id::ReplicaId;
use jaco_core::ingress::InFlight;
use jaco_core::ports::IngressProxy;

use super::support::{Rig, Upstream, Wire, free_port, get, ok, port, tcp, until};

fn in_flight(rig: &Rig, upstream: &Upstream) -> (usize, usize) {
    let replica = ReplicaId::new(format!("web-{}", upstream.address.port()));
    let InFlight {
        requests,
        connections,
    } = rig.ingress.in_flight(&replica);
    (requests, connections)
}

#[test]
fn request_is_in_flight_until_response_ends() {
    let (asked, asks) = mpsc::channel();
    let (step, steps) = mpsc::channel::<()>();
    let steps = Mutex::new(steps);
    let upstream = Upstream::answering(move |_| {
        asked.send(()).unwrap();
        steps.lock().unwrap().recv().unwrap();
        Some(ok("done"))
    });
    let rig = Rig::single(&upstream);
    let mut client = rig.client();
    client.send(&get("a.test", "/"));
    asks.recv().unwrap();
    assert_eq!(
        in_flight(&rig, &upstream),
        (0, 0),
        "the replica is still routed"
    );
    for _ in 0..3 {
        rig.change(|table| table.domains.clear());
        assert_eq!(in_flight(&rig, &upstream), (1, 0));
    }
    step.send(()).unwrap();
    assert_eq!(client.response().text(), "done");
    until("the request has ended", || {
        in_flight(&rig, &upstream) == (0, 0)
    });
}

#[test]
fn tcp_connection_is_in_flight_until_closed() {
    let upstream = Upstream::raw(|mut wire| {
        wire.send("hello\n");
        wire.rest();
    });
    let (rig, number) = (Rig::new(), free_port());
    rig.change(|table| drop(table.ports.insert(tcp(number), port(&[upstream.address]))));
    let mut client = Wire::connect(([127, 0, 0, 1], number).into());
    assert_eq!(client.line().unwrap(), "hello");
    rig.change(|table| drop(table.ports.insert(tcp(number), port(&[]))));
    assert_eq!(in_flight(&rig, &upstream), (0, 1));
    drop(client);
    until("the connection has ended", || {
        in_flight(&rig, &upstream) == (0, 0)
    });
}

#[test]
fn upgraded_connection_ends_with_its_replica() {
    let upstream = Upstream::raw(|mut wire| {
        wire.head();
        wire.send("HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n");
        wire.rest();
    });
    let rig = Rig::single(&upstream);
    let mut client = rig.client();
    client.send("GET / HTTP/1.1\r\nHost: a.test\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n");
    assert_eq!(client.bodiless().status(), 101);
    rig.change(|table| table.domains.clear());
    assert_eq!(in_flight(&rig, &upstream), (0, 0));
}
