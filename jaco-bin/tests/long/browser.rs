//! Route rules and the console in Chromium, on three nodes. The routes use HTTPS, because browsers
//! do not accept zstd or Brotli without it.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use anyhow::ensure;
use base64::prelude::{BASE64_STANDARD, Engine};
use jaco_testkit::bed::{Bed, Host, SOON, poll_ok};
use jaco_testkit::certificates::{EC, self_signed};
use jaco_testkit::project::Project;
use serde_json::json;

use crate::support::browser::{Browser, node_port};
use crate::support::console::Console;
use crate::support::{apply, bed};

const JACO: &str = "\
deployment: shop
routes:
  - {domain: shop.test, service: web, port: 80, aliases: [www], sticky: true}
  - {domain: admin.shop.test, service: web, port: 80, security_headers: true,
     basic_auth: {secret: users, realm: Staff}}
  - {domain: wiki.shop.test, service: web, port: 80, forward_auth: 'http://sso:80/cgi-bin/verify'}
  - {domain: login.shop.test, service: sso, port: 80}
";

#[test]
fn route_rules_work_in_a_browser() {
    let bed = bed("browser", 3);
    bed.form_cluster().unwrap();
    let project = Project::new("browser").unwrap();
    deploy(&bed, &project);
    let mut browser = Browser::start(&bed);

    alias_redirects(&mut browser);
    for host in bed.hosts() {
        password_is_asked_once(&mut browser, host);
        pages_are_decoded(&mut browser, host);
    }
    login_holds_on_every_node(&mut browser, &bed);
    session_keeps_its_replica(&mut browser, &bed);
    console_shows_the_rules(&mut browser, bed.host(1));
}

#[test]
#[ignore = "writes a picture of the manual; run `make screenshot`"]
fn console_screenshot() {
    let bed = bed("screenshot", 3);
    bed.form_cluster().unwrap();
    let project = Project::new("screenshot").unwrap();
    deploy(&bed, &project);

    let mut browser = Browser::start(&bed);
    let size = json!({"width": 1200, "height": 820, "deviceScaleFactor": 1, "mobile": false});
    browser.call("Emulation.setDeviceMetricsOverride", size);

    let console = Console::open(bed.host(1), &[]);
    let page = format!("{}{}#/deployment/shop", console.address, console.path);
    // The plots need a few minutes of traffic.
    for second in 0..240 {
        for _ in 0..=(second / 40 % 4) {
            browser.visit("https://shop.test/");
        }
        std::thread::sleep(Duration::from_secs(1));
    }

    browser.visit(&format!("http://{page}"));
    poll_ok(SOON, "the console shows the services and plots", || {
        let text = browser.evaluate("document.body.innerText").to_string();
        ensure!(
            ["3 of 3 ready", "Traffic", "current"]
                .iter()
                .all(|part| text.contains(part)),
            "{text}"
        );
        Ok(())
    })
    .unwrap();

    let picture = browser.call("Page.captureScreenshot", json!({"format": "png"}));
    let bytes = BASE64_STANDARD.decode(picture["data"].as_str().unwrap());
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/images/console.png");
    std::fs::write(path, bytes.unwrap()).unwrap();
}

/// Deploys the site, and waits until every node reaches all replicas and has the passwords.
fn deploy(bed: &Bed, project: &Project) {
    let (first, image) = (bed.host(1), bed.image("web:1"));
    let site =
        format!("image: '{image}', command: sh /site.sh, volumes: ['./site.sh:/site.sh:ro']");
    let compose =
        format!("services:\n  web: {{{site}, deploy: {{replicas: 3}}}}\n  sso: {{{site}}}\n");
    for (name, text) in [
        ("compose.yaml", compose.as_str()),
        ("jaco.yaml", JACO),
        ("site.sh", include_str!("../browser/site.sh")),
        ("users", "ada:right\n"),
    ] {
        project.write(name, text).unwrap();
    }
    self_signed(project.dir(), "shop", EC, &["shop.test", "*.shop.test"]).unwrap();
    let [chain, key, users] = ["shop.pem", "shop.key", "users"].map(|name| project.path(name));
    first.jaco_text(&["cert", "import", &chain, &key]).unwrap();
    first
        .jaco_text(&["secret", "set", "users", &users])
        .unwrap();
    apply(first, project);
    for host in bed.hosts() {
        let mut replicas = BTreeSet::new();
        poll_ok(SOON, "the routes are served", || {
            curl(host, "https://wiki.shop.test/")?;
            replicas.insert(curl(host, "https://admin.shop.test/")?);
            ensure!(replicas.len() == 3, "{}: {replicas:?}", host.name());
            Ok(())
        })
        .unwrap();
    }
}

