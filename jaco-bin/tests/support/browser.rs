//! Headless Chromium, driven through the DevTools protocol on a pipe.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;

use base64::prelude::{BASE64_STANDARD, Engine};
use jaco_testkit::bed::{Bed, Host, SOON, install};
use serde_json::{Value, json};
use tempfile::TempDir;

/// Chromium reads commands from descriptor 3 and writes to 4. It exits when 3 is closed.
const LAUNCH: &str = r#"exec chromium "$@" 3<&0 4>&1 </dev/null >&2"#;

const FLAGS: [&str; 13] = [
    "--headless",
    "--hide-scrollbars",
    "--remote-debugging-pipe",
    // The sandbox does not start as root.
    "--no-sandbox",
    "--no-first-run",
    "--no-proxy-server",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-extensions",
    "--disable-gpu",
    "--disable-sync",
    "--ignore-certificate-errors",
    "--log-level=3",
];

/// A browser with one tab and an empty profile, which is stopped on drop.
///
/// It resolves only `127.0.0.1` and names below `.test`. These lead to the first node, or to the
/// HTTPS port of another one if the URL has that node's [`node_port`]. Cookies do not depend on the
/// port, so a test can choose the node for each request.
pub struct Browser {
    process: Child,
    messages: Receiver<Value>,
    /// The session of the tab, or null until it is open.
    session: Value,
    last_id: u64,
    /// The events since the current navigation began.
    events: Vec<Value>,
    /// The names and passwords for the next prompts, in reverse order.
    logins: Vec<(String, String)>,
    _profile: TempDir,
}

/// The result of a navigation.
#[derive(Debug)]
pub struct LoadedPage {
    pub url: String,
    /// The visible text.
    pub text: String,
    /// The status of each redirect and of the final response.
    pub statuses: Vec<u64>,
    /// The realm of each password prompt.
    pub prompts: Vec<String>,
    /// The final response, as a `Network.Response` of the protocol.
    pub response: Value,
}

/// Returns the port at which a [`Browser`] reaches the HTTPS listener of a node.
pub fn node_port(host: &Host) -> usize {
    8000 + host.index()
}

impl Browser {
    /// Installs Chromium and starts it in the network namespace of the first host.
    pub fn start(bed: &Bed) -> Self {
        install("browser").unwrap();
        let host = bed.host(1);
        let profile = TempDir::with_prefix("jaco-browser-").unwrap();
        let mut command = Command::new("sh");
        command.args(["-c", LAUNCH, "chromium"]).args(FLAGS);
        command.arg(format!("--host-resolver-rules={}", resolver_rules(bed)));
        command.arg(format!("--user-data-dir={}", profile.path().display()));
        command.env_clear().env("PATH", "/usr/bin:/bin");
        command.envs(["HOME", "TMPDIR"].map(|name| (name, profile.path())));
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        command.process_group(0);
        let mut process = host.enter(|| command.spawn()).unwrap().unwrap();
        let output = BufReader::new(process.stdout.take().unwrap());
        let (sender, messages) = mpsc::channel();
        thread::spawn(move || {
            let mut messages = output.split(0).map_while(Result::ok);
            messages.try_for_each(|it| sender.send(serde_json::from_slice(&it).unwrap()))
        });
        let mut browser = Self {
            process,
            messages,
            session: Value::Null,
            last_id: 0,
            events: Vec::new(),
            logins: Vec::new(),
            _profile: profile,
        };
        browser.open_tab();
        browser
    }

    fn open_tab(&mut self) {
        let tab = self.call("Target.createTarget", json!({"url": "about:blank"}));
        let tab = json!({"targetId": tab["targetId"], "flatten": true});
        self.session = self.call("Target.attachToTarget", tab)["sessionId"].take();
        self.call("Page.enable", json!({}));
        self.call("Network.enable", json!({}));
        self.call("Network.setCacheDisabled", json!({"cacheDisabled": true}));
        self.call("Fetch.enable", json!({"handleAuthRequests": true}));
    }

    /// Opens a URL, and cancels any password prompt.
    pub fn visit(&mut self, url: &str) -> LoadedPage {
        self.visit_as(url, &[])
    }

    /// Opens a URL. Enters one name and password at each prompt, and cancels when none is left.
    pub fn visit_as(&mut self, url: &str, logins: &[(&str, &str)]) -> LoadedPage {
        let owned = |&(name, password): &(&str, &str)| (name.to_owned(), password.to_owned());
        self.logins = logins.iter().rev().map(owned).collect();
        self.events.clear();
        let started = self.call("Page.navigate", json!({"url": url}));
        assert!(started["errorText"].is_null(), "{url}: {started}");
        self.loaded_page()
    }

    /// Clicks an element that leads to another page.
    pub fn click(&mut self, selector: &str) -> LoadedPage {
        self.events.clear();
        self.evaluate(&format!("document.querySelector({selector:?}).click()"));
        self.loaded_page()
    }

