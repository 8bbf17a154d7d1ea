//! Addresses, names and volumes across updates and the loss of a host.

use std::net::{Ipv4Addr, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use jaco_testkit::bed::{Bed, Host, SOON, poll_until};
use jaco_testkit::project::Project;

use crate::support::network::{RunningContainer, running_containers};
use crate::support::traffic::{REQUEST_PAUSE, under_held_load};
use crate::support::{apply, bed, replicas, shell};

fn write(project: &Project, jaco: &str, compose: &str) {
    project.write("jaco.yaml", jaco).unwrap();
    project.write("compose.yaml", compose).unwrap();
}

fn containers_of(bed: &Bed, service: &str) -> Vec<RunningContainer> {
    let mut containers = running_containers(bed, "web");
    containers.retain(|container| container.service == service);
    containers
}

/// Returns what a client got instead of the page.
fn failed_request(client: &RunningContainer, address: Ipv4Addr) -> Option<String> {
    match client.fetch(address, "/") {
        Ok(text) if text.contains("\r\n\r\nweb ") => None,
        answer => Some(format!("{} to {address}: {answer:?}", client.name)),
    }
}

/// Runs `work` while each client fetches from each address, and asserts that no request fails.
fn while_fetching(
    clients: &[RunningContainer],
    addresses: &[Ipv4Addr],
    work: impl FnOnce() + Send,
) {
    let is_over = AtomicBool::new(false);
    let fetch = |client: &RunningContainer| {
        let mut failures = Vec::new();
        while !is_over.load(Ordering::Relaxed) {
            let failed = addresses.iter().map(|to| failed_request(client, *to));
            failures.extend(failed.flatten());
            thread::sleep(REQUEST_PAUSE);
        }
        failures
    };

    thread::scope(|scope| {
        let fetching = clients.iter().map(|client| scope.spawn(|| fetch(client)));
        let fetching: Vec<_> = fetching.collect();

        let worked = scope.spawn(work).join();
        is_over.store(true, Ordering::Relaxed);
        worked.unwrap();

        for client in fetching {
            assert_eq!(client.join().unwrap(), Vec::<String>::new());
        }
    });
}

#[test]
fn client_that_resolved_once_keeps_its_service() {
    let bed = bed("resolved", 2);
    bed.form_cluster().unwrap();
    let host = bed.host(1);
    let project = Project::new("resolved").unwrap();

    let deploy = |version: u32, replicas: u32| {
        let compose = format!(
            "services:\n  \
             proxy: {{image: '{}', depends_on: [web], deploy: {{mode: global}}}}\n  \
             web: {{image: '{}', scale: {replicas},\n    \
             environment: [START_DELAY=1, N={version}],\n    \
             healthcheck: {{test: 'wget -qO- http://web/health', interval: 1s, retries: 30}}}}\n",
            bed.image("sleep:1"),
            bed.image("web:1"),
        );
        write(&project, "deployment: web\n", &compose);
        apply(host, &project);
    };
    deploy(1, 2);

    let clients = containers_of(&bed, "proxy");
    let first = containers_of(&bed, "web");
    let addresses: Vec<Ipv4Addr> = first.iter().map(|web| web.on("_default")).collect();
    while_fetching(&clients, &addresses, || {
        deploy(2, 2);
        deploy(2, 1);
    });

    // An address returns to its service after a minute, and must work while its replica starts.
    let mut version = 2;
    poll_until(SOON, "an address is used again", || {
        version += 1;
        while_fetching(&clients, &addresses, || deploy(version, 1));
        addresses.contains(&containers_of(&bed, "web")[0].on("_default"))
    })
    .unwrap();

    poll_until(SOON, "the network passes its checks", || {
        host.jaco(&["network", "check"]).unwrap().status.success()
    })
    .unwrap();

    let source = clients[0].fetch(addresses[0], "/cgi-bin/env").unwrap();
    assert!(source.contains(&clients[0].on("_default").to_string()));
}

pub(in crate::bed) fn steady_udp_sender_follows_an_update(bed: &Bed) {
    let host = bed.host(1);
    let project = Project::new("udpflow").unwrap();

    let deploy = |version: u32| {
        let compose = format!(
            "services:\n  \
             sender: {{image: '{image}'}}\n  \
             sink: {{image: '{image}', environment: [N={version}]}}\n",
            image = bed.image("sleep:1"),
        );
        write(&project, "deployment: web\n", &compose);
        apply(host, &project);
    };
    deploy(1);

    let address = containers_of(bed, "sink")[0].on("_default");
    let socket_in = |service| {
        let namespace = containers_of(bed, service)[0].namespace();
        namespace
            .enter(|| UdpSocket::bind("0.0.0.0:8125").unwrap())
            .unwrap()
    };
    let sender = socket_in("sender");
    sender.send_to(b"first", (address, 8125)).unwrap();
    deploy(2);

    let sink = socket_in("sink");
    sink.set_nonblocking(true).unwrap();
    poll_until(SOON, "the new replica gets a packet", || {
        let _ = sender.send_to(b"next", (address, 8125));
        sink.recv(&mut [0; 8]).is_ok()
    })
    .unwrap();
}

pub(in crate::bed) fn peers_find_each_other_before_they_are_healthy(bed: &Bed) {
    let project = Project::new("peers").unwrap();

    let peer = |name: &str, keys: &str, other: &str| {
        format!(
            "  {name}: {{image: '{}', {keys},\n    \
             healthcheck: {{test: 'wget -qO- http://{other}/', interval: 1s, retries: 60}}}}\n",
            bed.image("web:1")
        )
    };
    let services = [
        peer("a", "hostname: first", "second"),
        peer("b", "container_name: second, depends_on: [a]", "first"),
        peer("own", "restart: always", "own"),
    ];
    let compose = format!("services:\n{}", services.concat());
    write(&project, "deployment: web\n", &compose);

    apply(bed.host(1), &project);

    assert_eq!(replicas(bed.host(1), "web", "running"), 3);
}

const ROUTED: &str =
    "deployment: web\nroutes: [{domain: web.example.com, service: web, port: 80, tls: off}]\n";

/// Returns the compose file of a site with a volume.
fn site(bed: &Bed, image: &str, keys: &str) -> String {
    format!(
        "services:\n  web: {{image: '{}', volumes: ['uploads:/data'], {keys}}}\n\
         volumes: {{uploads: {{}}}}\n",
        bed.image(image)
    )
}

fn uploads(host: &Host) -> String {
    shell(host, &["exec", "web/web"], "ls /data", None).1
}

#[test]
fn site_with_a_volume_loses_no_request_and_no_data() {
    let bed = bed("site", 3);
    bed.form_cluster().unwrap();
    let project = Project::new("site").unwrap();
    let host = bed.host(1);

    write(&project, ROUTED, &site(&bed, "web:1", ""));
    apply(host, &project);
    shell(host, &["exec", "web/web"], "touch /data/photo", None);

    // Only JACO's own early check can pass within the test.
    let check = "healthcheck: {test: 'wget -qO- http://127.0.0.1/', interval: 1h}";
    let start_first = format!("{check}, deploy: {{update_config: {{order: start-first}}}}");
    under_held_load(&bed, |_| {
        write(&project, ROUTED, &site(&bed, "web:2", check));
        let notices = apply(host, &project)["notices"].to_string();
        assert!(notices.contains("web stops before its replacement"));

        write(&project, ROUTED, &site(&bed, "web:broken", check));
        let words = ["apply", &project.path("jaco.yaml"), "--wait"];
        assert!(!host.jaco(&words).unwrap().status.success());

        write(&project, ROUTED, &site(&bed, "web:1", &start_first));
        apply(host, &project);
    });
    assert_eq!(uploads(host), "photo\n");

    let lost = bed.host(containers_of(&bed, "web")[0].host);
    let witness = bed.host(lost.index() % 3 + 1);
    lost.link_down().unwrap();
    poll_until(SOON, "the node is removed", || {
        let words = ["node", "remove", &lost.name(), "--force", "--yes"];
        witness.jaco(&words).unwrap().status.success()
    })
    .unwrap();

    let doctor = witness.jaco(&["doctor"]).unwrap();
    let doctor = String::from_utf8_lossy(&doctor.stdout);
    assert!(
        doctor.contains("jaco volume remove web/uploads"),
        "{doctor}"
    );
    assert_eq!(replicas(witness, "web", "running"), 0);

    write(&project, ROUTED, &site(&bed, "web:1", ""));
    let words = ["apply", &project.path("jaco.yaml"), "--no-wait"];
    witness.jaco_text(&words).unwrap();
    let words = ["volume", "remove", "web/uploads", "--yes"];
    witness.jaco_text(&words).unwrap();
    poll_until(SOON, "the site starts without its data", || {
        replicas(witness, "web", "running") == 1
    })
    .unwrap();
    assert_eq!(uploads(witness), "");
}
