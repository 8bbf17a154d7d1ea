//! Reads containers from the API of a host's engine.
//!
//! Tests poll these lists, and each start of the `docker` command takes 50 ms of processor time.

use std::io::{self, Write};
use std::os::unix::net::UnixStream;

use jaco_testkit::bed::Host;
use serde_json::Value;

/// Returns the containers that `docker ps` lists.
pub fn list_containers(host: &Host) -> Vec<Value> {
    let list = get(host, "/containers/json").expect("the engine lists its containers");
    serde_json::from_value(list).unwrap()
}

/// Returns the output of `docker inspect`, or `None` if the container has been removed.
pub fn inspect_container(host: &Host, id: &str) -> Option<Value> {
    get(host, &format!("/containers/{id}/json"))
}

fn get(host: &Host, path: &str) -> Option<Value> {
    // With HTTP/1.0, the body has no chunks and ends with the connection.
    let mut stream = UnixStream::connect(host.engine().socket()).unwrap();
    write!(stream, "GET {path} HTTP/1.0\r\n\r\n").unwrap();

    let response = io::read_to_string(stream).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    head.starts_with("HTTP/1.0 200")
        .then(|| serde_json::from_str(body).unwrap())
}
