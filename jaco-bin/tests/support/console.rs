//! An HTTP client for `jaco console`, in place of a browser.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use jaco_testkit::bed::Host;
use jaco_testkit::bed::http::{Request, Response};
use serde_json::Value;

/// A running console, which is stopped on drop.
pub struct Console<'a> {
    host: &'a Host,
    process: Child,
    /// The loopback address and port.
    pub address: String,
    /// The secret path, with a slash at both ends.
    pub path: String,
}

impl<'a> Console<'a> {
    /// Starts a console with these flags.
    pub fn open(host: &'a Host, flags: &[&str]) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_jaco"));
        command.arg("console").args(flags).envs(host.environment());
        command.stdout(Stdio::piped());
        let mut process = host.enter(|| command.spawn()).unwrap().unwrap();
        let mut url = String::new();
        let output = process.stdout.take().unwrap();
        BufReader::new(output).read_line(&mut url).unwrap();
        let address = url.trim().strip_prefix("http://").unwrap();
        let (address, path) = address.split_once('/').unwrap();
        Self {
            host,
            process,
            address: address.to_owned(),
            path: format!("/{path}"),
        }
    }

    /// Sends an arbitrary request.
    pub fn send(&self, request: &Request) -> Response {
        self.host.http(&self.address, request).unwrap()
    }

    /// Fetches one of the JSON documents that the page displays.
    pub fn read(&self, what: &str) -> Value {
        let request = Request::get(&self.address, &format!("{}api/{what}", self.path));
        let answer = self.send(&request);
        serde_json::from_slice(&answer.body).unwrap_or_else(|_| panic!("{what}: {answer:?}"))
    }

    /// Builds the request that confirms the plan of a change.
    pub fn change(&self, change: &Value) -> Request {
        let plan = self.send(&self.post("plan", change));
        let plan: Value = serde_json::from_slice(&plan.body).unwrap();

        let mut confirmed = change.clone();
        confirmed["plan"] = plan["id"].as_str().unwrap_or_default().into();
        self.post("act", &confirmed)
    }

    fn post(&self, what: &str, change: &Value) -> Request {
        let path = format!("{}api/{what}", self.path);
        Request {
            method: "POST".to_owned(),
            body: change.to_string().into_bytes(),
            ..Request::get(&self.address, &path)
        }
        .header("Origin", &format!("http://{}", self.address))
    }
}

impl Drop for Console<'_> {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
