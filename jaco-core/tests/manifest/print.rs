//! Property: a printed document is a compose file with the same meaning as its source.

use proptest::prelude::*;
use proptest::sample::subsequence;

use crate::support::{Project, lines, service};

const JACO: &str = "deployment: shop\nenvironment: .env\nservices: [{name: debug, replicas: 2}]\n";

/// Service keys that can be combined freely.
const KEYS: &[&str] = &[
    "annotations: {digits: 1.50}",
    "command: ['$$HOME', 'costs 5$', '${SET}', ' a', \"a\\n\", '# b', 'c: d', '- e']",
    "configs: [site, {source: site, target: /etc/site, mode: 0440}]",
    "cpus: .50",
    "depends_on: {debug: {condition: service_started, required: false}}",
    "deploy: {replicas: 2, resources: {limits: {pids: 10, memory: 1.5g}}}",
    "entrypoint: ''",
    "env_file: app.env",
    "extends: base",
    "extra_hosts: {a: 1.1.1.1, b: ['::1']}",
    "healthcheck: {test: 'test $? = 0', interval: 1m30s}",
    "init: no",
    "labels: {a: 24.10, b: 0123, c: yes, d: ~, e: -0, f: 1e9, g: 0x1F, h: .inf, i: 'null'}",
    "mem_limit: ''",
    "networks: {front: {aliases: [w]}}",
    "platform: ${NOT_SET}",
    "ports: ['9000:80/UDP', ':9001:81', {target: 82, published: '9002'}]",
    "profiles: [tools]",
    "secrets: [key, {source: token, uid: '1000', mode: 0400}]",
    "stop_grace_period: 10s",
    "sysctls: [a=1]",
    "tty: on",
    "user: 0012",
    "volumes: ['./conf:/conf:ro', 'data:/data', {type: tmpfs, target: /t, tmpfs: {mode: 01777}}]",
];

const REST: &str = "  base: {image: b, labels: {h: base}, working_dir: /b}\n  \
    debug: {image: 'd:$$1', profiles: [dev], env_file: none.env}\n\
    secrets: {key: {file: key.txt}, token: {environment: TOKEN}}\n\
    configs: {site: {content: \"name ${SET};\\n$$x {}\\n\"}}\n\
    networks: {front: {internal: yes}}\nvolumes: {data: {driver_opts: {size: 010}}}\n";

fn project() -> Project {
    Project::default()
        .file(".env", "SET=s$$t\nTOKEN=t0ken\n")
        .file("app.env", "FROM_FILE='$x'\n")
        .file("key.txt", "hunter2")
        .file("conf/app.conf", "$a")
}

fn quoted(text: &str) -> String {
    let escape = |c: char| format!("\\U{:08x}", u32::from(c));
    let escaped: String = text.replace('$', "$$").chars().map(escape).collect();
    format!("\"{escaped}\"")
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    #[test]
    fn regression_printed_document_has_the_same_spec(
        keys in subsequence(KEYS, 0..=KEYS.len()),
        values in prop::collection::vec(prop_oneof![any::<String>(), "[ -~\n]{0,120}"], 0..4),
    ) {
        let pairs = values.iter().enumerate().map(|(n, value)| format!("V{n}: {}", quoted(value)));
        let pairs: Vec<String> = pairs.collect();
        let text = format!("{}\nenvironment: {{{}}}", keys.join("\n"), pairs.join(", "));
        let compose = service(&text) + REST;
        let with_profile = project().profile("tools");
        let resolved = with_profile.resolve(JACO, &compose);
        prop_assert_eq!(lines(&resolved.report), "");
        let printed = resolved.document.unwrap().printed();
        let meant = with_profile.spec(JACO, &compose);
        prop_assert!(!printed.to_string().contains("hunter2"));
        for text in [serde_saphyr::to_string(&printed).unwrap(), printed.to_string()] {
            prop_assert_eq!(project().spec(JACO, &text), meant.clone(), "{}", text);
        }
    }
}
