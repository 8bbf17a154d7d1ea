//! Runs the commands of the guides as a reader would type them.

use std::path::Path;
use std::process::Command;

use jaco_testkit::bed::{Bed, SOON, poll_ok};
use jaco_testkit::project::Project;

use crate::support::guides::{Reader, blocks, text};
use crate::support::laptop::Laptop;
use crate::support::{bed, replicas, use_test_ca};

/// Writes the project that the guides refer to.
fn project(bed: &Bed, folder: &Path) {
    let image = bed.image("sleep:1");
    let service = |name: &str, more: &str| {
        format!("  {name}: {{image: '{image}', command: sleep 600, stop_grace_period: 1s{more}}}\n")
    };
    let compose = [
        "services:\n".to_owned(),
        service("web", ", volumes: ['./manage.py:/manage.py:ro']"),
        service(
            "db",
            ", volumes: ['./db:/data', './psql:/bin/psql:ro'], secrets: [db_password]",
        ),
        service("backup", "").replace("sleep 600", "echo done"),
        service("report", ""),
        "secrets: {db_password: {external: true}}\n".to_owned(),
    ];
    let script = "#!/bin/sh\ncat /data/rows\n";
    for (name, text) in [
        ("compose.yaml", &*compose.concat()),
        ("manage.py", "#!/bin/sh\necho \"$1\"\n"),
        ("psql", script),
        ("dump.sql", "select"),
        ("db/rows", "kept"),
        // `init` marks a folder of this size as data.
        ("db/index", &"\0".repeat(17 << 20)),
    ] {
        let file = folder.join(name);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(&file, text).unwrap();
        if text.starts_with("#!") {
            let mode = std::os::unix::fs::PermissionsExt::from_mode(0o755);
            std::fs::set_permissions(&file, mode).unwrap();
        }
    }
}

#[test]
fn guide_commands_work() {
    let bed = bed("guides", 3);
    let host = bed.host(1);
    let addresses = [host.address()];
    use_test_ca(&bed)
        .set_addresses("hello.example.com", &addresses)
        .unwrap();
    bed.start_daemons().unwrap();
    bed.form_cluster_of(1).unwrap();
    let parent = tempfile::tempdir().unwrap();
    let folder = parent.path().join("shop");
    project(&bed, &folder);
    let reader = Reader { folder };

    // The guide describes the preparations for the first deploy after the deploy itself.
    for block in blocks("compose-files.md", "sh").iter().rev() {
        reader.types(host, block).unwrap();
    }

    let hosts = blocks("three-hosts.md", "sh");
    for other in &bed.hosts()[1..] {
        let join = reader.types(host, &hosts[0]).unwrap();
        reader.types(other, &join).unwrap();
    }
    for block in &hosts[1..] {
        poll_ok(SOON, "the three hosts", || reader.types(host, block)).unwrap();
    }

    get_started(&bed);
    migrate(&bed);
    reader.follows(host, "data.md");

    // `init` has already started the list that the guide extends.
    let file = reader.folder.join("jaco.yaml");
    let begun = std::fs::read_to_string(&file).unwrap();
    let examples = blocks("jobs.md", "yaml");
    let schedules = examples
        .iter()
        .find(|example| example.contains("schedule:"))
        .unwrap();
    let schedules = schedules.strip_prefix("services:\n").unwrap();
    std::fs::write(&file, format!("{begun}{schedules}")).unwrap();
    reader.types(host, "jaco deploy").unwrap();
    reader.follows(host, "jobs.md");
    let rows = reader.types(host, "jaco run shop/db -- psql").unwrap();
    assert_eq!(rows, "kept", "the data moved with the service");

    leave_swarm(&bed, &reader);
}

/// Follows the getting-started page from its first deployment. `long/up.rs` covers the steps before
/// it.
fn get_started(bed: &Bed) {
    let page = "../getting-started.md";
    let parent = tempfile::tempdir().unwrap();
    let folder = parent.path().join("hello");
    std::fs::create_dir(&folder).unwrap();
    // One replica updates three times faster than three.
    let adapted = |text: &str| {
        text.replace("nginx:1.28", &bed.image("web:1"))
            .replace("nginx:1.29", &bed.image("web:2"))
            .replace("replicas: 3", "replicas: 1")
    };
    let compose = adapted(&blocks(page, "yaml")[0]);
    std::fs::write(folder.join("compose.yaml"), compose).unwrap();
    let reader = Reader { folder };
    for block in blocks(page, "sh") {
        reader.types(bed.host(1), &adapted(&block)).unwrap();
    }
}

