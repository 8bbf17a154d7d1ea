//! Variables, pushed images and existing volumes give a token no access that it lacks.

use std::sync::Arc;
use std::time::Duration;

use jaco_core::access::{Author, Rights};
use jaco_core::cluster::command::ApplyOrigin;
use jaco_core::cluster::sources::{GitSource, SourceAction};
use jaco_core::cluster::update_action::UpdateAction;
use jaco_core::cluster::volumes::{VolumeAccess, VolumeId};
use jaco_core::cluster::{Command, Proposal};
use jaco_core::deployments::rules;
use jaco_core::error::Error;
use jaco_core::hash::sha256_hex;
use jaco_core::manifest::host_access::Granted;
use jaco_core::manifest::spec::FileKind;
use jaco_core::manifest::{Bundle, parse};
use jaco_core::use_cases::sources;
use jaco_core::volumes::ownership::check_options;
use jaco_testkit::builders::{Cluster, try_command};

use crate::support::Project;

const BIND: &str = "volumes: ['/srv:/srv']";
const PRIVILEGED: &str = "privileged: true, labels: {jaco.io/allow-privileged: 'true'}";

/// A cluster with the tokens `plain`, `limited`, `host` and `admin`.
struct Team {
    cluster: Cluster,
    /// The hash of the current variables.
    basis: Option<String>,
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
            (
                "limited",
                Rights {
                    deployments: Some(["shop".into()].into()),
                    ..Rights::default()
                },
            ),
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
            basis: None,
        }
    }

    fn write(&mut self, token: &str, command: Command) -> Result<(), Error> {
        let proposal = Proposal {
            at: self.cluster.now,
            author: Author::Token(token.to_owned()),
            command,
        };
        self.cluster.propose(&proposal).map(drop)
    }

    fn set(&mut self, token: &str, blob: &str) -> Result<(), Error> {
        let hash = sha256_hex(blob.as_bytes());
        let basis = serde_json::json!({"deployment": "shop", "hash": self.basis});
        let command = Command::SetVariables {
            basis: serde_json::from_value(basis).unwrap(),
            hash: hash.clone(),
            size: 2,
        };

        self.write(token, command)?;
        self.basis = (blob != "{}").then_some(hash);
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
        origin: ApplyOrigin::Files,
    }
}

fn source(allow_host: bool) -> Command {
    let source = GitSource {
        url: "https://git.test/shop".into(),
        branch: "main".into(),
        every: Duration::from_secs(60),
        allow_host,
        ..GitSource::default()
    };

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
    team.cluster.state.audit = Default::default();

    team.write("admin", source(true)).unwrap();
    team.write("admin", files("cluster", PRIVILEGED))
        .unwrap_err();
}

/// Returns the apply of a compose file, into which the client has interpolated `value`.
fn interpolated(compose: &str, value: &str) -> Command {
    let bundle = Bundle {
        jaco: "deployment: shop\nenvironment: [cluster]".to_owned(),
        compose: compose.to_owned(),
        facts: serde_json::from_value(serde_json::json!({"secret_values": [value]})).unwrap(),
        ..Bundle::default()
    };

    Command::Apply {
        spec: Arc::new(parse(&bundle).unwrap()),
        bundle: Arc::new(bundle),
        origin: ApplyOrigin::Files,
    }
}

#[test]
fn variable_of_a_limited_token_selects_nothing_foreign() {
    for compose in [
        "services: {web: {image: 'jaco/other/web:1'}}",
        "services: {web: {image: web, secrets: [other]}}\nsecrets: {other: {external: true}}",
        "services: {web: {image: web, networks: [other]}}\nnetworks: {other: {external: true}}",
    ] {
        for (author, value, is_accepted) in [
            ("limited", "other", false),
            ("limited", "unrelated", true),
            ("plain", "other", true),
        ] {
            let mut team = Team::new();
            team.set(author, "values").unwrap();
            team.cluster.must(Command::NetworkCreate {
                name: "other".into(),
            });
            team.cluster.must(Command::FileSet {
                kind: FileKind::Secret,
                name: "other".into(),
                hash: "0".repeat(64),
                size: 1,
            });

            let admin = Author::Token("admin".to_owned());
            let checked = try_command(&team.cluster.state, &admin, &interpolated(compose, value));
            assert_eq!(checked.is_ok(), is_accepted, "{author}: {compose}");
        }
    }
}

