//! Fuzzes each manifest parser with mutations of the corpus (`make fuzz`).

use jaco_core::manifest::{Bundle, decode_text, dotenv, interpolate, parse, settings, starter};

use super::{COMPOSE, Sample, corpus, service_keys};
use crate::fuzz::each_of;

/// The fuzz targets by name. Each panics when it finds a fault.
pub const TARGETS: [(&str, fn()); 5] = [
    ("env files and templates", env_files),
    ("jaco.yaml", jaco_yaml),
    ("keys of a service", services),
    ("proxy labels", labels),
    ("projects", projects),
];

fn each_text<'a>(seeds: impl IntoIterator<Item = &'a str>, mut take: impl FnMut(&str)) {
    let seeds: Vec<&[u8]> = seeds.into_iter().map(str::as_bytes).collect();
    each_of(1_000, &seeds, |bytes| {
        let text = decode_text(bytes);
        take(&text.unwrap_or_else(|_| String::from_utf8_lossy(bytes).into_owned()));
    });
}

fn env_files() {
    let corpus = corpus();
    let files = corpus.last().into_iter().flat_map(|it| it.files.values());
    let templates = service_keys().filter(|keys| keys.contains('$'));
    let outer = dotenv::Variables::from([("SET".to_owned(), "é".to_owned())]);
    each_text(
        files
            .map(String::as_str)
            .chain(templates.map(|it| it as &str)),
        |text| {
            let _ = (dotenv::parse(text, &outer), dotenv::parse_raw(text));
            let _ = interpolate::interpolate(text, |name| outer.get(name).map(String::as_str));
        },
    );
}

fn jaco_yaml() {
    let seeds = [
        "deployment: a\nacme: off\nacme_email: a@b.test\n",
        "deployment: a\nroutes:\n- {domain: a.test, service: w, port: 1, path: /a/*, tls: auto}",
        "deployment: a\nservices:\n- name: w\n  replicas: 1\n  placement: hosts\n  hosts: [n]",
        "deployment: a\nservices: [{name: w, ports: ['81:1'], binds: {./a: data}}]",
        "deployment: a\nservices: [{name: w, schedule: {cron: 0 */2 1-5 * MON, timezone: UTC}}]",
    ];
    each_text(seeds, |text| {
        check_bundle(text, "services: {w: {image: w}}".to_owned());
    });
}

fn services() {
    each_text(service_keys(), |keys| {
        check_bundle(
            "deployment: a",
            format!("services: {{w: {{image: w, {keys}}}}}"),
        );
    });
}

fn check_bundle(jaco: &str, compose: String) {
    let bundle = Bundle {
        jaco: jaco.to_owned(),
        compose,
        ..Bundle::default()
    };
    let is_explained = !parse(&bundle).is_err_and(|report| report.is_empty());
    assert!(
        is_explained,
        "refused without a reason:\n{jaco}\n{}",
        bundle.compose
    );
}

/// Checks that no label can corrupt, or add keys to, the file that `init` writes.
fn labels() {
    let seeds = [
        "Host(`a.test`) && (PathPrefix(`/a`) || !Path(`/b`))\nlogin@file",
        "Host(`a.test`, \"b.test\") || HostRegexp(`^.+$`)",
        "https://a.test, b.test:80\n/b* {{upstreams 81}}",
    ];
    each_text(seeds, |text| {
        let (first, second) = text.split_once('\n').unwrap_or((text, ""));
        let labels = serde_json::json!({
            "traefik.http.routers.a.rule": first,
            "traefik.http.routers.a.middlewares": second,
            "caddy": first,
            "caddy.reverse_proxy": second,
        });
        let sample = Sample::new(
            "",
            format!("services: {{w: {{image: w, labels: {labels}}}}}"),
        );
        if let Ok(written) = sample.with_request(|request| starter(request, None, &sample)) {
            let (keys, report) = settings::read(&written.text, "jaco.yaml");
            assert!(
                report.is_empty() && keys.len() <= 3,
                "{text:?}\n{}",
                written.text
            );
        }
    });
}

/// Checks that the daemon derives the same spec as the client from every accepted project.
fn projects() {
    each_text(
        include_str!("projects.txt").split("\n=== ").skip(2),
        |text| {
            let sample = Sample::parse(text);
            let resolved = sample.resolve();
            assert_eq!(
                resolved.report.is_empty(),
                resolved.spec.is_some(),
                "{text:?}"
            );
            let parsed = resolved.bundle.and_then(|bundle| parse(&bundle).ok());
            assert_eq!(parsed, resolved.spec, "{:?}", sample.text(COMPOSE));
        },
    );
}
