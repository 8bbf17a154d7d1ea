//! Tests thirty compose files of the kind that people run on their own servers.
//!
//! Each directory in `tests/real_world` has an `expected.yaml` with the expected result and
//! containers. It was written from the compose specification and JACO's design, not from JACO's
//! output. If a directory has no `jaco.yaml`, the one from `jaco init` is used. A service is
//! described by how it differs from a service with only an image:
//!
//! - `environment` and `labels` can be given as a count;
//! - `needs` is the right that a token needs to apply the service;
//! - a network `@name` is a shared network;
//! - `ignored` lists keys without an effect, and `notices` lists all other notices of `jaco
//!   validate`, each with a part of its message;
//! - an error is `file:line [code] path` and a part of its message; the default code is
//!   `validation_failed`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use jaco_core::error::{ErrorCode, Violation};
use jaco_core::manifest::output::ValidateOutput;
use jaco_core::manifest::{
    Builds, ResolveRequest, Resolved, Source, parse, resolve, settings, starter,
};
use jaco_core::notice::FileNotice;
use jaco_core::ports::{FileError, ListedFile, ProjectFiles};
use serde_json::{Map, Value, json};

use crate::support::describe::deployment;

/// The domain passed to `jaco init` for a compose file that names none.
const DOMAIN: &str = "street.example.org";

/// One directory of the corpus.
struct Stack {
    name: String,
    folder: PathBuf,
    expected: Map<String, Value>,
}

/// Reports every stack that differs from its expectation, and checks that there are thirty.
#[test]
fn real_world_compose_files_resolve_as_expected() {
    let stacks = stacks();
    let differences: Vec<String> = stacks.iter().filter_map(Stack::difference).collect();
    assert!(differences.is_empty(), "\n{}", differences.join("\n"));
    assert_eq!(stacks.len(), 30);
}

#[test]
fn corpus_covers_every_manifest_error_code() {
    let mut codes = BTreeSet::new();
    for stack in stacks() {
        let resolved = stack.resolve();
        codes.extend(resolved.report.violations.iter().map(|it| it.code.as_str()));
    }
    // These are the codes that can be detected without a cluster.
    for code in [
        ErrorCode::LegacyComposeField,
        ErrorCode::PortConflict,
        ErrorCode::ReplicasExceedPinnedHosts,
        ErrorCode::ReservedPort,
        ErrorCode::RouteTlsMixed,
        ErrorCode::UnknownNetwork,
        ErrorCode::UnknownService,
        ErrorCode::ValidationFailed,
    ] {
        assert!(codes.contains(code.as_str()), "no stack has {code}");
    }
}

fn stacks() -> Vec<Stack> {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/real_world");
    let folders = fs::read_dir(corpus).unwrap();
    let mut folders: Vec<PathBuf> = folders.map(|entry| entry.unwrap().path()).collect();
    folders.sort();
    let stack = |folder: PathBuf| {
        let text = fs::read_to_string(folder.join("expected.yaml")).unwrap();
        let (settings, report) = settings::read(&text, "expected.yaml");
        assert!(report.is_empty(), "{}: {report:?}", folder.display());
        let settings = settings.into_iter().map(|it| (it.key, it.value));
        Stack {
            name: folder.file_name().unwrap().to_str().unwrap().to_owned(),
            expected: settings.filter(|(key, _)| !key.starts_with("x-")).collect(),
            folder,
        }
    };
    folders.into_iter().map(stack).collect()
}

impl Stack {
    /// Reads `<stem>.yaml` or `<stem>.yml`.
    fn yaml(&self, stem: &str) -> Option<Source> {
        let mut names = ["yaml", "yml"]
            .map(|ending| format!("{stem}.{ending}"))
            .into_iter();
        names.find_map(|name| {
            let text = fs::read_to_string(self.folder.join(&name)).ok()?;
            Some(Source { name, text })
        })
    }

    /// Returns the compose file and its override file, if any.
    fn compose(&self) -> (Source, Vec<Source>) {
        let mut stems = ["compose", "docker-compose"].into_iter();
        let found = stems.find_map(|stem| Some((self.yaml(stem)?, format!("{stem}.override"))));
        let (compose, over) = found.unwrap();
        (compose, self.yaml(&over).into_iter().collect())
    }

