//! Updates of images whose tags have moved.

use std::sync::Arc;
use std::time::Duration;

use jaco_core::access::entry::{EntryRequirement, need};
use jaco_core::access::{Author, Rights, Role};
use jaco_core::cluster::deployment::{Maintenance, ReplicaState};
use jaco_core::cluster::{Command, Proposal};
use jaco_core::health::doctor;
use jaco_core::id::Identity;
use jaco_core::images::digests::{self, DigestLookup};
use jaco_core::manifest::spec::FileKind;
use jaco_core::status::tag_checks::{TagWork, next_work};
use jaco_testkit::builders::{Cluster, revert};

use crate::support::copies::set_store;
use crate::support::updates::{details, end_hook, hooks, run};
use crate::support::{JACO, Project, lines, shop};

const HOUR: Duration = Duration::from_secs(3_600);
const ROLL: &str = "services: [{name: web, update: roll}]\n";
const PLAIN: &str = "services: {web: {image: 'app:1'}, worker: {image: 'app:1'}, db: {image: db}}";

/// A deployment, and a registry in which all tags point to one digest.
struct WatchedShop {
    cluster: Cluster,
    files: Command,
    registry: Result<String, String>,
    checks: usize,
    /// The hash of the token that applies the files, instead of the local socket.
    token: Option<&'static str>,
}

impl WatchedShop {
    fn new(settings: &str, compose: &str) -> Self {
        let mut shop = Self {
            cluster: Cluster::of(3),
            files: shop::command(settings, compose),
            registry: Ok("a".to_owned()),
            checks: 0,
            token: None,
        };
        set_store(&mut shop.cluster);
        shop.cluster.must(Command::FileSet {
            kind: FileKind::Secret,
            name: "key".into(),
            hash: "0".repeat(64),
            size: 1,
        });

        shop.apply(false);
        shop.end_hooks(ReplicaState::Completed);
        shop
    }

    fn apply(&mut self, pull: bool) {
        let mut command = self.files.clone();
        let Command::Apply { spec, .. } = &mut command else {
            unreachable!();
        };

        let old = self.cluster.state.deployments.get("shop").map(Arc::as_ref);
        let lookup = || DigestLookup {
            registry: self.registry.clone(),
            nodes: Default::default(),
        };
        let images = digests::images_to_look_up(old, spec, pull).into_keys();
        let answers = images.map(|image| (image, lookup())).collect();
        digests::pin(old, Arc::make_mut(spec), pull, &answers);

        let mut proposal = Proposal::trusted(&self.cluster.state, self.cluster.now, command);
        if let Some(hash) = self.token {
            proposal.author = Author::Token(hash.to_owned());
        }
        self.cluster.propose(&proposal).unwrap();
        run(&mut self.cluster);
    }

    fn end_hooks(&mut self, state: ReplicaState) {
        while !hooks(&self.cluster).is_empty() {
            end_hook(&mut self.cluster, state);
        }
    }

    fn next_command(&mut self) -> Option<Command> {
        match next_work(&self.cluster.state, self.cluster.now)? {
            TagWork::Roll(command) => Some(*command),
            TagWork::Check(check) => {
                self.checks += 1;
                let images = check.images.iter().cloned();
                Some(check.outcome(images.map(|image| (image, self.registry.clone())).collect()))
            }
        }
    }

    /// Moves the tags, and runs the leader twice an hour.
    fn publish(&mut self, digest: &str, hours: u32) {
        self.registry = Ok(digest.to_owned());
        self.wait(hours);
    }

    fn wait(&mut self, hours: u32) {
        for _ in 0..2 * hours {
            let before = self.revision();
            while let Some(command) = self.next_command() {
                self.cluster.must(command);
            }
            if self.revision() != before {
                run(&mut self.cluster);
            }
            self.cluster.now = self.cluster.now + HOUR / 2;
        }
    }

    fn revision(&self) -> u64 {
        self.cluster.state.deployments["shop"].current
    }

    fn digest(&self, service: &str) -> &str {
        let service = &self.cluster.state.deployments["shop"].spec().services[service];

        service.container.digest.as_ref().unwrap().as_str()
    }

    fn problems(&self) -> String {
        let findings = doctor::diagnose(&self.cluster.state, &Default::default(), None).findings;
        let problems = findings.into_iter().map(|finding| finding.problem);

        problems.filter(|text| text.contains("app:1")).collect()
    }
}

