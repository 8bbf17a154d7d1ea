//! The secrets that a `read` token must not see, and the cost of hiding them.

use std::collections::BTreeMap;
use std::time::Duration;

use jaco_core::deployments::view::deployment::detail;
use jaco_core::deployments::view::revision_diff::{RevisionRange, diff};
use jaco_core::manifest::{Bundle, redacted};
use jaco_testkit::builders::Cluster;
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::support::{Project, service, shop};

/// Returns the service `web` of a bundle that records no values.
fn shown(web: &Value) -> Value {
    let bundle = Bundle {
        compose: json!({"services": {"web": web}}).to_string(),
        ..Bundle::default()
    };

    redacted(&bundle, &BTreeMap::new())["services"]["web"].take()
}

#[test]
fn interpolated_values_of_files_are_redacted() {
    let project = Project::default()
        .file(
            ".env",
            "A=hush-one\nB=hush-two\nTAG=release-7\nUNUSED=listen\nOFF=never-sent",
        )
        .file("labels", "note=$B")
        .file("db/.env", "C=hush-three")
        .file(
            "db/compose.yaml",
            "services: {db: {image: db, command: [$C]}}",
        );
    let compose = "include: [db/compose.yaml]\nservices:\n  \
                   web: {image: 'app:$TAG', hostname: listen, domainname: $A, \
                   label_file: labels}\n  \
                   tool: {image: tool, profiles: [tools], command: [$OFF]}";
    let bundle = project
        .resolve("deployment: shop\nenvironment: .env", compose)
        .bundle
        .unwrap();

    let shown = redacted(&bundle, &BTreeMap::new());
    assert!(!shown.to_string().contains("hush"), "{shown}");
    assert_eq!(shown["services"]["web"]["image"], "app:release-7");
    assert_eq!(shown["services"]["web"]["hostname"], "listen");
    assert!(!json!(bundle).to_string().contains("never-sent"));
}

#[test]
fn free_text_is_hidden_whatever_it_contains() {
    for web in [
        json!({"command": ["serve", "app:hush@tcp(db)/shop"]}),
        json!({"entrypoint": "mongo --auth hush"}),
        json!({"healthcheck": {"test": ["CMD", "ping", "hush"]}}),
        json!({"post_start": [{"command": "login hush"}]}),
        json!({"labels": {"users": "ada:hush", "image": "hush"}}),
        json!({"deploy": {"labels": ["users=ada:hush"]}}),
        json!({"logging": {"options": {"splunk-token": "hush"}}}),
        json!({"build": {"args": {"NPM": "hush"}}}),
        json!({"x-probe": "cli hush"}),
    ] {
        assert!(!shown(&web).to_string().contains("hush"), "{web}");
    }

    let web = shown(&json!({"labels": ["team=shop"], "healthcheck": {"interval": "5s"}}));
    assert_eq!(web["labels"][0], "team=[redacted]");
    assert_eq!(web["healthcheck"]["interval"], "5s");
}

#[test]
fn request_headers_are_redacted_in_details_and_diffs() {
    let mut cluster = Cluster::of(1);
    for value in ["hush1", "hush2"] {
        let routes = format!(
            "routes:\n\
             - {{domain: a.test, service: web, port: 80, request_headers: &h {{X-Id: {value}}}}}\n\
             - {{domain: b.test, service: web, port: 80, request_headers: *h}}\n"
        );
        shop::apply(&mut cluster, &routes, &service("init: true")).unwrap();
    }
    let blobs = BTreeMap::new();
    let revisions = RevisionRange::default()
        .resolve(&cluster.state.deployments["shop"])
        .unwrap();

    for show_secrets in [false, true] {
        let detail = detail(&cluster.state, &"shop".into(), show_secrets, &blobs).unwrap();
        let settings: Value = serde_saphyr::from_str(&detail.jaco).unwrap();
        assert_eq!(settings["routes"][1]["domain"], "b.test");
        assert_eq!(json!(detail).to_string().contains("hush"), show_secrets);

        let diff = json!(diff(revisions, show_secrets, &blobs)).to_string();
        assert_eq!(diff.contains("hush"), show_secrets, "{diff}");
        assert_ne!(diff.contains("(new value)"), show_secrets, "{diff}");
    }
}

#[test]
fn commands_and_anchors_repeat_no_secret() {
    let compose = "x-env: &env {PIN: '48151623', KEY: hush-known}\n\
                   services: {web: {image: web, environment: *env}}";

    for command in [
        "login hush-known",
        "mysqldump -uroot -phush shop",
        "redis-cli -a hush save",
        "curl -u admin:hush http://web/",
    ] {
        let mut cluster = Cluster::of(1);
        let settings = format!("services: [{{name: web, verify: '{command}'}}]");
        shop::apply(&mut cluster, &settings, compose).unwrap();

        let shown = detail(&cluster.state, &"shop".into(), false, &BTreeMap::new()).unwrap();
        let shown = json!(shown).to_string();
        assert!(!shown.contains("hush"), "{shown}");
        assert!(!shown.contains("48151623"), "{shown}");
    }
}

#[test]
fn error_of_the_engine_keeps_all_but_the_secrets() {
    let keys = r#"environment: {A: 'hush"one', B: 'one-hush'}"#;
    let cluster = shop::running("", &service(keys));
    let secrets = cluster.state.deployments["shop"].secret_values(&BTreeMap::new());

    assert_eq!(
        secrets.mask(r#"exec: "migrate hush\"one-hush": not found"#),
        r#"exec: "migrate [redacted]": not found"#
    );
}

#[test]
fn message_has_no_line_of_a_variable_or_secret() {
    let compose = r#"
        services:
          web:
            image: web
            environment: {KEY: "hush-first\nhush-second"}
            command: [migrate, --verbose, --auth, hush-argument]
            secrets: [key]
        secrets: {key: {file: key.txt}}"#;
    let secret = "hush-in-a-file\nhush-next-line\n";
    let project = Project::default().file("key.txt", secret);
    let mut cluster = Cluster::of(1);
    cluster
        .deploy(project.spec("deployment: shop", compose))
        .unwrap();
    let deployment = &cluster.state.deployments["shop"];

    let hashes = deployment.secret_blobs().into_iter();
    let secrets = deployment.secret_values(&hashes.map(|hash| (hash, secret.into())).collect());

    assert_eq!(
        secrets.mask("migrate --verbose: hush-second, hush-next-line, hush-argument"),
        "migrate --verbose: [redacted], [redacted], [redacted]"
    );
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the deadline needs a thread")]
fn many_values_are_redacted_within_a_deadline() {
    let numbered = |text| Vec::from_iter((0..40_000).map(|number| format!("{text}{number:05}")));
    let web = json!({"environment": numbered("A=hush"), "dns_search": numbered("word-of-command")});

    // Searching each word for each value takes minutes.
    let (sender, receiver) = std::sync::mpsc::channel();
    std::thread::spawn(move || sender.send(shown(&web)));
    let web = receiver.recv_timeout(Duration::from_secs(20)).unwrap();
    assert_eq!(web["dns_search"][7], "word-of-command00007");
}

proptest! {
    #[test]
    fn text_is_redacted_exactly_if_it_contains_a_value(
        values in prop::collection::vec("[aé]{6,9}", 0..12),
        text in "[aé]{0,16}",
    ) {
        let environment = Vec::from_iter(values.iter().map(|value| format!("A={value}")));
        let web = shown(&json!({"environment": environment, "hostname": text}));

        prop_assert_eq!(web["hostname"] != text, values.iter().any(|value| text.contains(value)));
    }
}
