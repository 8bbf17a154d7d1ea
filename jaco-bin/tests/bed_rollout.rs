//! Rollouts, scaling and drains on real engines, with requests all the time (spec 05).

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use jaco_testkit::bed::{Bed, Host, SOON, poll_until};
use jaco_testkit::project::Project;

use crate::support::traffic::under_visitors;
use crate::support::{apply, bed, containers, deploy_web, refusal, replicas, voters};

/// Container ids by name.
type Names = std::collections::BTreeMap<String, String>;

fn change_image(bed: &Bed, project: &Project, image: &str) {
    let compose = format!("services:\n  web:\n    image: {}\n", bed.image(image));
    project.write("compose.yaml", &compose).unwrap();
}

/// The second version, as a program that ends at once when it is to stop, whatever is in progress.
fn change_to_hasty(bed: &Bed, project: &Project) {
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
fn no_request_is_lost_to_an_update_a_scale_or_a_drain() {
    let bed = bed("roll", 3);
    bed.form_cluster().unwrap();
    poll_until(SOON, "three voters", || voters(&bed) == Some(3)).unwrap();
    let project = Project::new("roll").unwrap();
    deploy_web(&bed, &project, 3);
    let host = &bed.hosts()[0];
    apply(host, &project);

    under_visitors(&bed, |visitors| {
        thread::scope(|scope| {
            // Requests that take longer than a step are in flight during each of them.
            scope.spawn(|| visitors.post(host, 5));
            change_to_hasty(&bed, &project);
            apply(host, &project);
        });
        let page = host
            .http_get("web.example.com", "127.0.0.1:80", "/")
            .unwrap();
        assert!(page.text().starts_with("web 2"), "{}", page.text());
        thread::scope(|scope| {
            scope.spawn(|| visitors.post(host, 5));
            host.jaco_text(&["scale", "web/web=6"]).unwrap();
            settles(host, 6);
        });
        thread::scope(|scope| {
            scope.spawn(|| visitors.post(host, 5));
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
                        visitors.post(host, 2);
                    }
                });
            }
            host.jaco_text(&["restart", "web/web"]).unwrap();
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
fn no_visitor_is_turned_away_while_daemons_restart() {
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

    under_visitors(&bed, |visitors| {
        for restarted in bed.hosts() {
            thread::scope(|scope| {
                scope.spawn(|| visitors.ask(restarted, "/cgi-bin/slow?5"));
                restarted.stop_daemon().unwrap();
                restarted.start_daemon().unwrap();
            });
            poll_until(SOON, "three voters", || voters(&bed) == Some(3)).unwrap();
            settles(restarted, 3);
        }
    });
    let kept = || host.daemon().kept_sockets("http");
    assert!(kept() > 0, "the port was closed meanwhile");
    host.jaco_text(&["delete", "web"]).unwrap();
    poll_until(SOON, "the port is given up", || kept() == 0).unwrap();
}

/// What a service's containers read from a file, on all hosts.
fn read_by(bed: &Bed, service: &str, file: &str) -> Vec<String> {
    let read = |host: &Host| {
        let names = containers(host).into_keys();
        let names = names.filter(|name| name.starts_with(service));
        let read = names.map(|name| host.docker_text(&["exec", &name, "cat", file]));
        read.map(Result::unwrap_or_default).collect::<Vec<_>>()
    };
    bed.hosts().iter().flat_map(read).collect()
}

#[test]
fn a_new_secret_reaches_exactly_its_users_and_no_request_fails() {
    let bed = bed("secret", 2);
    bed.form_cluster().unwrap();
    let host = &bed.hosts()[0];
    let project = Project::new("secret").unwrap();
    deploy_web(&bed, &project, 2);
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
    let there = |value: &str| read_by(&bed, "web-web", "/run/secrets/key") == [value, value];
    assert!(there("the-first-value"));
    let aside = || {
        let all = bed.hosts().iter().flat_map(containers);
        let aside = all.filter(|(name, _)| name.starts_with("web-aside"));
        aside.collect::<Vec<_>>()
    };
    let before = aside();
    under_visitors(&bed, |_| {
        set("the-second-value");
        poll_until(SOON, "the new value", || there("the-second-value")).unwrap();
        poll_until(SOON, "the end of the rollout", || {
            let status = host.jaco_json(&["status", "web"]).unwrap_or_default();
            status["deployments"][0]["status"] == "active"
        })
        .unwrap();
    });
    assert_eq!(aside(), before);

    // The former value is in no file and no log of a node.
    for host in bed.hosts() {
        let mut search = std::process::Command::new("grep");
        search.args(["--recursive", "--files-with-matches", "the-first-value"]);
        let found = search.arg(host.directory()).output().unwrap().stdout;
        assert_eq!(String::from_utf8_lossy(&found), "", "{}", host.name());
    }
    // The same files change nothing, and what is in use stays.
    let again = apply(host, &project);
    assert_eq!(again["changed"], false, "{again}");
    let refused = refusal(host, &["secret", "remove", "key"]);
    assert_eq!(refused["details"]["used_by"], "web");
    let history = host.jaco_text(&["secret", "history", "key"]).unwrap();
    assert!(history.contains("16 bytes"), "{history}");
}

#[test]
fn what_does_not_run_is_taken_back_and_the_old_revision_serves_on() {
    let bed = bed("back", 1);
    bed.form_cluster().unwrap();
    let project = Project::new("back").unwrap();
    deploy_web(&bed, &project, 2);
    let host = &bed.hosts()[0];
    apply(host, &project);
    let before = containers(host);

    // A tag that its registry does not have starts nothing.
    change_image(&bed, &project, "web:missing");
    let refused = refusal(host, &["apply", &project.path("jaco.yaml")]);
    assert_eq!(refused["code"], "image_pull_failed", "{refused}");
    let status = host.jaco_json(&["status", "web"]).unwrap();
    assert_eq!(status["deployments"][0]["applied_revision"], 1, "{status}");

    let elsewhere = format!(
        "services:\n  web: {{image: '{}', environment: {{PORT: '8080'}}}}\n",
        bed.image("web:2")
    );
    for (broken, told) in [(None, "exited with code 1"), (Some(elsewhere), "port 80")] {
        under_visitors(&bed, |_| {
            match &broken {
                Some(compose) => drop(project.write("compose.yaml", compose).unwrap()),
                None => change_image(&bed, &project, "web:broken"),
            }
            is_taken_back(host, &project, told);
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
        assert!(why.as_str().unwrap().contains(told), "{why}");
        let history = host.jaco_text(&["history", "web"]).unwrap();
        assert!(history.contains("rollback to 1"), "{history}");
        // The container is gone, and the end of its log is not.
        let log = host.jaco_text(&["logs", "web/web"]).unwrap();
        let mut lines = log.lines();
        let kept = lines.any(|line| line.ends_with("failed in revision 2] cannot start"));
        assert!(kept, "{log}");
    }
}

fn is_taken_back(host: &Host, project: &Project, told: &str) {
    let words = ["apply", &project.path("jaco.yaml"), "--wait"];
    let output = host.jaco(&words).unwrap();
    assert_eq!(output.status.code(), Some(4));
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    let taken_back = error.contains("rolled back") && error.contains(told);
    assert!(taken_back, "{error}");
    if told.contains("exited") {
        assert!(error.contains("\n  cannot start\n"), "{error}");
    }
}
