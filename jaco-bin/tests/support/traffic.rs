//! Requests through the ingress of every host, none of which may fail.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use jaco_testkit::bed::http::Request;
use jaco_testkit::bed::{Bed, Host, SOON};

/// The pause between two requests of a client. Without it, each client would occupy a processor.
pub const REQUEST_PAUSE: Duration = Duration::from_millis(20);
/// The number of requests that a load must exceed.
const MIN_REQUESTS: usize = 100;

/// HTTP clients on every host, and the failures that they saw.
#[derive(Default)]
pub struct Clients {
    /// True if the ingress may hold requests for longer than the usual timeout.
    may_be_held: bool,
    over: AtomicBool,
    served: AtomicUsize,
    failures: Mutex<Vec<String>>,
}

impl Clients {
    /// Sends requests through one host until the load is stopped.
    fn visit(&self, host: &Host) {
        while !self.over.load(Ordering::Relaxed) {
            self.ask(host, "/");

            // Start at full speed, so that even short work sees enough requests.
            if self.served.load(Ordering::Relaxed) > MIN_REQUESTS {
                thread::sleep(REQUEST_PAUSE);
            }
        }
    }

    pub fn ask(&self, host: &Host, path: &str) {
        let mut request = Request::get("web.example.com", path);
        if self.may_be_held {
            request = request.timeout(SOON);
        }
        self.send(host, &request);
    }

    /// Sends a slow POST request, which the ingress cannot retry on another replica.
    pub fn post(&self, host: &Host, seconds: u32) {
        let path = format!("/cgi-bin/slow?{seconds}");
        let request = Request {
            method: "POST".to_owned(),
            body: b"x".to_vec(),
            ..Request::get("web.example.com", &path)
        };
        self.send(host, &request);
    }

    fn send(&self, host: &Host, request: &Request) {
        let problem = match host.http("127.0.0.1:80", request) {
            // A replica that exits too early leaves an empty response body.
            Ok(answer) if answer.status == 200 && !answer.body.is_empty() => None,
            Ok(answer) => Some(format!(
                "{}: {} {}",
                host.name(),
                answer.status,
                answer.text()
            )),
            Err(error) => Some(format!("{}: {error:#}", host.name())),
        };
        self.served.fetch_add(1, Ordering::Relaxed);
        self.failures.lock().unwrap().extend(problem);
    }
}

/// Runs `work` while clients send requests through every host, and asserts that none fails.
pub fn under_load(bed: &Bed, work: impl FnOnce(&Clients)) {
    run(bed, Clients::default(), work);
}

/// Does the same as [`under_load`] for a service that stops before its replacement starts.
pub fn under_held_load(bed: &Bed, work: impl FnOnce(&Clients)) {
    let clients = Clients {
        may_be_held: true,
        ..Clients::default()
    };
    run(bed, clients, work);
}

fn run(bed: &Bed, clients: Clients, work: impl FnOnce(&Clients)) {
    thread::scope(|scope| {
        for host in bed.hosts() {
            scope.spawn(|| clients.visit(host));
        }
        let end = End(&clients);
        work(&clients);
        drop(end);
    });
    let failures = clients.failures.into_inner().unwrap();
    let served = clients.served.into_inner();
    assert!(failures.is_empty(), "of {served}: {failures:?}");
    assert!(served > MIN_REQUESTS, "only {served} requests were made");
}

/// Stops the clients on drop, even if the test fails.
struct End<'a>(&'a Clients);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.over.store(true, Ordering::Relaxed);
    }
}
