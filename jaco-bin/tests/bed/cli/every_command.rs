//! Every command prints JSON with `-o json`, and does the same with and without a terminal.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use clap::CommandFactory;
use jaco_bin::cli::Cli;
use jaco_testkit::bed::{Bed, Host};
use jaco_testkit::certificates::{EC, self_signed};
use jaco_testkit::project::Project;
use serde_json::{Deserializer, Map, Value};

use crate::support::bed;

/// Commands that succeed in this order. `{key}` is replaced with that field of an earlier output.
const SUCCEED: &[&str] = &[
    "cluster init",
    "cluster status",
    "node issue-join-token",
    "--socket {second} node join --peer {peer} --token {token}",
    "node list",
    "node label node-1 zone=north",
    "node label node-1 zone-",
    "node drain node-2",
    "node undrain node-2",
    "secret set word seed/word",
    "env set shop A=1",
    "env list shop",
    "env remove shop A",
    "secret list",
    "secret history word",
    "secret remove word",
    "config set word seed/word",
    "config list",
    "config history word",
    "config remove word",
    "network create shared",
    "network list",
    "network remove shared",
    "image push sleep:1",
    "volume import shop/data seed --node node-1",
    "volume list",
    "backup export shop/data export.tar.gz",
    "volume import shop/copy export.tar.gz --node node-1",
    "volume rm shop/copy",
    "init --compose shop/compose.yaml --domain web.example.com",
    "validate --jaco shop/jaco.yaml",
    "validate --jaco shop/jaco.yaml --print",
    "cluster from-go check shop/jaco.yaml",
    "apply shop/jaco.yaml --dry-run",
    "apply shop/jaco.yaml --wait",
    "deploy shop",
    "deploy shop/jaco.yaml --compose shop/compose.yaml --no-build --strict --dry-run",
    "status",
    "status shop/web",
    "ps shop",
    "cp seed/word shop/web:/word",
    "get deployments",
    "ls",
    "get deployment shop",
    "get replicas",
    "get replica shop-web-1",
    "get routes",
    "get route shop.example.com",
    "get network shop/_default",
    "logs shop/web",
    "run --now shop/nightly",
    "why shop-web-1",
    "plan shop/jaco.yaml",
    "plan --lose node-2",
    "dns list",
    "top",
    "top --slow",
    "doctor",
    "network check",
    "image list",
    "image prune",
    "deploy secure --no-wait",
    "cert list",
    "cert renew secure.example.com --no-wait",
    "cert import own.pem own.key",
    "deploy secure",
    "cert remove secure.example.com",
    "delete secure",
    "backup store {backups}",
    "backup create shop",
    "volume status",
    "backup list",
    "backup list shop",
    "backup status",
    "backup restore shop",
    "volume move shop/data --no-wait",
    "volume cancel shop/data",
    "scale shop/web=2",
    "restart shop/web",
    "maintenance on shop",
    "maintenance off shop",
    "lock shop --message later",
    "unlock shop",
    "rollback shop --to 1",
    "history shop",
    "history shop --diff",
    "apply site-1/jaco.yaml --wait",
    "apply site-2/jaco.yaml --wait",
    "rollout status site",
    "rollout promote site",
    "apply site-1/jaco.yaml --wait",
    "rollout abort site",
    "rollback site --previous --dry-run",
    "image update site/web",
    "delete site",
    "undelete site",
    "delete site",
    "registry login {registry} --username ops --password-stdin",
    "registry list",
    "registry logout {registry}",
    "notify add webhook ops",
    "notify list",
    "notify test",
    "notify remove ops",
    "token issue ci --all",
    "token list",
    "token revoke ci",
    "context export dev --all",
    "context add {line} --name away",
    "context use away",
    "context list",
    "context remove away",
    "backup --output state.backup",
    "cluster export export.backup",
    "cluster rotate-ca",
    "cluster rotate-key",
    "audit",
    "explain reserved_port",
    "schema",
    "completion bash",
    "version",
    "image outdated",
    "preview down shop.pr-1",
    "preview list",
    "source list",
    "cluster keep-usage on",
    "api status",
    "api hide",
    "stop shop/web",
    "start shop/web",
    "delete shop",
    "node remove node-2",
];

