//! Replaces hosts that are permanently lost.

use std::fs;

use jaco_testkit::bed::{Bed, Host, SOON, poll_until};

/// Destroys a host and creates an empty one with the same name.
pub fn replace(host: &Host) {
    host.start_engine().unwrap();
    let all = host.docker_text(&["ps", "--all", "--quiet"]).unwrap();
    for container in all.lines() {
        host.docker_text(&["rm", "--force", container]).unwrap();
    }
    host.docker_text(&["network", "prune", "--force"]).unwrap();
    fs::remove_dir_all(host.daemon().data()).unwrap();
    fs::remove_file(host.daemon().state_key()).unwrap();
    host.start_daemon().unwrap();
}

pub fn serves(bed: &Bed) {
    for host in bed.hosts() {
        poll_until(SOON, "the page is served", || {
            let answer = host.http_get("web.example.com", "127.0.0.1:80", "/");
            answer.is_ok_and(|answer| answer.status == 200)
        })
        .unwrap();
    }
}
