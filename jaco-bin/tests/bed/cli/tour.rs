//! Runs the commands of the README's tour and compares their output with the README.
//!
//! `JACO_WRITE_DOCS=1` records the output again.

use std::fs;
use std::path::Path;
use std::process::Command;

use jaco_testkit::bed::{Bed, Host, SOON, join, poll_until};

use crate::support::{bed, voters};

const TOUR: &str = "## A tour in 60 seconds\n";
/// The invalid compose file that the tour validates.
const INVALID_COMPOSE: &str =
    "services:\n  web:\n    image: nginx\n    ports:\n      - \"80:80\"\n";

/// Starts three hosts, each with the image of `examples/hello`.
fn cluster() -> Bed {
    let bed = bed("tour", 3);
    bed.start_daemons().unwrap();
    let init = ["cluster", "init", "--name", "demo", "--no-systemd-enable"];
    bed.host(1).jaco_text(&init).unwrap();
    for host in &bed.hosts()[1..] {
        join(bed.host(1), host).unwrap();
    }
    poll_until(SOON, "three voters", || voters(&bed) == Some(3)).unwrap();
    for host in bed.hosts() {
        let image = bed.image("web:1");
        host.docker_text(&["pull", "-q", &image]).unwrap();
        host.docker_text(&["tag", &image, "jaco-hello:1"]).unwrap();
    }
    bed
}

/// Runs a command and returns its output.
fn output(host: &Host, folder: &Path, line: &str) -> String {
    // `long/up.rs` tests `jaco cluster up`, whose output ends with the cluster status.
    let line = if line.starts_with("jaco cluster up ") {
        "jaco cluster status"
    } else {
        line
    };
    let mut command = Command::new("bash");
    command.args(["-c", &format!("{line} 2>&1")]);
    let output = host.run(command.current_dir(folder)).unwrap();
    String::from_utf8(output.stdout).unwrap()
}

/// Removes the parts that vary between runs: numbers, IDs and intermediate progress lines.
fn stable_parts(text: &str) -> Vec<String> {
    let word = |word: &str| {
        let is_id = word.len() > 30 && word.contains('-');
        // Drop the digest of an image.
        let (word, _) = word.split_once('@').unwrap_or((word, ""));
        let numberless = word.split(|c: char| c.is_ascii_digit());
        if is_id {
            "<id>".to_owned()
        } else {
            numberless.filter(|part| !part.is_empty()).collect()
        }
    };
    let is_step = |line: &str| line.starts_with("  web: ") && !line.ends_with(": 3 running");
    let lines = text.lines().filter(|line| !is_step(line));
    let lines = lines.map(|line| line.split_whitespace().map(word).collect::<Vec<_>>());
    lines.map(|words| words.join(" ")).collect()
}

#[test]
fn readme_tour_matches_real_output() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let file = root.join("README.md");
    let readme = fs::read_to_string(&file).unwrap();
    let (before, tour) = readme.split_once(TOUR).unwrap();
    let end = tour.find("\n## ").unwrap();
    let (tour, after) = tour.split_at(end);

    let bed = cluster();
    let folder = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(root.join("examples"), folder.path().join("examples")).unwrap();
    fs::write(folder.path().join("compose.yaml"), INVALID_COMPOSE).unwrap();
    fs::write(folder.path().join("jaco.yaml"), "deployment: shop\n").unwrap();
    let mut recorded = String::new();
    for (number, part) in tour.split("```").enumerate() {
        if number > 0 {
            recorded += "```";
        }
        let Some(console) = part.strip_prefix("console\n").filter(|_| number % 2 == 1) else {
            recorded += part;
            continue;
        };
        recorded += "console\n";
        for line in console.lines().filter_map(|line| line.strip_prefix("$ ")) {
            let printed = output(bed.host(1), folder.path(), line);
            recorded += &format!("$ {line}\n{printed}");
        }
    }
    if std::env::var_os("JACO_WRITE_DOCS").is_some() {
        fs::write(&file, [before, TOUR, &recorded, after].concat()).unwrap();
        return;
    }
    assert_eq!(stable_parts(tour), stable_parts(&recorded));
}