fn curl(host: &Host, url: &str) -> anyhow::Result<Vec<u8>> {
    let mut curl = Command::new("curl");
    curl.args(["-fksS", "--noproxy", "*", "--connect-to", "::127.0.0.1:443"]);
    let output = host.run(curl.args(["-u", "ada:right", url]))?;
    ensure!(output.status.success(), "{url}: {output:?}");
    Ok(output.stdout)
}

/// Returns a URL that leads to this node.
fn url(host: &Host, domain: &str, path: &str) -> String {
    format!("https://{domain}:{}{path}", node_port(host))
}

fn alias_redirects(browser: &mut Browser) {
    let page = browser.visit("https://www.shop.test/cgi-bin/env?a=b");
    assert_eq!(page.statuses, [301, 200]);
    assert_eq!(page.url, "https://shop.test/cgi-bin/env?a=b");
    assert!(page.text.contains("QUERY_STRING=a=b"), "{page:?}");
}

/// The browser remembers a password per port, so it asks again for each node.
fn password_is_asked_once(browser: &mut Browser, host: &Host) {
    let url = url(host, "admin.shop.test", "/cgi-bin/env");
    let denied = browser.visit_as(&url, &[("ada", "wrong")]);
    assert_eq!(denied.prompts, ["Staff", "Staff"]);
    assert_eq!(denied.statuses, [401]);
    assert!(!denied.text.contains("HTTP_"), "{denied:?}");

    let admitted = browser.visit_as(&url, &[("ada", "right")]);
    assert_eq!(admitted.prompts, ["Staff"]);
    let later = browser.visit(&url);
    assert!(later.prompts.is_empty(), "{later:?}");
    for page in [admitted, later] {
        assert!(page.text.contains("HTTP_X_FORWARDED_USER=ada"), "{page:?}");
    }
}

fn pages_are_decoded(browser: &mut Browser, host: &Host) {
    // The last case restores the browser's own header.
    for (headers, coding) in [
        (json!({"Accept-Encoding": "gzip"}), "gzip"),
        (json!({"Accept-Encoding": "br"}), "br"),
        (json!({}), "zstd"),
    ] {
        browser.call("Network.setExtraHTTPHeaders", json!({"headers": headers}));
        let page = browser.visit(&url(host, "shop.test", "/long.html"));
        assert_eq!(page.response["headers"]["content-encoding"], coding);
        let numbers = (1..=5_000).map(|number| number.to_string());
        assert!(page.text.lines().eq(numbers), "{page:?}");
    }
}

fn login_holds_on_every_node(browser: &mut Browser, bed: &Bed) {
    let wanted = url(bed.host(2), "wiki.shop.test", "/cgi-bin/env?page=1");
    let form = browser.visit(&wanted);
    assert_eq!(form.statuses, [302, 200]);
    assert!(form.url.starts_with("https://login.shop.test/"), "{form:?}");

    let returned = browser.click("button");
    assert_eq!(returned.statuses, [303, 200]);
    assert_eq!(returned.url, wanted);
    for host in bed.hosts() {
        let page = browser.visit(&url(host, "wiki.shop.test", "/cgi-bin/env"));
        assert_eq!(page.statuses, [200]);
        assert!(page.text.contains("HTTP_REMOTE_USER=ada"), "{page:?}");
    }
    browser.call("Network.clearBrowserCookies", json!({}));
    assert_eq!(browser.visit(&wanted).url, form.url);
}

fn session_keeps_its_replica(browser: &mut Browser, bed: &Bed) {
    let mut replicas = |keeps_cookies: bool| {
        let visit = |host: &Host| {
            if !keeps_cookies {
                browser.call("Network.clearBrowserCookies", json!({}));
            }
            let page = browser.visit(&url(host, "shop.test", "/cgi-bin/hostname"));
            assert_eq!(page.statuses, [200]);
            assert_eq!(page.response["remoteIPAddress"], host.address().to_string());
            page.text
        };
        let hosts = bed.hosts().iter().cycle().take(18);
        hosts.map(visit).collect::<BTreeSet<_>>()
    };
    assert_eq!(replicas(true).len(), 1);
    assert!(replicas(false).len() > 1);
}

fn console_shows_the_rules(browser: &mut Browser, host: &Host) {
    let console = Console::open(host, &[]);
    browser.visit(&format!(
        "http://{}{}#/routes",
        console.address, console.path
    ));
    let rules_by_route = "Object.fromEntries(
        [...document.querySelectorAll('table[aria-label=Routes] tbody tr')].map((row) =>
            ['Route', 'Rules'].map((it) => row.querySelector(`[data-label=${it}]`).innerText)))";
    poll_ok(SOON, "the console shows the rules", || {
        let shown = browser.evaluate(rules_by_route);
        for (route, rules) in [
            ("shop.test", "sticky"),
            ("admin.shop.test", "basic_auth users; security_headers"),
            ("wiki.shop.test", "forward_auth sso"),
            ("login.shop.test", ""),
        ] {
            ensure!(shown[route] == rules, "{shown}");
        }
        Ok(())
    })
    .unwrap();
}