/// Follows the page on migrations: the service waits for its step.
fn migrate(bed: &Bed) {
    let page = "migrations.md";
    let parent = tempfile::tempdir().unwrap();
    let folder = parent.path().to_owned();
    let compose = blocks(page, "yaml")[0]
        .replace("registry.example/shop:2", &bed.image("web:1"))
        .replace("./manage.py migrate", "echo migrated");
    std::fs::write(folder.join("compose.yaml"), compose).unwrap();
    std::fs::write(folder.join("jaco.yaml"), "deployment: release\n").unwrap();
    let reader = Reader { folder };
    reader.follows(bed.host(1), page);
    let log = reader.types(bed.host(1), "jaco logs release/web --grep migrated");
    assert!(log.unwrap().ends_with("migrated\n"));
}

/// Runs the replacement of each Swarm command, then moves data into a new deployment.
fn leave_swarm(bed: &Bed, reader: &Reader) {
    let host = bed.host(1);
    std::fs::write(reader.folder.join("site.conf"), "site").unwrap();
    let guide = text("from-swarm.md");
    let rows = guide.lines().filter(|line| line.starts_with("| `docker "));
    for row in rows {
        let command = row.split('`').nth(3).unwrap();
        // This command runs until it is interrupted.
        let typed = if command.contains(" -f ") {
            format!("timeout 2 {command} || [ $? = 124 ]")
        } else {
            command.to_owned()
        };
        reader.types(host, &typed).unwrap();
    }

    let emptied = "jaco node undrain node-1; jaco delete shop; jaco volume remove shop/db";
    reader.types(host, emptied).unwrap();
    let image = bed.image("sleep:1");
    let start = "mkdir -p /var/lib/db; echo moved > /var/lib/db/rows; sleep 600";
    let swarm = format!("docker run --detach --name shop_db.1.x {image} sh -c '{start}'");
    reader.types(host, &swarm).unwrap();
    let has_data = "docker exec shop_db.1.x cat /var/lib/db/rows";
    poll_ok(SOON, "the old database", || reader.types(host, has_data)).unwrap();
    reader.follows(host, "from-swarm.md");
    let rows = reader.types(host, "jaco run shop/db -- psql").unwrap();
    assert_eq!(rows, "moved\n");
}

pub(super) fn ci_guide_deploys_with_one_secret(bed: &Bed) {
    let [_, export] = &blocks("ci.md", "sh")[..] else {
        panic!("the guide creates the secret differently");
    };
    let export = export.trim().strip_prefix("jaco ").unwrap();
    let words: Vec<&str> = export.split(' ').collect();
    let line = bed.host(1).jaco_text(&words).unwrap();

    let [workflow, _, compose] = &blocks("ci.md", "yaml")[..] else {
        panic!("the guide has other files");
    };
    let registry = bed.registry().address();
    let dockerfile = format!("FROM {}\nCMD sleep 600\n", bed.image("sleep:1"));
    let project = Project::new("pipeline").unwrap();
    for (name, text) in [
        (
            "compose.yaml",
            compose.replace("registry.example", registry),
        ),
        ("jaco.yaml", "deployment: shop\n".to_owned()),
        ("Dockerfile", dockerfile),
    ] {
        project.write(name, &text).unwrap();
    }

    let runner = Laptop::new(bed);
    let steps = workflow
        .lines()
        .filter_map(|line| line.trim().strip_prefix("- run: "));
    let steps: Vec<&str> = steps.filter(|step| step.starts_with("jaco ")).collect();
    assert!(!steps.is_empty(), "{workflow}");
    for step in steps {
        let mut shell = Command::new("bash");
        shell.args(["-ec", step]).current_dir(project.dir());
        let (code, message, errors) = runner.run(shell.env("JACO_CONTEXT_LINE", &line), "");
        assert_eq!(code, 0, "{step}: {message}{errors}");
    }
    assert_eq!(replicas(bed.host(1), "shop", "running"), 1);
}
