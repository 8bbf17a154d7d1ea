//! Rollouts, scaling and drains on real engines, under continuous requests.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use jaco_testkit::bed::{Bed, Host, SOON, poll_until};
use jaco_testkit::project::Project;

use crate::support::traffic::under_load;
use crate::support::{apply, bed, containers, deploy_web, refusal, replicas, voters};

/// Container IDs by name.
type Names = std::collections::BTreeMap<String, String>;

fn change_image(bed: &Bed, project: &Project, image: &str) {
    let compose = format!("services:\n  web:\n    image: {}\n", bed.image(image));
    project.write("compose.yaml", &compose).unwrap();
}

/// Switches to version 2, which exits on SIGTERM without finishing its requests.
fn change_to_abrupt_exit(bed: &Bed, project: &Project) {
    let start = "echo web 2 > /www/index.html; httpd -f -p 80 -h /www & trap 'exit 0' TERM; wait";
    let (image, command) = (bed.image("web:2"), format!("[sh, -c, \"{start}\"]"));
    let compose = format!("services:\n  web:\n    image: {image}\n    command: {command}\n");
    project.write("compose.yaml", &compose).unwrap();
}

fn settles(host: &Host, count: usize) {
    poll_until(SOON, &format!("{count} replicas"), || {
        let all = host.jaco_json(&["status", "web"]).unwrap_or_default();
        let all = all["replicas"].as_array().map_or(0, Vec::len);
        all == count && replicas(host, "web", "running") == count
    })
    .unwrap();
}

#[test]
fn no_request_fails_during_update_scale_or_drain() {
    let bed = bed("roll", 3);
    bed.form_cluster().unwrap();
    poll_until(SOON, "three voters", || voters(&bed) == Some(3)).unwrap();
    let project = Project::new("roll").unwrap();
    deploy_web(&bed, &project, 3);
    let host = &bed.hosts()[0];
    apply(host, &project);

    under_load(&bed, |clients| {
        thread::scope(|scope| {
            // Keep requests in flight that outlast a rollout step.
            scope.spawn(|| clients.post(host, 5));
            change_to_abrupt_exit(&bed, &project);
            apply(host, &project);
        });
        let page = host
            .http_get("web.example.com", "127.0.0.1:80", "/")
            .unwrap();
        assert!(page.text().starts_with("web 2"), "{}", page.text());
        thread::scope(|scope| {
            scope.spawn(|| clients.post(host, 5));
            host.jaco_text(&["scale", "web/web=6"]).unwrap();
            settles(host, 6);
        });
        thread::scope(|scope| {
            scope.spawn(|| clients.post(host, 5));
            host.jaco_text(&["scale", "web/web=2"]).unwrap();
            settles(host, 2);
        });
        let before: Vec<_> = bed.hosts().iter().map(containers).collect();
        let is_restarted = || {
            let kept = |(host, before): (&Host, &Names)| {
                containers(host)
                    .keys()
                    .any(|name| before.contains_key(name))
            };
            !bed.hosts().iter().zip(&before).any(kept)
        };
        let restarted = AtomicBool::new(false);
        thread::scope(|scope| {
            for host in bed.hosts() {
                scope.spawn(|| {
                    while !restarted.load(Ordering::Relaxed) {
                        clients.post(host, 2);
                    }
                });
            }
            host.jaco_text(&["restart", "web/web", "--wait"]).unwrap();
            host.jaco_text(&["restart", "web/web", "--recreate"])
                .unwrap();
            let ended = poll_until(SOON, "the restart", is_restarted);
            restarted.store(true, Ordering::Relaxed);
            ended.unwrap();
        });
        settles(host, 2);
        let drained = &bed.hosts()[1];
        host.jaco_text(&["node", "drain", &drained.name()]).unwrap();
        settles(host, 2);
    });
    assert!(containers(&bed.hosts()[1]).is_empty());
    let nodes = host.jaco_json(&["node", "list"]).unwrap();
    assert_eq!(nodes["nodes"][1]["status"], "draining");
    host.jaco_text(&["node", "undrain", &bed.hosts()[1].name()])
        .unwrap();
    let nodes = host.jaco_json(&["node", "list"]).unwrap();
    assert_eq!(nodes["nodes"][1]["status"], "ready");
    let events = host.jaco_text(&["audit", "--type", "rollout_completed", "-o", "json"]);
    assert!(events.unwrap().contains("rollout_completed"));
}

