//! `jaco mcp` with the protocol's Python SDK, which is downloaded.

use std::process::Command;

use jaco_testkit::bed::install;
use jaco_testkit::project::Project;

use crate::support::{bed, deploy_web};

const PYTHON: &str = "/usr/bin/python3";

#[test]
fn official_client_uses_every_tool() {
    install("python3-pip").unwrap();
    let sdk = Project::new("mcp-sdk").unwrap();
    let installed = Command::new(PYTHON)
        .args(["-m", "pip", "install", "--quiet", "mcp==2.4.1", "--target"])
        .arg(sdk.dir())
        .status();
    assert!(installed.unwrap().success());

    let bed = bed("mcpsdk", 1);
    bed.form_cluster().unwrap();
    let host = bed.host(1);
    let project = Project::new("mcp-client").unwrap();
    deploy_web(&bed, &project, 1);

    let mut client = Command::new(PYTHON);
    client.args(["-c", include_str!("../mcp/client.py")]);
    client.arg(env!("CARGO_BIN_EXE_jaco")).arg(project.dir());
    client.envs(host.environment()).env("PYTHONPATH", sdk.dir());
    assert!(host.enter(|| client.status()).unwrap().unwrap().success());
}
