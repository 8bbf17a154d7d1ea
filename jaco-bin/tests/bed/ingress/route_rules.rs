//! Route rules on three nodes: each holds whichever node answers.

use std::collections::BTreeSet;
use std::process::Command;
use std::thread;

use jaco_core::ingress::rate_limit::SHARE_INTERVAL;
use jaco_testkit::bed::http::{Request, Response};
use jaco_testkit::bed::{Bed, Host, SOON, poll_until};
use jaco_testkit::project::Project;

use crate::support::{apply, refusal};

const JACO: &str = "\
deployment: shop
acme: off
routes:
  - {domain: shop.test, service: web, port: 80, aliases: [www], sticky: true,
     error_pages: {404: ./404.html}}
  - {domain: shop.test, path: /cgi-bin, service: web, port: 80, basic_auth: users}
  - {domain: '*.shop.test', service: web, port: 80, canary: {service: next, percent: 50},
     public: true}
  - {domain: limited.test, service: web, port: 80, rate_limit: 6/h, public: true}
  - {domain: sso.test, service: web, port: 80, forward_auth: 'http://next:80/health'}
  - {domain: closed.test, service: web, port: 80, forward_auth: 'http://next:80/missing'}
  - {domain: '*', redirect: 'http://shop.test/'}
";

fn send(host: &Host, request: &Request) -> Response {
    host.http("127.0.0.1:80", request).unwrap()
}

fn get(host: &Host, domain: &str, path: &str) -> Response {
    send(host, &Request::get(domain, path))
}

/// Returns what curl prints for a URL, following redirects through the node's own ingress.
fn curl(host: &Host, arguments: &[&str]) -> String {
    let mut curl = Command::new("curl");
    curl.args(["-sL", "--noproxy", "*", "--connect-to", "::127.0.0.1:80"]);
    let output = host.run(curl.args(arguments)).unwrap();
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn on_every_node(bed: &Bed, what: &str, holds: impl Fn(&Host) -> bool) {
    for host in bed.hosts() {
        poll_until(SOON, what, || holds(host)).unwrap();
    }
}

fn set_users(host: &Host, project: &Project, users: &str) {
    project.write("users", users).unwrap();
    let set = ["secret", "set", "users", &project.path("users")];
    host.jaco_text(&set).unwrap();
}

pub(in crate::bed) fn route_rules_hold_on_every_node(bed: &Bed) {
    let first = bed.host(1);
    let project = Project::new("front").unwrap();
    let (web, next) = (bed.image("web:1"), bed.image("web:2"));
    let compose = format!(
        "services:\n  web: {{image: '{web}', deploy: {{replicas: 3}}}}\n  next: {{image: \
         '{next}'}}\n"
    );
    project.write("compose.yaml", &compose).unwrap();
    project.write("jaco.yaml", JACO).unwrap();
    project.write("404.html", &"<p>Lost".repeat(200)).unwrap();
    let missing = refusal(first, &["apply", &project.path("jaco.yaml")]);
    assert!(missing.to_string().contains("jaco secret set users"));
    set_users(first, &project, "ada:one\n");
    apply(first, &project);
    on_every_node(bed, "the routes are served", |host| {
        curl(host, &["http://sso.test/"]).starts_with("web 1")
    });

    domains_and_pages(bed);
    passwords(bed, &project);
    sessions_and_limits(bed);
    maintenance(bed);
    let shown = first.jaco_text(&["get", "route", "shop.test"]).unwrap();
    assert!(shown.contains("basic_auth users"), "{shown}");
}

fn domains_and_pages(bed: &Bed) {
    for host in bed.hosts() {
        let moved = get(host, "www.shop.test", "/a?b");
        assert_eq!(moved.header("location"), Some("http://shop.test/a?b"));
        assert!(curl(host, &["http://other.test/x"]).starts_with("web 1"));
        assert_eq!(get(host, "closed.test", "/").status, 404);
        let version = |_| get(host, "a.shop.test", "/").text()[..5].to_owned();
        assert_eq!((0..60).map(version).collect::<BTreeSet<_>>().len(), 2);
    }
    on_every_node(bed, "the error page is served compressed", |host| {
        let url = "http://shop.test/missing";
        let page = curl(host, &["-i", "--compressed", "-HAccept: text/html", url]);
        page.contains("Content-Encoding: ") && page.ends_with(&"<p>Lost".repeat(200))
    });
}

fn passwords(bed: &Bed, project: &Project) {
    let admits = |host: &Host, user: &str| {
        let variables = curl(host, &["-u", user, "http://shop.test/cgi-bin/env"]);
        variables.contains("HTTP_X_FORWARDED_USER=ada")
    };
    on_every_node(bed, "the password works", |host| admits(host, "ada:one"));
    for host in bed.hosts() {
        assert_eq!(get(host, "shop.test", "/cgi-bin/env").status, 401);
        assert_eq!(get(host, "shop.test", "//cgi-bin/env").status, 400);
    }
    set_users(bed.host(2), project, "ada:two\n");
    on_every_node(bed, "the new one works", |host| admits(host, "ada:two"));
    assert!(!bed.hosts().iter().any(|host| admits(host, "ada:one")));
}

fn sessions_and_limits(bed: &Bed) {
    let first = get(bed.host(1), "shop.test", "/");
    let cookie = first.header("set-cookie").unwrap().split(';').next();
    let again = Request::get("shop.test", "/").header("Cookie", cookie.unwrap());
    for host in bed.hosts() {
        assert!((0..10).all(|_| send(host, &again).body == first.body));
    }

    // Use up the limit on the first node. Each attempt has its own address, since asking another
    // node too early uses up the limit there too.
    let is_shared = |attempt: u8| {
        let source = format!("127.0.1.{attempt}");
        let page = |node| curl(bed.host(node), &["--interface", &source, "limited.test"]);
        assert!((0..6).all(|_| page(1).starts_with("web 1")));
        thread::sleep(SHARE_INTERVAL * 3 * attempt.into());
        (1..=3).all(|node| page(node) == "too many requests\n")
    };
    assert!((1..10).any(is_shared));
}

fn maintenance(bed: &Bed) {
    let run = |words: &[&str]| bed.host(1).jaco_text(words).unwrap();
    run(&["maintenance", "on", "shop", "--message", "Back soon"]);
    on_every_node(bed, "maintenance begins", |host| {
        get(host, "shop.test", "/").text() == "Back soon\n"
    });
    assert!(run(&["status", "shop"]).contains("maintenance"));
    run(&["maintenance", "on", "shop", "--hold", "5m"]);
    on_every_node(bed, "requests are held", |host| {
        curl(host, &["--max-time", "0.3", "shop.test"]).is_empty()
    });
    thread::scope(|scope| {
        let held = bed.hosts().iter();
        let held = held.map(|host| scope.spawn(move || curl(host, &["shop.test"])));
        let held: Vec<_> = held.collect();
        run(&["maintenance", "off", "shop"]);
        for request in held {
            assert!(request.join().unwrap().starts_with("web 1"));
        }
    });
}
