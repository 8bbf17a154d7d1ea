//! `make bench NAME=ports`: a published TCP port with a local replica, compared with `docker run
//! -p` and with HAProxy in front of that container. The peers have a host of their own, so that
//! JACO's rules do not slow them down. A third host is the client.

use std::net::SocketAddrV4;
use std::path::Path;

use anyhow::Result;
use jaco_benches::front::load::wrk;
use jaco_benches::peer::{Running, install, setting, start};
use jaco_benches::{Row, median};
use jaco_testkit::bed::{Bed, Host, SOON, poll_ok};
use jaco_testkit::debian_image::DebianImage;
use jaco_testkit::project::Project;

const PORT: u16 = 8080;
const PROXY_PORT: u16 = 8081;
/// The name, the number of connections and the request header of each load.
const LOADS: [(&str, usize, Option<&str>); 3] = [
    ("port_requests_c1", 1, None),
    ("port_requests_c64", 64, None),
    ("port_connections_c64", 64, Some("Connection: close")),
];
const START: &str = r#"#!/bin/sh
echo 'daemon off; master_process off; pid /tmp/pid; events {}
http { access_log off; keepalive_requests 100000000; server { listen 8080; return 200 "ok"; } }' \
    >/tmp/nginx.conf
exec /usr/sbin/nginx -e stderr -c /tmp/nginx.conf
"#;

pub(crate) fn main() -> Result<()> {
    install(&["wrk", "nginx-light", "haproxy"])?;
    let bed = Bed::builder()
        .name("bports")
        .hosts(3)
        .engine("28")
        .build()?;
    let project = Project::new("bench-ports")?;

    let nginx = Path::new("/usr/sbin/nginx");
    let image = DebianImage::new(&project, "nginx")?;
    image.copy(nginx)?;
    image.copy_libraries(nginx)?;
    let image = image.push(&bed, "nginx", "/var/lib/nginx", START, "ENV PATH=/bin")?;

    bed.start_daemons()?;
    deploy(bed.host(1), &project, &image)?;

    // HAProxy ends with the thread that has started it.
    bed.host(2).enter(|| {
        let _haproxy = start_peers(bed.host(2), &project, &image)?;
        bed.host(3).enter(|| measure(&bed))?
    })?
}

fn deploy(host: &Host, project: &Project, image: &str) -> Result<()> {
    let compose = format!("services: {{web: {{image: '{image}', ports: ['{PORT}:{PORT}']}}}}");
    project
        .write("compose.yaml", &compose)?
        .write("jaco.yaml", "deployment: bench")?;

    host.jaco_text(&["cluster", "init", "--no-systemd-enable"])?;
    poll_ok(SOON, "the service runs", || {
        host.jaco_text(&["apply", &project.path("jaco.yaml"), "--wait"])
    })
    .map(drop)
}

fn start_peers(host: &Host, project: &Project, image: &str) -> Result<Running> {
    host.docker_text(&[
        "run",
        "--detach",
        "--name",
        "web",
        "--publish",
        &format!("{PORT}:{PORT}"),
        image,
    ])?;
    let format = "{{.NetworkSettings.Networks.bridge.IPAddress}}";
    let container = host.docker_text(&["inspect", "--format", format, "web"])?;

    let config = format!(
        "global\n maxconn 4096\nlisten web\n bind :{PROXY_PORT}\n server web {}:{PORT}\n",
        container.trim()
    );
    project.write("haproxy.cfg", &config)?;

    let address = SocketAddrV4::new(host.address(), PROXY_PORT);
    start(
        "haproxy",
        &["-f", &project.path("haproxy.cfg")],
        address,
        &[],
    )
}

fn measure(bed: &Bed) -> Result<()> {
    let servers = [(1, PORT), (2, PORT), (2, PROXY_PORT)]
        .map(|(host, port)| format!("{}:{port}", bed.host(host).address()));
    for server in &servers {
        poll_ok(SOON, "the server answers", || {
            bed.host(3).http_get("bench", server, "/")
        })?;
    }

    let seconds = setting("JACO_BENCH_SECONDS", 2);

    for (name, connections, header) in LOADS {
        let mut rates = [const { Vec::new() }; 3];
        for round in 0..setting("JACO_BENCH_ROUNDS", 9) {
            // Rotate which server goes first.
            for turn in (round..round + 3).map(|turn| turn % 3) {
                let (_, sample) = wrk(
                    &format!("http://{}/", servers[turn]),
                    header,
                    connections,
                    seconds,
                )?;
                rates[turn].push(sample.rate);
            }
        }

        let [ours, docker, haproxy] = rates.map(|mut rates| median(&mut rates));
        Row::new(name, ours, "requests/s")
            .with_peer("docker", docker)
            .with_peer("haproxy", haproxy)
            .print();
    }
    Ok(())
}
