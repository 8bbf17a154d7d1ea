//! A change is refused if replicas would not see the data that their files promise.

use jaco_testkit::builders::Cluster;

use crate::support::binds::{compose, deploy, run};
use crate::support::shop::{self, refusal, running};

const DATABASE: &str = "db: {image: db, volumes: ['db:/data']}";
const INIT: &str = "job: {image: job, volumes: ['db:/data']}";

fn with_volume(services: &[&str]) -> String {
    format!("{}\nvolumes: {{db: {{}}}}", compose(services))
}

#[test]
fn volumes_of_several_nodes_are_not_shared_silently() {
    let settings = |volumes: &str| format!("services: [{{name: db, replicas: 3{volumes}}}]");
    let mut cluster = running(&settings(", volumes: per-node"), &with_volume(&[DATABASE]));
    let commands = [
        shop::command(&settings(", volumes: shared"), &with_volume(&[DATABASE])),
        shop::command(&settings(""), &with_volume(&[DATABASE, INIT])),
    ];

    for command in &commands {
        let message = refusal(&cluster, command);
        assert!(message.contains("`jaco scale shop/db=1`"), "{message}");
    }

    run(&mut cluster, shop::scale("db", 1));
    assert_eq!(
        commands.map(|command| refusal(&cluster, &command)),
        ["", ""]
    );
}

#[test]
fn job_must_prepare_each_volume_of_a_global_service() {
    let waits = "image: db, depends_on: {job: {condition: service_completed_successfully}}";
    let files = with_volume(&[&DATABASE.replace("image: db", waits), INIT]);
    let command = |job: &str| {
        let settings = format!("services: [{{name: db, placement: global}}{job}]");
        shop::command(&settings, &files)
    };

    let message = refusal(&Cluster::of(3), &command(""));
    assert!(message.contains("job would prepare only one"), "{message}");

    assert_eq!(refusal(&Cluster::of(1), &command("")), "");
    let global = command(", {name: job, placement: global}");
    assert_eq!(refusal(&Cluster::of(3), &global), "");
}

#[test]
fn folder_in_a_writable_project_is_shared_with_it() {
    let mut cluster = Cluster::of(3);
    let php = "php: {image: php, volumes: ['.:/app']}";
    let nginx = "nginx: {image: nginx, volumes: ['./config:/app/config:ro']}";
    deploy(&mut cluster, &[php, nginx]).unwrap();

    for service in cluster.state.deployments["shop"].spec().services.values() {
        assert!(service.volume_keys().any(|key| key == "./config"));
    }
    assert_eq!(shop::nodes(&cluster, &["php", "nginx"]).len(), 1);

    let late = "worker: {image: worker, volumes: ['./etc:/etc/worker']}";
    assert!(deploy(&mut cluster, &[php, nginx, late]).is_err());
}