/// Commands that print a document and then run until they are interrupted.
const SERVE: &[&str] = &["console", "forward shop/web 18080:80"];

/// Commands that fail on this cluster. `long::up`, `long::upgrade`, `bed::cluster::recover`,
/// `bed::cluster::backup`, `bed::cli::team` and `bed::cli::mcp` check their output on success.
const FAIL: &[&str] = &[
    "cluster upgrade ssh://root@127.0.0.1:9 --yes --url {release}",
    "self-upgrade --url {release}",
    "cluster self-upgrade --url {release}",
    "cluster up ssh://root@127.0.0.1:9 --yes",
    "cluster down ssh://root@127.0.0.1:9 --yes",
    "volume promote shop/data",
    "volume forget shop//srv/db",
    "volume adopt shop/data",
    "cluster leave",
    "move-out out",
    "env apply missing",
    "mcp missing-folder",
    "dns manage no_zone",
    "dns unmanage a.test",
    "dns adopt a.test",
    "dns release a.test",
    "preview up pr-1 --project shop/jaco.yaml",
    "api expose no-domain",
    "source add shop file:///shop",
    "source sync shop",
    "source commits shop",
    "source logs shop",
    "source plan shop",
    "source approve shop",
    "source pause shop",
    "source resume shop",
    "source connect shop --forge github --no-status",
    "source disconnect shop",
    "source remove shop",
    "login localhost:9",
    "cluster recover --force-new-cluster --config {config}",
    "restore --input state.backup --config {config}",
    "cluster import state.backup --config {config}",
    "backup restore-cluster {backups} --password-file missing",
];

/// Commands that pass a container's output through instead of printing JSON.
const RAW: &[&str] = &["exec shop/web -- true"];

/// Commands that exit with 1 if they find a problem, which this machine might have.
const CHECKS: [&str; 2] = ["doctor", "network check"];

/// Adds the names of all commands that can be run, such as `node list`.
fn leaves(command: &clap::Command, name: &str, found: &mut BTreeSet<String>) {
    let own = command.get_arguments().next().is_some();
    if !name.is_empty() && (own || !command.has_subcommands()) {
        found.insert(name.trim_start().to_owned());
    }
    for below in command.get_subcommands().filter(|it| !it.is_hide_set()) {
        leaves(below, &format!("{name} {}", below.get_name()), found);
    }
}

/// Returns the name of the command that a line runs.
fn name(line: &str) -> String {
    let words = ["jaco"].into_iter().chain(line.split(' '));
    let matches = Cli::command().try_get_matches_from(words);
    let matches = matches.unwrap_or_else(|error| panic!("{line}: {error}"));
    let (mut names, mut rest) = (Vec::new(), &matches);
    while let Some((name, below)) = rest.subcommand() {
        names.push(name);
        rest = below;
    }
    names.join(" ")
}

/// Returns true if a line runs a command that waits for its change.
fn waits(line: &str) -> bool {
    let mut command = Cli::command();
    for word in name(line).split(' ') {
        command = command.find_subcommand(word).unwrap().clone();
    }

    !line.contains("--no-wait")
        && command
            .get_arguments()
            .any(|flag| flag.get_id() == "no_wait")
}

#[test]
fn every_command_is_listed_here() {
    let mut commands = BTreeSet::new();
    leaves(&Cli::command(), "", &mut commands);
    let lines = [SUCCEED, SERVE, FAIL, RAW].concat();
    let listed: BTreeSet<String> = lines.into_iter().map(name).collect();
    let missing = Vec::from_iter(commands.difference(&listed));
    assert!(missing.is_empty(), "{missing:?}");
}

/// A user who runs commands in a home directory on a host.
struct User<'a> {
    host: &'a Host,
    home: Project,
    /// The replacements for `{key}` placeholders.
    values: BTreeMap<String, String>,
    /// True if standard input is a terminal, on which every question gets a yes.
    has_terminal: bool,
}

