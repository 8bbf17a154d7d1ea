//! The flags that compose users expect, locks, and a cluster behind an HTTP proxy.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::Command;

use anyhow::ensure;
use jaco_testkit::bed::{Bed, Host, SOON, install, poll_ok};
use jaco_testkit::project::Project;

use crate::support::{apply, bed, refusal};

const JACO: &str = "deployment: shop
services:
  - {name: report, schedule: {cron: '0 0 1 1 *', timeout: 2s}}
";

fn write_project(bed: &Bed, project: &Project, web: &str, worker: &str) {
    let image = bed.image("sleep:1");
    let compose = format!(
        "services:
  web: {{image: '{image}', init: true, environment: {{VERSION: '{web}'}}}}
  worker: {{image: '{image}', init: true, environment: {{VERSION: '{worker}'}}}}
  report:
    image: '{image}'
    command: [sh, -c, 'trap \"exit 0\" TERM; sleep 600 & wait']
"
    );

    project.write("compose.yaml", &compose).unwrap();
    project.write("jaco.yaml", JACO).unwrap();
}

fn await_output(host: &Host, words: &[&str], expected: &str) {
    poll_ok(SOON, expected, || {
        let output = host.jaco_text(words)?;
        ensure!(output.contains(expected), "{output}");
        Ok(())
    })
    .unwrap();
}

#[test]
fn compose_flags_and_locks_work() {
    let bed = bed("everyday", 1);
    bed.form_cluster().unwrap();
    let (host, project) = (bed.host(1), Project::new("everyday").unwrap());
    let jaco = |line: &str| host.jaco_text(&Vec::from_iter(line.split(' '))).unwrap();
    write_project(&bed, &project, "1", "1");
    apply(host, &project);

    assert_eq!(jaco("exec -w /bin shop/web sh -c pwd"), "/bin");
    assert!(jaco("exec -e A=b=c shop/web env").contains("A=b=c"));
    assert_eq!(
        jaco("run -w /bin --entrypoint sh shop/web -- -c pwd"),
        "/bin"
    );
    assert!(jaco("run -e VERSION=2 --entrypoint env shop/web").contains("VERSION=2"));
    assert!(jaco("run --entrypoint= shop/web env").contains("VERSION=1"));
    assert_eq!(jaco("ps -q shop/worker"), "shop-worker-1");

    let script = "echo backfill; sleep 600";
    let run = host
        .jaco_text(&["run", "-d", "shop/web", "sh", "-c", script])
        .unwrap();
    await_output(host, &["logs", &run, "--no-log-prefix"], "backfill");

    // The report exits with 0 when it is stopped.
    let timed_out = host.jaco(&["run", "--now", "shop/report"]).unwrap();
    let message = String::from_utf8_lossy(&timed_out.stderr);
    assert_eq!(timed_out.status.code(), Some(4), "{message}");
    assert!(message.contains("exceeded its timeout"), "{message}");

    let folder = project.path("jaco.yaml");
    jaco("stop shop/worker");
    write_project(&bed, &project, "2", "2");
    let refused = refusal(host, &["deploy", &folder, "web"]);
    assert!(
        refused.to_string().contains("also change worker"),
        "{refused}"
    );

    write_project(&bed, &project, "2", "1");
    jaco("lock shop -m backfill");
    assert!(jaco("status shop").contains("locked by local"));
    let refused = refusal(host, &["deploy", &folder, "web"]);
    assert!(refused.to_string().contains("locked"), "{refused}");
    jaco(&format!("plan {folder}"));
    jaco("unlock shop");

    jaco(&format!("deploy {folder} web"));
    assert!(jaco("exec shop/web env").contains("VERSION=2"));
    assert_eq!(jaco("ps --services --status running shop"), "web");

    assert!(jaco("ps -q --status running shop").contains(&run));
    jaco(&format!("run shop/web --cancel {run}"));
    poll_ok(SOON, "the run has ended", || {
        ensure!(!jaco("ps -q shop").contains(&run));
        Ok(())
    })
    .unwrap();
}

#[test]
fn notification_leaves_through_the_proxy() {
    install("tinyproxy-bin").unwrap();
    let builder = Bed::builder().name("proxied").hosts(1).shared();
    let bed = builder
        .environment("HTTP_PROXY", "http://jaco:secret@127.0.0.1:3128")
        .build()
        .unwrap();
    bed.form_cluster().unwrap();
    let host = bed.host(1);

    let chat = host
        .enter(|| TcpListener::bind("0.0.0.0:8099"))
        .unwrap()
        .unwrap();
    let received = std::thread::spawn(move || {
        let (mut stream, _) = chat.accept().unwrap();
        let mut request = Vec::new();
        BufReader::new(&stream)
            .read_until(b'}', &mut request)
            .unwrap();
        stream
            .write_all(b"HTTP/1.1 204 No Content\r\n\r\n")
            .unwrap();
        String::from_utf8(request).unwrap()
    });
    let add = format!(
        "echo http://{}:8099/hook | jaco notify add discord ops",
        host.address()
    );
    let add = || {
        host.run(
            Command::new("sh")
                .args(["-c", &add])
                .envs(host.environment()),
        )
        .unwrap()
    };

    let refused = String::from_utf8(add().stderr).unwrap();
    assert!(
        refused.contains("the proxy 127.0.0.1") && !refused.contains("secret"),
        "{refused}"
    );

    let settings = host.directory().join("tinyproxy.conf");
    std::fs::write(
        &settings,
        "Port 3128\nListen 127.0.0.1\nBasicAuth jaco secret\n",
    )
    .unwrap();
    let mut tinyproxy = Command::new("tinyproxy");
    let mut proxy = host
        .enter(|| tinyproxy.arg("-dc").arg(&settings).spawn())
        .unwrap()
        .unwrap();
    let added = poll_ok(SOON, "the receiver is added", || {
        let output = add();
        ensure!(output.status.success(), "{output:?}");
        Ok(())
    });
    proxy.kill().unwrap();
    proxy.wait().unwrap();

    added.unwrap();
    assert!(received.join().unwrap().contains("allowed_mentions"));
}
