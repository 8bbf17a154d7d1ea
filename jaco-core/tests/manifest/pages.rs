//! The reference pages of both manifests match the decoders.

use std::fmt::Write;

use jaco_core::manifest::classify::{
    DEPLOY_KEYS, HONOURED_SERVICE_KEYS, IGNORED_DEPLOY_KEYS, IGNORED_SERVICE_KEYS,
    IGNORED_TOP_KEYS, LEGACY_SERVICE_KEYS, REFUSED_SERVICE_KEYS, REFUSED_TOP_KEYS, TOP_KEYS,
};
use jaco_core::manifest::nested_keys::SECTIONS;
use jaco_testkit::docs::assert_page_ends_with;

use crate::support::{JACO, Project, service};

/// Returns the YAML blocks of a page.
fn blocks(page: &str) -> Vec<&str> {
    let blocks = page.split("```").skip(1).step_by(2);
    blocks
        .filter_map(|block| block.strip_prefix("yaml\n"))
        .collect()
}

#[test]
fn jaco_yaml_page_lists_every_key() {
    let page = include_str!("../../../docs/reference/jaco.yaml.md");
    let jaco = &blocks(page).concat();
    let compose = "networks: {front: {}}\nvolumes: {data: {}}\nservices:\n  \
        report: {image: r, volumes: ['data:/data']}\n  next: {image: n}\n  \
        login: {image: l}\n  web: {image: w, \
                   privileged: true, volumes: ['./site:/site'], ports: ['80:80']}\n";
    let project = Project::default()
        .file(".env", "")
        .file("404.html", "")
        .file("site/logo", "\0");
    let spec = project.spec(jaco, compose);
    assert_eq!(spec.services["web"].replicas, 3);

    let decoders = [
        include_str!("../../../jaco-manifest/src/jaco.rs"),
        include_str!("../../../jaco-manifest/src/image_update_key.rs"),
        include_str!("../../../jaco-manifest/src/preview_key.rs"),
        include_str!("../../../jaco-manifest/src/route_keys.rs"),
        include_str!("../../../jaco-manifest/src/volume_keys.rs"),
        include_str!("../../../jaco-manifest/src/read/schedule.rs"),
    ];
    let calls = decoders
        .iter()
        .flat_map(|source| source.split("fields.").skip(1));
    let keys = calls.filter_map(|call| {
        let (method, rest) = call.split_once('(')?;
        let reads = method.starts_with("take") || method == "require";
        reads.then(|| rest.trim_start().strip_prefix('"')?.split_once('"'))?
    });
    let mut count = 0;
    for (key, _) in keys {
        count += 1;
        assert!(jaco.contains(&format!("{key}:")), "{key} is missing");
    }
    assert!(count > 20, "only {count} keys were found");
}

type Notes = [(&'static str, &'static str)];

/// Appends a table of keys with their notes. Keys without a note share one line.
fn keys(page: &mut String, title: &str, column: &str, notes: &Notes) {
    let _ = write!(page, "\n{title}\n");
    let (plain, noted): (Vec<_>, Vec<_>) = notes.iter().partition(|(_, note)| note.is_empty());
    if !plain.is_empty() {
        let names: Vec<String> = plain.iter().map(|(key, _)| format!("`{key}`")).collect();
        let _ = write!(page, "\n{}\n", names.join(", "));
    }
    if !noted.is_empty() {
        let _ = write!(page, "\n| key | {column} |\n|---|---|\n");
    }
    for (key, note) in noted {
        let _ = writeln!(page, "| `{key}` | {} |", note.replace('<', "\\<"));
    }
}

#[test]
fn compose_page_matches_the_key_tables() {
    let mut page = "## Keys of a service\n".to_owned();
    keys(&mut page, "### Honoured", "note", HONOURED_SERVICE_KEYS);
    keys(&mut page, "### Ignored", "why", IGNORED_SERVICE_KEYS);
    keys(&mut page, "### Refused", "instead", REFUSED_SERVICE_KEYS);
    page.push_str("\nAny key that is not on this page is refused as well.\n");
    keys(&mut page, "### Legacy", "write", LEGACY_SERVICE_KEYS);
    page.push_str("\n## Keys of `deploy`\n");
    keys(&mut page, "Honoured:", "note", DEPLOY_KEYS);
    keys(&mut page, "Ignored:", "why", IGNORED_DEPLOY_KEYS);
    page.push_str("\n## Keys of the file\n");
    keys(&mut page, "Honoured:", "note", TOP_KEYS);
    keys(&mut page, "Ignored:", "why", IGNORED_TOP_KEYS);
    keys(&mut page, "Refused:", "instead", REFUSED_TOP_KEYS);
    page.push_str("\n## Nested keys\n\n| below | key | class |\n|---|---|---|\n");
    let mut sections = SECTIONS.to_vec();
    sections.sort_by_key(|section| section.paths);
    for section in sections {
        let below = section.paths.join("`, `").replace("services.*.", "");
        let honoured = section.honoured.replace(' ', "`, `");
        let _ = writeln!(page, "| `{below}` | `{honoured}` | honoured |");
        for (class, notes) in [("ignored", section.ignored), ("refused", section.refused)] {
            for group in notes.chunk_by(|a, b| a.1 == b.1) {
                let keys: Vec<&str> = group.iter().map(|(key, _)| *key).collect();
                let _ = writeln!(
                    page,
                    "| | `{}` | {class}: {} |",
                    keys.join("`, `"),
                    group[0].1
                );
            }
        }
    }
    assert_page_ends_with("reference/compose.md", &page);
}

#[test]
fn compose_page_shows_the_deploy_defaults() {
    let page = include_str!("../../../docs/reference/compose.md");
    let [defaults, others] = blocks(page)[..] else {
        panic!("the page has other examples");
    };
    let web = |deploy: &str| Project::default().web(JACO, &service(deploy));
    assert_eq!(web(defaults), web(""));
    assert_ne!(web(others), web(""));
}