    /// Resolves the directory as `jaco init` and `jaco validate` would.
    fn resolve(&self) -> Resolved {
        let (compose, over) = self.compose();
        let jaco = self.yaml("jaco").unwrap_or_else(|| {
            let has_variables = self.folder.join(".env").exists();
            let environment = if has_variables {
                "environment: .env\n"
            } else {
                ""
            };
            let head = Source {
                name: "jaco.yaml".to_owned(),
                text: format!("deployment: {}\n{environment}", self.name),
            };
            let written = starter(
                &request(&head, &compose, &over),
                Some(DOMAIN),
                &self.files(),
            );
            // If `init` rejects a compose file, `validate` reports the same errors and possibly
            // more.
            let text = written.map_or(head.text, |starter| starter.text);
            Source { text, ..head }
        });
        resolve(&request(&jaco, &compose, &over), &self.files())
    }

    fn files(&self) -> Folder<'_> {
        Folder(&self.folder)
    }

    /// Returns the differences from the expectation as `-` and `+` lines.
    fn difference(&self) -> Option<String> {
        let resolved = self.resolve();
        let mut expected = self.expected.clone();
        let mut take = |key: &str| match expected.remove(key) {
            Some(Value::Array(items)) => items,
            _ => Vec::new(),
        };
        let refused = resolved.report.violations.iter().map(refusal);
        let mut lines = unmatched(&take("refused"), refused);
        let mut got = json!({"valid": resolved.report.is_empty()});
        if let Some(spec) = &resolved.spec {
            let (ignored, notices) = split_notices(&resolved.notices);
            lines.extend(unmatched(&take("notices"), notices.into_iter()));
            if !ignored.is_empty() {
                got["ignored"] = json!(ignored);
            }
            got.as_object_mut().unwrap().extend(deployment(spec));
            lines.extend(self.difference_of_copies(&resolved));
            for asked in ValidateOutput::from(resolved).host_access {
                got["services"][&asked.service]["needs"] = asked.class.as_str().into();
            }
        }
        count_where_counted(&expected, &mut got);
        let (mut wanted, mut found) = (BTreeMap::new(), BTreeMap::new());
        flatten("", &Value::Object(expected), &mut wanted);
        flatten("", &got, &mut found);
        for (one, other, sign) in [(&wanted, &found, '-'), (&found, &wanted, '+')] {
            let own = one
                .iter()
                .filter(|(key, text)| other.get(*key) != Some(text));
            lines.extend(own.map(|(key, text)| format!("  {sign} {key}: {text}")));
        }
        (!lines.is_empty()).then(|| format!("{}:\n{}", self.name, lines.join("\n")))
    }

    /// Checks that the bundle and the output of `jaco validate --print` resolve to the same spec.
    fn difference_of_copies(&self, resolved: &Resolved) -> Option<String> {
        let (bundle, document) = (resolved.bundle.as_ref()?, resolved.document.as_ref()?);
        let of_daemon = parse(bundle).ok();
        let (compose, _) = self.compose();
        let text = document.printed().to_string();
        let printed = Source { text, ..compose };
        let (name, text) = ("jaco.yaml".to_owned(), bundle.jaco.clone());
        let jaco = Source { name, text };
        let of_print = resolve(&request(&jaco, &printed, &[]), &self.files());
        match (of_daemon == resolved.spec, of_print.spec == resolved.spec) {
            (true, true) => None,
            (false, _) => Some("  the daemon resolves a different spec".to_owned()),
            (_, false) => Some(format!(
                "  the printed file resolves to a different spec: {}",
                printed.text
            )),
        }
    }
}

/// Returns the names of ignored keys, and all other notices with their paths.
fn split_notices(notices: &[FileNotice]) -> (BTreeSet<&str>, Vec<(String, String)>) {
    let is_ignored =
        |it: &&FileNotice| it.message.starts_with(&format!("{} is ignored: ", it.path));
    let (ignored, others): (Vec<&FileNotice>, Vec<&FileNotice>) =
        notices.iter().partition(is_ignored);
    let keys = ignored.iter().filter_map(|it| it.path.rsplit('.').next());
    let others = others
        .iter()
        .map(|it| (it.path.clone(), it.message.clone()));
    (keys.collect(), others.collect())
}

