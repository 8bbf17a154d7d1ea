//! Certificates from a real ACME server, on a test cluster.

use std::io::Write;
use std::net::Ipv4Addr;
use std::process::{Command, Stdio};
use std::time::Duration;

use jaco_testkit::bed::{Bed, Host, poll_until};
use jaco_testkit::certificates::{EC, RSA, self_signed};
use jaco_testkit::project::Project;
use serde_json::{Value, json};

use crate::support;
use crate::support::network::events;
use crate::support::{apply, balancer, bed, leader, voters};

const SOON: Duration = Duration::from_secs(60);

/// Starts three hosts that order certificates from the test CA.
fn cluster(name: &str, settings: &[(&str, &str)]) -> Bed {
    form(bed(name, 3), settings, &json!([]))
}

/// Starts the CA and forms a cluster whose daemons have `zones` as `acme_dns`.
fn form(bed: Bed, settings: &[(&str, &str)], zones: &Value) -> Bed {
    let acme = bed.acme();
    acme.start(settings).unwrap();
    for host in bed.hosts() {
        host.write_config(&[
            ("acme_ca", json!(acme.directory_url())),
            ("acme_ca_root", json!(acme.root_file())),
            ("acme_dns", zones.clone()),
            ("acme_email", json!("ops@example.com")),
            ("dns", json!({"forwarders": [acme.resolver()]})),
        ])
        .unwrap();
    }
    bed.form_cluster().unwrap();
    bed
}

/// Writes a project with one web service behind these domains.
fn write(bed: &Bed, project: &Project, domains: &[String]) {
    let route = |domain: &String| format!("  - {{domain: '{domain}', service: web, port: 80}}\n");
    let routes: String = domains.iter().map(route).collect();
    support::write_web(bed, project, &routes, 1);
}

/// Applies a project, and waits for its replica but not for its certificates.
fn start(host: &Host, project: &Project) {
    host.jaco_text(&["apply", &project.path("jaco.yaml"), "--no-wait"])
        .unwrap();

    poll_until(SOON, "the replica", || {
        support::replicas(host, "web", "running") == 1
    })
    .unwrap();
}

/// Returns a domain's row of `jaco cert list`.
fn row(host: &Host, domain: &str) -> Value {
    let list = host.jaco_json(&["cert", "list"]).unwrap();
    let rows = list["certs"].as_array().unwrap();
    let row = rows.iter().find(|row| row["domain"] == domain);
    row.cloned().unwrap_or_default()
}

fn wait_for(host: &Host, domain: &str, state: &str) -> Value {
    let reached = poll_until(SOON, "the certificate's state", || {
        row(host, domain)["state"] == state
    });
    let row = row(host, domain);
    assert!(reached.is_ok(), "{domain} is not {state}: {row}");
    row
}

