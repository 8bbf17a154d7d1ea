//! Notifications about the loss and the return of a node.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::process::{Command, Output, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;

use jaco_testkit::bed::{Bed, Host, SOON, poll_until};
use serde_json::Value;

use crate::support::{bed, leader, voters};

/// The messages that the test receiver has accepted.
type Messages = Arc<Mutex<Vec<Value>>>;

/// Starts a receiver that accepts messages on one path only, and returns its URL and its messages.
fn receiver(bed: &Bed) -> (String, Messages) {
    let registry = bed.registry().address();
    let (address, _) = registry.rsplit_once(':').unwrap();
    let listen = || TcpListener::bind((address, 0)).unwrap();
    let listener = bed.switch().enter(listen).unwrap();
    let url = format!("http://{}/secret-path", listener.local_addr().unwrap());
    let messages = Messages::default();
    let taken = Arc::clone(&messages);
    thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = BufReader::new(stream.unwrap());
            let lines = stream.by_ref().lines().map_while(Result::ok);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let length = head
                .iter()
                .find_map(|line| line.strip_prefix("content-length: "));
            let mut body = vec![0; length.unwrap().parse().unwrap()];
            stream.read_exact(&mut body).unwrap();
            let is_known = head[0].starts_with("POST /secret-path ");
            if is_known {
                let message = serde_json::from_slice(&body).unwrap();
                taken.lock().unwrap().push(message);
            }
            let status = if is_known { "200 OK" } else { "404 Not Found" };
            let answer = format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\n\r\n");
            stream.into_inner().write_all(answer.as_bytes()).unwrap();
        }
    });
    (url, messages)
}

fn add(host: &Host, url: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_jaco"));
    command.args(["notify", "add", "webhook", "ops"]);
    command.envs(host.environment());
    command.stdin(Stdio::piped()).stderr(Stdio::piped());
    let mut child = host.enter(|| command.spawn()).unwrap().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    writeln!(stdin, "{url}").unwrap();
    drop(stdin);
    child.wait_with_output().unwrap()
}

/// Summarises each message as lines such as `begun node_lost node-3`.
fn summaries(messages: &Messages) -> Vec<Vec<String>> {
    let messages = messages.lock().unwrap();
    let incidents = messages
        .iter()
        .map(|it| it["incidents"].as_array().unwrap());
    let word = |row: &Value, key: &str| row[key].as_str().unwrap_or("-").to_owned();
    let words = |row: &Value| {
        let [state, kind, node] = ["state", "kind", "node"].map(|key| word(row, key));
        format!("{state} {kind} {node}")
    };
    incidents
        .map(|rows| rows.iter().map(words).collect())
        .collect()
}

#[test]
fn node_loss_and_recovery_are_notified_once() {
    let bed = bed("notify", 3);
    bed.form_cluster().unwrap();
    poll_until(SOON, "three voters", || voters(&bed) == Some(3)).unwrap();
    let (url, messages) = receiver(&bed);
    let leads = bed.host(leader(&bed).unwrap());
    let mut others = bed.hosts().iter().filter(|it| it.name() != leads.name());
    let (other, lost) = (others.next().unwrap(), others.next().unwrap());

    let refused = add(other, &format!("{url}-mistyped"));
    let reason = String::from_utf8_lossy(&refused.stderr);
    assert!(
        !refused.status.success() && reason.contains("404"),
        "{reason}"
    );
    assert!(!reason.contains("secret-path"), "{reason}");
    let added = add(other, &url);
    assert!(added.status.success(), "{added:?}");
    assert_eq!(
        summaries(&messages),
        [Vec::<String>::new()],
        "a test message"
    );

    lost.kill_daemon().unwrap();
    poll_until(SOON, "the loss is notified", || {
        summaries(&messages).len() == 2
    })
    .unwrap();
    let begun = [
        "begun no_spare_vote -",
        &format!("begun node_lost {}", lost.name()),
    ];
    assert_eq!(summaries(&messages)[1], begun);
    poll_until(SOON, "the delivery is recorded", || {
        let list = other.jaco_json(&["notify", "list"]).unwrap_or_default();
        list["receivers"][0]["told_at"].is_string()
    })
    .unwrap();

    // The next leader must not repeat the message.
    leads.kill_daemon().unwrap();
    leads.start_daemon().unwrap();
    lost.start_daemon().unwrap();
    poll_until(SOON, "the return is notified", || {
        summaries(&messages).len() == 3
    })
    .unwrap();
    let over = begun.map(|it| it.replace("begun", "over"));
    assert_eq!(summaries(&messages)[2], over);

    let list = other.jaco_text(&["notify", "list"]).unwrap();
    let events = other.jaco_text(&["audit"]).unwrap();
    assert!(events.contains("notify_receiver_set"), "{events}");
    assert!(list.contains("ops"), "{list}");
    for text in [list, events] {
        assert!(!text.contains("secret-path"), "{text}");
    }
    for host in bed.hosts() {
        let mut grep = Command::new("grep");
        grep.args(["-rl", "secret-path"]).arg(host.directory());
        let found = host.run(&mut grep).unwrap();
        assert_eq!(String::from_utf8_lossy(&found.stdout), "", "it is readable");
    }
}