/// Builds the request that the CLI would build.
fn request<'a>(jaco: &'a Source, compose: &'a Source, over: &'a [Source]) -> ResolveRequest<'a> {
    ResolveRequest {
        jaco,
        compose,
        overrides: over,
        compose_has_base_dir: true,
        profiles: &[],
        strict: false,
        builds: Builds::Assumed,
    }
}

/// Returns `file:line [code] path` and the message.
fn refusal(violation: &Violation) -> (String, String) {
    let line = violation.span.map(|span| format!(":{}", span.line));
    let mut head = format!("{}{}", violation.file, line.unwrap_or_default());
    if violation.code != ErrorCode::ValidationFailed {
        head += &format!(" {}", violation.code);
    }
    if !violation.path.is_empty() {
        head += &format!(" {}", violation.path);
    }
    (head, violation.message.clone())
}

/// Matches the expected `- head: part of the message` entries against the actual ones in any order,
/// and returns the mismatches.
fn unmatched(expected: &[Value], actual: impl Iterator<Item = (String, String)>) -> Vec<String> {
    let mut actual: Vec<(String, String)> = actual.collect();
    let mut lines = Vec::new();
    for (head, part) in expected.iter().filter_map(Value::as_object).flatten() {
        let part = part.as_str().unwrap_or_default();
        let is_it = |(at, message): &(String, String)| at == head && message.contains(part);
        match actual.iter().position(is_it) {
            Some(index) => drop(actual.remove(index)),
            None => lines.push(format!("  - {head}: {part}")),
        }
    }
    let others = actual.iter();
    lines.extend(others.map(|(head, message)| format!("  + {head}: {message}")));
    lines
}

/// Replaces variables and labels with their count wherever a count is expected.
fn count_where_counted(expected: &Map<String, Value>, got: &mut Value) {
    let services = expected.get("services").and_then(Value::as_object);
    for (name, service) in services.into_iter().flatten() {
        for key in ["environment", "labels"] {
            let found = got.pointer_mut(&format!("/services/{name}/{key}"));
            if let (Some(Value::Number(_)), Some(found)) = (service.get(key), found) {
                *found = found.as_object().map_or(0, Map::len).into();
            }
        }
    }
}

/// Flattens a value into one line per leaf. A list of strings counts as one leaf.
fn flatten(path: &str, value: &Value, lines: &mut BTreeMap<String, String>) {
    let dot = if path.is_empty() { "" } else { "." };
    let text = |value: &Value| match value {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    match value {
        Value::Object(members) if !members.is_empty() => {
            let members = members.iter();
            members.for_each(|(key, value)| flatten(&format!("{path}{dot}{key}"), value, lines));
        }
        Value::Array(items) if items.iter().any(Value::is_object) => {
            let items = items.iter().enumerate();
            items.for_each(|(index, item)| flatten(&format!("{path}[{index}]"), item, lines));
        }
        Value::Array(items) => {
            let items: Vec<String> = items.iter().map(text).collect();
            lines.insert(path.to_owned(), format!("{items:?}"));
        }
        Value::Null | Value::Object(_) => drop(lines.insert(path.to_owned(), String::new())),
        other => drop(lines.insert(path.to_owned(), text(other))),
    }
}

/// The files of one stack, without any process environment.
struct Folder<'a>(&'a Path);

impl ProjectFiles for Folder<'_> {
    fn read_up_to(&self, path: &str, _: usize) -> Result<Vec<u8>, FileError> {
        fs::read(self.0.join(path)).map_err(|_| FileError::NotFound)
    }

    fn list(&self, path: &str) -> Result<Vec<ListedFile>, FileError> {
        fn visit(path: &Path, below: String, files: &mut Vec<ListedFile>) {
            if path.is_dir() {
                let entries = fs::read_dir(path).unwrap();
                let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name()).collect();
                names.sort();
                for name in names {
                    let slash = if below.is_empty() { "" } else { "/" };
                    let inner = format!("{below}{slash}{}", name.to_str().unwrap());
                    visit(&path.join(&name), inner, files);
                }
            } else {
                let size = fs::metadata(path).unwrap().len();
                let (path, mode) = (below, 0o644);
                files.push(ListedFile { path, mode, size });
            }
        }
        let (top, mut files) = (self.0.join(path), Vec::new());
        if !top.exists() {
            return Err(FileError::NotFound);
        }
        visit(&top, String::new(), &mut files);
        Ok(files)
    }

    fn variable(&self, _: &str) -> Option<String> {
        None
    }
}
