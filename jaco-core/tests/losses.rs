//! The changes that are refused until a person accepts their losses.

use std::assert_matches;
use std::sync::Arc;

use jaco_core::cluster::Command;
use jaco_core::cluster::command::ApplyOrigin;
use jaco_core::deployments::losses::{self, check_new_project};
use jaco_core::error::ErrorCode;
use jaco_core::manifest::annotations::SourceCommit;
use jaco_core::manifest::bundle::AcceptedLosses;
use jaco_core::manifest::{Bundle, parse};
use jaco_testkit::builders::Cluster;

use crate::support::shop::{converge, with_users};
use crate::support::{JACO, Project, lines};

const COMPOSE: &str = "
services:
  db: {image: d, volumes: ['data:/data'], environment: {KEY: secret}}
  web: {image: w}
volumes: {data: {}, other: {}}
";

fn bundle(project: &Project, settings: &str, compose: &str) -> Bundle {
    let resolved = project.resolve(&format!("{JACO}{settings}"), compose);

    assert_eq!(lines(&resolved.report), "");
    resolved.bundle.unwrap()
}

fn running(bundle: &Bundle) -> Cluster {
    let mut cluster = Cluster::of(1);
    cluster.must(Command::Apply {
        spec: Arc::new(parse(bundle).unwrap()),
        bundle: Arc::new(bundle.clone()),
        origin: ApplyOrigin::Files,
    });

    converge(&mut cluster, |_| {});
    cluster
}

/// Describes what the deployment with the files `old` would lose with `new`.
fn lost(old: &Bundle, new: &Bundle) -> String {
    let found = losses::find(&running(old).state, new, &parse(new).unwrap());

    Vec::from_iter(found.iter().map(ToString::to_string)).join("; ")
}

fn commit(id: char, remote: &str) -> SourceCommit {
    SourceCommit::new(id.to_string().repeat(40), false, Some(remote))
}

#[test]
fn data_that_a_service_no_longer_finds_is_a_loss() {
    let left = "db no longer has its data at /data, which stays in jaco_shop_data";
    let hidden = "the new mount at /data/x hides what db has there in jaco_shop_data";
    let files = |compose: &str| bundle(&Project::default(), "", compose);

    for (old, new, expected) in [
        ("'data:", "'other:", left),
        (":/data", ":/elsewhere", left),
        ("'data:/data'", "", left),
        ("  db:", "  #", left),
        ("']", "', 'other:/data/x']", hidden),
        (
            "'data:/data'",
            "{type: volume, source: data, target: /data, volume: {subpath: x}}",
            left,
        ),
        ("KEY", "OTHER", ""),
        ("secret", "''", ""),
        ("  db:", "  renamed:", ""),
        ("  web:", "  #", ""),
    ] {
        let edited = files(&COMPOSE.replace(old, new));
        assert_eq!(lost(&files(COMPOSE), &edited), expected, "{new}");
    }
}

#[test]
fn error_names_a_line_and_a_flag_that_both_work() {
    let files = |compose: &str| bundle(&Project::default(), "", compose);
    let cluster = running(&files(COMPOSE));
    let check = |compose: &str, subjects: &[&str], data: bool| {
        let mut bundle = files(compose);
        bundle.accepted = AcceptedLosses {
            subjects: subjects.iter().map(ToString::to_string).collect(),
            data,
        };

        let spec = parse(&bundle).unwrap();
        let outcome = losses::check(&cluster.state, &mut bundle, &spec);
        assert_eq!(bundle.accepted, AcceptedLosses::default());
        outcome.map(|accepted| accepted.len())
    };

    let renamed = COMPOSE.replace("'data:", "'other:");
    let error = check(&renamed, &["web"], false).unwrap_err();
    assert_eq!(error.code, ErrorCode::LossNotAccepted);
    assert_eq!(
        check(&renamed, &[&error.details["accept_loss"]], false),
        Ok(1)
    );
    assert_eq!(check(&renamed, &[], true), Ok(1));

    let line = error.message.split('`').nth(1).unwrap();
    let kept = renamed.replace("other: {}", &format!("other: {{{line}}}"));
    assert_eq!(check(&kept.replace("data: {}, ", ""), &[], false), Ok(0));
}

