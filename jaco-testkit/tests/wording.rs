//! Keeps obscure wording, and references to missing documents, out of comments, messages and docs.
//!
//! `docs/development.md` has the style rules.

use std::fs;

use crate::workspace_rules::{files, root, walk};

/// Phrases that must not appear, each with its replacement.
const DISCOURAGED: [(&str, &str); 12] = [
    ("all the same", "anyway"),
    ("anew", "again"),
    ("became of", "the outcome of"),
    ("becomes of", "the outcome of"),
    ("everybody", "every client, all users"),
    ("for ever", "indefinitely"),
    ("is told", "is notified, is reported"),
    ("once more", "again"),
    ("somebody", "a client, another process"),
    ("stranger", "unauthenticated client"),
    ("visitor", "client"),
    ("whoever", "the caller, any client"),
];

/// Returns the path and text of all Rust sources, protobuf definitions and Markdown pages.
fn texts() -> Vec<(String, String)> {
    let mut found = [files(".rs"), files(".proto"), files(".md")].concat();
    walk(&root().join("docs"), ".md", &mut found);
    for name in ["README.md", "ARCHITECTURE.md", "Makefile"] {
        found.push((
            name.to_owned(),
            fs::read_to_string(root().join(name)).unwrap(),
        ));
    }
    found.retain(|(path, _)| path != file!());
    found
}

/// Asserts that `check` finds no problem in any line.
fn assert_all_lines(check: impl Fn(&str) -> Option<String>) {
    let mut problems = Vec::new();
    for (path, text) in texts() {
        for (line, number) in text.lines().zip(1..) {
            problems.extend(check(line).map(|problem| format!("{path}:{number}: {problem}")));
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

/// Finds a discouraged phrase in prose or in a snake-case name.
fn discouraged_phrase(line: &str) -> Option<String> {
    // `Visitor` is also a trait of serde.
    let line = line.replace("Visitor", "").to_ascii_lowercase();
    let words = format!(
        " {} ",
        line.replace(|c: char| !c.is_ascii_alphabetic(), " ")
    );
    let mut phrases = DISCOURAGED.iter();
    let (phrase, better) = phrases.find(|(phrase, _)| words.contains(&format!(" {phrase} ")))?;
    Some(format!("instead of {phrase:?}, write: {better}"))
}

/// Finds a citation of a numbered specification, or of a page that is not in `docs/`.
fn missing_document(line: &str) -> Option<String> {
    let is_number = |rest: &str| rest.starts_with(|c: char| c.is_ascii_digit());
    if line.split("spec ").skip(1).any(is_number) {
        return Some("cite a page in docs/ instead of a specification".to_owned());
    }
    let is_path_character = |c: char| c.is_ascii_alphanumeric() || "/._-".contains(c);
    let words = line.split(|c| !is_path_character(c));
    let mut pages = words.map(|word| word.trim_end_matches('.'));
    let is_page = |word: &str| word.starts_with("docs/") && word.ends_with(".md");
    let missing = pages.find(|word| is_page(word) && !root().join(word).exists())?;
    Some(format!("{missing} does not exist"))
}

#[test]
fn discouraged_phrases_are_absent() {
    assert!(discouraged_phrase("fn starts_anew() {").is_some());
    assert!(discouraged_phrase("// Starts a new one.").is_none());
    assert_all_lines(discouraged_phrase);
}

#[test]
fn cited_documents_exist() {
    assert!(missing_document(concat!("// Placement (spec ", "05).")).is_some());
    assert!(missing_document("// See docs/missing.md.").is_some());
    assert!(missing_document("// See `docs/development.md`.").is_none());
    assert_all_lines(missing_document);
}