#[test]
fn services_with_one_image_move_together_after_a_day() {
    let mut shop = WatchedShop::new(ROLL, PLAIN);
    shop.publish("b", 24);
    assert_eq!((shop.revision(), shop.checks), (1, 4));

    shop.wait(1);
    let digests = ["web", "worker", "db"].map(|service| shop.digest(service));
    assert_eq!(digests, ["b", "b", "a"]);
    assert_eq!(shop.problems(), "");
}

#[test]
fn nothing_is_checked_without_the_key() {
    let mut shop = WatchedShop::new("", PLAIN);
    shop.publish("b", 48);

    assert_eq!((shop.revision(), shop.checks), (1, 0));
}

#[test]
fn apply_after_an_update_changes_nothing() {
    let compose = "secrets: {key: {external: true}}\nservices:\n  \
        web: {image: 'app:1', secrets: [key], pre_start: [{image: tool, command: migrate}]}";
    let mut shop = WatchedShop::new(ROLL, compose);
    shop.publish("b", 25);
    assert_eq!(hooks(&shop.cluster).len(), 1);
    shop.end_hooks(ReplicaState::Completed);

    shop.apply(false);
    assert_eq!((shop.revision(), shop.digest("web")), (2, "b"));
}

#[test]
fn image_that_is_withdrawn_at_the_last_minute_never_runs() {
    let mut shop = WatchedShop::new(ROLL, PLAIN);
    shop.publish("bad", 24);
    shop.publish("a", 48);

    assert_eq!(shop.revision(), 1);
}

#[test]
fn image_that_was_rolled_back_stays_back() {
    let compose = "services: {web: {image: 'app:1', pre_start: [{command: migrate}]}}";
    let mut shop = WatchedShop::new(ROLL, compose);
    shop.publish("b", 25);
    shop.end_hooks(ReplicaState::Failed);
    let diagnosis = doctor::diagnose(&shop.cluster.state, &Default::default(), None);
    assert!(format!("{diagnosis:?}").contains("again with --pull"));

    shop.apply(false);
    shop.wait(100);
    assert_eq!(shop.digest("web"), "a");

    shop.publish("c", 31);
    shop.end_hooks(ReplicaState::Completed);
    assert_eq!(shop.digest("web"), "c");

    shop.cluster.must(revert("shop".into(), Some(1)));
    run(&mut shop.cluster);
    for digest in ["c", "b"] {
        shop.publish(digest, 100);
        assert_eq!((shop.digest("web"), &*shop.problems()), ("a", ""));
    }
}

#[test]
fn update_never_undoes_a_newer_apply() {
    let mut shop = WatchedShop::new(ROLL, PLAIN);
    shop.publish("b", 24);
    let check = shop.next_command().unwrap();
    shop.cluster.must(check.clone());
    let roll = shop.next_command().unwrap();

    shop.publish("c", 0);
    shop.apply(true);
    for outdated in [check, roll] {
        assert_eq!(need(&outdated), EntryRequirement::Leader);
        assert!(shop.cluster.apply(outdated).is_err());
    }
    shop.wait(48);
    assert_eq!((shop.revision(), shop.digest("web")), (2, "c"));
}

#[test]
fn update_begins_in_its_window() {
    let settings = "services: [{name: web, update: {mode: roll, schedule: '0 4 * * 2'}}]";
    let mut shop = WatchedShop::new(settings, PLAIN);
    shop.publish("b", 9 * 24);

    // The epoch was a Thursday.
    let hours = shop.cluster.state.deployments["shop"].revisions[&2].at.0 / 3_600_000;
    assert_eq!(hours % (7 * 24), 5 * 24 + 4);
}

#[test]
fn obstacles_delay_an_update_and_are_reported() {
    let maintenance = |mode| Command::Maintenance {
        deployment: "shop".into(),
        mode,
    };
    let scale = |replicas| Command::Scale {
        deployment: "shop".into(),
        service: "worker".into(),
        replicas,
    };
    let closed = maintenance(Some(Maintenance::default()));
    let routed = format!("{ROLL}routes: [{{domain: a.test, service: web, port: 80}}]");

    for (begin, end, reason) in [
        (closed, maintenance(None), "under maintenance"),
        (scale(0), scale(2), "worker is stopped"),
    ] {
        let mut shop = WatchedShop::new(&routed, PLAIN);
        shop.cluster.must(begin);
        run(&mut shop.cluster);
        shop.publish("b", 80);
        assert_eq!(shop.digest("web"), "a");
        assert!(shop.problems().contains(reason), "{}", shop.problems());

        shop.cluster.must(end);
        run(&mut shop.cluster);
        shop.wait(1);
        assert_eq!(shop.digest("web"), "b");
    }
}

