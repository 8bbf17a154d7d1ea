//! Variables get only the host access that all their authors have.

use std::sync::Arc;
use std::time::Duration;

use jaco_core::access::{Author, Rights};
use jaco_core::cluster::sources::GitSource;
use jaco_core::cluster::{Command, Entry, Proposal, apply, precheck};
use jaco_core::error::Error;
use jaco_core::hash::sha256_hex;
use jaco_core::manifest::spec::FileKind;
use jaco_core::manifest::{Bundle, parse};
use jaco_core::use_cases::sources;
use jaco_testkit::builders::Cluster;

const BIND: &str = "volumes: ['/srv:/srv']";
const PRIVILEGED: &str = "privileged: true, labels: {jaco.io/allow-privileged: 'true'}";

/// A cluster with the tokens `plain`, `host` and `admin`.
struct Team {
    cluster: Cluster,
    /// The hash of the current variables.
    basis: String,
}

impl Team {
    fn new() -> Self {
        let mut cluster = Cluster::of(1);
        let host = Rights {
            allow_host: true,
            ..Rights::default()
        };

        for (name, rights) in [
            ("plain", Rights::default()),
            ("host", host),
            ("admin", Rights::every()),
        ] {
            cluster.must(Command::TokenIssue {
                hash: name.to_owned(),
                name: name.into(),
                rights,
                ttl: None,
            });
        }
        Self {
            cluster,
            basis: String::new(),
        }
    }

    fn write(&mut self, token: &str, command: Command) -> Result<(), Error> {
        let state = &mut self.cluster.state;
        let author = Author::Token(token.to_owned());
        precheck::check_on_leader(state, &author, &command)?;

        let proposal = Proposal {
            at: self.cluster.now,
            identity: token.into(),
            author: Some(author),
            command,
        };
        let index = state.index + 1;
        apply(state, &Entry { index, proposal }).unwrap();
        Ok(())
    }

    fn set(&mut self, token: &str, blob: &str) -> Result<(), Error> {
        let hash = sha256_hex(blob.as_bytes());
        let command = Command::FileSet {
            kind: FileKind::Secret,
            name: format!("variables/shop@{}", self.basis),
            hash: hash.clone(),
            size: 2,
        };

        self.write(token, command)?;
        self.basis = if blob == "{}" { String::new() } else { hash };
        Ok(())
    }
}

fn files(source: &str, keys: &str) -> Command {
    let bundle = Bundle {
        jaco: format!("deployment: shop\nenvironment: [{source}]"),
        compose: format!("services: {{web: {{image: web, {keys}}}}}"),
        ..Bundle::default()
    };

    Command::Apply {
        spec: Arc::new(parse(&bundle).unwrap()),
        bundle: Arc::new(bundle),
        privileged: true,
    }
}

fn source(allow_host: bool) -> Command {
    let mut source = GitSource::default();
    source.url = "https://git.test/shop".into();
    source.branch = "main".into();
    source.every = Duration::from_secs(60);
    source.allow_host = allow_host;

    sources::add(&"shop".into(), source, None)
}

#[test]
fn change_needs_the_access_that_the_variables_control() {
    for (command, allowed) in [
        (source(false), [true, true]),
        (source(true), [false, true]),
        (files("cluster", "init: true"), [true, true]),
        (files(".env", BIND), [true, true]),
        (files("cluster", BIND), [false, true]),
        (files("cluster", PRIVILEGED), [false, false]),
    ] {
        let mut team = Team::new();
        team.write("admin", command).unwrap();

        assert_eq!(
            ["plain", "host"].map(|token| team.set(token, token).is_ok()),
            allowed
        );
    }
}

#[test]
fn earlier_value_gets_no_host_access_until_it_is_set_again() {
    for grant in [source(true), files("cluster", BIND)] {
        let mut team = Team::new();
        team.set("plain", "one variable").unwrap();
        team.set("host", "and another").unwrap();

        let error = team.write("admin", grant.clone()).unwrap_err();
        assert!(error.message.contains("\"plain\" changed"), "{error}");

        team.set("host", "{}").unwrap();
        team.set("host", "one variable").unwrap();
        team.set("host", "and another").unwrap();
        team.write("admin", grant).unwrap();
    }
}

#[test]
fn lost_audit_events_block_only_new_host_access() {
    let mut team = Team::new();
    team.set("admin", "one variable").unwrap();
    team.set("admin", "and another").unwrap();
    team.write("admin", files("cluster", BIND)).unwrap();
    team.cluster.state.audit.clear();

    team.write("admin", source(true)).unwrap();
    team.write("admin", files("cluster", PRIVILEGED))
        .unwrap_err();
}

#[test]
fn source_of_an_earlier_version_applies_no_untrusted_value() {
    let mut team = Team::new();
    team.set("plain", "one variable").unwrap();
    team.cluster.must(source(true));

    let error = team.write("git:shop", files("cluster", BIND)).unwrap_err();
    assert_eq!(error.details["right"], "host");
}
