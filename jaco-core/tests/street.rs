//! Thirty compose files in the manner of the street, as people keep them on their own servers.
//!
//! Each folder of `tests/street` has the verdict and the containers that the compose specification
//! and spec 02 give it, in `expected.yaml`. It was written from those, not from what JACO does.
//! Where a folder has no `jaco.yaml`, the one that `jaco init` writes must do. A service is
//! described by how it differs from one that has an image and nothing else:
//!
//! - `environment` and `labels` may be just how many there are;
//! - `needs` is the right that a token needs to apply it;
//! - a network `@name` is one of the cluster;
//! - `ignored` are keys without an effect, and `notices` all else that `jaco validate` says, each
//!   with a part of its message;
//! - a refusal is `file:line [code] path` and a part of its message; no code is
//!   `validation_failed`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use jaco_core::error::{ErrorCode, Violation};
use jaco_core::manifest::output::ValidateOutput;
use jaco_core::manifest::{
    Builds, Notice, ResolveRequest, Resolved, Source, parse, resolve, settings, starter,
};
use jaco_core::ports::{FileError, ListedFile, ProjectFiles};
use serde_json::{Map, Value, json};

use crate::support::words::deployment;

/// What `jaco init` is told where a compose file publishes port 80 without naming a domain.
const DOMAIN: &str = "street.example.org";

/// One folder of the corpus.
struct Stack {
    name: String,
    folder: PathBuf,
    expected: Map<String, Value>,
}

/// Whatever differs in a stack, or that there are not thirty.
#[test]
fn thirty_stacks_are_what_they_should_be() {
    let stacks = stacks();
    let differences: Vec<String> = stacks.iter().filter_map(Stack::difference).collect();
    assert!(differences.is_empty(), "\n{}", differences.join("\n"));
    assert_eq!(stacks.len(), 30);
}

#[test]
fn the_corpus_uses_every_code() {
    let mut codes = BTreeSet::new();
    for stack in stacks() {
        let resolved = stack.resolve();
        codes.extend(resolved.report.violations.iter().map(|it| it.code.as_str()));
    }
    // Those of manifests that can be judged without a cluster.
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
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/street");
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
    /// The file of this name, with either ending.
    fn yaml(&self, stem: &str) -> Option<Source> {
        let mut names = ["yaml", "yml"]
            .map(|ending| format!("{stem}.{ending}"))
            .into_iter();
        names.find_map(|name| {
            let text = fs::read_to_string(self.folder.join(&name)).ok()?;
            Some(Source { name, text })
        })
    }

    /// The compose file, and the override file of the same stem.
    fn compose(&self) -> (Source, Vec<Source>) {
        let mut stems = ["compose", "docker-compose"].into_iter();
        let found = stems.find_map(|stem| Some((self.yaml(stem)?, format!("{stem}.override"))));
        let (compose, over) = found.unwrap();
        (compose, self.yaml(&over).into_iter().collect())
    }

    /// What `jaco init` and `jaco validate` make of the folder.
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
            // Where `init` refuses a compose file, `validate` says the same and more.
            let text = written.map_or(head.text, |starter| starter.text);
            Source { text, ..head }
        });
        resolve(&request(&jaco, &compose, &over), &self.files())
    }

    fn files(&self) -> Folder<'_> {
        Folder(&self.folder)
    }

    /// How the stack differs from what is expected, as lines with `-` and `+`.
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
            let (ignored, notices) = told(&resolved.notices);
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

    /// What the daemon is sent, and what `jaco validate --print` shows, mean the same.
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
            (false, _) => Some("  the daemon understands something else".to_owned()),
            (_, false) => Some(format!("  printed, it is something else: {}", printed.text)),
        }
    }
}

/// The names of the keys without an effect, and the other notices by their paths.
fn told(notices: &[Notice]) -> (BTreeSet<&str>, Vec<(String, String)>) {
    let is_ignored = |it: &&Notice| it.message.starts_with(&format!("{} is ignored: ", it.path));
    let (ignored, others): (Vec<&Notice>, Vec<&Notice>) = notices.iter().partition(is_ignored);
    let keys = ignored.iter().filter_map(|it| it.path.rsplit('.').next());
    let others = others
        .iter()
        .map(|it| (it.path.clone(), it.message.clone()));
    (keys.collect(), others.collect())
}

/// As the command line asks.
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

/// `file:line [code] path`, and the message.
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

/// Compares `- head: part of the message` with what was said, in any order.
fn unmatched(expected: &[Value], said: impl Iterator<Item = (String, String)>) -> Vec<String> {
    let mut said: Vec<(String, String)> = said.collect();
    let mut lines = Vec::new();
    for (head, part) in expected.iter().filter_map(Value::as_object).flatten() {
        let part = part.as_str().unwrap_or_default();
        let is_it = |(at, message): &(String, String)| at == head && message.contains(part);
        match said.iter().position(is_it) {
            Some(index) => drop(said.remove(index)),
            None => lines.push(format!("  - {head}: {part}")),
        }
    }
    let others = said.iter();
    lines.extend(others.map(|(head, message)| format!("  + {head}: {message}")));
    lines
}

/// Where a number is expected in the place of variables or labels, how many there are.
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

/// One line for each value; a list of texts is one value.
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

/// The files of one stack, and no variables of this process.
struct Folder<'a>(&'a Path);

impl ProjectFiles for Folder<'_> {
    fn read(&self, path: &str) -> Result<Vec<u8>, FileError> {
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
