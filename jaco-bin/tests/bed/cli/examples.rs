//! The examples run unchanged, together on one host.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::ensure;
use jaco_core::manifest::without_folder;
use jaco_testkit::bed::{Bed, Host, SOON, poll_ok};

use crate::support::bed;

fn examples() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples")
}

/// Fetches a page through the ingress until it contains `text`.
fn shows(host: &Host, domain: &str, path: &str, text: &str) {
    let address = format!("{}:80", host.address());
    poll_ok(SOON, "the page is served", || {
        let response = host.http_get(domain, &address, path)?;
        let body = response.text();
        ensure!(
            response.status == 200 && body.contains(text),
            "{domain}{path}: {} {body}",
            response.status
        );
        Ok(())
    })
    .unwrap();
}

/// Runs a shell command in a container of one of the shop's services.
fn inside(host: &Host, service: &str, line: &str) -> anyhow::Result<String> {
    let filter = format!("label=jaco.service={service}");
    let shop = "label=jaco.deployment=shop";
    let ids = host.docker_text(&["ps", "--quiet", "--filter", shop, "--filter", &filter])?;
    let id = ids.lines().next().unwrap_or_default();
    host.docker_text(&["exec", id, "sh", "-c", line])
}

/// Returns the first address of a name, as resolved by a service.
fn found(host: &Host, service: &str, name: &str) -> Option<String> {
    // `nslookup` fails for an unknown name, which is a valid result here.
    let text = inside(host, service, &format!("nslookup -type=a {name} || true")).unwrap();
    // The line with the server's own address has a tab instead of a space.
    let first = text.lines().find_map(|line| line.strip_prefix("Address: "));
    first.map(|address| address.trim().to_owned())
}

/// Sends a request from one service to another, by name, and returns the response.
fn asked(host: &Host, service: &str, name: &str, port: u16, line: &str) -> String {
    let address = found(host, service, name).unwrap();
    let line = format!("printf '{line}\\r\\n\\r\\n' | nc {address} {port}");
    poll_ok(SOON, "it answers", || inside(host, service, &line)).unwrap()
}

/// Builds the image of the examples and loads it into every engine.
fn make_image(bed: &Bed) {
    let first = bed.host(1);
    let mut image = Command::new("sh");
    image.arg(examples().join("image.sh")).arg("docker");
    let made = first.run(&mut image).unwrap();
    assert!(made.status.success(), "{made:?}");
    let file = tempfile::NamedTempFile::new().unwrap();
    let file = file.path().to_str().unwrap();
    first
        .docker_text(&["save", "--output", file, "jaco-hello:1"])
        .unwrap();
    for host in &bed.hosts()[1..] {
        host.docker_text(&["load", "--input", file]).unwrap();
    }
}

