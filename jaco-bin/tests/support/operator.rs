//! Runs the scripts of `tests/disasters/`, which act as an operator on all hosts.

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

use jaco_testkit::bed::Bed;
use jaco_testkit::project::Project;

const RUNNER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/disasters/run.sh");

/// Runs a function of a script in `home`, and starts and kills the daemons that it asks for.
pub fn operate(bed: &Bed, home: &Project, script: &str, function: &str) {
    for host in bed.hosts() {
        let mut variables = host.environment();
        variables.push(("NETWORK", host.namespace().path().display().to_string()));
        variables.push(("ADDRESS", host.address().to_string()));

        let lines = variables
            .iter()
            .map(|(name, value)| format!("export {name}='{value}'\n"));
        home.write(&format!("{}.env", host.index()), &String::from_iter(lines))
            .unwrap();
    }

    let mut child = Command::new("bash")
        .args([RUNNER, script, function])
        .env("HOME", home.dir())
        .env_remove("XDG_CONFIG_HOME")
        .env("HOSTS", bed.host(1).directory().parent().unwrap())
        .env("REGISTRY", bed.registry().address())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();

    let mut replies = child.stdin.take().unwrap();
    for request in BufReader::new(child.stdout.take().unwrap()).lines() {
        let request = request.unwrap();
        match request.split_once(' ').unwrap() {
            ("start", host) => bed.host(host.parse().unwrap()).start_daemon(),
            ("kill", "registry") => bed.registry().stop(),
            ("kill", host) => bed.host(host.parse().unwrap()).kill_daemon(),
            _ => panic!("unknown request {request}"),
        }
        .unwrap();
        writeln!(replies).unwrap();
    }

    assert!(
        child.wait().unwrap().success(),
        "{function} of {script}.sh failed"
    );
}
