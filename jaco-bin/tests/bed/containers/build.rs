//! Images that are built on the operator's machine and sent to nodes without a registry.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use jaco_testkit::bed::{Host, SOON, poll_ok};
use jaco_testkit::project::Project;
use serde_json::Value;

use crate::support::{bed, builder, containers};

const COMPOSE: &str = "\
services:
  web:
    build: ./web
    ports: ['8080:8080']
    deploy: {replicas: 3, update_config: {parallelism: 0}}
    stop_grace_period: 1s
  worker:
    build: {context: worker, args: {MOOD: calm}}
    stop_grace_period: 1s
";

const STAGES: &str = "\
FROM jaco-hello:1 AS site
ARG MOOD
COPY files /files
RUN mkdir -p /www && echo $MOOD: $(ls /files) | tee /www/index.html
CMD httpd -f -p 8080 -h /www
FROM site
RUN false
";

const DISK: usize = 256 << 20;

fn apply(host: &Host, project: &Project) -> Value {
    let file = project.dir().join("jaco.yaml").display().to_string();
    host.jaco_json(&["deploy", &file]).unwrap()
}

fn changed(applied: &Value) -> Vec<&str> {
    let changes = applied["changes"].as_array().unwrap().iter();
    changes
        .map(|change| change["name"].as_str().unwrap())
        .collect()
}

/// Returns a function that deploys with a token for `shop`, and returns the standard error.
fn deploy_with_token(host: &Host, project: &Project) -> impl Fn(&[&str]) -> Result<String, String> {
    let issue = [
        "token",
        "issue",
        "--name=ci",
        "--role=deploy",
        "--deployment=shop",
    ];
    let token = host.jaco_json(&issue).unwrap()["token"].clone();
    let node = std::fs::read(host.daemon().data().join("node.json")).unwrap();
    let node: Value = serde_json::from_slice(&node).unwrap();
    project
        .write("ca.pem", node["ca_cert"].as_str().unwrap())
        .unwrap();
    let words = [
        "deploy".to_owned(),
        project.path("."),
        format!("--server={}:7000", host.address()),
        format!("--ca-cert={}", project.path("ca.pem")),
        format!("--token={}", token.as_str().unwrap()),
    ];

    move |flags| {
        let words = words.each_ref().map(String::as_str);
        let output = host.jaco(&[&words, flags].concat()).unwrap();
        let log = String::from_utf8_lossy(&output.stderr).into_owned();
        if output.status.success() {
            Ok(log)
        } else {
            Err(log)
        }
    }
}

/// Builds on another node, without a local Docker. The page lists the files of the context.
fn build_on_node(host: &Host, project: &Project) {
    let build = "{context: web, target: site, args: [MOOD]}";
    for (name, text) in [
        ("compose.yaml", COMPOSE.replace("./web", build).as_str()),
        ("web/Dockerfile", STAGES),
        ("web/.dockerignore", "*\n!files/kept\n"),
        ("web/files/kept", ""),
        ("web/files/ignored", ""),
    ] {
        project.write(name, text).unwrap();
    }
    host.jaco_text(&["image", "push", "jaco-hello:1"]).unwrap();

    let script = "jaco=$(command -v jaco); PATH=/nowhere MOOD=calm $jaco deploy $0 --on node-2";
    let built = host
        .run(Command::new("sh").args(["-c", script, &project.path(".")]))
        .unwrap();
    let log = String::from_utf8_lossy(&built.stderr);
    assert!(
        built.status.success() && log.contains("calm: kept"),
        "{log}"
    );
}

