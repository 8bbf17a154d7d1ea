//! The HTTP API under schemathesis, which is downloaded.

use std::process::Command;

use jaco_testkit::bed::install;

use crate::support::bed;
use crate::support::team::Team;

#[test]
fn http_api_conforms_to_its_document() {
    install("python3-pip").unwrap();
    let team = Team::form(bed("openapi", 1));
    let installed = Command::new("/usr/bin/python3")
        .args([
            "-m",
            "pip",
            "install",
            "--quiet",
            "schemathesis==4.*",
            "--target",
        ])
        .arg(team.home.path("python"))
        .status();
    assert!(installed.unwrap().success());

    team.run("exposed", "conform");
}
