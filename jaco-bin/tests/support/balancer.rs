//! A round-robin TCP load balancer in front of the hosts of a test cluster.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::thread;

use jaco_testkit::bed::{Bed, Host};

/// Forwards port 80 of the test CA's address to the hosts until the test exits, and returns that
/// address.
pub fn start(bed: &Bed) -> Ipv4Addr {
    forward(bed, 80)
}

/// Forwards port 443 instead, and redirects each request on port 80 to HTTPS on `domain`.
pub fn start_redirecting(bed: &Bed, domain: &'static str) -> Ipv4Addr {
    let address = forward(bed, 443);
    let listen = || TcpListener::bind((address, 80)).unwrap();
    let listener = bed.acme().namespace().enter(listen).unwrap();

    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let lines = BufReader::new(&client).lines().map_while(Result::ok);
            let head: String = lines.take_while(|line| !line.is_empty()).collect();
            let path = head.split(' ').nth(1).unwrap_or("/");
            let _ = write!(
                client,
                "HTTP/1.0 301 Moved\r\nLocation: https://{domain}{path}\r\n\r\n"
            );
        }
    });
    address
}

fn forward(bed: &Bed, port: u16) -> Ipv4Addr {
    let acme = bed.acme();
    let address = *acme.sockets()[0].ip();
    let listen = || TcpListener::bind((address, port)).unwrap();
    let listener = acme.namespace().enter(listen).unwrap();
    let hosts: Vec<Ipv4Addr> = bed.hosts().iter().map(Host::address).collect();
    let namespace = acme.namespace().clone();
    thread::spawn(move || {
        for (number, client) in listener.incoming().flatten().enumerate() {
            let host = hosts[number % hosts.len()];
            let dial = || TcpStream::connect((host, port));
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
