//! Compares Traefik with the routes that `jaco init` writes from its labels. Both forward to the
//! same containers, over plain HTTP. Run it with `make check NAME=traefik`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::process::{Child, Command};

use anyhow::ensure;
use jaco_testkit::bed::http::{Request, Response};
use jaco_testkit::bed::{Host, SOON, poll_ok, poll_until};
use jaco_testkit::project::Project;
use jaco_testkit::traefik_setups::{self, TraefikSetup};
use serde_json::{Value, json};

use crate::support::{apply, bed};

const TRAEFIK_PORT: u16 = 8000;
/// Marks a request that is sent from the loopback address, which `office` admits.
const LOCAL: &str = "X-Test-Client: loopback";
const ANN: &str = "Authorization: Basic YW5uOnNlY3JldA==";

/// The method, the URL without a scheme, a header, and the status that Traefik must return.
const REQUESTS: [(&str, &str, &str, u16); 40] = [
    ("GET", "shop.test/", "", 200),
    ("GET", "SHOP.test/a%20b?q=1&r=%2F", "", 200),
    ("GET", "shop.test/missing", "", 404),
    ("GET", "shop.test/", "X-Debug: 1", 200),
    ("GET", "shop.test/", "X-Team: forged", 200),
    ("GET", "shop.test/", "X-Forwarded-For: 203.0.113.7", 200),
    ("GET", "shop.test/large", "Accept-Encoding: gzip", 200),
    ("GET", "shop.test/large", "Accept-Encoding: br", 200),
    ("GET", "shop.test/large", "", 200),
    ("POST", "shop.test/cart", "X-Test-Body: 2000", 200),
    ("GET", "www.shop.test/", "", 301),
    ("GET", "www.shop.test/a/b?c=d", "", 301),
    ("POST", "www.shop.test/cart", "", 308),
    ("GET", "old.test/", "", 302),
    ("GET", "old.test/2019/post?page=2", "", 302),
    ("PUT", "old.test/file", "", 307),
    ("GET", "shop.test/api/", "", 200),
    ("GET", "shop.test/api/orders?id=7", "", 200),
    ("GET", "shop.test/apiary", "", 200),
    ("POST", "shop.test/api/orders", "X-Test-Body: 1000", 200),
    ("POST", "shop.test/api/orders", "X-Test-Body: 1001", 413),
    ("GET", "shop.test/admin/", "", 401),
    ("GET", "shop.test/admin/users", ANN, 200),
    (
        "GET",
        "shop.test/admin/",
        "Authorization: Basic Ym9iOmJ1aWxkZXI=",
        200,
    ),
    (
        "GET",
        "shop.test/admin/",
        "Authorization: Basic YW5uOndyb25n",
        401,
    ),
    (
        "GET",
        "shop.test/admin/",
        "Authorization: Bearer token",
        401,
    ),
    ("GET", "office.test/", LOCAL, 200),
    ("GET", "office.test/", "", 403),
    ("GET", "office.test/", "X-Forwarded-For: 203.0.113.7", 403),
    ("GET", "wiki.test/page", "", 302),
    ("GET", "wiki.test/page", "Remote-User: forged", 302),
    ("GET", "wiki.test/page", "Cookie: session=good", 200),
    ("POST", "wiki.test/page", "Cookie: session=good", 200),
    ("GET", "wiki.test/page", "Cookie: session=banned", 403),
    ("GET", "search.test/?q=1", "", 200),
    ("GET", "search.test/?q=2", "", 200),
    ("GET", "search.test/?q=3", "", 429),
    ("GET", "acme.tenants.test/", "", 200),
    ("GET", "a.b.tenants.test/", "", 404),
    ("GET", "unknown.test/", "", 404),
];

const RESPONSE_HEADERS: [&str; 10] = [
    "content-encoding",
    "content-security-policy",
    "location",
    "referrer-policy",
    "retry-after",
    "strict-transport-security",
    "www-authenticate",
    "x-content-type-options",
    "x-frame-options",
    "x-powered-by",
];
const BACKEND_HEADERS: [&str; 12] = [
    "authorization",
    "cookie",
    "host",
    "remote-user",
    "x-debug",
    "x-forwarded-for",
    "x-forwarded-host",
    "x-forwarded-prefix",
    "x-forwarded-proto",
    "x-real-ip",
    "x-team",
    "x-test-body",
];

/// The observations that are known to differ, each with the beginning of the URLs where it does.
const KNOWN_DIFFERENCES: [(&str, &str); 4] = [
    // The ingress adds `charset="UTF-8"` (RFC 7617).
    ("www-authenticate", "shop.test/admin/"),
    // Traefik passes a forged header on to `sso`.
    ("backend remote-user", "wiki.test/"),
    // Traefik's own page for 404 has this header.
    ("x-content-type-options", "a.b.tenants.test/"),
    ("x-content-type-options", "unknown.test/"),
];