/// Runs a program with `input` on stdin and returns its stdout.
fn run(program: &str, arguments: &[&str], input: &[u8]) -> String {
    let mut child = Command::new(program)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(input).unwrap();
    let output = child.wait_with_output().unwrap();
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Returns the serial of the certificate that an address presents for a name, or an empty string.
fn shown(from: &Host, address: Ipv4Addr, name: &str) -> String {
    let at = format!("{address}:443");
    let words = ["s_client", "-connect", &at, "-servername", name];
    let hello = from.enter(|| run("openssl", &words, b"")).unwrap();
    let serial = run("openssl", &["x509", "-noout", "-serial"], hello.as_bytes());
    let serial = serial.trim().trim_start_matches("serial=");
    serial.trim_start_matches('0').to_lowercase()
}

/// Fetches a page over TLS, trusting only the test CA, and returns the HTTP version and the status.
fn fetched(bed: &Bed, from: &Host, address: Ipv4Addr, name: &str) -> String {
    let root = from.directory().join("issuer-root.pem");
    std::fs::write(&root, bed.acme().issuer_root().unwrap()).unwrap();
    fetched_trusting(&root.display().to_string(), from, address, name)
}

fn fetched_trusting(root: &str, from: &Host, address: Ipv4Addr, name: &str) -> String {
    let resolve = format!("{name}:443:{address}");
    let url = format!("https://{name}/");
    let words = [
        "--silent",
        "--noproxy",
        "*",
        "--cacert",
        root,
        "--resolve",
        &resolve,
        "--output",
        "/dev/null",
        "--write-out",
        "%{http_version} %{http_code}",
        &url,
    ];
    from.enter(|| run("curl", &words, b"")).unwrap()
}

fn plain(from: &Host, address: Ipv4Addr, name: &str) -> u16 {
    let response = from.http_get(name, &format!("{address}:80"), "/");
    response.map_or(0, |response| response.status)
}

#[test]
fn regression_certificates_are_issued_and_served_everywhere() {
    // The CA rejects 30 % of all valid nonces.
    let bed = cluster("certs", &[("PEBBLE_WFE_NONCEREJECT", "30")]);
    let addresses: Vec<Ipv4Addr> = bed.hosts().iter().map(Host::address).collect();
    let domains: Vec<String> = (0..20).map(|n| format!("d{n}.test")).collect();
    for (number, domain) in domains.iter().enumerate() {
        let address = addresses[number % addresses.len()];
        bed.acme().set_addresses(domain, &[address]).unwrap();
    }
    let project = Project::new("certs").unwrap();
    write(&bed, &project, &domains);
    let host = bed.host(2);
    apply(host, &project);
    for domain in &domains {
        let row = wait_for(host, domain, "issued");
        assert_eq!(row["environment"], "prod");
        let serial = row["serial"].as_str().unwrap().trim_start_matches('0');
        for &address in &addresses {
            assert_eq!(
                shown(host, address, domain),
                serial,
                "{domain} at {address}"
            );
            assert_eq!(plain(host, address, domain), 308);
        }
    }
    for &address in &addresses {
        assert_eq!(fetched(&bed, host, address, &domains[0]), "2 200");
    }
    let issued = events(host, "certificate_issued");
    assert_eq!(issued.len(), domains.len());

    // Every node serves a renewed certificate from the next handshake on, without a restart.
    let (domain, pids) = (&domains[0], pids(&bed));
    let before = shown(host, addresses[0], domain);
    host.jaco_text(&["cert", "renew", domain]).unwrap();
    poll_until(SOON, "the renewal", || {
        row(host, domain)["last_renewal_at"].is_string()
    })
    .unwrap();
    let row = row(host, domain);
    let serial = row["serial"].as_str().unwrap().trim_start_matches('0');
    assert_ne!(serial, before);
    for &address in &addresses {
        assert_eq!(shown(host, address, domain), serial);
    }
    assert_eq!(pids, self::pids(&bed));

    // Deleting the deployment deletes its certificates.
    host.jaco_text(&["delete", "web"]).unwrap();
    poll_until(SOON, "no certificate is served", || {
        shown(host, addresses[0], domain).is_empty()
    })
    .unwrap();
}

fn pids(bed: &Bed) -> Vec<Option<i32>> {
    bed.hosts().iter().map(|host| host.daemon().pid()).collect()
}

#[test]
fn route_answers_503_while_acme_fails() {
    let bed = cluster("certfail", &[]);
    let (host, address) = (bed.host(1), bed.host(3).address());
    let [lost, unseen, late] = ["lost.test", "unseen.test", "late.test"].map(str::to_owned);
    let project = Project::new("certfail").unwrap();
    // One domain resolves to an address that no node reaches, so only the CA can check it.
    bed.acme()
        .set_addresses(&lost, &[Ipv4Addr::new(10, 99, 0, 200)])
        .unwrap();
    write(&bed, &project, std::slice::from_ref(&lost));
    start(host, &project);
    let first = wait_for(host, &lost, "failed");
    assert_eq!(first["details"]["stage"], "validation", "{first}");
    let reason = first["last_error"].as_str().unwrap();
    assert!(reason.contains("lost.test"), "{reason}");
    // Another is reachable from the nodes, but not from the CA.
    bed.acme().set_addresses(&unseen, &[address]).unwrap();
    let blind = "add table inet blind\n\
                 add chain inet blind out { type filter hook output priority 0; }\n\
                 add rule inet blind out tcp dport 80 reject with tcp reset\n";
    bed.switch().nft(blind).unwrap();
    write(&bed, &project, &[lost.clone(), unseen.clone()]);
    start(host, &project);
    let second = wait_for(host, &unseen, "failed");
    assert_eq!(second["details"]["stage"], "validation", "{second}");
    let reason = second["last_error"].as_str().unwrap();
    assert!(reason.contains("unseen.test"), "{reason}");
    bed.switch().nft("delete table inet blind\n").unwrap();
    // For the last one, the CA is down.
    bed.acme().set_addresses(&late, &[address]).unwrap();
    bed.acme().stop().unwrap();
    write(
        &bed,
        &project,
        &[lost.clone(), unseen.clone(), late.clone()],
    );
    start(host, &project);
    for domain in [&lost, &unseen, &late] {
        let row = wait_for(host, domain, "failed");
        assert_eq!(row["code"], "cert_failed", "{row}");
        assert!(row["next_attempt_at"].is_string(), "{row}");
        assert_eq!(plain(host, address, domain), 503);
        assert_eq!(shown(host, address, domain), "");
    }
    // A failed preflight is retried within seconds, so count only the failures of the CA.
    let failed_orders = |host: &Host| {
        let failures = events(host, "certificate_failed").into_iter();
        failures
            .filter(|event| event["payload"]["stage"] != "preflight")
            .count()
    };
    let failures = failed_orders(host);

    // The next leader inherits the failure and its back-off.
    let before = row(host, &late);
    poll_until(SOON, "three voters", || voters(&bed) == Some(3)).unwrap();
    let old = leader(&bed).unwrap();
    bed.host(old).kill_daemon().unwrap();
    let witness = bed.hosts().iter().find(|host| host.index() != old).unwrap();
    poll_until(SOON, "another leader", || {
        leader_of(witness).is_some_and(|name| name != bed.host(old).name())
    })
    .unwrap();
    assert_eq!(row(witness, &late), before);
    bed.host(old).start_daemon().unwrap();
    assert_eq!(failed_orders(witness), failures);

    // The CA returns without its accounts, and an operator requests an immediate retry.
    bed.acme().start(&[]).unwrap();
    bed.acme().set_addresses(&lost, &[address]).unwrap();
    for domain in [&lost, &unseen, &late] {
        poll_until(SOON, "the certificate", || {
            let state = row(witness, domain)["state"].clone();
            if state == "failed" {
                witness
                    .jaco_text(&["cert", "renew", domain, "--no-wait"])
                    .unwrap();
            }
            state == "issued"
        })
        .unwrap();
        assert_ne!(shown(witness, address, domain), "");
    }
}

fn leader_of(host: &Host) -> Option<String> {
    let status = jaco_testkit::bed::cluster_status(host).ok()?;
    status["leader"].as_str().map(str::to_owned)
}

#[test]
fn regression_certificates_are_issued_behind_a_tcp_balancer() {
    let bed = cluster("balanced", &[]);
    let address = balancer::start(&bed);
    let domains: Vec<String> = (0..5).map(|n| format!("b{n}.test")).collect();
    for domain in &domains {
        bed.acme().set_addresses(domain, &[address]).unwrap();
    }
    let project = Project::new("balanced").unwrap();
    write(&bed, &project, &domains);
    let host = bed.host(1);
    start(host, &project);
    for domain in &domains {
        let serial = wait_for(host, domain, "issued")["serial"].clone();
        for node in bed.hosts() {
            let shown = shown(host, node.address(), domain);
            let serial = serial.as_str().unwrap().trim_start_matches('0');
            assert_eq!(shown, serial, "{domain} at {}", node.name());
        }
    }
    // The hosts have no IPv6. Pebble, unlike Let's Encrypt, does not fall back to IPv4, so its
    // queries for this name's AAAA record (type 28, at bit 248) become queries for TXT.
    let ipv4_only = "add table inet ipv4\n\
                     add chain inet ipv4 in { type filter hook input priority 0; }\n\
                     add rule inet ipv4 in iif lo udp dport 53 @th,248,16 28 @th,248,16 set 16\n";
    bed.switch().nft(ipv4_only).unwrap();
    let dual = "dual.test".to_owned();
    bed.acme().set_addresses(&dual, &[address]).unwrap();
    let unreachable = "2001:db8::1".parse().unwrap();
    bed.acme().add_ipv6_address(&dual, unreachable).unwrap();
    write(&bed, &project, std::slice::from_ref(&dual));
    start(host, &project);
    wait_for(host, &dual, "issued");
    // Behind many routers, hosts do not reach their own public address, but the CA does.
    let no_way_back = "add table inet hairpin\n\
                       add chain inet hairpin in { type filter hook input priority 0; }\n\
                       add rule inet hairpin in iifname switch tcp dport 80 reject\n";
    bed.switch().nft(no_way_back).unwrap();
    let inside = "inside.test".to_owned();
    bed.acme().set_addresses(&inside, &[address]).unwrap();
    write(&bed, &project, std::slice::from_ref(&inside));
    start(host, &project);
    wait_for(host, &inside, "issued");
}

/// Waits until every node serves `name` with a certificate that `root` verifies.
fn wait_until_served(bed: &Bed, root: &str, name: &str) {
    for node in bed.hosts() {
        let what = format!("{} serves {name}", node.name());
        let is_served = || fetched_trusting(root, bed.host(1), node.address(), name) == "2 200";
        poll_until(SOON, &what, is_served).unwrap();
    }
}

#[test]
fn imported_certificate_is_served_until_removed() {
    let bed = cluster("import", &[]);
    let host = bed.host(2);
    let project = Project::new("import").unwrap();
    let names = ["*.own.test", "shop.test"];
    self_signed(project.dir(), "rsa", RSA, &names).unwrap();
    self_signed(project.dir(), "ec", EC, &names).unwrap();
    let import = |chain: &str, key: &str| {
        host.jaco_text(&["cert", "import", &project.path(chain), &project.path(key)])
    };
    let refused = import("rsa.pem", "ec.key").unwrap_err().to_string();
    assert!(refused.contains("key_mismatch"), "{refused}");
    import("rsa.pem", "rsa.key").unwrap();
    bed.acme()
        .set_addresses("shop.test", &[host.address()])
        .unwrap();
    let domains = ["a.own.test", "*.own.test", "shop.test"].map(str::to_owned);
    write(&bed, &project, &domains);
    start(host, &project);
    for name in ["a.own.test", "any.own.test", "shop.test"] {
        wait_until_served(&bed, &project.path("rsa.pem"), name);
        assert_eq!(plain(host, host.address(), name), 308);
    }
    assert_eq!(shown(host, host.address(), "two.below.own.test"), "");
    assert_eq!(
        row(host, "a.own.test")["details"]["imported_as"],
        "*.own.test"
    );

    // The replacement has the same serial number.
    import("ec.pem", "ec.key").unwrap();
    wait_until_served(&bed, &project.path("ec.pem"), "shop.test");

    // A restarted daemon has to decrypt the key again.
    host.jaco_text(&["cluster", "rotate-key"]).unwrap();
    poll_until(SOON, "the rotation", || {
        let status = host.jaco_json(&["cluster", "status"]).unwrap();
        !events(host, "state_key_rotated").is_empty()
            && status["rotations"].as_array().is_none_or(Vec::is_empty)
    })
    .unwrap();
    bed.host(3).stop_daemon().unwrap();
    bed.host(3).start_daemon().unwrap();
    wait_until_served(&bed, &project.path("ec.pem"), "shop.test");
    for kind in ["certificate_issued", "certificate_failed"] {
        assert!(events(host, kind).is_empty(), "{kind}");
    }

    host.jaco_text(&["cert", "remove", "*.own.test"]).unwrap();
    poll_until(SOON, "a certificate from the CA", || {
        fetched(&bed, host, host.address(), "shop.test") == "2 200"
    })
    .unwrap();
}

/// A DNS hook for Knot. Its first argument is Knot's configuration.
const HOOK: &str = r#"set -e
knot="/usr/sbin/knotc --config $1"
if [ "$2" = present ]
then change="zone-set hook.test $3 60"
else change="zone-unset hook.test $3"
fi
$knot zone-begin hook.test
$knot -- $change TXT "\"$4\""
$knot zone-commit hook.test
"#;

#[test]
fn wildcards_are_issued_and_renewed_by_dns() {
    let (bed, secret) = (bed("dnscert", 3), "c2VjcmV0IG9mIHRoZSB0ZXN0IHpvbmVz");
    let zones = ["update.test", "hook.test", "denied.test"];
    let knot = bed.acme().start_name_server(&zones, secret).unwrap();
    let knot = knot.display().to_string();
    let server = bed.acme().dns_address();
    let signed =
        |key| json!({"rfc2136": {"server": server, "key_name": "jaco", "key_secret": key}});
    let hook = json!({"command": ["/bin/sh", "-c", HOOK, "hook", knot]});
    let zones = json!([
        {"zone": "update.test", "wait": "1s", "all_domains": true, "provider": signed(secret)},
        {"zone": "hook.test", "wait": "1s", "provider": hook},
        {"zone": "denied.test", "provider": signed("AAAA")},
    ]);
    let bed = form(bed, &[("PEBBLE_AUTHZREUSE", "0")], &zones);
    let (host, project) = (bed.host(2), Project::new("dnscert").unwrap());
    let issued = ["*.update.test", "update.test", "*.hook.test"];
    let failing = [
        ("*.denied.test", "key_secret is wrong"),
        ("*.none.test", "acme_dns"),
    ];
    let domains = issued.into_iter().chain(failing.map(|(domain, _)| domain));
    write(
        &bed,
        &project,
        &domains.map(str::to_owned).collect::<Vec<_>>(),
    );
    start(host, &project);
    for (domain, reason) in failing {
        let row = wait_for(host, domain, "failed");
        assert!(
            row["last_error"].as_str().unwrap().contains(reason),
            "{row}"
        );
    }
    project
        .write("root.pem", &bed.acme().issuer_root().unwrap())
        .unwrap();
    for domain in issued {
        wait_for(host, domain, "issued");
        wait_until_served(&bed, &project.path("root.pem"), &domain.replace('*', "any"));
        host.jaco_text(&["cert", "renew", domain]).unwrap();
    }
    for domain in issued {
        let is_renewed = || row(host, domain)["last_renewal_at"].is_string();
        poll_until(SOON, "the renewal", is_renewed).unwrap();
        let row = row(host, domain);
        let serial = row["serial"].as_str().unwrap().trim_start_matches('0');
        for node in bed.hosts() {
            let is_shown = || shown(host, node.address(), &domain.replace('*', "any")) == serial;
            poll_until(SOON, "the renewed certificate", is_shown).unwrap();
        }
    }
    poll_until(SOON, "the records are deleted", || {
        let records = run(
            "/usr/sbin/knotc",
            &["--config", &knot, "zone-read", "--"],
            b"",
        );
        records.contains("SOA") && !records.contains("TXT")
    })
    .unwrap();
}

/// A hook that fails its first call and any call during another. It publishes a record only five
/// seconds after it has returned.
const SLOW_HOOK: &str = r#"set -e
mkdir "$1.busy" || { touch "$1.overlap"; exit 1; }
sleep 0.2
rmdir "$1.busy"
[ -e "$1.called" ] || { touch "$1.called"; exit 1; }
[ "$2" = present ] || exit 0
script='k="/usr/sbin/knotc --config $0"; $k zone-begin slow.test
$k -- zone-set slow.test $1 60 TXT "\"$2\""; $k zone-commit slow.test'
(sleep 5; flock "$1" sh -c "$script" "$1" "$3" "$4") >/dev/null 2>&1 &
"#;

#[test]
fn orders_survive_a_slow_provider_and_follow_a_cname() {
    let bed = bed("slowdns", 1);
    let knot = bed
        .acme()
        .start_name_server(&["slow.test"], "c2VjcmV0")
        .unwrap();
    let knot = knot.display().to_string();
    let alias = "zone-set slow.test _acme-challenge.c 60 CNAME delegated.slow.test.";
    for command in ["zone-begin slow.test", alias, "zone-commit slow.test"] {
        let words = ["--config", &knot].into_iter().chain(command.split(' '));
        assert_eq!(run("/usr/sbin/knotc", &Vec::from_iter(words), b""), "OK\n");
    }

    let hook = json!({"command": ["/bin/sh", "-c", SLOW_HOOK, "hook", knot]});
    let zones = json!([{"zone": "slow.test", "wait": "1s", "provider": hook}]);
    let bed = form(bed, &[], &zones);
    let (host, project) = (bed.host(1), Project::new("slowdns").unwrap());
    let domains = ["a", "b", "c"].map(|name| format!("*.{name}.slow.test"));
    write(&bed, &project, &domains);
    start(host, &project);

    for domain in &domains {
        wait_for(host, domain, "issued");
    }
    assert_eq!(events(host, "certificate_failed"), [] as [Value; 0]);
    assert!(!std::fs::exists(format!("{knot}.overlap")).unwrap());
}

#[test]
fn first_certificate_is_issued_behind_a_redirect_to_https() {
    let bed = form(bed("redirect", 1), &[], &json!([]));
    let address = balancer::start_redirecting(&bed, "shop.test");
    let domains = ["shop.test", "other.test"].map(str::to_owned);
    for domain in &domains {
        bed.acme().set_addresses(domain, &[address]).unwrap();
    }
    let host = bed.host(1);
    let project = Project::new("redirect").unwrap();
    write(&bed, &project, &domains);
    start(host, &project);

    wait_for(host, "shop.test", "issued");
    let is_served = || fetched(&bed, host, address, "shop.test") == "2 200";
    poll_until(SOON, "the domain is served over TLS", is_served).unwrap();

    let row = wait_for(host, "other.test", "failed");
    assert!(
        row["last_error"].as_str().unwrap().contains("DNS-01"),
        "{row}"
    );
}

#[test]
fn address_gets_a_certificate_after_a_brief_outage_of_the_ca() {
    let bed = form(bed("ipcert", 1), &[], &json!([]));
    let (host, project) = (bed.host(1), Project::new("ipcert").unwrap());
    let address = host.address().to_string();
    bed.acme().stop().unwrap();
    write(&bed, &project, std::slice::from_ref(&address));
    host.jaco_text(&["apply", &project.path("jaco.yaml"), "--no-wait"])
        .unwrap();

    std::thread::sleep(Duration::from_secs(2));
    bed.acme().start(&[]).unwrap();

    wait_for(host, &address, "issued");
    assert_eq!(events(host, "certificate_failed"), [] as [Value; 0]);
    let is_served = || fetched(&bed, host, host.address(), &address) == "2 200";
    poll_until(SOON, "the address is served over TLS", is_served).unwrap();
}

/// Approves the hosts that start with `shop`.
const APPROVER: &str = r#"#!/bin/sh
case "$QUERY_STRING" in domain=shop*) ;; *) printf 'Status: 404 Not Found\r\n' ;; esac
printf 'Content-Type: text/plain\r\n\r\n'
"#;

