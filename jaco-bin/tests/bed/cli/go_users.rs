//! The projects, scripts and habits of users of the Go version. The steps are in `go/`.

use std::process::Command;

use jaco_testkit::project::Project;
use serde_json::json;

use crate::support::{bed, transcript};

fn fixtures(name: &str) -> Project {
    let project = Project::new(name).unwrap();
    let mut copy = Command::new("cp");
    copy.args(["-r", "tests/go/."]).arg(project.dir());
    assert!(copy.status().unwrap().success());
    project
}

#[test]
fn go_project_keeps_its_data_and_its_script() {
    let bed = bed("gomove", 2);
    bed.start_daemons().unwrap();
    transcript::run(&bed, &fixtures("gomove"), include_str!("../../go/move.txt"));
}

#[test]
fn go_troubleshooting_page_applies() {
    let bed = bed("gopage", 2);
    let acme = bed.acme();
    acme.start(&[]).unwrap();
    acme.set_addresses("outside.test", &[[192, 0, 2, 7].into()])
        .unwrap();
    for host in bed.hosts() {
        let settings = [
            ("acme_ca", json!(acme.directory_url())),
            ("acme_ca_root", json!(acme.root_file())),
            ("dns", json!({"forwarders": [acme.dns_address()]})),
            ("log_level", json!("info")),
            ("metrics_addr", json!("127.0.0.1:9464")),
        ];
        host.write_config(&settings).unwrap();
    }
    bed.start_daemons().unwrap();
    let project = fixtures("gopage");
    transcript::run(&bed, &project, include_str!("../../go/troubleshooting.txt"));

    // The page's instructions for starting over leave the state key in place.
    let host = bed.host(1);
    host.stop_daemon().unwrap();
    let without_voters = "node-2~ ! jaco token issue --all --name late\n  quorum_lost\n\
                          node-2$ jaco status\nnode-1$ rm -rf ${DATA:?}/*";
    transcript::run(&bed, &project, without_voters);
    host.start_daemon().unwrap();
    transcript::run(&bed, &project, "node-1$ jaco cluster init");
}
