//! A round-robin TCP load balancer in front of the hosts of a test cluster.

use std::io;
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::thread;

use jaco_testkit::bed::{Bed, Host};

/// Forwards port 80 of the test CA's address to the hosts until the test exits, and returns that
/// address.
pub fn start(bed: &Bed) -> Ipv4Addr {
    let acme = bed.acme();
    let address = *acme.sockets()[0].ip();
    let listen = || TcpListener::bind((address, 80)).unwrap();
    let listener = acme.namespace().enter(listen).unwrap();
    let hosts: Vec<Ipv4Addr> = bed.hosts().iter().map(Host::address).collect();
    let namespace = acme.namespace().clone();
    thread::spawn(move || {
        for (number, client) in listener.incoming().flatten().enumerate() {
            let host = hosts[number % hosts.len()];
            let dial = || TcpStream::connect((host, 80));
            if let Ok(Ok(upstream)) = namespace.enter(dial) {
                relay(&client, &upstream);
                relay(&upstream, &client);
            }
        }
    });
    address
}

/// Copies one direction of a connection until EOF.
fn relay(from: &TcpStream, to: &TcpStream) {
    let (Ok(mut from), Ok(mut to)) = (from.try_clone(), to.try_clone()) else {
        return;
    };
    thread::spawn(move || {
        // Treat a reset like EOF.
        let _ = io::copy(&mut from, &mut to);
        let _ = to.shutdown(Shutdown::Write);
    });
}
