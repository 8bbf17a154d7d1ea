//! Volume copies, `exec` and `forward` for containers on another node.

use std::io::Write;
use std::process::{Command, Stdio};

use anyhow::ensure;
use jaco_testkit::bed::{Bed, Host, SOON, poll_ok, poll_until};
use jaco_testkit::project::Project;

use crate::support::{apply, bed, containers, refusal, shell};

/// Deploys a database on the second host that starts with imported data and writes continuously.
fn deploy(bed: &Bed, project: &Project) {
    let host = bed.host(1);
    project.write("seed/first", "imported").unwrap();
    project.write("seed/deep/er", "too").unwrap();
    let sparse = std::fs::File::create(project.dir().join("seed/sparse")).unwrap();
    sparse.set_len(4 << 20).unwrap();
    std::os::unix::fs::chown(project.path("seed"), Some(1234), Some(99)).unwrap();
    let node = bed.host(2).name();
    let seed = project.path("seed");
    let import = ["volume", "import", "data/db", &seed, "--node", &node];
    let filled = host.jaco_text(&import).unwrap();
    assert_eq!(filled, format!("Copied the data into data/db on {node}"));
    let compose = format!(
        "services:\n  db:\n    image: '{}'\n    volumes: ['db:/data']\n    \
         stop_grace_period: 1s\n    \
         healthcheck: {{test: [CMD, 'true'], interval: 1s, retries: 1}}\n    \
         command: sh -c 'while echo line >> /data/lines; do usleep 1000; done'\n\
         volumes: {{db: {{}}}}\n",
        bed.image("sleep:1")
    );
    project.write("compose.yaml", &compose).unwrap();
    project.write("jaco.yaml", "deployment: data\n").unwrap();
    apply(host, project);
}

fn exec(host: &Host, line: &str, input: Option<&[u8]>) -> (i32, String, String) {
    shell(host, &["exec", "data/db"], line, input)
}

/// Checks that an encrypted archive is restored completely or not at all, also after a key
/// rotation.
fn check_sealed(host: &Host, project: &Project) {
    let file = project.path("db.sealed");
    host.jaco_text(&["backup", "export", "other/db", &file, "--sealed"])
        .unwrap();
    let whole = std::fs::read(&file).unwrap();
    let mut changed = whole.clone();
    changed[whole.len() / 2] ^= 1;
    for (name, bytes) in [
        ("changed", &changed[..]),
        ("cut", &whole[..whole.len() - 9]),
    ] {
        let damaged = project.path(name);
        std::fs::write(&damaged, bytes).unwrap();
        let refused = refusal(host, &["volume", "import", "sealed/db", &damaged]);
        assert_eq!(refused["code"], "backup_invalid", "{name}: {refused}");
    }
    let key = project.path("state.key");
    host.jaco_text(&["volume", "import", "sealed/db", &file])
        .unwrap();
    host.jaco_text(&["volume", "remove", "sealed/db"]).unwrap();

    host.jaco_text(&["cluster", "rotate-key"]).unwrap();
    let restore = ["volume", "import", "sealed/db", &file];
    poll_until(SOON, "the old key is retired", || {
        let text = std::fs::read_to_string(host.daemon().state_key());
        text.is_ok_and(|text| text.contains("retired="))
    })
    .unwrap();
    std::fs::copy(host.daemon().state_key(), &key).unwrap();
    let refused = refusal(host, &restore);
    assert_eq!(refused["code"], "backup_invalid", "{refused}");
    let with_key = [&restore[..], &["--state-key", &key]].concat();
    host.jaco_text(&with_key).unwrap();
    let (plain, files) = (project.path("sealed.tar.gz"), "volume/deep/er");
    host.jaco_text(&["backup", "export", "sealed/db", &plain])
        .unwrap();
    let mut read = Command::new("tar");
    let read = read.args(["--extract", "--to-stdout", "--file", &plain, files]);
    assert_eq!(read.output().unwrap().stdout, b"too");
}

/// Checks that a local client reaches a container on another host that has no route.
fn check_forward(host: &Host) {
    let serve = exec(host, "httpd -p 8080 -h /data", None);
    assert_eq!(serve.0, 0, "{serve:?}");
    let silent = refusal(host, &["forward", "data/db", "9"]);
    assert_eq!(silent["code"], "docker_error", "{silent}");
    let mut forward = Command::new(env!("CARGO_BIN_EXE_jaco"));
    forward.args(["forward", "data/db", "18080:8080"]);
    forward.envs(host.environment()).stdout(Stdio::null());
    let mut forward = host.enter(|| forward.spawn()).unwrap().unwrap();
    for _ in 0..3 {
        poll_until(SOON, "a file", || {
            let answer = host.http_get("localhost", "127.0.0.1:18080", "/first");
            answer.is_ok_and(|answer| answer.body == b"imported")
        })
        .unwrap();
    }
    forward.kill().unwrap();
    forward.wait().unwrap();
    let message = host.jaco_text(&["audit", "--type", "exec"]).unwrap();
    assert_eq!(message.matches("port=8080").count(), 1, "{message}");
}