#[test]
fn no_request_fails_while_daemons_restart() {
    let bed = bed("again", 3);
    for host in bed.hosts() {
        host.daemon().manage().unwrap();
    }
    bed.form_cluster().unwrap();
    poll_until(SOON, "three voters", || voters(&bed) == Some(3)).unwrap();
    let project = Project::new("again").unwrap();
    deploy_web(&bed, &project, 3);
    let host = &bed.hosts()[0];
    apply(host, &project);

    under_load(&bed, |clients| {
        for restarted in bed.hosts() {
            thread::scope(|scope| {
                scope.spawn(|| clients.ask(restarted, "/cgi-bin/slow?5"));
                restarted.stop_daemon().unwrap();
                restarted.start_daemon().unwrap();
            });
            poll_until(SOON, "three voters", || voters(&bed) == Some(3)).unwrap();
            settles(restarted, 3);
        }
    });
    let kept = || host.daemon().kept_sockets("http");
    assert!(kept() > 0, "the port was closed during the restart");
    host.jaco_text(&["delete", "web"]).unwrap();
    poll_until(SOON, "the port is released", || kept() == 0).unwrap();
}

/// Returns the contents of a file in each container of a service, on all hosts.
fn read_by(bed: &Bed, service: &str, file: &str) -> Vec<String> {
    let read = |host: &Host| {
        let names = containers(host).into_keys();
        let names = names.filter(|name| name.starts_with(service));
        let read = names.map(|name| host.docker_text(&["exec", &name, "cat", file]));
        read.map(Result::unwrap_or_default).collect::<Vec<_>>()
    };
    bed.hosts().iter().flat_map(read).collect()
}

pub(in crate::bed) fn new_secret_restarts_only_its_users(bed: &Bed) {
    let host = &bed.hosts()[0];
    let project = Project::new("secret").unwrap();
    deploy_web(bed, &project, 2);
    let (web, sleep) = (bed.image("web:1"), bed.image("sleep:1"));
    let compose = format!(
        "services:\n  web: {{image: '{web}', secrets: [key]}}\n  aside: {{image: '{sleep}'}}\n\
         secrets: {{key: {{external: true}}}}\n"
    );
    project.write("compose.yaml", &compose).unwrap();
    let refused = refusal(host, &["apply", &project.path("jaco.yaml")]);
    let message = refused["message"].as_str().unwrap();
    assert!(message.contains("`jaco secret set key`"), "{message}");

    let set = |value: &str| {
        project.write("value", value).unwrap();
        let path = project.path("value");
        host.jaco_text(&["secret", "set", "key", &path]).unwrap();
    };
    set("the-first-value");
    apply(host, &project);
    let there = |value: &str| read_by(bed, "web-web", "/run/secrets/key") == [value, value];
    assert!(there("the-first-value"));
    let aside = || {
        let all = bed.hosts().iter().flat_map(containers);
        let aside = all.filter(|(name, _)| name.starts_with("web-aside"));
        aside.collect::<Vec<_>>()
    };
    let before = aside();
    under_load(bed, |_| {
        set("the-second-value");
        poll_until(SOON, "the new value", || there("the-second-value")).unwrap();
        poll_until(SOON, "the end of the rollout", || {
            let status = host.jaco_json(&["status", "web"]).unwrap_or_default();
            status["deployments"][0]["status"] == "active"
        })
        .unwrap();
    });
    assert_eq!(aside(), before);

    // The old value is not in any file or log of a node.
    for host in bed.hosts() {
        let mut search = std::process::Command::new("grep");
        search.args(["--recursive", "--files-with-matches", "the-first-value"]);
        let found = search.arg(host.directory()).output().unwrap().stdout;
        assert_eq!(String::from_utf8_lossy(&found), "", "{}", host.name());
    }
    // Applying the same files changes nothing, and a secret in use cannot be removed.
    let again = apply(host, &project);
    assert_eq!(again["changed"], false, "{again}");
    let refused = refusal(host, &["secret", "remove", "key"]);
    assert_eq!(refused["details"]["used_by"], "web");
    let history = host.jaco_text(&["secret", "history", "key"]).unwrap();
    assert!(history.contains("16 bytes"), "{history}");
}

