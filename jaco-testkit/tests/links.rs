//! Checks the links of the documentation, both in the repository and on the site that `make docs`
//! builds.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// The pages that become the site's home page and sidebar.
const FRAME: [&str; 2] = ["docs/README.md", "docs/SUMMARY.md"];

fn root() -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    root.canonicalize().unwrap()
}

/// Returns every page below a folder.
fn pages(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    let pages = paths.flat_map(|path| {
        if path.is_dir() {
            pages(&path)
        } else {
            vec![path]
        }
    });
    let is_page = |path: &PathBuf| path.extension().is_some_and(|ending| ending == "md");
    pages.filter(is_page).collect()
}

/// Returns the text of a page without its code blocks.
fn prose(page: &Path) -> String {
    let text = fs::read_to_string(page).unwrap();
    let parts = text.split("\n```").step_by(2);
    parts.collect::<Vec<_>>().join("\n")
}

/// Returns the path and anchor of each of a page's links within the repository.
fn links(page: &Path) -> Vec<(String, String)> {
    let prose = prose(page);
    let targets = prose.split("](").skip(1);
    let targets = targets.filter_map(|rest| Some(rest.split_once(')')?.0));
    let targets = targets.filter(|target| !target.contains("://"));
    let parts = targets.map(|target| target.split_once('#').unwrap_or((target, "")));
    parts
        .map(|(path, anchor)| (path.to_owned(), anchor.to_owned()))
        .collect()
}

/// Returns the heading anchors of a page, which are the same in the repository's web view and on
/// the site.
fn anchors(page: &Path) -> BTreeSet<String> {
    let prose = prose(page);
    let headings = prose.lines().filter(|line| line.starts_with('#'));
    let anchor = |heading: &str| {
        let text = heading.trim_start_matches('#').trim().to_lowercase();
        let is_kept = |c: &char| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_');
        text.chars().filter(is_kept).collect::<String>()
    };
    headings
        .map(|heading| anchor(heading).replace(' ', "-"))
        .collect()
}

/// Returns the reason why a link is broken, if it is.
fn problem(docs: &Path, page: &Path, (path, anchor): &(String, String)) -> Option<&'static str> {
    let target = if path.is_empty() {
        page.to_owned()
    } else {
        page.parent().unwrap().join(path)
    };
    let Ok(target) = target.canonicalize() else {
        return Some("does not exist");
    };
    let is_on_site = |file: &Path| {
        let is_frame = FRAME.iter().any(|name| file.ends_with(name));
        file.starts_with(docs) && !is_frame
    };
    if is_on_site(page) && !is_on_site(&target) {
        return Some("points outside docs/, so it is broken on the site");
    }
    let is_found = anchor.is_empty() || anchors(&target).contains(anchor);
    (!is_found).then_some("has no such heading")
}

#[test]
fn documentation_links_resolve() {
    let docs = root().join("docs");
    let mut all = pages(&docs);
    all.extend(pages(&root().join("examples")));
    all.extend(["README.md", "ARCHITECTURE.md", "jaco-core/README.md"].map(|it| root().join(it)));
    let mut wrong = Vec::new();
    for page in &all {
        for link in links(page) {
            let describe = |problem| format!("{}: {}#{} {problem}", page.display(), link.0, link.1);
            wrong.extend(problem(&docs, page, &link).map(describe));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn summary_lists_every_page_once() {
    let docs = root().join("docs");
    let summary = docs.join("SUMMARY.md");
    let mut listed: Vec<PathBuf> = links(&summary).iter().map(|it| docs.join(&it.0)).collect();
    let mut written = pages(&docs);
    written.retain(|page| *page != summary);
    listed.sort();
    written.sort();
    assert_eq!(listed, written);
}
