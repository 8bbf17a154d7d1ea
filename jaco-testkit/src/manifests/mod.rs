//! Compose projects in memory: a corpus of every key, inputs beyond each limit, and fuzz targets.

pub mod fuzz;
pub mod oversized;

use std::collections::BTreeMap;
use std::fmt;
use std::fs;
use std::path::Path;

use jaco_core::manifest::inputs::ProjectInputs;
use jaco_core::manifest::{
    Builds, Bundle, ResolveRequest, Resolved, Source, compose_files, resolve,
};
use jaco_core::ports::{FileError, ListedFile, ProjectFiles};

/// The name of a sample's main compose file.
pub const COMPOSE: &str = "compose.yaml";
const JACO: &str = "jaco.yaml";

/// A project whose deployment is `shop`.
#[derive(Clone)]
pub struct Sample {
    /// The name shown in reports.
    pub name: String,
    files: BTreeMap<String, String>,
    inputs: Option<ProjectInputs>,
}

/// Returns the projects that `make check NAME=containers` compares with docker compose.
pub fn corpus() -> Vec<Sample> {
    let projects = include_str!("projects.txt").split("\n=== ").skip(1);
    let mut samples: Vec<Sample> = projects.map(Sample::parse).collect();
    let shared = samples.remove(0);
    samples.extend(service_keys().map(|keys| {
        Sample {
            name: keys.to_owned(),
            ..shared
                .clone()
                .with(COMPOSE, shared.text(COMPOSE).replace("KEYS", keys))
        }
    }));
    samples
}

fn service_keys() -> impl Iterator<Item = &'static str> {
    let lines = include_str!("services.txt").lines();
    lines.filter(|line| !line.is_empty() && !line.starts_with('#'))
}

impl Sample {
    /// Creates a project with an empty `.env`.
    pub fn new(name: &str, compose: impl Into<String>) -> Self {
        let (name, files) = (name.to_owned(), BTreeMap::new());
        Self {
            name,
            files,
            inputs: None,
        }
        .with(JACO, "deployment: shop\nenvironment: .env\n")
        .with(".env", "")
        .with(COMPOSE, compose)
    }

    /// Parses one project of `projects.txt`.
    fn parse(text: &str) -> Self {
        let mut files = text
            .split("\n--- ")
            .filter_map(|file| file.split_once('\n'));
        let (name, compose) = files.next().unwrap_or_default();
        files.fold(Self::new(name, compose), |sample, (path, text)| {
            sample.with(path, text)
        })
    }

    /// Adds or replaces a file.
    #[must_use]
    pub fn with(mut self, path: &str, text: impl Into<String>) -> Self {
        self.files.insert(path.to_owned(), text.into());
        self
    }

    /// Sets the variables of the cluster.
    #[must_use]
    pub fn with_stored(mut self, values: BTreeMap<String, String>) -> Self {
        self.inputs.get_or_insert_default().cluster = Some(values);
        self
    }

    /// Returns the text of a file; empty if it is missing.
    pub fn text(&self, path: &str) -> &str {
        self.files.get(path).map_or("", String::as_str)
    }

    /// Returns the total size of all files.
    pub fn bytes(&self) -> usize {
        self.files.values().map(String::len).sum()
    }

    /// Writes the files below a directory.
    pub fn write(&self, directory: &Path) -> std::io::Result<()> {
        self.files.iter().try_for_each(|(path, text)| {
            let path = directory.join(path);
            fs::create_dir_all(path.parent().unwrap_or(directory))?;
            fs::write(path, text)
        })
    }

    /// Resolves the project as `jaco validate` does.
    pub fn resolve(&self) -> Resolved {
        self.with_request(|request| resolve(request, self))
    }

    /// Returns both manifests as a client without validation would send them.
    pub fn unchecked_bundle(&self) -> Bundle {
        Bundle {
            jaco: self.text(JACO).to_owned(),
            compose: self.text(COMPOSE).to_owned(),
            ..Bundle::default()
        }
    }

    /// Calls `work` with the request for this project.
    pub fn with_request<T>(&self, work: impl FnOnce(&ResolveRequest<'_>) -> T) -> T {
        let source = |name: &str| Source {
            name: name.to_owned(),
            text: self.text(name).to_owned(),
        };
        let jaco = source(JACO);
        let listed = compose_files(&jaco, self).unwrap_or_default();
        let mut sources = listed.iter().map(|name| source(name));
        work(&ResolveRequest {
            jaco: &jaco,
            compose: &sources.next().unwrap_or_else(|| source(COMPOSE)),
            overrides: &sources.collect::<Vec<_>>(),
            compose_has_base_dir: true,
            profiles: &[],
            strict: false,
            builds: Builds::Assumed,
        })
    }
}

impl fmt::Debug for Sample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sample")
            .field("name", &self.name)
            .field("files", &self.files)
            .finish_non_exhaustive()
    }
}

impl ProjectFiles for Sample {
    fn read_up_to(&self, path: &str, _: usize) -> Result<Vec<u8>, FileError> {
        let text = self.files.get(path).ok_or(FileError::NotFound)?;
        Ok(text.clone().into_bytes())
    }

    /// Lists single files; directories are not supported.
    fn list(&self, path: &str) -> Result<Vec<ListedFile>, FileError> {
        Ok(vec![ListedFile {
            path: String::new(),
            mode: 0o644,
            size: self.read(path)?.len() as u64,
        }])
    }

    fn variable(&self, _: &str) -> Option<String> {
        None
    }

    fn inputs(&self) -> Option<&ProjectInputs> {
        self.inputs.as_ref()
    }
}
