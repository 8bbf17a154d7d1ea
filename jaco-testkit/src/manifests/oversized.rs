//! One project beyond each limit of `docs/reference/limits.md`.

use super::{JACO, Sample};

const ITEMS: &str = "more than 500000 keys and values";
const BYTES: &str = "more than 16777216 bytes";
const FILE_SIZE: &str = "1048576";

/// A project, and part of the error message that rejects it.
#[derive(Debug)]
pub struct Oversized {
    /// The files of the project.
    pub sample: Sample,
    /// The expected error from the command line.
    pub by_client: &'static str,
    /// The expected error from a daemon, or `None` for a feature that only the client resolves.
    pub by_daemon: Option<&'static str>,
}

/// Returns all oversized projects.
pub fn all() -> Vec<Oversized> {
    let case = |sample, by_client, by_daemon| Oversized {
        sample,
        by_client,
        by_daemon,
    };
    let both = decoded()
        .into_iter()
        .map(|(it, text)| case(it, text, Some(text)));
    let client = resolved()
        .into_iter()
        .map(|(it, text)| case(it, text, None));
    let large = large()
        .into_iter()
        .map(|(it, text)| case(it, FILE_SIZE, Some(text)));
    both.chain(client).chain(large).collect()
}

/// Returns valid projects whose size grows with `count`, which is at most 5,000.
pub fn growing(count: usize) -> [Sample; 3] {
    let head = "x-a: &a {user: u, environment: {A: 1, B: 2}}\nvolumes: {v: }";
    let keys = "<<: *a, volumes: ['v:/v'], scale: 0";
    let replicas = "scale: 1000, network_mode: none";
    let variables = format!("environment: [{}]", numbered("A#=1,", 20 * count));
    [
        services(
            &format!("{} replicas", 20 * count),
            "",
            count / 50,
            replicas,
        ),
        services(&format!("{count} services"), head, count, keys),
        services(&format!("{} variables", 20 * count), "", 1, &variables),
    ]
}

/// Repeats a pattern, with a serial number for each `#`.
fn numbered(pattern: &str, count: usize) -> String {
    (0..count)
        .map(|n| pattern.replace('#', &n.to_string()))
        .collect()
}

/// Creates `count` services with the same keys, after the top-level keys in `head`.
fn services(name: &str, head: &str, count: usize, keys: &str) -> Sample {
    let services = numbered(&format!("  s#: {{image: a, {keys}}}\n"), count);
    Sample::new(name, format!("{head}\nservices:\n{services}"))
}

fn nested_anchors(items: usize) -> String {
    format!(
        "x-a: {}{}{}",
        numbered("&a# [", 60),
        "a,".repeat(items),
        "]".repeat(60)
    )
}

