//! Helpers shared by the tests that run on test clusters.

pub mod balancer;
pub mod browser;
pub mod console;
pub mod console_tab;
pub mod engine;
pub mod guides;
pub mod laptop;
pub mod lets_encrypt;
pub mod network;
pub mod operator;
pub mod packages;
pub mod recordings;
pub mod releases;
pub mod replaced;
pub mod ssh;
pub mod stack;
pub mod team;
pub mod traffic;
pub mod transcript;

use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use jaco_testkit::bed::{Acme, Bed, BedBuilder, Host, cluster_status};
use jaco_testkit::project::Project;
pub use jaco_testkit::{debian_image, postgres};
use serde_json::{Value, json};

/// Builds a test cluster that runs the binaries under test, or those in `$JACO_BIN_DIR`.
pub fn bed(name: &str, hosts: usize) -> Bed {
    builder(name, hosts).build().unwrap()
}

/// Returns the builder behind [`bed`], for tests that need other settings.
pub fn builder(name: &str, hosts: usize) -> BedBuilder {
    let builder = Bed::builder().name(name).hosts(hosts).shared();
    builder.binaries(&binaries())
}

/// Returns the folder of the programs under test.
pub fn binaries() -> PathBuf {
    let built = Path::new(env!("CARGO_BIN_EXE_jacod")).parent().unwrap();
    std::env::var_os("JACO_BIN_DIR").map_or_else(|| built.to_owned(), PathBuf::from)
}

/// Returns the folder of the programs of the release under test.
pub fn released_binaries() -> PathBuf {
    let folder = std::env::var_os("JACO_RELEASED_BIN_DIR");
    PathBuf::from(folder.expect("make test-compat sets JACO_RELEASED_BIN_DIR"))
}

/// Returns the version of [`released_binaries`].
pub fn released_version() -> jaco_core::release::Version {
    let mut jaco = std::process::Command::new(released_binaries().join("jaco"));
    let printed = String::from_utf8(jaco.arg("--version").output().unwrap().stdout).unwrap();

    printed.trim().trim_start_matches("jaco ").parse().unwrap()
}

/// Returns true if the release under test knows only state format 1.
pub fn is_first_release() -> bool {
    released_version().to_string() == "0.1.0"
}

/// Returns the number of voters according to the leader.
pub fn voters(bed: &Bed) -> Option<usize> {
    let statuses = bed
        .hosts()
        .iter()
        .filter_map(|host| cluster_status(host).ok());
    let counts = statuses.filter_map(|status| {
        let nodes = status["nodes"].as_array()?.clone();
        let of = |word: &str| nodes.iter().filter(|n| n["suffrage"] == word).count();
        (of("unknown") == 0 && !nodes.is_empty()).then(|| of("voter"))
    });
    counts.max()
}

/// Returns the host number of the leader, according to any node that responds.
pub fn leader(bed: &Bed) -> Option<usize> {
    let statuses = bed
        .hosts()
        .iter()
        .filter_map(|host| cluster_status(host).ok());
    let mut names = statuses.filter_map(|status| status["leader"].as_str().map(str::to_owned));
    let name = names.next()?;
    bed.hosts()
        .iter()
        .find(|host| host.name() == name)
        .map(|host| host.index())
}

/// Returns the IDs of the cluster's containers on a host, by name.
pub fn containers(host: &Host) -> BTreeMap<String, String> {
    engine::list_containers(host)
        .iter()
        .filter(|container| container["Labels"]["jaco.cluster_id"].is_string())
        .map(|container| {
            let name = container["Names"][0].as_str().unwrap();
            let id = container["Id"].as_str().unwrap();
            (name.trim_start_matches('/').to_owned(), id.to_owned())
        })
        .collect()
}

/// Writes a project with one routed web service.
pub fn deploy_web(bed: &Bed, project: &Project, replicas: usize) {
    let route = "  - {domain: web.example.com, service: web, port: 80, tls: off}\n";
    write_web(bed, project, route, replicas);
}

/// Writes a project with one web service and the given YAML lines as routes.
pub fn write_web(bed: &Bed, project: &Project, routes: &str, replicas: usize) {
    let service = format!("  - {{name: web, replicas: {replicas}}}\n");
    let jaco = format!("deployment: web\nroutes:\n{routes}services:\n{service}");
    let compose = format!("services:\n  web:\n    image: {}\n", bed.image("web:1"));
    project
        .write("jaco.yaml", &jaco)
        .unwrap()
        .write("compose.yaml", &compose)
        .unwrap();
}

/// Applies a project and waits until it runs.
pub fn apply(host: &Host, project: &Project) -> Value {
    host.jaco_json(&["apply", &project.path("jaco.yaml"), "--wait"])
        .unwrap()
}

/// Counts the replicas of a deployment that are in a state.
pub fn replicas(host: &Host, deployment: &str, state: &str) -> usize {
    let status = host.jaco_json(&["status", deployment]);
    let status = status.unwrap_or_default();
    let replicas = status["replicas"].as_array().cloned().unwrap_or_default();
    replicas
        .iter()
        .filter(|replica| replica["state"] == state)
        .count()
}

/// Runs a command that must fail, and returns its JSON error.
pub fn refusal(host: &Host, words: &[&str]) -> Value {
    let mut words = words.to_vec();
    words.extend(["-o", "json"]);
    let output = host.jaco(&words).unwrap();
    assert!(!output.status.success(), "{words:?} unexpectedly succeeded");
    let text = String::from_utf8_lossy(&output.stdout);
    serde_json::from_str(&text).unwrap_or_else(|_| panic!("{words:?} printed no JSON: {text}"))
}

/// Runs a shell command with `jaco exec` or `jaco run`, and returns its exit code, stdout and
/// stderr.
pub fn shell(
    host: &Host,
    words: &[&str],
    line: &str,
    input: Option<&[u8]>,
) -> (i32, String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_jaco"));
    command.args(words);
    command.args(["--", "sh", "-c", line]);
    command.envs(host.environment());
    command.stdin(Stdio::piped());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = host.enter(|| command.spawn()).unwrap().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    stdin.write_all(input.unwrap_or_default()).unwrap();
    drop(stdin);
    let done = child.wait_with_output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (
        done.status.code().unwrap(),
        text(done.stdout),
        text(done.stderr),
    )
}

/// Starts the test CA, and configures the daemons to order their certificates there.
pub fn use_test_ca(bed: &Bed) -> &Acme {
    let acme = bed.acme();
    acme.start(&[]).unwrap();

    for host in bed.hosts() {
        host.write_config(&[
            ("acme_ca", json!(acme.directory_url())),
            ("acme_ca_root", json!(acme.root_file())),
            ("acme_email", json!("ops@example.com")),
            ("dns", json!({"forwarders": [acme.resolver()]})),
        ])
        .unwrap();
    }
    acme
}

/// Installs a package below `node_modules` of a folder.
pub fn npm_install(package: &str, folder: &Path) {
    let installed = Command::new("npm")
        .args(["install", "--silent", "--ignore-scripts", "--no-audit"])
        .args([package, "--prefix"])
        .arg(folder)
        .status();
    assert!(installed.expect("npm is installed").success());
}