#[test]
fn mounted_file_that_git_ignores_is_a_loss() {
    let compose = "services: {web: {image: w, volumes: ['./users:/etc/users:ro']}}";
    let complete = bundle(&Project::default().file("users", "admin"), "", compose);

    assert_eq!(
        lost(&complete, &bundle(&Project::default(), "", compose)),
        "web gets an empty volume in place of its files at /etc/users"
    );
}

#[test]
fn variable_that_loses_its_value_is_a_loss_in_every_form() {
    for usage in [
        "environment: ['A=${URL}']",
        "environment: ['A=redis://:$URL@cache']",
        "environment: {A: '${URL:-sqlite://}'}",
        "environment: [URL]",
        "environment: {URL: }",
        "command: [serve, '${URL:+--remote}']",
        "env_file: .env",
    ] {
        let compose = format!("services: {{web: {{image: w, {usage}}}}}");
        let with = |text: &str| bundle(&Project::default().file(".env", text), "", &compose);
        let old = with("URL=postgres://db");

        assert_eq!(
            lost(&old, &with("")),
            "the variable URL loses its value",
            "{usage}"
        );
        assert_eq!(lost(&old, &with("URL=")), "", "{usage}");
        assert_eq!(lost(&old, &with("URL=other")), "", "{usage}");
        assert_eq!(lost(&with("URL="), &with("")), "", "{usage}");
    }
}

#[test]
fn variable_that_the_compose_file_drops_is_no_loss() {
    let project = Project::default()
        .file(".env", "URL=x")
        .file("web.env", "B=1");
    let with = |usage: &str| {
        let compose = format!("services: {{web: {{image: w, env_file: web.env, {usage}}}}}");
        bundle(&project, "", &compose)
    };

    assert_eq!(lost(&with("environment: [URL, C=2]"), &with("")), "");
}

#[test]
fn stored_variable_that_a_default_replaces_is_a_loss() {
    let compose = "services: {web: {image: w, environment: ['A=${KEY:-weak}']}}";
    let stored = |values: &[(&str, &str)]| {
        let mut project = Project::default();
        let values = values
            .iter()
            .map(|(name, value)| (name.to_string(), value.to_string()));
        project.inputs.cluster = Some(values.collect());
        bundle(&project, "environment: [cluster]", compose)
    };
    let old = stored(&[("KEY", "strong")]);

    assert_eq!(
        lost(&old, &bundle(&Project::default(), "", compose)),
        "a file or a default replaces the stored KEY"
    );
    // Only `jaco env remove` leads here.
    assert_eq!(lost(&old, &stored(&[])), "");
}

#[test]
fn port_that_only_the_compose_file_closes_is_a_loss() {
    let open = "port 8081 of web stays open, although the compose file closes it";
    let files = |own: &str, ports: &str| {
        let settings = format!("services: [{{name: web, ports: [{own}]}}]");
        let compose = format!("services: {{web: {{image: w, ports: ['80:80', {ports}]}}}}");
        bundle(&Project::default(), &settings, &compose)
    };

    for (own, ports, expected) in [
        ("'8081:81'", "", open),
        ("'8081:81'", "'127.0.0.1:8081:81'", open),
        ("'8081:81'", "'8080-8090:80-90'", ""),
        ("'127.0.0.1:8081:81'", "", ""),
    ] {
        let old = files("'8081:81'", "'8081:81'");
        assert_eq!(lost(&old, &files(own, ports)), expected, "{ports}");
    }
}

#[test]
fn forgotten_compose_file_is_a_loss() {
    let plain = bundle(&Project::default(), "", COMPOSE);
    let with = |name: &str| {
        let project = Project::default().merge_over(name, "services: {worker: {image: w}}");
        bundle(&project, "", COMPOSE)
    };

    assert_eq!(
        lost(&with("compose.live.yaml"), &plain),
        "the last deploy read compose.live.yaml, and this one does not"
    );
    assert_eq!(
        lost(&with("compose.override.yaml"), &plain),
        "the last deploy read compose.override.yaml, and this one does not"
    );
}

#[test]
fn emptied_secret_file_is_a_loss() {
    let compose = "services: {a: {image: a, secrets: [s]}}\nsecrets: {s: {file: ./s.txt}}";
    let with = |text: &str| bundle(&Project::default().file("s.txt", text), "", compose);

    assert!(lost(&with("old"), &with("")).ends_with("s.txt becomes empty"));
    assert!(lost(&with("old"), &with("\n")).ends_with("s.txt becomes empty"));
    assert_eq!(lost(&with("old"), &with("new")), "");
    assert_eq!(lost(&with(""), &with("")), "");
}