#[test]
fn updates_are_judged_and_rolled_back() {
    let bed = bed("back", 1);
    bed.form_cluster().unwrap();

    // The first scenario counts revisions, and ends with the replicas that the second starts from.
    failed_rollout_is_rolled_back(&bed);
    update_does_not_wait_for_the_interval_of_a_health_check(&bed);
}

fn update_does_not_wait_for_the_interval_of_a_health_check(bed: &Bed) {
    let (host, project) = (bed.host(1), Project::new("early").unwrap());
    deploy_web(bed, &project, 2);
    apply(host, &project);
    let change = |keys: &str| {
        let image = bed.image("web:2");
        let check = "{test: 'wget -q -O /dev/null http://127.0.0.1/health', interval: 1h}";
        let web = format!("{{image: '{image}', healthcheck: {check}, {keys}}}");
        let compose = format!("services:\n  web: {web}\n");
        project.write("compose.yaml", &compose).unwrap();
    };
    // The first checks fail, because the server is not listening yet.
    change("environment: [START_DELAY=1]");
    apply(host, &project);
    let health = |name: &String| {
        let format = "{{.State.Health.Status}}";
        (host.docker_text(&["inspect", "--format", format, name])).unwrap()
    };
    let all: Vec<String> = containers(host).keys().map(health).collect();
    assert_eq!(all.concat().matches("starting").count(), 2, "{all:?}");
    settles(host, 2);

    // This version passes its check, and then exits.
    change("command: [sh, -c, 'httpd -p 80 -h /www; sleep 2; exit 3']");
    let output = host.jaco(&["apply", &project.path("jaco.yaml"), "--wait"]);
    let error = String::from_utf8(output.unwrap().stderr).unwrap();
    assert!(error.contains("rolled back"), "{error}");
    assert!(error.contains("exited with code 3"), "{error}");
    settles(host, 2);
}

fn failed_rollout_is_rolled_back(bed: &Bed) {
    let project = Project::new("back").unwrap();
    deploy_web(bed, &project, 2);
    let host = &bed.hosts()[0];
    apply(host, &project);
    let before = containers(host);

    // A tag that the registry does not have is rejected before anything starts.
    change_image(bed, &project, "web:missing");
    let refused = refusal(host, &["apply", &project.path("jaco.yaml")]);
    assert_eq!(refused["code"], "image_pull_failed", "{refused}");
    let status = host.jaco_json(&["status", "web"]).unwrap();
    assert_eq!(status["deployments"][0]["applied_revision"], 1, "{status}");

    let elsewhere = format!(
        "services:\n  web: {{image: '{}', environment: {{PORT: '8080'}}}}\n",
        bed.image("web:2")
    );
    for (broken, reported) in [(None, "exited with code 1"), (Some(elsewhere), "port 80")] {
        under_load(bed, |_| {
            match &broken {
                Some(compose) => drop(project.write("compose.yaml", compose).unwrap()),
                None => change_image(bed, &project, "web:broken"),
            }
            assert_rolled_back(host, &project, reported);
            poll_until(SOON, "the old revision alone", || {
                containers(host) == before
            })
            .unwrap();
            poll_until(SOON, "the end of the rollback", || {
                let status = host.jaco_json(&["status", "web"]).unwrap_or_default();
                status["deployments"][0]["status"] == "active"
            })
            .unwrap();
        });
        let status = host.jaco_json(&["status", "web"]).unwrap();
        let why = &status["deployments"][0]["status_details"]["web"];
        assert!(why.as_str().unwrap().contains(reported), "{why}");
        let history = host.jaco_text(&["history", "web"]).unwrap();
        assert!(history.contains("rollback to 1"), "{history}");
        // The container is removed, but the end of its log is kept.
        let log = host.jaco_text(&["logs", "web/web"]).unwrap();
        let mut lines = log.lines();
        let kept = lines.any(|line| line.ends_with("failed in revision 2] cannot start"));
        assert!(kept, "{log}");
    }
}

fn assert_rolled_back(host: &Host, project: &Project, reported: &str) {
    let words = ["apply", &project.path("jaco.yaml"), "--wait"];
    let output = host.jaco(&words).unwrap();
    assert_eq!(output.status.code(), Some(4));
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    let rolled_back = error.contains("rolled back") && error.contains(reported);
    assert!(rolled_back, "{error}");
    if reported.contains("exited") {
        assert!(error.contains("\n  cannot start\n"), "{error}");
    }
}