/// Returns inputs for the limits that the client and the daemon check with the same code.
fn decoded() -> Vec<(Sample, &'static str)> {
    let long = "a".repeat(500_000);
    let pairs = numbered("k#: a,", 50_000);
    let ports = format!("ports: [{}]", "'7002-51819:7002-51819',".repeat(1_000));
    let list = format!("x-a: &a [{}]", numbered("/a#,", 2_000));
    let merges = format!("x-a: {}{{{pairs}}}{}", "{<<: ".repeat(60), "}".repeat(60));
    let words = format!("x-a: &a {}", "a ".repeat(100_000));
    let hosts = format!("x-a: &a\n  ? {long}\n  : [{}]", "a,".repeat(50_000));
    let network = format!("networks: {{default: {{labels: {{a: {long}}}}}}}");
    let volume = format!("volumes: {{v: {{labels: {{a: {long}}}}}}}");
    let networks = format!("networks: {{{}}}", numbered("n#: ,", 1_001));
    let chain = (0..1_000).map(|n| format!("s{n}: {{image: a, network_mode: service:s{}}}", n + 1));
    let chain = format!("services: {{{}}}", chain.collect::<Vec<_>>().join(", "));
    let routes = numbered("- {domain: d#.test, service: s0, port: 1}\n", 10_001);
    let routes = format!("deployment: a\nroutes:\n{routes}");
    vec![
        (
            services("port ranges", "", 1, &ports),
            "more than 5000 ports",
        ),
        (
            services("nested anchors", &nested_anchors(100_000), 1, ""),
            ITEMS,
        ),
        (
            services("aliases of a list", &list, 1_000, "dns: *a"),
            ITEMS,
        ),
        (
            services(
                "aliases of a text",
                &format!("x-a: &a {long}"),
                1_000,
                "user: *a",
            ),
            BYTES,
        ),
        (services("nested merge keys", &merges, 1, ""), ITEMS),
        (
            services("depth", &"- ".repeat(5_000), 1, ""),
            "deeper than 64",
        ),
        (services("unknown keys", "", 1, &pairs), "unknown key"),
        (
            services("duplicate keys", "", 1, &"a: 1,".repeat(50_000)),
            "appears twice",
        ),
        (
            services(
                "one mistake, repeated",
                "x-a: &a {intervall: 1, timeoutt: 1}",
                5_000,
                "healthcheck: *a",
            ),
            "unknown key",
        ),
        (
            services("words of commands", &words, 50, "command: *a"),
            ITEMS,
        ),
        (services("mounts", &list, 100, "volumes: *a"), ITEMS),
        (
            services("addresses of a host", &hosts, 1, "extra_hosts: *a"),
            BYTES,
        ),
        (services("labels of a network", &network, 1_000, ""), BYTES),
        (
            services("labels of a volume", &volume, 1_000, "volumes: ['v:/v']"),
            BYTES,
        ),
        (
            Sample::new("chain of network modes", chain),
            "more than 8 services",
        ),
        (services("services", "", 5_001, ""), "at most 5000"),
        (
            services("networks", &networks, 1_001, "networks: [n#]"),
            "at most 1000",
        ),
        (
            services("routes", "", 1, "").with(JACO, routes),
            "at most 10000",
        ),
    ]
}

/// Returns inputs for the limits on files that only the client resolves.
fn resolved() -> Vec<(Sample, &'static str)> {
    let long = format!("A={}\n", "a".repeat(500_000));
    let names = numbered("A#=1\n", 20_000);
    let base = format!(
        "services: {{a: {{image: a, dns: [{}]}}}}",
        "a,".repeat(20_000)
    );
    let includes = |count| format!("include: [{}]", "b,".repeat(count));
    let extends = "extends: {file: b, service: a}";
    let references = format!("{long}{}", "B=$A\n".repeat(1_000));
    let binds = "volumes: ['./#/../b:/b:ro']";
    vec![
        (
            services("variables", "", 1_000, "user: $A").with(".env", &long),
            BYTES,
        ),
        (
            services("references in .env", "", 1, "").with(".env", references),
            "exceed 16777216",
        ),
        (
            services("env files", "", 1_000, "env_file: b").with("b", names),
            ITEMS,
        ),
        (
            services("extends", "", 1_000, extends).with("b", &base),
            ITEMS,
        ),
        (
            services("copies of an include", &includes(1_000), 1, "").with("b", base),
            ITEMS,
        ),
        (
            services("includes", &includes(5_000), 1, "").with("b", "{}"),
            "at most 1000",
        ),
        (
            services("mounted files", "", 1_000, binds).with("b", long),
            "limit of 16 MiB",
        ),
    ]
}

/// Returns documents that the client rejects by size alone.
fn large() -> Vec<(Sample, &'static str)> {
    let lists = numbered(&format!("x-#: [{}]\n", "a,".repeat(95_000)), 20);
    let text = |bytes| format!("user: {}", "a".repeat(bytes));
    vec![
        (services("many lists", &lists, 1, ""), ITEMS),
        (
            services("long mapping", "", 1, &numbered("k#: ,", 400_000)),
            "more than 100000 entries",
        ),
        (
            services("long value", "", 1, &text(2 << 20)),
            "longer than 1048576",
        ),
        (
            services("long document", "", 1, &text(16 << 20)),
            "at most 16777216",
        ),
    ]
}
