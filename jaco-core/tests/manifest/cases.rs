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

/// Returns the output of `jaco validate --print`, asserting that there are no findings.
fn printed(resolved: Resolved) -> String {
    assert_eq!(lines(&resolved.report), "");
    assert_eq!(resolved.notices, []);
    serde_saphyr::to_string(&resolved.document.unwrap().printed()).unwrap()
}

/// Checks that a case is valid and prints as `printed.yaml`, which in turn prints as itself and has
/// the same spec.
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
fn regression_print_preserves_number_formatting() {
    check("print-number-spelling");
}

#[test]
fn regression_lone_dollar_in_compose_file_is_kept() {
    check("lone-dollar");
}

#[test]
fn regression_default_value_can_be_json() {
    check("json-default");
}

#[test]
fn regression_lone_dollar_in_env_file_is_kept() {
    check("env-file-lone-dollar");
}

#[test]
fn regression_secret_is_read_from_environment_file() {
    check("secret-from-env-file");
}

#[test]
fn regression_file_included_twice_is_merged_once() {
    check("include-diamond");
}

#[test]
fn regression_null_override_keeps_the_value() {
    check("extends-null-keeps-base");
}

#[test]
fn regression_host_list_merges_with_mapping() {
    check("extends-extra-hosts-mixed");
}

#[test]
fn regression_protocol_is_case_insensitive() {
    check("ports-protocol-case");
}

#[test]
fn regression_print_shows_configs_but_no_secrets() {
    check("print-shows-configs");
}

#[test]
fn regression_print_emits_a_valid_compose_file() {
    check("print-is-a-compose-file");
}

#[test]
fn regression_empty_host_ip_means_all_addresses() {
    check("ports-empty-address");
}
