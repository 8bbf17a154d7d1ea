//! Every error code has a page in `docs/errors`, and every page has a code.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::fs;
use std::path::PathBuf;

use jaco_core::error::{ErrorCode, ErrorKind};
use jaco_testkit::docs::assert_page_ends_with;

fn pages() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../docs/errors")
}

#[test]
fn pages_match_error_codes() {
    let files = fs::read_dir(pages()).unwrap();
    let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
    let pages: BTreeSet<String> = names.filter(|name| name != "index.md").collect();
    let codes: BTreeSet<String> = ErrorCode::ALL
        .iter()
        .map(|code| format!("{}.md", code.as_str()))
        .collect();
    assert_eq!(pages, codes);
}

#[test]
fn page_shows_code_and_hint() {
    for code in ErrorCode::ALL {
        let page = fs::read_to_string(pages().join(format!("{code}.md"))).unwrap();
        let lines: Vec<&str> = page.lines().collect();
        assert_eq!(lines[0], format!("# `{code}`"));
        assert!(
            lines.contains(&&*format!("hint: {}", code.hint())),
            "{code}: hint"
        );
        assert!(lines.contains(&"To clear it:"), "{code}: how to clear it");
        assert!(
            (10..=25).contains(&lines.len()),
            "{code}: {} lines",
            lines.len()
        );
    }
}

#[test]
fn index_lists_every_code_with_its_hint() {
    let mut index = "| code | what to do |\n|---|---|\n".to_owned();
    for code in ErrorCode::ALL {
        let _ = writeln!(index, "| [`{code}`]({code}.md) | {} |", code.hint());
    }
    assert_page_ends_with("errors/index.md", &index);
}

#[test]
fn page_of_kinds_lists_every_kind() {
    let page = fs::read_to_string(pages().join("../reference/error-kinds.md")).unwrap();
    let rows = page
        .lines()
        .filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    let schema = schemars::schema_for!(ErrorKind);

    assert_eq!(
        schema.pointer("/oneOf/0/enum"),
        Some(&Vec::from_iter(rows).into())
    );
}
