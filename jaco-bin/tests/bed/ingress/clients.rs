//! rclone's WebDAV client and Chromium behind oauth2-proxy, with compression, error pages and
//! sticky sessions. Run it with `make check NAME=clients`.

use std::process::Command;

use jaco_testkit::bed::{Host, SOON, poll_until};
use jaco_testkit::certificates::{EC, self_signed};
use jaco_testkit::project::Project;

use crate::support::browser::Browser;
use crate::support::{apply, bed};

/// Both programs need the dynamic loader, which the image lacks, but no library.
const LOADER: &str = "/lib64/ld-linux-x86-64.so.2";

const COMPOSE: &str = "\
services:
  files:
    image: IMAGE
    command: /programs/rclone serve webdav /tmp --addr :80
    volumes: ['PROGRAMS:/programs:ro', &loader 'LOADER:LOADER:ro']
  login:
    image: IMAGE
    command: >-
      /programs/oauth2-proxy --http-address=:4180 --upstream=static://202 --reverse-proxy
      --set-xauthrequest --htpasswd-file=/users --provider=github --client-id=a --client-secret=a
      --email-domain=* --cookie-secret=0123456789abcdef
    volumes: ['PROGRAMS:/programs:ro', *loader, './users:/users:ro']
";

/// rclone has no option to map a domain to an address, so it uses the node's address.
const JACO: &str = "\
deployment: files
routes:
  - &files
    domain: files.test
    service: files
    port: 80
    forward_auth: {url: 'http://login:4180/', headers: [X-Auth-Request-User, Authorization]}
    error_pages: {4xx: ./error.html}
    sticky: true
  - {<<: *files, domain: ADDRESS, tls: off}
  - {domain: files.test, path: /oauth2, service: login, port: 4180}
";

fn run(host: &Host, project: &Project, line: &str) -> String {
    let mut shell = Command::new("sh");
    let output = host
        .run(shell.args(["-c", line]).current_dir(project.dir()))
        .unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
#[ignore = "needs rclone and oauth2-proxy; run `make check NAME=clients`"]
fn webdav_and_a_browser_work_behind_a_login() {
    let programs = std::env::var("JACO_CLIENTS").expect("JACO_CLIENTS has rclone and oauth2-proxy");
    let bed = bed("clients", 1);
    bed.form_cluster().unwrap();
    let (host, project) = (bed.host(1), Project::new("clients").unwrap());
    let (address, text) = (
        host.address().to_string(),
        "a line of text\n".repeat(20_000),
    );
    let compose = COMPOSE
        .replace("IMAGE", &bed.image("sleep:1"))
        .replace("LOADER", LOADER)
        .replace("PROGRAMS", &programs);
    for (name, text) in [
        ("compose.yaml", compose.as_str()),
        ("jaco.yaml", &JACO.replace("ADDRESS", &address)),
        ("users", "ada:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=\n"),
        ("error.html", "<p>Sorry"),
        ("notes.txt", &text),
    ] {
        project.write(name, text).unwrap();
    }
    self_signed(project.dir(), "files", EC, &["files.test"]).unwrap();
    run(host, &project, "jaco cert import files.pem files.key");
    apply(host, &project);

    let curl = format!("curl -s --noproxy '*' -u ada:secret http://{address}");
    let status = format!("{curl}/ -o /dev/null -w '%{{http_code}}'");
    poll_until(SOON, "both services listen", || {
        run(host, &project, &status) == "200"
    })
    .unwrap();

    let rclone = format!(
        "{programs}/rclone --config /dev/null --webdav-url http://{address}/ --webdav-user ada \
         --webdav-pass \"$({programs}/rclone obscure secret)\""
    );
    run(host, &project, &format!("{rclone} copy notes.txt :webdav:"));
    run(
        host,
        &project,
        &format!("{rclone} moveto :webdav:notes.txt :webdav:moved.txt"),
    );
    assert!(run(host, &project, &format!("{rclone} cat :webdav:moved.txt")) == text);

    // Sync clients compare the tag of a download with that in a listing.
    let head = run(
        host,
        &project,
        &format!("{curl}/moved.txt --compressed -o /dev/null -D -"),
    );
    assert!(head.contains("Content-Encoding: "), "{head}");
    let tag = head
        .lines()
        .find_map(|line| line.strip_prefix("Etag: "))
        .unwrap();
    let listing = run(
        host,
        &project,
        &format!("{curl}/ --compressed -X PROPFIND -H 'Depth: 1'"),
    );
    assert!(
        listing.contains(&format!("getetag>{tag}<")),
        "{tag} in {listing}"
    );

    let mut browser = Browser::start(&bed);
    let form = browser.visit("https://files.test/moved.txt");
    assert_eq!(form.statuses, [403]);
    browser.evaluate("username.value = 'ada'; password.value = 'secret'");
    let page = browser.click("form[method=POST] button");
    assert_eq!(page.url, "https://files.test/moved.txt");
    assert_eq!(page.response["headers"]["content-encoding"], "zstd");
    assert!(page.text.trim() == text.trim());
    assert_eq!(browser.visit("https://files.test/missing").text, "Sorry");
}