#[test]
fn restless_tag_and_failing_registry_are_reported() {
    let mut shop = WatchedShop::new(ROLL, PLAIN);
    for number in 0..7 {
        shop.publish(&number.to_string(), 12);
    }
    assert!(shop.problems().contains("moves more often"));

    shop.registry = Err("denied".to_owned());
    shop.checks = 0;
    shop.wait(31);
    assert!(shop.problems().contains("not checked for updates: denied"));
    assert!(shop.checks < 12, "{}", shop.checks);
    assert_eq!(shop.revision(), 1);
}

#[test]
fn notify_reports_until_the_image_is_applied() {
    let mut shop = WatchedShop::new(
        "services: [{name: web, update: notify}, {name: db, update: notify}]",
        PLAIN,
    );
    shop.publish("b", 48);
    assert_eq!(shop.revision(), 1);
    assert!(shop.problems().ends_with("of shop (one of 2 images)"));

    shop.apply(true);
    assert_eq!(shop.problems(), "");
}

#[test]
fn update_has_the_stages_of_an_apply() {
    let canary = "routes: [{domain: a.test, service: web, port: 80}]\n\
        services: [{name: web, update: roll, rollout: {canary: 10}}]";
    let saved = format!("{ROLL}backup: {{schedule: '0 0 1 1 *', on_update: true}}");
    let stateful = "services: {web: {image: 'app:1', volumes: ['db:/db']}}\nvolumes: {db: {}}";

    for (settings, compose, stage) in [(canary, PLAIN, "canary"), (&saved, stateful, "snapshot")] {
        let mut shop = WatchedShop::new(settings, compose);
        shop.publish("b", 25);
        shop.publish("c", 48);

        let details = details(&shop.cluster);
        assert!(details.contains(stage), "{details}");
        assert_eq!(shop.revision(), 2);
    }
}

#[test]
fn revoked_token_holds_updates_until_the_next_apply() {
    let issue = |hash: &str| Command::TokenIssue {
        hash: hash.to_owned(),
        name: Identity::new("tester"),
        rights: Rights::of(Role::Deploy),
        ttl: None,
    };
    let mut shop = WatchedShop::new("", PLAIN);
    shop.cluster.must(issue("stolen"));
    shop.token = Some("stolen");
    shop.files = shop::command(ROLL, PLAIN);
    shop.apply(false);
    shop.publish("b", 32);
    assert_eq!(shop.digest("web"), "b");

    shop.cluster.must(Command::TokenRevoke {
        name: Identity::new("tester"),
        force: true,
    });
    shop.cluster.must(issue("replacement"));
    shop.token = Some("replacement");
    shop.publish("c", 96);
    assert_eq!(shop.digest("web"), "b");
    assert!(shop.problems().contains("no longer valid"));

    shop.apply(false);
    shop.wait(1);
    assert_eq!(shop.digest("web"), "c");
}

#[test]
fn volume_without_a_snapshot_blocks_an_update() {
    let mut shop = WatchedShop::new(
        ROLL,
        "services: {web: {image: 'app:1', scale: 2, volumes: [/db]}}",
    );
    shop.publish("b", 80);

    assert_eq!(shop.revision(), 1);
    assert!(shop.problems().contains("no snapshot would include /db"));
}

#[test]
fn unsuitable_services_are_rejected() {
    let both = "services: [{name: web, update: roll}, {name: worker, update: notify}]";

    for (settings, worker, reason) in [
        (
            &*format!("backup: off\n{ROLL}"),
            "volumes: ['db:/db']",
            "may convert its data in /db",
        ),
        (ROLL, "pull_policy: never", "worker is never pulled"),
        (both, "", "the same `update`"),
    ] {
        let compose = format!(
            "volumes: {{db: {{}}}}\nservices: {{web: {{image: a}}, worker: {{image: a, {worker}}}}}"
        );
        let resolved = Project::default().resolve(&format!("{JACO}{settings}"), &compose);

        let errors = lines(&resolved.report);
        assert!(errors.contains(reason), "{errors}");
    }
}