/// Follows a user's steps: the compose file, the files next to it, and `jaco init`.
#[test]
fn relative_binds_need_only_jaco_init() {
    let bed = bed("binds", 2);
    bed.form_cluster().unwrap();
    let host = bed.host(1);
    make_image(&bed);
    let folder = tempfile::tempdir().unwrap();
    let project = folder.path().join("wordpress-like");
    std::fs::create_dir(&project).unwrap();
    let example = examples().join("wordpress-like");
    for name in ["compose.yaml", "settings"] {
        std::fs::copy(example.join(name), project.join(name)).unwrap();
    }
    let jaco = |arguments: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_jaco"));
        let done = host
            .run(command.args(arguments).current_dir(&project))
            .unwrap();
        assert!(done.status.success(), "{arguments:?}: {done:?}");
        String::from_utf8(done.stderr).unwrap()
    };
    let change = |name: &str, from: &str, to: &str| {
        let text = std::fs::read_to_string(project.join(name)).unwrap();
        assert!(text.contains(from), "{text}");
        std::fs::write(project.join(name), text.replace(from, to)).unwrap();
    };
    let starts = || {
        poll_ok(SOON, "the database answers", || {
            let response = host.http_get("db", "127.0.0.1:5432", "/starts")?;
            ensure!(response.status == 200, "{}", response.status);
            Ok(response.text().lines().count())
        })
        .unwrap()
    };

    jaco(&["init", "--domain", "blog.localhost"]);
    let written = |folder: &Path| std::fs::read_to_string(folder.join("jaco.yaml")).unwrap();
    assert_eq!(without_folder(&written(&project)), written(&example));
    jaco(&["apply", "jaco.yaml", "--wait"]);
    shows(host, "blog.localhost", "/", "a blog of our own");
    assert_eq!(starts(), 1);

    // Changed settings replace only the web container.
    change("settings", "a blog", "a better blog");
    jaco(&["apply", "jaco.yaml", "--wait"]);
    shows(host, "blog.localhost", "/", "a better blog of our own");
    assert_eq!(starts(), 1);

    // A replaced database keeps its data, also after its node was drained.
    change("compose.yaml", "- date >>", "- sleep 0; date >>");
    jaco(&["apply", "jaco.yaml", "--wait"]);
    assert_eq!(starts(), 2);
    for node in bed.hosts() {
        // The drain of the node with the database fails.
        let _ = host.jaco_text(&["node", "drain", &node.name()]);
        jaco(&["node", "undrain", &node.name()]);
    }
    jaco(&["restart", "wordpress-like/db"]);
    poll_ok(SOON, "it runs again, with its data", || {
        ensure!(starts() == 3);
        Ok(())
    })
    .unwrap();

    // A backup restores the data after the volume is removed.
    let scaled = |to: usize| {
        jaco(&["scale", &format!("wordpress-like/db={to}")]);
        poll_ok(SOON, "it is scaled", || {
            let status = host.jaco_json(&["status", "wordpress-like/db"])?;
            let replicas = status["replicas"].as_array().map_or(0, Vec::len);
            ensure!(replicas == to, "{status}");
            Ok(())
        })
        .unwrap();
    };
    jaco(&["backup", "export", "wordpress-like/db", "db.tar.gz"]);
    let refused = host
        .jaco(&["volume", "remove", "wordpress-like/db"])
        .unwrap();
    let refused = String::from_utf8(refused.stderr).unwrap();
    assert!(
        refused.contains("in use by wordpress-like-db-"),
        "{refused}"
    );
    scaled(0);
    jaco(&["volume", "remove", "wordpress-like/db"]);
    let whole = std::fs::read(project.join("db.tar.gz")).unwrap();
    std::fs::write(project.join("cut.tar.gz"), &whole[..whole.len() / 2]).unwrap();
    let cut = project.join("cut.tar.gz");
    let restore = [
        "volume",
        "import",
        "wordpress-like/db",
        cut.to_str().unwrap(),
    ];
    let refused = host.jaco(&restore).unwrap();
    assert!(
        !refused.status.success(),
        "a truncated archive was accepted"
    );
    let volumes = host
        .jaco_json(&["volume", "list", "wordpress-like"])
        .unwrap();
    assert_eq!(volumes["volumes"].as_array().unwrap().len(), 0, "{volumes}");
    jaco(&["volume", "import", "wordpress-like/db", "db.tar.gz"]);
    scaled(1);
    poll_ok(SOON, "it runs again, with its data", || {
        ensure!(starts() == 4);
        Ok(())
    })
    .unwrap();

    // Text files that appear at the bind's path must not hide the volume's data.
    std::fs::create_dir(project.join("db")).unwrap();
    std::fs::write(project.join("db/notes"), "text").unwrap();
    let refused = host
        .jaco(&["apply", project.join("jaco.yaml").to_str().unwrap()])
        .unwrap();
    let refused = String::from_utf8(refused.stderr).unwrap();
    assert!(refused.contains("`binds: {./db: data}`"), "{refused}");
}

#[test]
fn examples_run_on_one_host() {
    let bed = bed("examples", 1);
    bed.form_cluster().unwrap();
    let host = bed.host(1);
    make_image(&bed);
    for example in ["hello", "shop"] {
        let path = examples().join(example).join("jaco.yaml");
        let applied = host.jaco_json(&["apply", &path.display().to_string(), "--wait"]);
        assert_eq!(applied.unwrap()["converged"], true, "{example}");
    }
    shows(host, "hello.localhost", "/", "hello from");
    shows(host, "shop.localhost", "/", "welcome to the shop");
    shows(host, "shop.localhost", "/api/orders", "UTC");

    let orders = asked(host, "web", "api", 9090, "GET /api/orders HTTP/1.0");
    assert!(orders.contains("UTC"), "{orders}");
    assert_eq!(asked(host, "api", "cache", 6379, ""), "fresh");
    // `web` is not on the network of the cache.
    assert_eq!(found(host, "web", "cache"), None);
}
