//! Requests through the ingress of every host, none of which may fail.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

use jaco_testkit::bed::http::Request;
use jaco_testkit::bed::{Bed, Host};

/// Visitors on every host, and what went wrong for them.
#[derive(Default)]
pub struct Visitors {
    over: AtomicBool,
    served: AtomicUsize,
    failures: Mutex<Vec<String>>,
}

impl Visitors {
    /// Asks through one host until it is over.
    fn visit(&self, host: &Host) {
        while !self.over.load(Ordering::Relaxed) {
            self.ask(host, "/");
        }
    }

    pub fn ask(&self, host: &Host, path: &str) {
        self.send(host, &Request::get("web.example.com", path));
    }

    /// Sends what is not repeated at another replica, and takes some seconds.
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
            // A program that ends too early leaves an answer without text.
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

/// Runs `work` while visitors ask through every host; none of them may be turned away.
pub fn under_visitors(bed: &Bed, work: impl FnOnce(&Visitors)) {
    let visitors = Visitors::default();
    thread::scope(|scope| {
        for host in bed.hosts() {
            scope.spawn(|| visitors.visit(host));
        }
        let end = End(&visitors);
        work(&visitors);
        drop(end);
    });
    let failures = visitors.failures.into_inner().unwrap();
    let served = visitors.served.into_inner();
    assert!(failures.is_empty(), "of {served}: {failures:?}");
    assert!(served > 100, "only {served} requests were made");
}

/// Sends the visitors home, also when the test fails.
struct End<'a>(&'a Visitors);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.over.store(true, Ordering::Relaxed);
    }
}
