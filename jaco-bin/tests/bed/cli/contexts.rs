//! Access to a cluster from another machine through a context.

use std::fs::File;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};
use std::{fs, thread};

use jaco_core::context::{Access, Remote};
use jaco_core::hash::sha256_hex;
use jaco_testkit::bed::{Bed, SOON, poll_until};
use serde_json::Value;

use crate::support::laptop::Laptop;
use crate::support::network::events;
use crate::support::{bed, voters};

/// Exports a context line for a new identity on a node.
fn line(bed: &Bed, words: &[&str]) -> String {
    let words = [&["context", "export"], words].concat();
    bed.host(1).jaco_text(&words).unwrap()
}

fn contexts(laptop: &Laptop) -> Vec<(String, bool)> {
    let list = laptop.json(&["context", "list"], "");
    let row = |row: &Value| {
        let name = row["name"].as_str().unwrap().to_owned();
        (name, row["current"].as_bool().unwrap())
    };
    list["contexts"]
        .as_array()
        .unwrap()
        .iter()
        .map(row)
        .collect()
}

pub(in crate::bed) fn exported_context_grants_its_tokens_rights(bed: &Bed) {
    let laptop = Laptop::new(bed);
    let (code, _, message) = laptop.jaco(&["status"], "");
    assert_eq!(code, 3, "{message}");
    for part in ["no local daemon at", "no context", "jaco context add"] {
        assert!(message.contains(part), "{message}");
    }

    // The context is stored under the cluster's name, readable only by its owner.
    let dev = line(bed, &["dev", "--all"]);
    let added = laptop.json(&["context", "add"], &dev);
    assert_eq!(added["current"], true, "{added}");
    let name = added["name"].as_str().unwrap();
    let file = format!(".config/jaco/contexts/{name}.context");
    let mode = fs::metadata(laptop.home.path(&file)).unwrap().permissions();
    assert_eq!(mode.mode() & 0o777, 0o600);
    let (code, table, message) = laptop.jaco(&["context", "list"], "");
    assert_eq!(code, 0, "{message}");
    assert!(
        table.contains("10.99.0.1:7000") && !table.contains("jaco://"),
        "{table}"
    );
    assert_eq!(laptop.jaco(&["secret", "set", "word"], "1").0, 0);

    // After a day, the context refreshes its list of nodes.
    let path = laptop.home.path(&file);
    let Remote::Api(access) = Remote::parse(&fs::read_to_string(&path).unwrap()).unwrap() else {
        panic!("{dev}");
    };
    let gone = vec!["10.99.0.9:7000".to_owned(), access.addresses[0].clone()];
    let outdated = Remote::Api(Access {
        addresses: gone,
        ..access.clone()
    });
    fs::write(&path, outdated.file().as_bytes()).unwrap();
    let day = Duration::from_secs(25 * 3600);
    let kept = File::options().write(true).open(&path).unwrap();
    kept.set_modified(SystemTime::now() - day).unwrap();
    assert_eq!(laptop.jaco(&["status"], "").0, 0);
    let now = fs::read_to_string(&path).unwrap();
    assert!(
        now == *Remote::Api(access).file(),
        "the context was not refreshed"
    );

    // A second context has its own token, rights and name.
    let reader = line(bed, &["reader", "--all", "--role", "read"]);
    laptop.json(&["context", "add", &reader, "--name", "look"], "");
    assert_eq!(
        contexts(&laptop),
        [(name.to_owned(), true), ("look".to_owned(), false)]
    );
    let look = ["--context", "look"];
    assert_eq!(laptop.jaco(&[&look[..], &["status"]].concat(), "").0, 0);
    let refused = laptop.json(&[&look[..], &["secret", "set", "word"]].concat(), "2");
    assert_eq!(refused["code"], "permission_denied", "{refused}");
    laptop.json(&["context", "use", "look"], "");
    let refused = laptop.json(&["secret", "set", "word"], "2");
    assert_eq!(refused["code"], "permission_denied", "{refused}");
    let twice = laptop.json(&["context", "add", &dev, "--name", "look"], "");
    assert_eq!(twice["code"], "validation_failed", "{twice}");
    laptop.json(&["context", "remove", "look"], "");
    assert_eq!(contexts(&laptop), [(name.to_owned(), false)]);

    // A pipeline passes the line in a variable and stores nothing.
    let pipeline = |line: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_jaco"));
        command.args(["cluster", "status", "-o", "json"]);
        laptop.run(command.env("JACO_CONTEXT_LINE", line), "").1
    };
    assert!(pipeline(&dev).contains("cluster_id"));
    assert!(pipeline("").contains("jaco context export"));

    // A server with another CA never receives the token; otherwise there would be a failed login.
    let Remote::Api(access) = Remote::parse(&dev).unwrap() else {
        panic!("{dev}");
    };
    let other = Remote::Api(Access {
        ca_hash: sha256_hex(b"another CA"),
        token: sha256_hex(b"a token").into(),
        ..access
    });
    let refused = laptop.json(&["context", "add", &other.line(), "--name", "other"], "");
    assert_eq!(refused["code"], "tls_untrusted", "{refused}");
    assert_eq!(contexts(&laptop).len(), 1);
    assert_eq!(events(bed.host(1), "login_failed"), Vec::<Value>::new());

    // An SSH context needs no token: it uses the socket of the first reachable host.
    let socket = bed.host(1).daemon().socket().display().to_string();
    let ssh = format!(
        "#!/bin/sh\nshift; [ $1 = ssh://ops@node-1 ] && shift && JACO_SOCKET={socket} exec \"$@\"\n"
    );
    laptop.home.write("bin/ssh", &ssh).unwrap();
    fs::set_permissions(
        laptop.home.path("bin/ssh"),
        PermissionsExt::from_mode(0o755),
    )
    .unwrap();
    let hosts = "ssh://ops@node-0,ssh://ops@node-1";
    laptop.json(&["context", "add", hosts, "--name", "far"], "");
    let far = ["--context", "far", "token", "list"];
    let tokens = laptop.json(&far, "");
    assert_eq!(tokens["tokens"].as_array().unwrap().len(), 3, "{tokens}");
    // Calls that cannot be retried find the reachable host too.
    let saved = laptop.home.path("backup");
    let saved = laptop.json(&["--context", "far", "backup", "--output", &saved], "");
    assert!(saved["code"].is_null(), "{saved}");
}