#[test]
fn generated_file_must_have_the_deployed_settings() {
    let file = |domain: &str, keys: &str| {
        format!("deployment: shop\nroutes: [{{domain: {domain}, service: web, port: 80, {keys}}}]")
    };
    let passes = |running: &str, generated: &str| {
        losses::check_generated_settings(&"shop".into(), running, generated, &Default::default())
            .is_ok()
    };
    let plain = file("a.test", "");

    assert!(passes(&format!("{plain}\nfolder: shop # note"), &plain));
    assert!(passes("deployment: shop", &plain));
    assert!(passes(
        &file("192.0.2.1", "tls: off"),
        &file("shop.192-0-2-1.sslip.io", "")
    ));
    assert!(!passes(&file("a.test", "allow: [10.0.0.1]"), &plain));
    assert!(!passes(&file("192.0.2.1", "basic_auth: users"), &plain));
    assert!(!passes(&file("b.test", ""), &plain));
    assert!(!passes(&format!("{plain}\nbackup: daily"), &plain));
}

#[test]
fn network_that_another_project_names_is_a_loss() {
    let files = |deployment: &str, network: &str| {
        let compose = format!("services: {{a: {{image: a}}}}\nnetworks: {{default: {network}}}");
        let resolved = Project::default().resolve(&format!("deployment: {deployment}"), &compose);
        resolved.bundle.unwrap()
    };
    let shop = files("shop", "{name: both}");

    assert_eq!(
        lost(&shop, &files("blog", "{name: both}")),
        "the network default does not reach other projects that have its `name`"
    );
    assert_eq!(lost(&shop, &files("blog", "{name: own}")), "");
    assert_eq!(lost(&shop, &shop), "");
}

#[test]
fn restart_is_refused_only_for_an_edited_file_of_its_service() {
    let compose = "services: {a: {image: a, volumes: ['./a.conf:/a:ro']}, b: {image: b}}";
    let with = |text: &str| bundle(&Project::default().file("a.conf", text), "", compose);
    let cluster = running(&with("old"));
    let passes = |text: &str, service: Option<&str>| {
        let local = with(text);
        let hashes = Vec::from_iter(local.mounted_files(&parse(&local).unwrap(), service));
        losses::check_unedited(&cluster.state.deployments["shop"], &hashes).is_ok()
    };

    assert!(passes("old", None) && passes("new", Some("b")));
    assert!(!passes("new", None) && !passes("new", Some("a")));
}

#[test]
fn other_compose_name_is_another_project() {
    let named = |name: &str| {
        let project = Project::default().file(".env", &format!("COMPOSE_PROJECT_NAME={name}"));
        bundle(&project, "", COMPOSE)
    };

    for (old, new, is_foreign) in [
        ("live", "staging", true),
        ("", "staging", true),
        ("live", "Live", false),
        ("live", "", false),
        ("", "shop", false),
    ] {
        let found = lost(&named(old), &named(new));
        assert_eq!(found.contains("is named staging"), is_foreign, "{found}");
        assert_eq!(found.is_empty(), !is_foreign, "{found}");
    }
}

#[test]
fn service_of_a_forgotten_profile_is_a_loss() {
    let compose = "services: {web: {image: w}, worker: {image: w, profiles: [jobs]}}";
    let cluster = running(&bundle(&Project::default().profile("jobs"), "", compose));

    let mut plain = bundle(&Project::default(), "", compose);
    let spec = parse(&plain).unwrap();
    let error = losses::check(&cluster.state, &mut plain, &spec).unwrap_err();
    assert!(error.message.contains("--profile jobs"), "{error}");
    assert_eq!(error.details["accept_loss"], "worker");
}

#[test]
fn other_project_is_recognized_by_its_services_and_domains() {
    let files = |(domain, service, image): (&str, &str, &str)| {
        let routes = format!("routes: [{{domain: {domain}, service: {service}, port: 80}}]");
        let compose = format!("services: {{{service}: {{image: '{image}'}}}}");
        bundle(&Project::default(), &routes, &compose)
    };
    let shop = files(("shop.test", "web", "django:1"));

    for (new, is_foreign) in [
        (("blog.test", "web", "ghost:1"), true),
        (("blog.test", "blog", "ghost:1"), true),
        (("new.test", "web", "django:2"), false),
        (("new.test", "app", "django:1"), false),
        (("shop.test", "app", "rails:1"), false),
    ] {
        let found = lost(&shop, &files(new));
        assert_eq!(found.contains("another project"), is_foreign, "{new:?}");
    }
}

