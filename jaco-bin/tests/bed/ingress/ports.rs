//! Published ports on three hosts: every host opens them and forwards to a replica.

use std::net::UdpSocket;
use std::process::Command;
use std::time::Duration;

use jaco_testkit::bed::{Bed, Host, SOON, poll_until};
use jaco_testkit::project::Project;

use crate::support::network::running_containers;
use crate::support::operator::operate;
use crate::support::{apply, bed, refusal};

const PORT: u16 = 6000;

/// A UDP client on one host, outside the container networks.
struct Client(UdpSocket);

impl Client {
    fn of(from: &Host, to: &Host) -> Self {
        let bind = || UdpSocket::bind("0.0.0.0:0").unwrap();
        let socket = from.enter(bind).unwrap();
        socket.connect((to.address(), PORT)).unwrap();
        let wait = Duration::from_millis(200);
        socket.set_read_timeout(Some(wait)).unwrap();
        Self(socket)
    }

    /// Sends one datagram and returns the name of the replica that replies, if any.
    fn try_ask(&self) -> Option<String> {
        let mut bytes = [0; 512];
        // Both a closed port and a timeout result in an error.
        let asked = self.0.send(b"hello").and_then(|_| self.0.recv(&mut bytes));
        let printed = String::from_utf8_lossy(&bytes[..asked.ok()?]).into_owned();
        printed.strip_suffix(" hello").map(str::to_owned)
    }

    fn ask(&self) -> String {
        let mut answer = None;
        let answered = || {
            answer = self.try_ask();
            answer.is_some()
        };
        poll_until(SOON, "a datagram is answered", answered).unwrap();
        answer.unwrap()
    }
}

fn deploy(bed: &Bed, project: &Project, replicas: usize) {
    let image = bed.image("sleep:1");
    let jaco = format!("deployment: ports\nservices:\n  - {{name: store, replicas: {replicas}}}\n");
    let compose =
        format!("services:\n  store:\n    image: {image}\n    ports: ['{PORT}:{PORT}/udp']\n");
    project
        .write("jaco.yaml", &jaco)
        .unwrap()
        .write("compose.yaml", &compose)
        .unwrap();
    apply(bed.host(1), project);
}

pub(in crate::bed) fn udp_port_works_on_every_host_and_fails_over(bed: &Bed) {
    let project = Project::new("ports").unwrap();
    deploy(bed, &project, 3);
    let stores = running_containers(bed, "ports");
    assert_eq!(stores.len(), 3);
    for store in &stores {
        store.repeat_datagrams(PORT);
    }
    let local = |host: &Host| {
        let mut on_host = stores.iter().filter(|store| store.host == host.index());
        on_host.next().map(|store| store.name.clone())
    };
    let mut clients = Vec::new();
    for host in bed.hosts() {
        let from = bed.host(host.index() % 3 + 1);
        // Only the local replica can see the client's address.
        poll_until(SOON, "the kernel forwards the port", || {
            let rules = host.run(Command::new("nft").args(["list", "table", "ip", "jaco_ports"]));
            String::from_utf8_lossy(&rules.unwrap().stdout).contains("dnat to")
                && Client::of(from, host).try_ask() == local(host)
        })
        .unwrap();
        let flows: Vec<_> = (0..3).map(|_| Client::of(from, host)).collect();
        let printed: Vec<_> = flows.iter().map(Client::ask).collect();
        assert_eq!(printed, vec![local(host).unwrap(); 3]);
        // A flow stays with its replica.
        let again: Vec<_> = flows.iter().map(Client::ask).collect();
        assert_eq!(printed, again);
        clients.extend(flows);
    }
    // Another deployment can publish the same port for TCP, but not for UDP.
    let other = Project::new("other").unwrap();
    let taken = format!(
        "services:\n  web:\n    image: {}\n    ports: ['{PORT}:80/udp']\n",
        bed.image("web:1")
    );
    let jaco = "deployment: other\nservices:\n  - {name: web}\n";
    other
        .write("jaco.yaml", jaco)
        .unwrap()
        .write("compose.yaml", &taken)
        .unwrap();
    let refused = refusal(bed.host(2), &["apply", &other.path("jaco.yaml")]);
    assert_eq!(refused["code"], "port_conflict", "{refused}");
    other
        .write("compose.yaml", &taken.replace("/udp", ""))
        .unwrap();
    apply(bed.host(2), &other);
    let address = format!("{}:{PORT}", bed.host(1).address());
    poll_until(SOON, "the TCP port answers", || {
        let response = bed.host(3).http_get("x", &address, "/");
        response.is_ok_and(|response| response.status == 200)
    })
    .unwrap();
    // When a replica is removed, its flows move to a remaining one.
    deploy(bed, &project, 1);
    poll_until(SOON, "one replica", || {
        running_containers(bed, "ports").len() == 1
    })
    .unwrap();
    let left = running_containers(bed, "ports").remove(0).name;
    for client in &clients {
        poll_until(SOON, "the flow has moved", || {
            client.try_ask().as_ref() == Some(&left)
        })
        .unwrap();
    }
}

pub(in crate::bed) fn host_network_service_is_reachable_through_any_node(bed: &Bed) {
    let project = Project::new("hostnet").unwrap();
    let jaco = "deployment: lights\nroutes:\n\
                \x20 - {domain: lights.example.com, service: hub, port: 8123, tls: off}\n\
                services:\n  - {name: hub, placement: hosts, hosts: [HOST]}\n";
    let compose = format!(
        "services:\n  hub:\n    image: {}\n    network_mode: host\n    \
         environment: {{PORT: 8123}}\n",
        bed.image("web:1")
    );
    project
        .write("jaco.yaml", &jaco.replace("HOST", &bed.host(2).name()))
        .unwrap()
        .write("compose.yaml", &compose)
        .unwrap();
    apply(bed.host(1), &project);
    for host in bed.hosts() {
        let address = format!("{}:80", host.address());
        // Nodes update their routes shortly after `apply --wait` has seen the replica run.
        poll_until(SOON, "the route answers", || {
            let response = host.http_get("lights.example.com", &address, "/");
            response.is_ok_and(|response| response.body.starts_with(b"web 1 "))
        })
        .unwrap();
    }
}

#[test]
fn published_ports_show_the_client_or_a_foreign_address() {
    let bed = bed("sources", 3);
    bed.start_daemons().unwrap();

    operate(&bed, &Project::new("sources").unwrap(), "ports", "main");
}
