//! Tests that are written as shell sessions.
//!
//! ```text
//! # A comment.
//! node-1$ jaco status          runs once and must succeed
//! node-2~ jaco node list       is repeated until it succeeds with the expected output
//! laptop$ ! jaco status        must fail, on a machine without a daemon
//!   token_invalid              text that the output or the errors must contain
//! ```
//!
//! All commands run in one folder, and first read the file `env` there.

use std::process::Command;

use anyhow::{Result, ensure};
use jaco_testkit::bed::{Bed, SOON, poll_ok};
use jaco_testkit::project::Project;

/// Runs a transcript. Panics at the end with every step that failed.
pub fn run(bed: &Bed, project: &Project, transcript: &str) {
    let lines = transcript.lines();
    let mut lines = lines
        .filter(|it| !it.is_empty() && !it.starts_with('#'))
        .peekable();
    let mut failures = Vec::new();
    while let Some(line) = lines.next() {
        let expected = std::iter::from_fn(|| lines.next_if(|it| it.starts_with(' ')));
        let expected: Vec<&str> = expected.map(str::trim).collect();
        let (prompt, command) = line.split_once(' ').unwrap();
        let (machine, mode) = prompt.split_at(prompt.len() - 1);
        let attempt = || step(bed, project, machine, command, &expected);
        let result = match mode {
            "~" if failures.len() < 2 => poll_ok(SOON, command, attempt),
            _ => attempt(),
        };
        failures.extend(result.err().map(|error| format!("{line}\n{error:#}")));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

fn step(bed: &Bed, project: &Project, machine: &str, line: &str, expected: &[&str]) -> Result<()> {
    let node = bed.hosts().iter().find(|host| host.name() == machine);
    let mut shell = Command::new("bash");
    shell
        .args(["-ec", &format!("exec 2>&1; . ./env; {line}")])
        .current_dir(project.dir())
        .envs(node.unwrap_or(bed.host(1)).environment())
        .env("XDG_CONFIG_HOME", project.path(machine))
        .env("LEADER", format!("{}:7000", bed.host(1).address()))
        .env("REGISTRY", bed.registry().address());
    let output = if let Some(node) = node {
        shell
            .env("JACO_CONFIG", node.daemon().config_file())
            .env("DATA", node.daemon().data())
            .env("LOG", node.daemon().log());
        node.run(&mut shell)?
    } else {
        ensure!(machine == "laptop", "unknown machine");
        bed.switch().output(shell.env_remove("JACO_SOCKET"))?
    };
    let text = String::from_utf8_lossy(&output.stdout);
    ensure!(output.status.success(), "{}:\n{text}", output.status);
    for part in expected {
        ensure!(text.contains(part), "expected {part:?}:\n{text}");
    }
    Ok(())
}
