//! An in-memory project, and helpers that render violations as single lines.

pub mod binds;
pub mod copies;
pub mod describe;
pub mod shop;
pub mod updates;

use std::collections::BTreeMap;

use jaco_core::error::{Report, Violation};
use jaco_core::manifest::bind_facts::{BindOwners, FileAccess};
use jaco_core::manifest::inputs::ProjectInputs;
use jaco_core::manifest::spec::{DeploymentSpec, ServiceSpec};
use jaco_core::manifest::{Builds, ResolveRequest, Resolved, Source, parse, resolve};
use jaco_core::notice::Notice;
use jaco_core::ports::{FileError, ListedFile, ProjectFiles};

/// The smallest `jaco.yaml`.
pub const JACO: &str = "deployment: shop\n";

/// The files, variables and options of an in-memory project.
#[derive(Clone, Default)]
pub struct Project {
    pub files: BTreeMap<String, (u32, Vec<u8>)>,
    pub variables: BTreeMap<String, String>,
    pub profiles: Vec<String>,
    pub stdin: bool,
    pub strict: bool,
    pub inputs: ProjectInputs,
    pub directory: String,
    /// The folder of the compose file below that, with a final slash.
    pub compose_folder: &'static str,
    /// The user and group of all files, if they have owners.
    pub owner: Option<u32>,
    /// The names and contents of compose files that are merged over the first.
    pub overrides: Vec<(String, String)>,
}

impl Project {
    pub fn file(mut self, path: &str, text: &str) -> Self {
        self.files
            .insert(path.to_owned(), (0o644, text.as_bytes().to_vec()));
        self
    }

    pub fn file_with_mode(mut self, path: &str, mode: u32, bytes: Vec<u8>) -> Self {
        self.files.insert(path.to_owned(), (mode, bytes));
        self
    }

    pub fn variable(mut self, name: &str, value: &str) -> Self {
        self.variables.insert(name.to_owned(), value.to_owned());
        self
    }

    pub fn profile(mut self, name: &str) -> Self {
        self.profiles.push(name.to_owned());
        self
    }

    pub fn merge_over(mut self, name: &str, text: &str) -> Self {
        self.overrides.push((name.to_owned(), text.to_owned()));
        self
    }

    pub fn resolve(&self, jaco: &str, compose: &str) -> Resolved {
        let jaco = Source {
            name: format!("{}jaco.yaml", self.directory),
            text: jaco.to_owned(),
        };
        let compose = Source {
            name: format!("{}{}compose.yaml", self.directory, self.compose_folder),
            text: compose.to_owned(),
        };
        let overrides = self.overrides.iter().map(|(name, text)| Source {
            name: name.clone(),
            text: text.clone(),
        });
        let overrides: Vec<Source> = overrides.collect();
        let request = ResolveRequest {
            builds: Builds::Refused,
            strict: self.strict,
            jaco: &jaco,
            compose: &compose,
            overrides: &overrides,
            compose_has_base_dir: !self.stdin,
            profiles: &self.profiles,
        };
        resolve(&request, self)
    }

    /// Returns the resolved spec, and asserts that the daemon resolves the same one.
    pub fn spec(&self, jaco: &str, compose: &str) -> DeploymentSpec {
        let resolved = self.resolve(jaco, compose);
        assert_eq!(lines(&resolved.report), "", "{compose}");
        let bundle = resolved.bundle.expect("an empty report implies a bundle");
        let spec = resolved.spec.expect("an empty report implies a spec");
        match parse(&bundle) {
            Ok(parsed) => assert_eq!(parsed, spec, "{}", bundle.compose),
            Err(report) => panic!(
                "the daemon rejected the bundle: {}\n{}",
                lines(&report),
                bundle.compose
            ),
        }
        spec
    }

    /// Returns the resolved `web` service.
    pub fn web(&self, jaco: &str, compose: &str) -> ServiceSpec {
        self.spec(jaco, compose).services["web"].clone()
    }

    pub fn refused(&self, jaco: &str, compose: &str) -> String {
        lines(&self.resolve(jaco, compose).report)
    }
}

impl ProjectFiles for Project {
    fn read_up_to(&self, path: &str, _: usize) -> Result<Vec<u8>, FileError> {
        let (_, bytes) = self.files.get(path).ok_or(FileError::NotFound)?;
        Ok(bytes.clone())
    }

    fn list(&self, path: &str) -> Result<Vec<ListedFile>, FileError> {
        let listed = |path: &str, (mode, bytes): &(u32, Vec<u8>)| ListedFile {
            path: path.to_owned(),
            mode: *mode,
            size: bytes.len() as u64,
        };
        if let Some(file) = self.files.get(path) {
            return Ok(vec![listed("", file)]);
        }
        let prefix = format!("{path}/");
        let inside = self
            .files
            .iter()
            .filter_map(|(name, file)| Some(listed(name.strip_prefix(&prefix)?, file)));
        let inside: Vec<_> = inside.collect();
        if inside.is_empty() {
            Err(FileError::NotFound)
        } else {
            Ok(inside)
        }
    }

    fn owners(&self, path: &str, _: bool) -> Option<BindOwners> {
        let owners = BindOwners {
            root: FileAccess::new((self.owner?, self.owner?), self.files.get(path)?.0),
            ..BindOwners::default()
        };
        Some(owners)
    }

    fn inputs(&self) -> Option<&ProjectInputs> {
        Some(&self.inputs)
    }

    fn variable(&self, name: &str) -> Option<String> {
        self.variables.get(name).cloned()
    }
}

/// Renders each violation as a line of the form `file:line:column code path: message`.
pub fn lines(report: &Report) -> String {
    let lines: Vec<String> = report.violations.iter().map(line).collect();
    lines.join("\n")
}

fn line(violation: &Violation) -> String {
    let Violation {
        code,
        message,
        file,
        path,
        span,
        ..
    } = violation;
    let place = span
        .map(|span| format!(":{}:{}", span.line, span.column))
        .unwrap_or_default();
    format!("{file}{place} {code} {path}: {message}")
}

/// Asserts the violations of a compose file, using the minimal `jaco.yaml`.
pub fn check_compose(compose: &str, expect: &[&str]) {
    let got = Project::default().refused(JACO, compose);
    assert_eq!(got, expect.join("\n"), "\n{compose}");
}

/// Asserts the violations of a `jaco.yaml`, using a compose file with two plain services.
pub fn check_jaco(jaco: &str, expect: &[&str]) {
    let got = Project::default().refused(jaco, TWO_SERVICES);
    assert_eq!(got, expect.join("\n"), "\n{jaco}");
}

/// A compose file with the plain services `web` and `db`.
pub const TWO_SERVICES: &str = "services:\n  web: {image: w}\n  db: {image: d}\n";

/// Asserts the violations of one service's keys. The first key is on line 4.
pub fn check_service(keys: &str, expect: &[&str]) {
    check_compose(&service(keys), expect);
}

/// Returns a compose file with a single service `web` that has the given keys.
pub fn service(keys: &str) -> String {
    let mut text = "services:\n  web:\n    image: w\n".to_owned();
    for line in keys.lines() {
        text.push_str("    ");
        text.push_str(line);
        text.push('\n');
    }
    text
}

/// Returns the text of each notice.
pub fn texts(notices: &[Notice]) -> Vec<String> {
    notices.iter().map(Notice::to_string).collect()
}
