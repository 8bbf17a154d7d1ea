//! Small projects under `tests/cases`, each with the compose file that it resolves to.

use std::path::{Path, PathBuf};
use std::{env, fs};

use jaco_core::manifest::Resolved;

use crate::support::{Project, lines};

fn files(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    let below = |path: PathBuf| {
        if path.is_dir() {
            files(&path)
        } else {
            vec![path]
        }
    };
    paths.flat_map(below).collect()
}

/// The document that `jaco validate --print` shows; nothing is left to say about it.
fn printed(resolved: Resolved) -> String {
    assert_eq!(lines(&resolved.report), "");
    assert_eq!(resolved.notices, []);
    serde_saphyr::to_string(&resolved.document.unwrap().printed()).unwrap()
}

/// A case is valid, prints as `printed.yaml`, and that prints as itself and means the same.
fn check(case: &str) {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/cases")
        .join(case);
    let mut project = Project::default();
    for file in files(&directory) {
        let name = file.strip_prefix(&directory).unwrap();
        let text = fs::read_to_string(&file).unwrap();
        project = project.file(name.to_str().unwrap(), &text);
    }
    let text = |name: &str| fs::read_to_string(directory.join(name)).unwrap();
    let (jaco, compose) = (text("jaco.yaml"), text("compose.yaml"));
    let once = printed(project.resolve(&jaco, &compose));
    if env::var("JACO_GOLDEN").is_ok_and(|wish| wish == "write") {
        fs::write(directory.join("printed.yaml"), &once).unwrap();
    }
    assert_eq!(once, text("printed.yaml"), "{case}");
    assert_eq!(printed(project.resolve(&jaco, &once)), once);
    assert_eq!(project.spec(&jaco, &once), project.spec(&jaco, &compose));
}

#[test]
fn regression_print_doubles_literal_dollars() {
    check("print-escapes-dollar");
}

#[test]
fn regression_print_keeps_the_digits_of_numbers() {
    check("print-number-spelling");
}

#[test]
fn regression_lone_dollars_of_compose_files_stay() {
    check("lone-dollar");
}

#[test]
fn regression_defaults_may_be_json() {
    check("json-default");
}

#[test]
fn regression_lone_dollars_of_env_files_stay() {
    check("env-file-lone-dollar");
}

#[test]
fn regression_a_secret_comes_from_the_environment_file() {
    check("secret-from-env-file");
}

#[test]
fn regression_two_includes_of_one_file_are_one() {
    check("include-diamond");
}

#[test]
fn regression_a_null_over_a_value_keeps_it() {
    check("extends-null-keeps-base");
}

#[test]
fn regression_a_list_of_hosts_merges_with_a_mapping() {
    check("extends-extra-hosts-mixed");
}

#[test]
fn regression_a_protocol_may_have_any_case() {
    check("ports-protocol-case");
}

#[test]
fn regression_print_shows_configs_but_no_secrets() {
    check("print-shows-configs");
}

#[test]
fn regression_print_is_a_compose_file() {
    check("print-is-a-compose-file");
}

#[test]
fn regression_an_empty_host_address_is_every_one() {
    check("ports-empty-address");
}