    /// Returns the value of a JavaScript expression in the current page.
    pub fn evaluate(&mut self, expression: &str) -> Value {
        let parameters =
            json!({"expression": expression, "returnByValue": true, "awaitPromise": true});
        let mut evaluated = self.call("Runtime.evaluate", parameters);
        assert!(evaluated["exceptionDetails"].is_null(), "{evaluated}");
        evaluated["result"]["value"].take()
    }

    /// Runs a command of the protocol and returns its result.
    pub fn call(&mut self, method: &str, parameters: Value) -> Value {
        let id = self.send(method, parameters);
        loop {
            let mut message = self.receive(method);
            if message["id"] == id {
                assert!(message["error"].is_null(), "{method}: {message}");
                return message["result"].take();
            }
        }
    }

    fn loaded_page(&mut self) -> LoadedPage {
        // A load event that precedes the new document belongs to the previous one.
        let is_loaded = |events: &[Value]| {
            let methods = events.iter().map(|event| &event["method"]);
            let mut later = methods.skip_while(|method| *method != "Page.frameNavigated");
            later.any(|method| method == "Page.loadEventFired")
        };
        while !is_loaded(&self.events) {
            self.receive("the page to load");
        }
        let mut text = |expression| self.evaluate(expression).as_str().unwrap().to_owned();
        let (url, text) = (text("location.href"), text("document.body.innerText"));
        let of = |method: &'static str| {
            let events = self.events.iter().filter(move |it| it["method"] == method);
            events.map(|event| &event["params"])
        };
        let documents = |method| of(method).filter(|it| it["type"] == "Document");
        let response = &documents("Network.responseReceived").next().unwrap()["response"];
        let redirects = documents("Network.requestWillBeSent").map(|it| &it["redirectResponse"]);
        let responses = redirects.chain([response]);
        let realms = of("Fetch.authRequired").map(|it| &it["authChallenge"]["realm"]);
        LoadedPage {
            url,
            text,
            statuses: responses.filter_map(|it| it["status"].as_u64()).collect(),
            prompts: realms.map(|it| it.as_str().unwrap().to_owned()).collect(),
            response: response.clone(),
        }
    }

    fn send(&mut self, method: &str, parameters: Value) -> u64 {
        self.last_id += 1;
        let mut command = json!({"id": self.last_id, "method": method});
        command["params"] = parameters;
        if !self.session.is_null() {
            command["sessionId"] = self.session.clone();
        }
        let input = self.process.stdin.as_mut().unwrap();
        input.write_all(format!("{command}\0").as_bytes()).unwrap();
        self.last_id
    }

    /// Returns the next message. Records an event, and resumes a request that it has paused.
    fn receive(&mut self, awaited: &str) -> Value {
        let message = self.messages.recv_timeout(SOON);
        let message = message.unwrap_or_else(|error| panic!("waiting for {awaited}: {error}"));
        let Some(method) = message["method"].as_str() else {
            return message;
        };
        let mut request = json!({"requestId": message["params"]["requestId"]});
        if method == "Fetch.requestPaused" {
            let url = message["params"]["request"]["url"].as_str().unwrap();
            if let Some((kind, content)) = edited_file(url) {
                request["responseCode"] = json!(200);
                request["responseHeaders"] = json!([{"name": "content-type", "value": kind}]);
                request["body"] = json!(BASE64_STANDARD.encode(content));
                self.send("Fetch.fulfillRequest", request);
            } else {
                self.send("Fetch.continueRequest", request);
            }
        } else if method == "Fetch.authRequired" {
            request["authChallengeResponse"] = match self.logins.pop() {
                Some((name, password)) => json!({
                    "response": "ProvideCredentials", "username": name, "password": password
                }),
                None => json!({"response": "CancelAuth"}),
            };
            self.send("Fetch.continueWithAuth", request);
        }
        self.events.push(message.clone());
        message
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // The helper processes are in the same group, and would keep writing to the profile.
        let group = format!("kill -KILL -{}", self.process.id());
        let _ = Command::new("sh").args(["-c", &group]).status();
        let _ = self.process.wait();
    }
}

/// Returns the type and content of a script or style sheet in `JACO_CONSOLE_FILES`. It replaces the
/// compiled one, so that a change to the console needs no build.
fn edited_file(url: &str) -> Option<(&'static str, Vec<u8>)> {
    let folder = std::env::var_os("JACO_CONSOLE_FILES")?;
    let path = Path::new(&folder).join(url.rsplit('/').next()?);
    let kind = match path.extension()?.to_str()? {
        "js" => "text/javascript",
        "css" => "text/css",
        _ => return None,
    };

    Some((kind, std::fs::read(path).ok()?))
}

/// Returns the rules that map names to nodes. The first matching rule applies.
fn resolver_rules(bed: &Bed) -> String {
    let rule = |host: &Host| format!("MAP *.test:{} {}:443", node_port(host), host.address());
    let nodes: Vec<String> = bed.hosts().iter().map(rule).collect();
    let (nodes, first) = (nodes.join(", "), bed.host(1).address());
    let names = format!("MAP *.test {first}, MAP *.example.com {first}");
    format!("{nodes}, {names}, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1")
}