#[test]
fn context_fails_over_without_lost_or_duplicate_writes() {
    let bed = bed("contexts", 3);
    bed.form_cluster().unwrap();
    poll_until(SOON, "three voters", || voters(&bed) == Some(3)).unwrap();
    let laptop = Laptop::new(&bed);
    let added = laptop.json(
        &["context", "add"],
        &line(&bed, &["ops", "--role", "admin"]),
    );
    let preferred = bed.host(1);
    assert_eq!(
        added["addresses"][0],
        format!("{}:7000", preferred.address())
    );

    let is_over = AtomicBool::new(false);
    let run = |words: &[&str]| {
        let (code, _, message) = laptop.jaco(words, "value");
        anyhow::ensure!(code == 0, "{words:?}: {message}");
        Ok(())
    };
    let disturb = || {
        for _ in 0..3 {
            preferred.kill_daemon()?;
            preferred.start_daemon()?;
        }
        // The preferred node responds but has no majority, and learns late that the write failed.
        bed.partition(&[1], &[2, 3])?;
        run(&["secret", "set", "word"])?;
        bed.heal()?;
        // The preferred node does not respond.
        preferred.link_down()?;
        run(&["node", "label", "node-3", "silent=1"])
    };
    let written = thread::scope(|scope| {
        let writing = scope.spawn(|| {
            let mut numbers = 0..;
            while !is_over.load(Ordering::Relaxed) {
                let label = format!("number={}", numbers.next().unwrap());
                run(&["node", "label", "node-2", &label])?;
            }
            anyhow::Ok(numbers.start)
        });
        let disturbed = disturb();
        is_over.store(true, Ordering::Relaxed);
        disturbed.unwrap();
        writing.join().unwrap().unwrap()
    });
    let message = events(bed.host(2), "node_label");
    assert_eq!(message.len(), written + 1, "{message:?}");
}

#[test]
fn context_skips_a_host_that_is_no_longer_a_member() {
    let bed = bed("formernode", 2);
    bed.form_cluster_of(1).unwrap();
    bed.host(2).start_daemon().unwrap();

    // This script replaces `ssh <options> ssh://node-N jaco dial-stdio`.
    let laptop = Laptop::new(&bed);
    let [first, second] = [1, 2].map(|index| bed.host(index).daemon().socket());
    let ssh = format!(
        "#!/bin/sh\ncase $* in *node-1*) socket={};; *) socket={};; esac\n\
         JACO_SOCKET=$socket exec jaco dial-stdio\n",
        first.display(),
        second.display()
    );
    laptop.home.write("bin/ssh", &ssh).unwrap();
    fs::set_permissions(
        laptop.home.path("bin/ssh"),
        PermissionsExt::from_mode(0o755),
    )
    .unwrap();

    let hosts = "ssh://node-2,ssh://node-1";
    let (code, _, message) = laptop.jaco(&["context", "add", hosts, "--name", "shop"], "");
    assert_eq!(code, 0, "{message}");

    let status = laptop.json(&["cluster", "status"], "");
    assert_eq!(status["leader"], "node-1", "{status}");
}