impl User<'_> {
    fn start(&self, line: &str) -> Child {
        let mut line = line.to_owned();
        for (key, value) in &self.values {
            line = line.replace(&format!("{{{key}}}"), value);
        }
        let jaco = env!("CARGO_BIN_EXE_jaco");
        let mut command = Command::new(if self.has_terminal { "sh" } else { jaco });
        if self.has_terminal {
            // The documents pass the terminal by, on descriptor 3.
            let script = r#"exec script --quiet --return --command "$0" /dev/null 3>&1 >&2"#;
            command.args(["-c", script, &format!("exec {jaco} {line} -o json >&3")]);
        } else {
            command.args(line.split(' ')).args(["-o", "json"]);
        }
        command.envs(self.host.environment());
        command.env("HOME", self.home.dir());
        command.env_remove("XDG_CONFIG_HOME");
        command.current_dir(self.home.dir());
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        self.host.enter(|| command.spawn()).unwrap().unwrap()
    }

    /// Runs a command, stores the fields of its output, and returns true if it succeeded.
    fn run(&mut self, line: &str) -> bool {
        println!("jaco {line}");
        let mut child = self.start(line);
        // The URL serves as a password or as a receiver's; other commands can only ask to continue.
        let input = if ["registry login", "notify add"].contains(&&*name(line)) {
            format!("{}\n", self.values["url"])
        } else {
            "y\n".to_owned()
        };
        let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
        let done = child.wait_with_output().unwrap();
        let documents = Deserializer::from_slice(&done.stdout).into_iter();
        let documents: Result<Vec<Map<String, Value>>, _> = documents.collect();
        let text = String::from_utf8_lossy(&done.stdout);
        let documents = documents.unwrap_or_else(|error| panic!("{line}: {error}: {text}"));
        let is_stream = name(line) == "logs" && done.status.success();
        assert!(documents.len() == 1 || is_stream, "{line}: {text}");
        for (key, value) in documents.into_iter().flatten() {
            if let Value::String(value) = value {
                self.values.insert(key, value);
            }
        }
        done.status.success()
    }

    /// Runs a command, and describes its outcome and the state at the instant at which it returns.
    fn effect(&mut self, line: &str) -> String {
        let has_succeeded = self.run(line) || CHECKS.contains(&line);
        let read = |arguments| self.host.jaco_json(arguments).unwrap_or_default();
        let column = |rows: &Value, key: &str| {
            let rows = rows.as_array().into_iter().flatten();
            Vec::from_iter(rows.map(|row| row[key].to_string()))
        };

        let status = read(&["status", "--consistent"]);
        let verdicts = &status["verdicts"];
        let changes = waits(line).then(|| column(verdicts, "change"));
        let mut audit = read(&["audit"])["events"].take();
        if let Some(events) = audit.as_array_mut() {
            events.retain(|event| event["identity"] == "local");
        }

        format!(
            "{line}: {has_succeeded} {:?} {:?} {changes:?} {:?}",
            column(verdicts, "deployment"),
            column(verdicts, "revision"),
            column(&audit, "type"),
        )
    }

    /// Waits for the first document of a command, then kills it.
    fn serve(&self, line: &str) {
        let mut child = self.start(line);
        let documents = Deserializer::from_reader(child.stdout.take().unwrap());
        let first = documents.into_iter::<Map<String, Value>>().next();
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(matches!(first, Some(Ok(_))), "{line}: {first:?}");
    }
}

/// Writes a project with a route and a yearly job, and one with a certificate to order.
fn write_shop(bed: &Bed, home: &Project) {
    let jaco = "deployment: shop\n\
        routes: [{domain: shop.example.com, service: web, port: 80, tls: off}]\n\
        backup: '0 0 1 1 *'\n\
        services: [{name: web}, {name: nightly, schedule: '0 0 1 1 *'}]\n";
    let compose = format!(
        "services:\n  web:\n    image: '{}'\n    command: sh -c 'echo open; exec sh /start'\n  \
         nightly: {{image: '{}', volumes: ['data:/data']}}\nvolumes: {{data: {{}}}}\n",
        bed.image("web:1"),
        bed.image("job:1")
    );
    home.write("shop/jaco.yaml", jaco).unwrap();
    home.write("shop/compose.yaml", &compose).unwrap();
    home.write("seed/word", "secret").unwrap();

    let jaco = "deployment: secure\nroutes: [{domain: secure.example.com, service: web, port: 80}]";
    let compose = format!("services: {{web: {{image: '{}'}}}}", bed.image("web:1"));
    home.write("secure/jaco.yaml", jaco).unwrap();
    home.write("secure/compose.yaml", &compose).unwrap();
    self_signed(home.dir(), "own", EC, &["secure.example.com"]).unwrap();
}

