//! Staging before production against two real CAs, while each leader is killed.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use jaco_testkit::bed::{Bed, Host, SOON, cluster_status, poll_until};
use jaco_testkit::project::Project;
use serde_json::{Value, json};

use crate::support::network::events;
use crate::support::{bed, leader, lets_encrypt, voters, write_web};

const DOMAIN: &str = "stage.test";
/// Delays Pebble's validation by up to four seconds, so that the test observes each state.
const SLOW: [(&str, &str); 2] = [("PEBBLE_VA_NOSLEEP", ""), ("PEBBLE_VA_SLEEPTIME", "4")];

/// Starts three hosts that use Let's Encrypt, whose two directories are served by Pebble.
fn cluster() -> Bed {
    let bed = bed("staging", 3);
    let acme = bed.acme();
    acme.start(&SLOW).unwrap();
    acme.start_staging(&SLOW).unwrap();
    lets_encrypt::start(acme);
    for host in bed.hosts() {
        host.write_config(&[
            ("acme_ca", Value::Null),
            ("acme_ca_root", json!(acme.root_file())),
            ("acme_email", json!("ops@example.com")),
            ("dns", json!({"forwarders": [acme.resolver()]})),
        ])
        .unwrap();
    }
    bed.form_cluster().unwrap();
    bed
}

/// Returns the domain's row of `jaco cert list` from the first host that responds.
fn row(bed: &Bed) -> Value {
    let list = |host: &Host| host.jaco_json(&["cert", "list"]).ok();
    let list = bed.hosts().iter().find_map(list).unwrap_or_default();
    list["certs"][0].clone()
}

/// Returns the serial of the certificate that an address presents, or an empty string.
fn shown(from: &Host, address: Ipv4Addr) -> String {
    let line = format!(
        "openssl s_client -connect {address}:443 -servername {DOMAIN} </dev/null 2>/dev/null \
         | openssl x509 -noout -serial -subject 2>/dev/null"
    );
    let output = from.run(Command::new("sh").args(["-c", &line])).unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    // This one serves the CA during a validation.
    if text.contains("JACO default certificate") {
        return String::new();
    }
    let serial = text
        .lines()
        .next()
        .unwrap_or_default()
        .trim_start_matches("serial=");
    serial.trim_start_matches('0').to_lowercase()
}

/// Points the domain from `old` to `new`, and lets the validations that have reached `old` end. A
/// failed one would back off for 15 minutes.
fn move_domain(bed: &Bed, old: &Host, new: &Host) {
    bed.acme().move_domain(DOMAIN, new.address()).unwrap();
    poll_until(SOON, "no validation is in progress", || {
        let filter = format!("sport = :80 and dst {}", bed.acme().resolver());
        let open = old.run(Command::new("ss").args(["-Htn", "state", "established", &filter]));
        let open = open.unwrap();
        assert!(open.status.success(), "{open:?}");
        open.stdout.is_empty()
    })
    .unwrap();
}

/// Kills the leader and restarts it after a new election. `by_uptime` has the host that has run
/// longest first, because a restarted daemon may not know the challenge yet.
fn change_leader<'a>(bed: &'a Bed, by_uptime: &mut Vec<&'a Host>) {
    let old = bed.host(leader(bed).unwrap());
    by_uptime.retain(|host| host.index() != old.index());
    move_domain(bed, old, by_uptime[0]);
    old.kill_daemon().unwrap();
    poll_until(SOON, "another leader", || {
        by_uptime.iter().any(|host| {
            let status = cluster_status(host).unwrap_or_default();
            let leader = status["leader"].as_str();
            leader.is_some_and(|leader| leader != old.name())
        })
    })
    .unwrap();
    old.start_daemon().unwrap();
    by_uptime.push(old);
    poll_until(SOON, "three voters", || voters(bed) == Some(3)).unwrap();
}

#[test]
fn domain_is_promoted_once_across_leader_crashes() {
    let bed = cluster();
    let address = bed.host(2).address();
    bed.acme().move_domain(DOMAIN, address).unwrap();
    poll_until(SOON, "three voters", || voters(&bed) == Some(3)).unwrap();
    let project = Project::new("staging").unwrap();
    let route = format!("  - {{domain: {DOMAIN}, service: web, port: 80}}\n");
    write_web(&bed, &project, &route, 1);
    let done = AtomicBool::new(false);
    let (states, serials) = thread::scope(|scope| {
        let watching = scope.spawn(|| {
            let mut serials = BTreeSet::new();
            while !done.load(Ordering::Relaxed) {
                for host in bed.hosts() {
                    serials.insert(shown(host, host.address()));
                }
                thread::sleep(Duration::from_millis(100));
            }
            serials
        });
        // Do not wait for the replica: the first certificate state would have passed by then.
        let applied = bed
            .host(1)
            .jaco_json(&["apply", &project.path("jaco.yaml"), "--no-wait"]);
        applied.unwrap();
        let (mut states, mut by_uptime) = (BTreeSet::new(), bed.hosts().iter().collect());
        let reached = poll_until(SOON, "the certificate", || {
            let row = row(&bed);
            let state = row["state"].as_str().unwrap_or_default().to_owned();
            let new = !state.is_empty() && states.insert(state.clone());
            if new && state != "issued" {
                change_leader(&bed, &mut by_uptime);
            }
            state == "issued"
        });
        // Every node must serve the stored certificate and keep serving it.
        let everywhere = || {
            bed.hosts()
                .iter()
                .all(|h| !shown(h, h.address()).is_empty())
        };
        let everywhere = poll_until(SOON, "it is served everywhere", everywhere);
        done.store(true, Ordering::Relaxed);
        assert!(
            reached.is_ok() && everywhere.is_ok(),
            "{states:?}: {}",
            row(&bed)
        );
        (states, watching.join().unwrap())
    });
    // A state can begin and end while the previous leader restarts.
    let was_interrupted = states.contains("staging") || states.contains("pending_prod");
    assert!(was_interrupted, "{states:?}");
    let row = row(&bed);
    let serial = row["serial"]
        .as_str()
        .unwrap()
        .trim_start_matches('0')
        .to_owned();
    assert_eq!(row["environment"], "prod");
    assert_eq!(serials, BTreeSet::from([String::new(), serial]));
    let issued = events(bed.host(3), "certificate_issued");
    let of = |environment: &str| {
        let of = |event: &&Value| event["payload"]["env"] == environment;
        issued.iter().filter(of).count()
    };
    assert_eq!((of("staging"), of("prod")), (1, 1), "{issued:?}");
}