#[test]
fn approved_hosts_get_certificates_on_demand() {
    let bed = cluster("ondemand", &[]);
    let addresses: Vec<Ipv4Addr> = bed.hosts().iter().map(Host::address).collect();
    let [first, second, third, unknown] = ["shop1.test", "shop2.test", "shop3.test", "other.test"];
    for name in [first, second, third, unknown] {
        bed.acme().set_addresses(name, &addresses).unwrap();
    }
    let project = Project::new("ondemand").unwrap();
    let jaco = "deployment: web\nroutes:\n- {domain: '*', service: web, port: 80,\n   \
        on_demand: {ask: 'http://web/cgi-bin/known', limit: 2}}\n";
    let compose = json!({
        "services": {"web": {
            "image": bed.image("web:1"),
            "configs": [{"source": "known", "target": "/www/cgi-bin/known", "mode": 0o755}],
        }},
        "configs": {"known": {"file": "./known"}},
    });
    project.write("jaco.yaml", jaco).unwrap();
    project.write("known", APPROVER).unwrap();
    project.write("compose.yaml", &compose.to_string()).unwrap();
    let host = bed.host(2);
    start(host, &project);
    for &address in &addresses {
        poll_until(SOON, "every node routes", || {
            let page = host.http_get("10.0.0.1", &format!("{address}:80"), "/");
            page.is_ok_and(|page| page.status == 503)
        })
        .unwrap();
    }
    assert_eq!(plain(host, addresses[0], first), 308);
    assert_eq!(shown(host, addresses[0], unknown), "");

    // On a slow machine, an order can outlast the wait of a handshake.
    let is_served = |address, name| {
        let page = || fetched(&bed, host, address, name) == "2 200";
        assert!(poll_until(SOON, name, page).is_ok(), "{}", row(host, name));
    };
    // Handshakes on all nodes cause only one order.
    std::thread::scope(|scope| {
        for &address in &addresses {
            let serial = move || shown(host, address, first);
            scope.spawn(move || poll_until(SOON, first, || !serial().is_empty()).unwrap());
        }
    });
    is_served(addresses[2], second);
    assert_eq!(shown(host, addresses[2], third), "", "the limit is reached");
    assert_eq!(
        wait_for(host, second, "issued")["details"]["on_demand"],
        "*"
    );
    assert_eq!(events(host, "certificate_issued").len(), 2);
    assert_eq!(row(host, unknown), Value::Null);

    host.jaco_text(&["cert", "remove", first]).unwrap();
    is_served(addresses[1], third);
    host.jaco_text(&["cert", "renew", second]).unwrap();
    poll_until(SOON, "the renewal", || {
        row(host, second)["last_renewal_at"].is_string()
    })
    .unwrap();
}