#[test]
fn other_project_is_recognized_by_its_repository() {
    let from = |id: char, remote: &str| {
        let mut bundle = bundle(&Project::default(), "", COMPOSE);
        bundle.facts.commit = Some(commit(id, remote));
        bundle
    };
    let shop = from('a', "git@git.test:team/shop.git");

    assert_eq!(
        lost(&shop, &from('b', "https://ci:key@git.test/Team/shop")),
        ""
    );
    assert!(lost(&shop, &from('b', "git@git.test:team/blog.git")).contains("another project"));
}

#[test]
fn new_project_takes_a_name_only_from_its_own_repository() {
    let shop = commit('a', "git@git.test:team/shop.git");
    let passes = |own: Option<SourceCommit>| {
        check_new_project(
            &"app".into(),
            Some(&shop),
            own.as_ref(),
            &Default::default(),
        )
        .is_ok()
    };

    assert!(passes(Some(commit('b', "https://git.test/team/shop"))));
    assert!(!passes(Some(commit('b', "https://git.test/team/blog"))));
    assert!(!passes(None));
}

#[test]
fn edit_that_only_the_compose_file_has_is_a_loss() {
    let settings = "routes: [{domain: shop.test, service: web, port: 80}]\n\
                    services: [{name: web, ports: []}]";
    let files = |settings: &str, keys: &str| {
        let compose = format!("services: {{web: {{image: w, {keys}}}}}");
        bundle(&Project::default(), settings, &compose)
    };
    let open = "web stays open at shop.test, although the compose file closes it";
    let ignored = |key: &str| format!("the route at shop.test ignores the new `{key}` of web");
    let old = files(settings, "ports: ['80:80']");

    for (before, after, expected) in [
        ("ports: ['8080:80']", "ports: ['127.0.0.1:8080:80']", open),
        ("labels: [traefik.enable=true]", "", ""),
        ("", "labels: [traefik.docker.network=proxy]", ""),
        (
            "labels: [traefik.enable=true, traefik.http.routers.a.entrypoints=web]",
            "labels: [traefik.http.routers.a.entrypoints=web]",
            &ignored("traefik.enable"),
        ),
    ] {
        assert_eq!(
            lost(&files(settings, before), &files(settings, after)),
            expected
        );
    }

    for (keys, expected) in [
        ("ports: ['127.0.0.1:80:80']", open),
        ("", open),
        (
            "ports: ['80:80'], labels: [traefik.enable=false]",
            &ignored("traefik.enable"),
        ),
        (
            "ports: ['80:80'], labels: [caddy.respond=403]",
            &ignored("caddy.respond"),
        ),
        (
            "ports: ['80:80'], environment: [NETWORK_ACCESS=internal]",
            &ignored("NETWORK_ACCESS"),
        ),
        ("ports: ['80:80'], labels: [team=shop]", ""),
        ("ports: ['80:80', '443:443', '127.0.0.1:81:81']", ""),
        (
            "ports: ['80:80', '81:81']",
            "port 81 of web stays closed, although the compose file adds it",
        ),
    ] {
        assert_eq!(lost(&old, &files(settings, keys)), expected, "{keys}");

        let commented = format!("{settings}\n# note");
        assert_eq!(lost(&old, &files(&commented, keys)), expected, "{keys}");

        let edited = settings
            .replace("80}", "80, allow: private}")
            .replace("[]", "['82:82']");
        assert_eq!(lost(&old, &files(&edited, keys)), "", "{keys}");
    }
}

#[test]
fn new_proxy_settings_are_a_loss_behind_a_password() {
    let settings = "routes: [{domain: shop.test, service: web, port: 80, basic_auth: users}]";
    let [old, new] = ["", "traefik.enable=false"].map(|label| {
        let compose = format!("services: {{web: {{image: w, labels: [{label}]}}}}");
        bundle(&Project::default(), settings, &compose)
    });

    let mut cluster = with_users();
    cluster.must(Command::Apply {
        spec: Arc::new(parse(&old).unwrap()),
        bundle: Arc::new(old),
        origin: ApplyOrigin::Files,
    });

    let found = losses::find(&cluster.state, &new, &parse(&new).unwrap());
    assert_matches!(found[..], [losses::Loss::ProxySettings { .. }]);
    // The name of the service would also accept the loss of its data.
    assert_eq!(found[0].subject(), "shop.test");
}