#[test]
fn exec_forward_and_volumes_work_across_nodes() {
    let bed = bed("data", 2);
    bed.form_cluster().unwrap();
    let host = bed.host(1);
    let project = Project::new("data").unwrap();
    deploy(&bed, &project);
    let before = containers(bed.host(2));
    assert_eq!(
        before.len(),
        1,
        "the replica runs on the node with its data"
    );

    for host in bed.hosts() {
        let line = "cat /data/first /data/deep/er; echo oops >&2; exit 7";
        let message = exec(host, line, None);
        assert_eq!(message, (7, "importedtoo".to_owned(), "oops\n".to_owned()));
        let long = vec![b'x'; 3 << 20];
        let counted = exec(host, "wc -c", Some(&long));
        assert_eq!((counted.0, counted.1.trim()), (0, "3145728"));
    }

    let owned = exec(host, "stat -c %u:%g /data", None);
    assert_eq!(owned.1.trim(), "1234:99", "{owned:?}");

    check_forward(host);

    // A backup pauses the writer only for the duration of the copy. The engine reports a paused
    // container as unhealthy until its next check.
    let file = project.path("db.tar.gz");
    host.jaco_text(&["backup", "export", "data/db", &file])
        .unwrap();
    let lines = || {
        exec(host, "wc -l < /data/lines", None)
            .1
            .trim()
            .parse::<u64>()
    };
    let then = poll_ok(SOON, "the container is resumed", || Ok(lines()?)).unwrap();
    poll_until(SOON, "it writes again", || {
        lines().is_ok_and(|now| now > then)
    })
    .unwrap();
    poll_until(SOON, "it is healthy", || {
        let health = [
            "inspect",
            "--format",
            "{{.State.Health.Status}}",
            "data-db-1",
        ];
        let health = bed.host(2).docker_text(&health);
        health.is_ok_and(|health| health.trim() == "healthy")
    })
    .unwrap();
    assert_eq!(containers(bed.host(2)), before, "it was not replaced");

    // A truncated archive and an interrupted upload both leave no volume behind.
    let used = refusal(host, &["volume", "import", "data/db", &file]);
    assert_eq!(used["details"]["used_by"], "data-db-1");
    let mut cut = Command::new(env!("CARGO_BIN_EXE_jaco"));
    cut.args([
        "volume",
        "import",
        "other/db",
        "-",
        "--node",
        &bed.host(2).name(),
    ]);
    cut.envs(host.environment()).stdin(Stdio::piped());
    let mut child = host.enter(|| cut.spawn()).unwrap().unwrap();
    let whole = std::fs::read(&file).unwrap();
    let mut stdin = child.stdin.take().unwrap();
    stdin.write_all(&whole[..whole.len() / 2]).unwrap();
    let volumes = || {
        let listed = bed.host(2).docker_text(&["volume", "ls"]).unwrap();
        listed.matches("jaco_other_db").count()
    };
    poll_until(SOON, "the restore has started", || volumes() == 1).unwrap();
    let listed = host.jaco_text(&["volume", "list"]).unwrap();
    assert!(!listed.contains("other/db"), "{listed}");
    child.kill().unwrap();
    child.wait().unwrap();
    poll_until(SOON, "the partial volume is removed", || volumes() == 0).unwrap();
    host.jaco_text(&["volume", "import", "other/db", &file])
        .unwrap();
    let again = project.path("again.tar.gz");
    host.jaco_text(&["backup", "export", "other/db", &again])
        .unwrap();
    let mut list = Command::new("tar");
    let listed = list.args(["--list", "--verbose", "--numeric-owner", "--file", &again]);
    let listed = String::from_utf8(listed.output().unwrap().stdout).unwrap();
    assert!(
        listed.contains("1234/99") && listed.contains("volume/deep/er"),
        "{listed}"
    );
    check_sealed(host, &project);

    // The guard of the pauses stays for a minute.
    let names = ["ps", "--all", "--format", "{{.Names}}"];
    let left = bed.host(2).docker_text(&names).unwrap();
    let others = left.lines().filter(|name| *name != "jaco-guard");
    assert_eq!(others.count(), 1, "{left}");

    poll_until(SOON, "the volume's size is reported", || {
        let top = host.jaco_json(&["top"]).unwrap();
        let used = &top["replicas"][0];
        used["cpu_millis"].as_u64() > Some(0) && used["memory_bytes"].as_u64() > Some(0)
    })
    .unwrap();
    let table = host.jaco_text(&["top"]).unwrap();
    assert!(table.contains("five-minute averages"), "{table}");

    // Every access is in the audit log.
    poll_ok(SOON, "the events", || {
        let events = host.jaco_text(&["audit", "--type", "volume_backup,volume_restore,exec"])?;
        let copies = events.lines().filter(|line| line.contains("volume_"));
        ensure!(
            copies.count() >= 5 && events.contains("replica=data-db-1"),
            "{events}"
        );
        Ok(())
    })
    .unwrap();
}