/// A Traefik process, which is killed when dropped.
struct Traefik(Child);

impl Traefik {
    /// Starts Traefik on `host`, where it reads the labels from the engine.
    fn start(host: &Host, project: &Project, flags: &[String]) -> Self {
        let program = std::env::var("JACO_TRAEFIK").expect("JACO_TRAEFIK is the path of traefik");
        // Traefik is not in a container, so it resolves `sso` through a private /etc/hosts.
        let script = r#"mount --bind hosts /etc/hosts && exec "$0" "$@""#;
        let socket = host.engine().socket();
        let mut command = Command::new("unshare");
        command.current_dir(project.dir()).env_clear();
        command.envs(host.environment());
        command
            .args(["--mount", "sh", "-c", script, &program])
            .args([
                "--global.checkNewVersion=false",
                "--global.sendAnonymousUsage=false",
                &format!("--providers.docker.endpoint=unix://{}", socket.display()),
            ])
            .args(flags);
        Self(host.enter(|| command.spawn()).unwrap().unwrap())
    }
}

impl Drop for Traefik {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs `jaco init` and the commands that it prints, and applies the result. Returns the withheld
/// routes.
fn deploy(host: &Host, project: &Project) -> Value {
    let run = |line: &str| {
        let mut command = Command::new("sh");
        let output = host.run(command.args(["-c", line]).current_dir(project.dir()));
        let output = output.unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        output.stdout
    };
    let answer: Value = serde_json::from_slice(&run("jaco init -o json")).unwrap();
    let written = fs::read_to_string(project.path("jaco.yaml")).unwrap();
    println!("{written}");
    for secret in answer["secrets"].as_array().unwrap() {
        run(secret["command"].as_str().unwrap());
    }
    let without_tls = format!("{written}acme: off\n");
    project.write("jaco.yaml", &without_tls).unwrap();
    apply(host, project);
    answer["withheld_routes"].clone()
}

fn send(host: &Host, port: u16, method: &str, url: &str, header: &str) -> Response {
    let (domain, path) = url.split_at(url.find('/').unwrap());
    let mut request = Request::get(domain, path);
    method.clone_into(&mut request.method);
    if let Some((name, value)) = header.split_once(": ") {
        request = request.header(name, value);
    }
    if let Some(length) = header.strip_prefix("X-Test-Body: ") {
        request.body = vec![b'x'; length.parse().unwrap()];
    }
    let address = match header {
        LOCAL => format!("127.0.0.1:{port}"),
        _ => format!("{}:{port}", host.address()),
    };
    host.http(&address, &request).unwrap()
}

/// Returns what a client and the backend observed. The keys are `status`, the names of response
/// headers, `backend request` for the request line, and `backend <header>`.
fn observe(response: &Response) -> BTreeMap<String, String> {
    let mut seen = BTreeMap::from([("status".to_owned(), response.status.to_string())]);
    for name in RESPONSE_HEADERS {
        seen.extend(response.header(name).map(|it| (name.into(), it.into())));
    }
    let text = response.text();
    let mut head = text.lines().take_while(|line| !line.is_empty());
    // The body of a rejection by `sso` is the request that `sso` received.
    if let Some(line) = head.next().filter(|line| line.ends_with(" HTTP/1.1")) {
        seen.insert("backend request".to_owned(), line.to_owned());
        for (name, value) in head.filter_map(|line| line.split_once(": ")) {
            let name = name.to_ascii_lowercase();
            if BACKEND_HEADERS.contains(&name.as_str()) {
                seen.insert(format!("backend {name}"), value.to_owned());
            }
        }
    }
    seen
}

#[test]
#[ignore = "needs Traefik; run `make check NAME=traefik`"]
fn converted_routes_answer_like_traefik() {
    let bed = bed("traefik", 1);
    bed.form_cluster().unwrap();
    let host = bed.host(1);
    let project = Project::new("traefik").unwrap();
    for (name, text) in [
        ("compose.yaml", include_str!("../../traefik/compose.yaml")),
        ("serve.sh", include_str!("../../traefik/serve.sh")),
        (".env", &format!("IMAGE={}\n", bed.image("sleep:1"))),
    ] {
        project.write(name, text).unwrap();
    }
    assert_eq!(deploy(host, &project), json!([]));

    let filter = "label=jaco.service=sso";
    let id = host.docker_text(&["ps", "-q", "--filter", filter]).unwrap();
    let format = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}";
    let address = host.docker_text(&["inspect", "--format", format, id.trim()]);
    project
        .write("hosts", &format!("{} sso\n", address.unwrap().trim()))
        .unwrap();
    let flags = [
        "--providers.docker.exposedByDefault=false".to_owned(),
        format!("--entryPoints.web.address=:{TRAEFIK_PORT}"),
    ];
    let _traefik = Traefik::start(host, &project, &flags);