/// Writes two versions of a project whose updates hold at a canary.
fn write_site(bed: &Bed, home: &Project) {
    let jaco = "deployment: site\n\
        routes: [{domain: site.test, service: web, port: 80, tls: off}]\n\
        services: [{name: web, rollout: {canary: 10}}]\n";

    for version in [1, 2] {
        let image = bed.image(&format!("web:{version}"));
        let compose = format!("services: {{web: {{image: '{image}'}}}}\n");
        home.write(&format!("site-{version}/jaco.yaml"), jaco)
            .unwrap();
        home.write(&format!("site-{version}/compose.yaml"), &compose)
            .unwrap();
    }
}

fn user<'a>(bed: &'a Bed, name: &str, has_terminal: bool) -> User<'a> {
    let (host, second) = (bed.host(1), bed.host(2));
    host.load_image("sleep:1").unwrap();
    let registry = bed.registry().address().to_owned();
    let release = "http://x/jaco-v9.0.0-linux-none.tar.gz";
    let path = |path: &Path| path.display().to_string();
    let values = [
        ("second", path(&second.daemon().socket())),
        ("config", path(&host.daemon().config_file())),
        ("backups", path(&host.directory().join("backups"))),
        // The registry accepts any request for its root path.
        ("url", format!("http://{registry}/")),
        ("registry", registry),
        ("release", release.to_owned()),
    ];
    User {
        host,
        home: Project::new(name).unwrap(),
        values: values.map(|(key, value)| (key.to_owned(), value)).into(),
        has_terminal,
    }
}

#[test]
fn script_and_terminal_reach_the_same_state() {
    let effects = |name: &str, has_terminal: bool| {
        let bed = bed(name, 2);
        let mut user = user(&bed, name, has_terminal);
        write_shop(&bed, &user.home);
        write_site(&bed, &user.home);
        bed.start_daemons().unwrap();

        // A move that does not wait would race with the next command.
        let lines = [SUCCEED, FAIL].concat().into_iter().map(|line| match line {
            "volume move shop/data --no-wait" => "volume move shop/data",
            "node remove node-2" => "node remove node-2 --force",
            line => line,
        });
        Vec::from_iter(lines.map(|line| user.effect(line)))
    };

    let (of_script, of_terminal) = std::thread::scope(|scope| {
        let of_script = scope.spawn(|| effects("script", false));
        let of_terminal = effects("terminal", true);
        (of_script.join().unwrap(), of_terminal)
    });

    for (of_script, of_terminal) in of_script.iter().zip(&of_terminal) {
        assert_eq!(of_script, of_terminal);
    }
    assert!(
        of_script[SUCCEED.len() - 1].contains("node_remove"),
        "the audit log was read"
    );
}

#[test]
fn regression_every_command_prints_valid_json() {
    let bed = bed("json", 2);
    let mut user = user(&bed, "json", false);

    // Most commands fail here, because neither the files nor the daemon exist yet.
    for line in SUCCEED {
        user.run(line);
    }
    write_shop(&bed, &user.home);
    write_site(&bed, &user.home);
    bed.start_daemons().unwrap();
    for line in SUCCEED {
        if *line == "stop shop/web" {
            SERVE.iter().for_each(|line| user.serve(line));
        }
        assert!(user.run(line) || CHECKS.contains(line), "{line} failed");
    }
    for line in FAIL {
        assert!(!user.run(line), "{line} succeeded");
    }
}
