//! Compares the behaviour of JACO and docker compose 5 on the same engine: `make check
//! NAME=behaviour`.
//!
//! Each file in `behaviour/` maps names to scenarios. A scenario is a compose file, a shell script
//! and the output that the script must print with both tools. `behaviour/run.sh` defines the
//! commands of the scripts. `JACO_SCENARIOS` selects scenarios by comma-separated prefixes.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::{env, fs, thread};

use jaco_testkit::bed::Bed;
use jaco_testkit::project::Project;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::support::builder;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/behaviour");
/// The number of scenarios that run at the same time. They mostly wait.
const WORKERS: usize = 5;
const JOURNAL_PORT: u16 = 7777;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Scenario {
    /// The compose file. Every service gets the same busybox image.
    compose: Value,
    steps: String,
    outcome: String,
    /// The outcome with JACO, if it differs. The reference must then give the reason.
    outcome_with_jaco: Option<String>,
}

fn scenarios() -> BTreeMap<String, Scenario> {
    let mut scenarios = BTreeMap::new();

    for entry in fs::read_dir(FOLDER).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|ending| ending == "yaml") {
            let text = fs::read_to_string(&path).unwrap();
            let parsed: BTreeMap<String, Scenario> = serde_saphyr::from_str(&text)
                .unwrap_or_else(|error| panic!("{}: {error}", path.display()));
            scenarios.extend(parsed);
        }
    }

    scenarios
}

/// Appends the lines that containers send with `note` to the file `journal` of their project.
///
/// A request is the project's folder, a space and the line. The response is the number of times
/// that the journal has this line, so that a container can count its own starts.
fn keep_journals(listener: &TcpListener, projects: &Path) {
    for stream in listener.incoming() {
        let mut stream = stream.unwrap();
        let mut request = String::new();
        let _ = BufReader::new(&stream).read_line(&mut request);
        let Some((project, line)) = request.trim_end().split_once(' ') else {
            continue;
        };

        let path = projects.join(project).join("journal");
        let mut journal = fs::OpenOptions::new().append(true).open(&path).unwrap();
        journal.write_all(format!("{line}\n").as_bytes()).unwrap();

        let lines = fs::read_to_string(&path).unwrap();
        let count = lines.lines().filter(|noted| *noted == line).count();
        let _ = writeln!(stream, "{count}");
    }
}

/// Runs a scenario with one tool. Returns the project's name if the outcome is unexpected.
fn run(
    bed: &Bed,
    projects: &Project,
    name: &str,
    scenario: &Scenario,
    tool: &str,
) -> Option<String> {
    let project = format!("{}-{name}", &tool[..1]);

    let mut compose = scenario.compose.clone();
    for service in compose["services"].as_object_mut().unwrap().values_mut() {
        service["image"] = json!(bed.image("scenario:${TAG:-1}"));
        service["environment"]["PROJECT"] = json!(project);
    }
    let files = [
        ("compose.yaml", compose.to_string()),
        (
            "jaco.yaml",
            format!("deployment: {project}\nenvironment: .env\n"),
        ),
        (".env", String::new()),
        ("journal", String::new()),
        ("steps", scenario.steps.clone()),
    ];
    for (file, text) in files {
        projects.write(&format!("{project}/{file}"), &text).unwrap();
    }

    let mut script = Command::new(format!("{FOLDER}/run.sh"));
    script.arg(tool).current_dir(projects.path(&project));
    let output = bed.host(1).run(&mut script).unwrap();
    let outcome = String::from_utf8_lossy(&output.stdout);

    let expected = match &scenario.outcome_with_jaco {
        Some(different) if tool == "jaco" => different,
        _ => &scenario.outcome,
    };
    if outcome.trim() == expected.trim() {
        eprintln!("{name} with {tool}: ok");
        return None;
    }

    let log = String::from_utf8_lossy(&output.stderr);
    eprintln!("{name} with {tool}: FAILED\nexpected:\n{expected}\ngot:\n{outcome}\n{log}");
    Some(project)
}

#[test]
#[ignore = "needs docker compose 5: make check NAME=behaviour"]
fn scenarios_end_as_with_docker_compose() {
    let compose = env::var_os("JACO_COMPOSE").map(PathBuf::from);
    assert!(
        compose.is_some_and(|path| path.exists()),
        "set JACO_COMPOSE"
    );

    let bed = builder("behaviour", 1).engine("28").build().unwrap();
    bed.form_cluster().unwrap();
    let projects = Project::new("behaviour").unwrap();

    let listener = bed
        .switch()
        .enter(|| TcpListener::bind(("0.0.0.0", JOURNAL_PORT)));
    let listener = listener.unwrap().unwrap();
    let folder = projects.dir().to_owned();
    thread::spawn(move || keep_journals(&listener, &folder));

    let mut push = Command::new(format!("{FOLDER}/push-image.sh"));
    push.args([bed.registry().address(), &JOURNAL_PORT.to_string()]);
    let pushed = bed.host(1).run(&mut push).unwrap();
    assert!(pushed.status.success(), "{pushed:?}");

    let selection = env::var("JACO_SCENARIOS").unwrap_or_default();
    let mut scenarios = scenarios();
    scenarios.retain(|name, _| selection.split(',').any(|prefix| name.starts_with(prefix)));
    assert!(!scenarios.is_empty(), "no scenario starts with {selection}");

    let queue = Mutex::new(scenarios.iter());
    let next = || queue.lock().unwrap().next();
    let failures = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..WORKERS {
            scope.spawn(|| {
                while let Some((name, scenario)) = next() {
                    for tool in ["compose", "jaco"] {
                        let failure = run(&bed, &projects, name, scenario, tool);
                        failures.lock().unwrap().extend(failure);
                    }
                }
            });
        }
    });

    let failures = failures.into_inner().unwrap();
    assert!(failures.is_empty(), "unexpected outcomes: {failures:?}");
    println!("{} scenarios ended as expected", scenarios.len());
}

#[test]
fn reference_lists_exactly_the_different_outcomes() {
    let page = fs::read_to_string("../docs/reference/compose-differences.md").unwrap();
    let (_, section) = page.split_once("\n## Behaviour\n").unwrap();
    let rows = section.lines().take_while(|line| !line.starts_with("## "));
    let names = rows.filter_map(|row| row.strip_prefix("| `")?.split('`').next());
    let mut listed: Vec<&str> = names.collect();
    listed.sort_unstable();

    let mut different = scenarios();
    assert!(different.len() >= 40);
    different.retain(|_, scenario| scenario.outcome_with_jaco.is_some());

    assert_eq!(listed, different.keys().collect::<Vec<_>>());
}