    for port in [TRAEFIK_PORT, 80] {
        poll_ok(SOON, "both services answer through the proxy", || {
            let request = Request::get("wiki.test", "/").header("Cookie", "session=good");
            let status = host.http(&format!("127.0.0.1:{port}"), &request)?.status;
            ensure!(status == 200, "port {port}: {status}");
            Ok(())
        })
        .unwrap();
    }

    let mut unexpected = Vec::new();
    for (method, url, header, status) in REQUESTS {
        let [theirs, ours] =
            [TRAEFIK_PORT, 80].map(|port| observe(&send(host, port, method, url, header)));
        assert_eq!(theirs["status"], status.to_string(), "{url} {header}");
        let names: BTreeSet<_> = theirs.keys().chain(ours.keys()).collect();
        for name in names {
            let (theirs, ours) = (theirs.get(name), ours.get(name));
            if theirs != ours {
                println!("{method} {url} [{header}] {name}: Traefik {theirs:?}, JACO {ours:?}");
                let is_known = |it: &(&str, &str)| it.0 == name && url.starts_with(it.1);
                if !KNOWN_DIFFERENCES.iter().any(is_known) {
                    unexpected.push(format!("{url} {name}"));
                }
            }
        }
    }
    assert!(unexpected.is_empty(), "{unexpected:#?}");
}

/// Returns Traefik's flags, with its ports moved to those next to JACO's, on the addresses at which
/// the compose file publishes them.
fn published_flags(setup: &TraefikSetup) -> Vec<String> {
    let moved = |flag: &&str| {
        let Some((key, port)) = flag.split_once(".address=:") else {
            return (*flag).to_owned();
        };
        let is_public = setup.ports.contains(&&*format!("{port}:{port}"));
        let address = if is_public { "" } else { "127.0.0.1" };
        format!("{key}.address={address}:8{port:0>3}")
    };

    let logging = ["--log.level=DEBUG", "--log.filePath=traefik.log"];
    setup.flags.iter().chain(&logging).map(moved).collect()
}

/// Returns true if a request to the host's own address reaches the application. The other container
/// answers with a redirect.
fn reaches_app(host: &Host, scheme: &str, port: u16, url: &str) -> bool {
    let target = format!("::{}:{port}", host.address());
    let mut curl = Command::new("curl");
    curl.args(["-ks", "-m", "5", "--noproxy", "*", "--connect-to", &target]);
    curl.args(["-o", "/dev/null", "-w", "%{http_code}"]);

    let output = host.run(curl.arg(format!("{scheme}://{url}"))).unwrap();
    output.stdout == b"200"
}

#[test]
#[ignore = "needs Traefik; run `make check NAME=traefik`"]
fn no_setup_serves_what_traefik_refuses() {
    let bed = bed("setups", 1);
    bed.form_cluster().unwrap();
    let (host, project) = (bed.host(1), Project::new("setups").unwrap());
    project
        .write("serve.sh", include_str!("../../traefik/serve.sh"))
        .unwrap();
    project.write("hosts", "").unwrap();
    let container = |role: &str| {
        json!({
            // Traefik takes the port from the image.
            "image": bed.image("web:1"),
            "entrypoint": format!("nc -ll -p 80 -e sh /serve.sh {role}"),
            "volumes": ["./serve.sh:/serve.sh:ro"],
            "init": true,
        })
    };

    for setup in traefik_setups::all() {
        println!("== {}", setup.name);
        for file in ["jaco.yaml", "traefik.log"] {
            let _ = fs::remove_file(project.path(file));
        }
        project
            .write(
                "compose.yaml",
                &setup.compose(container("app"), container("sso")),
            )
            .unwrap();
        deploy(host, &project);

        let _traefik = Traefik::start(host, &project, &published_flags(&setup));
        poll_ok(SOON, "Traefik has read the labels", || {
            let log = fs::read_to_string(project.path("traefik.log"))?;
            let read = log
                .split_once("providerName=docker")
                .map(|(_, later)| later);
            ensure!(
                read.is_some_and(|later| later.contains("Configuration received")),
                "{log}"
            );
            Ok(())
        })
        .unwrap();
        // Traefik applies a configuration at most two seconds after the previous one.
        std::thread::sleep(std::time::Duration::from_millis(2_500));

        let through_jaco = |url: &str| reaches_app(host, "http", 80, url);
        let through_traefik = |url: &str| {
            reaches_app(host, "http", 8080, url) || reaches_app(host, "https", 8443, url)
        };
        for url in &setup.served {
            poll_until(SOON, url, || through_traefik(url) && through_jaco(url)).unwrap();
        }
        for url in &setup.refused {
            assert!(
                !through_traefik(url),
                "{}: Traefik serves {url}",
                setup.name
            );
            assert!(!through_jaco(url), "{}: JACO serves {url}", setup.name);
        }
    }
}