#[test]
fn network_that_only_the_compose_file_leaves_is_a_loss() {
    let stays = "web stays on a network that the compose file takes it off";
    let files = |own: &str, composed: &str| {
        let settings = format!("services: [{{name: web, networks: [{own}]}}]");
        let compose = format!(
            "services: {{web: {{image: w, networks: {composed}}}}}\n\
             networks: {{a: {{}}, b: {{internal: true}}}}"
        );
        bundle(&Project::default(), &settings, &compose)
    };

    for (own, composed, expected) in [
        ("a", "[b]", stays),
        ("a", "{b: {}}", stays),
        ("a", "[a, b]", ""),
        ("b", "[b]", ""),
    ] {
        assert_eq!(lost(&files("a", "[a]"), &files(own, composed)), expected);
    }
}

#[test]
fn variable_that_an_unset_reference_empties_is_a_loss() {
    let of_service = "services: {web: {image: w, env_file: app.env}}";
    let of_project = "services: {web: {image: w, environment: ['KEY=${KEY}']}}";

    for (compose, file) in [(of_service, "app.env"), (of_project, ".env")] {
        let files = |text: &str| bundle(&Project::default().file(file, text), "", compose);
        let old = files("BASE=strong\nKEY=${BASE}");

        let emptied = lost(&old, &files("BASE=strong\nKEY=$trong"));
        assert_eq!(emptied, "the variable KEY loses its value");
        assert_eq!(lost(&old, &files("BASE=strong\nKEY=")), "");
    }
}

#[test]
fn secret_whose_variable_becomes_empty_is_a_loss() {
    let compose = "services: {web: {image: w, secrets: [s]}}\nsecrets: {s: {environment: KEY}}";
    let files = |value| bundle(&Project::default().variable("KEY", value), "", compose);

    let emptied = lost(&files("strong"), &files(""));
    assert_eq!(emptied, "the secret from KEY becomes empty");
    assert_eq!(lost(&files(""), &files("")), "");
}

#[test]
fn port_that_bypasses_a_route_is_accepted_once() {
    let files = |rules: &str, port: &str| {
        let route = format!("routes: [{{domain: shop.test, service: web, port: 80{rules}}}]");
        let compose = format!("services: {{web: {{image: w, ports: ['{port}']}}}}");
        bundle(&Project::default(), &route, &compose)
    };
    let allow = ", allow: [192.0.2.1]";
    let (open, bypassed) = (files("", "8080:80"), files(allow, "8080:80"));

    assert_eq!(
        lost(&open, &bypassed),
        "port 8080 reaches web without the login or `allow` of its route"
    );
    assert_eq!(lost(&bypassed, &bypassed), "");
    for port in ["127.0.0.1:8080:80", "8080:80/udp", "2222:22"] {
        assert_eq!(lost(&files("", port), &files(allow, port)), "");
    }
}

#[test]
fn env_file_that_was_ignored_needs_a_decision() {
    let compose = COMPOSE.replace("secret", "'${KEY:-default}'");
    let mut old = bundle(&Project::default(), "", &compose);
    let project = Project::default().file(".env", "KEY=other");
    assert_eq!(lost(&old, &bundle(&project, "", &compose)), "");

    old.facts.skips_unlisted_env_file = true;
    for (settings, expected) in [
        ("", "the last deploy ignored .env, which sets KEY"),
        ("environment: []", ""),
        ("environment: .env", ""),
    ] {
        assert_eq!(lost(&old, &bundle(&project, settings, &compose)), expected);
    }
}

#[test]
fn file_that_has_moved_in_is_not_deleted_by_another_checkout() {
    let compose = "services: {web: {image: w, volumes: ['./up:/up']}}";
    let checkout = Project::default().file("up/index.html", "");
    let new = bundle(&checkout, "", compose);
    let mut old = bundle(&checkout.file("up/photo.jpg", "a"), "", compose);
    assert_eq!(lost(&old, &new), "");

    let origin = old.facts.compose_origin.get_or_insert_default();
    origin
        .originals
        .insert("./up".to_owned(), "/srv/shop/up".to_owned());
    assert_eq!(
        lost(&old, &new),
        "web loses /up/photo.jpg, which the project no longer has"
    );
}