#[test]
fn push_needs_the_host_access_that_its_image_would_get() {
    let push = || Command::ImagePush {
        image: "jaco/shop/web:1".to_owned(),
        id: "id".to_owned(),
    };

    for grant in [files(".env", BIND), source(true)] {
        let mut team = Team::new();
        team.write("limited", push()).unwrap();

        team.write("admin", grant).unwrap();
        assert_eq!(
            team.write("limited", push()).unwrap_err().details["right"],
            "host"
        );
        team.write("host", push()).unwrap();
    }
}

#[test]
fn volume_needs_the_rights_for_its_former_options() {
    let declare = |keys: &str| {
        let service = "services: {web: {image: web, volumes: ['data:/d']}}";
        interpolated(&format!("{service}\nvolumes: {{data: {{{keys}}}}}"), "")
    };
    let mut team = Team::new();
    team.write("admin", declare("driver_opts: {o: bind, device: /srv}"))
        .unwrap();

    for keys in ["", "external: true, name: jaco_shop_data"] {
        assert_eq!(
            team.write("limited", declare(keys)).unwrap_err().details["right"],
            "host"
        );
    }

    // After a delete, only the node has the options.
    let mut existing = team.cluster.state.deployments["shop"].spec().volumes["data"].clone();
    let mut declared = existing.clone();
    declared.driver_opts.clear();
    assert!(check_options(&declared, &existing, Granted::NONE).is_ok());

    existing
        .labels
        .insert("jaco.cluster_id".to_owned(), "cluster".to_owned());
    let host = Granted {
        host: true,
        privileged: false,
    };
    assert!(check_options(&declared, &existing, Granted::NONE).is_err());
    assert!(check_options(&declared, &existing, host).is_ok());
}

#[test]
fn source_with_a_revoked_token_cannot_be_resumed() {
    let resume = || sources::steer(&"shop".into(), SourceAction::Resume);
    let mut team = Team::new();
    team.write("admin", source(true)).unwrap();
    team.write("limited", resume()).unwrap();

    team.cluster.must(Command::TokenRevoke {
        name: "git:shop".into(),
        force: false,
    });
    assert!(team.write("limited", resume()).is_err());
}

#[test]
fn domain_of_a_kept_revision_stays_with_its_deployment() {
    let spec = |name: &str, domain: &str| {
        let jaco =
            format!("deployment: {name}\nroutes: [{{domain: {domain}, service: a, port: 80}}]");
        Project::default().spec(&jaco, "services: {a: {image: web}}")
    };
    let mut cluster = Team::new().cluster;
    cluster.deploy(spec("blog", "old.test")).unwrap();
    cluster.deploy(spec("blog", "new.test")).unwrap();

    let limited = &cluster.state.tokens["limited"].rights;
    let check = |domain| rules::check_revision(&cluster.state, &spec("shop", domain), limited);
    assert!(check("old.test").is_err());
    check("free.test").unwrap();
}

#[test]
fn host_access_covers_the_other_services_and_volumes() {
    let mut team = Team::new();
    let with_agent = format!("init: true}}, agent: {{image: agent, {BIND}");
    team.write("admin", files(".env", &with_agent)).unwrap();
    team.cluster.settle();

    let deployment = || "shop".into();
    let id = VolumeId {
        deployment: deployment(),
        volume: "jaco_shop_data".into(),
        node: "n1".into(),
    };
    for command in [
        Command::Exec {
            deployment: deployment(),
            replica: "shop-web-1".into(),
            port: None,
        },
        Command::Volume {
            id,
            access: VolumeAccess::Restore,
        },
        Command::Delete {
            deployment: deployment(),
        },
        files(".env", "command: attack"),
    ] {
        let check =
            |token: &str| try_command(&team.cluster.state, &Author::Token(token.into()), &command);
        assert_eq!(check("plain").unwrap_err().details["right"], "host");
        check("host").unwrap();
    }

    team.write(
        "plain",
        Command::Restart {
            deployment: deployment(),
            service: None,
            recreate: false,
        },
    )
    .unwrap();
}

#[test]
fn abort_returns_a_secret_only_to_the_token_that_removed_it() {
    for (remover, is_allowed) in [("admin", false), ("limited", true)] {
        let mut team = Team::new();
        let secret = Command::FileSet {
            kind: FileKind::Secret,
            name: "key".into(),
            hash: sha256_hex(b"key"),
            size: 3,
        };
        team.write("admin", secret).unwrap();
        let mounted = "secrets: [key]}}\nsecrets: {key: {external: true";
        team.write("admin", files(".env", mounted)).unwrap();
        team.cluster.settle();
        team.write(remover, files(".env", "init: true")).unwrap();

        let abort = Command::SteerUpdate("shop".into(), UpdateAction::Abort);
        assert_eq!(team.write("limited", abort).is_ok(), is_allowed);
    }
}