#[test]
fn built_images_are_distributed_without_a_registry() {
    let bed = bed("build", 3);
    // Layers are cached only if the disk has enough free space, which this machine's might not.
    bed.host(1).daemon().limit_disk(DISK).unwrap();
    bed.form_cluster().unwrap();
    let host = bed.host(1);
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/image.sh");
    let made = host
        .run(Command::new("sh").arg(script).arg("docker"))
        .unwrap();
    assert!(made.status.success(), "{made:?}");

    let project = Project::new("build").unwrap();
    let dockerfile = |run: &str| format!("FROM jaco-hello:1\n{run}");
    for (name, text) in [
        ("jaco.yaml", "deployment: shop\n".to_owned()),
        ("compose.yaml", COMPOSE.to_owned()),
        ("web/page", "first\n".to_owned()),
        (
            "web/Dockerfile",
            dockerfile("COPY page /www/index.html\nCMD httpd -f -p 8080 -h /www\n"),
        ),
        (
            "worker/Dockerfile",
            dockerfile("ARG MOOD\nENV MOOD=$MOOD\nCMD [\"sleep\", \"3600\"]\n"),
        ),
    ] {
        project.write(name, &text).unwrap();
    }
    let shows = |text: &str| {
        for host in bed.hosts() {
            poll_ok(SOON, "the page is served", || {
                let response = host.http_get("shop", "127.0.0.1:8080", "/")?;
                anyhow::ensure!(response.text().contains(text), "{}", response.text());
                Ok(())
            })
            .unwrap();
        }
    };
    assert_eq!(
        changed(&apply(host, &project)),
        ["web", "worker", "8080/tcp"]
    );
    shows("first");
    assert!(bed.hosts().iter().all(|host| !containers(host).is_empty()));

    let again = apply(host, &project);
    assert_eq!(again["changed"], false, "{again}");
    project.write("web/page", "second\n").unwrap();
    assert_eq!(changed(&apply(host, &project)), ["web"]);
    shows("second");

    // A token for the deployment suffices, and only the page's layer is sent.
    project.write("web/page", "third\n").unwrap();
    let deploy = deploy_with_token(host, &project);
    let log = deploy(&[]).unwrap();
    assert!(log.contains("node-3: 1 of "), "{log}");
    assert!(!log.contains("complete image"), "{log}");
    shows("third");
    let refused = deploy(&["--on", "node-2"]).unwrap_err();
    assert!(refused.contains("--allow-host"), "{refused}");
    let stale = deploy(&["--if-revision=1"]).unwrap_err();
    assert!(
        stale.contains("was expected") && !stale.contains("Building"),
        "{stale}"
    );

    build_on_node(host, &project);
    shows("calm: kept");

    // Cached layers are not sent again, even after the engines have deleted the image.
    let large = "cd $(mktemp -d) && head -c 5000000 /dev/urandom > data && \
                 printf 'FROM jaco-hello:1\\nCOPY data /data\\n' > Dockerfile && \
                 docker build --quiet --tag large:1 .";
    let built = host.run(Command::new("sh").args(["-c", large])).unwrap();
    assert!(built.status.success(), "{built:?}");
    let parts = || {
        let kept = host.directory().join("data/uploads").read_dir().unwrap();
        let names = kept.map(|part| part.unwrap().file_name());
        names.collect::<BTreeSet<_>>()
    };
    let push = ["image", "push", "large:1", "--to", "node-2"];
    host.jaco_text(&push).unwrap();
    let sent = parts();
    assert!(sent.len() > 2, "{sent:?}");
    let other = bed.host(2);
    other.docker_text(&["image", "rm", "large:1"]).unwrap();
    let pushed = host.jaco_json(&["image", "push", "large:1"]).unwrap();
    for node in ["node-2", "node-3"] {
        assert_eq!(pushed["nodes"][node], "loaded", "{pushed}");
    }
    assert_eq!(parts(), sent);

    // An image for another architecture is rejected with a specific error.
    let script = "cd $(mktemp -d) && docker save jaco-hello:1 | tar x && rm -f repositories && \
                  sed -i 's/amd64/arm64/' [0-9a-f]*.json && \
                  sed -i 's/jaco-hello:1/arm:1/' manifest.json && tar c * | docker load";
    let imported = host.run(Command::new("sh").args(["-c", script])).unwrap();
    assert!(imported.status.success(), "{imported:?}");
    let refused = host.jaco(&["image", "push", "arm:1"]).unwrap();
    let message = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(
        message.contains("built for arm64: node-1 has amd64"),
        "{message}"
    );
    assert_eq!(refused.status.code(), Some(1));
}

#[test]
#[ignore = "needs Docker Engine 28: make check NAME=engines"]
fn one_layer_travels_between_different_image_stores() {
    let project = Project::new("stores").unwrap();
    project.write("daemon.json", "{}").unwrap();
    let flag = format!("--config-file={}", project.path("daemon.json"));
    let hosts = builder("stores", 2).engine("28");
    let bed = hosts.engine_flag(&flag).build().unwrap();

    let containerd = r#"{"features": {"containerd-snapshotter": true}}"#;
    project.write("daemon.json", containerd).unwrap();
    bed.host(2).stop_engine().unwrap();
    bed.host(2).start_engine().unwrap();
    bed.form_cluster_of(2).unwrap();

    for (from, to) in [(1, 2), (2, 1)] {
        let dockerfile = "FROM scratch\nCOPY base /\nCOPY app /\n";
        project.write("web/Dockerfile", dockerfile).unwrap();
        project.write("web/base", &from.to_string()).unwrap();

        // A runner that is used once has no record of layers.
        for (version, cache, layers) in [(1, "laptop", 2), (2, "laptop", 1), (3, "runner", 1)] {
            project.write("web/app", &"x".repeat(version)).unwrap();
            let image = format!("from-{from}:{version}");
            let mut push = Command::new("sh");
            push.args([
                "-c",
                "docker build -qt $0 $1 && XDG_CACHE_HOME=$2 jaco image push $0",
            ]);
            push.args([&image, &project.path("web"), &project.path(cache)]);

            let log = String::from_utf8(bed.host(from).run(&mut push).unwrap().stderr).unwrap();
            assert!(log.contains(&format!("node-{to}: {layers} of 2")), "{log}");
            assert!(!log.contains("all layers"), "{log}");
            assert_eq!(log.contains("complete image"), cache == "runner", "{log}");
            bed.host(to)
                .docker_text(&["create", "--pull=never", &image, "none"])
                .unwrap();
        }

        let images = bed
            .host(from)
            .docker_text(&["images", "--digests"])
            .unwrap();
        assert!(!images.contains("jaco-export"), "{images}");
    }
}
