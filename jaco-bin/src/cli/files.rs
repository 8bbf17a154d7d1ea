//! The manifests of a project: finding them, and the files beside them.

use std::io::{ErrorKind, Read};
use std::path::{MAIN_SEPARATOR, Path, PathBuf};

use jaco_core::error::{Error, ErrorCode, Report};
use jaco_core::manifest::bounds::{MAX_CONTENTS, MAX_MANIFEST};
use jaco_core::manifest::{
    Build, Builds, ResolveRequest, Resolved, Source, Starter, builds, compose_files, decode_text,
    deployment_name, resolve, starter,
};
use jaco_core::ports::{FileError, ListedFile, ProjectFiles};

use super::exit::{self, Failure};
use crate::platform;

/// In this order, beside `jaco.yaml` (spec 02).
const COMPOSE_NAMES: [&str; 4] = [
    "compose.yaml",
    "compose.yml",
    "docker-compose.yaml",
    "docker-compose.yml",
];

/// Two manifests as they were read.
pub(super) struct Manifests {
    jaco: Source,
    compose: Source,
    overrides: Vec<Source>,
    from_stdin: bool,
}

/// What commands take when they are not told of another.
pub(super) const JACO: &str = "jaco.yaml";

/// Reads `jaco.yaml` and the compose file that belongs to it.
pub(super) fn read(jaco: &Path, compose: &[PathBuf]) -> Result<Manifests, Failure> {
    if !jaco.exists() {
        let message = format!(
            "there is no {}; `jaco init` writes one for a compose file",
            jaco.display()
        );
        return Err(Error::new(ErrorCode::ValidationFailed, message).into());
    }
    with_compose(source(jaco)?, jaco, compose)
}

/// Like [`read`], but `jaco.yaml` may be missing when nobody named it.
pub(super) fn read_what_is_there(
    jaco: Option<&Path>,
    compose: &[PathBuf],
) -> Result<Manifests, Failure> {
    let default = Path::new(JACO);
    if jaco.is_some() || default.exists() {
        return read(jaco.unwrap_or(default), compose);
    }
    with_compose(smallest_jaco("unnamed"), default, compose)
}

/// The compose files alone, for a `jaco.yaml` to come. The deployment is named after this folder if
/// they have no name.
pub(super) fn read_for_init(compose: &[PathBuf]) -> Result<Manifests, Failure> {
    with_compose(smallest_jaco(&name_of_folder()), Path::new(JACO), compose)
}

/// Returns the stand-in for a missing `jaco.yaml`.
fn smallest_jaco(name: &str) -> Source {
    let has_variables = Path::new(".env").is_file();
    let environment = if has_variables {
        "environment: .env\n"
    } else {
        ""
    };
    Source {
        name: JACO.to_owned(),
        text: format!("deployment: {name}\n{environment}"),
    }
}

/// What a deployment of this folder is called.
pub(super) fn name_of_folder() -> String {
    let folder = std::env::current_dir().unwrap_or_default();
    let folder = folder.file_name().unwrap_or_default().to_string_lossy();
    deployment_name(&folder).unwrap_or_else(|| "my-app".to_owned())
}

fn with_compose(
    jaco_source: Source,
    jaco: &Path,
    compose: &[PathBuf],
) -> Result<Manifests, Failure> {
    let discovered = match compose {
        [] => match &compose_files(&jaco_source, &LocalFiles::beside(&jaco_source.name))?[..] {
            [] => discover(jaco)?,
            listed => listed.iter().map(|path| located(path)).collect(),
        },
        _ => Vec::new(),
    };
    let (first, others) = compose
        .split_first()
        .or(discovered.split_first())
        .expect("one is there");
    let from_stdin = first == Path::new("-");
    let compose = if from_stdin {
        let mut bytes = Vec::new();
        let text = std::io::stdin()
            .take(MAX_MANIFEST as u64 + 1)
            .read_to_end(&mut bytes)
            .and_then(|_| decode_text(bytes).map_err(std::io::Error::other))
            .map_err(|error| exit::file("read", Path::new("-"), &error))?;
        Source {
            name: "-".to_owned(),
            text,
        }
    } else {
        source(first)?
    };
    let overrides = others.iter().map(|path| source(path));
    Ok(Manifests {
        jaco: jaco_source,
        compose,
        overrides: overrides.collect::<Result<_, _>>()?,
        from_stdin,
    })
}

impl Manifests {
    /// Resolves both, reading whatever they point at.
    pub(super) fn resolve(
        &self,
        profiles: &[String],
        strict: bool,
        builds: Builds<'_>,
    ) -> Resolved {
        let request = self.request(profiles, strict);
        resolve(
            &ResolveRequest { builds, ..request },
            &LocalFiles::beside(&self.compose.name),
        )
    }

    /// The images that services want built.
    pub(super) fn builds(&self, profiles: &[String]) -> Result<Vec<Build>, Report> {
        builds(
            &self.request(profiles, false),
            &LocalFiles::beside(&self.compose.name),
        )
    }

    /// A `jaco.yaml` to begin with; see [`starter`].
    pub(super) fn starter(
        &self,
        profiles: &[String],
        domain: Option<&str>,
    ) -> Result<Starter, Report> {
        starter(
            &self.request(profiles, false),
            domain,
            &LocalFiles::beside(&self.compose.name),
        )
    }

    fn request<'a>(&'a self, profiles: &'a [String], strict: bool) -> ResolveRequest<'a> {
        ResolveRequest {
            jaco: &self.jaco,
            compose: &self.compose,
            overrides: &self.overrides,
            compose_has_base_dir: !self.from_stdin,
            profiles,
            strict,
            builds: Builds::Assumed,
        }
    }

    /// The text of a file that a violation names, for showing the line.
    pub(super) fn text(&self, name: &str) -> Option<String> {
        [&self.jaco, &self.compose]
            .into_iter()
            .find(|source| source.name == name)
            .map(|source| source.text.clone())
            .or_else(|| decode_text(read_file(Path::new(name), MAX_MANIFEST).ok()?).ok())
    }
}

fn source(path: &Path) -> Result<Source, Failure> {
    let failed = |error: &std::io::Error| exit::file("read", path, error);
    let bytes = read_file(path, MAX_MANIFEST).map_err(|error| failed(&error))?;
    let text = decode_text(bytes).map_err(|error| failed(&std::io::Error::other(error)))?;
    Ok(Source {
        // The core joins paths with slashes, which Windows accepts too.
        name: path.display().to_string().replace(MAIN_SEPARATOR, "/"),
        text,
    })
}

/// The compose file beside `jaco.yaml`, and the override file of the same stem if there is one.
fn discover(jaco: &Path) -> Result<Vec<PathBuf>, Failure> {
    let dir = jaco.parent().unwrap_or(Path::new(""));
    let first = |names: &[String]| {
        let mut paths = names.iter().map(|name| dir.join(name));
        paths.find(|path| path.is_file())
    };
    let found = first(&COMPOSE_NAMES.map(str::to_owned)).ok_or_else(|| {
        let place = if dir.as_os_str().is_empty() {
            "this directory".to_owned()
        } else {
            dir.display().to_string()
        };
        let names = COMPOSE_NAMES.join(", ");
        let message = format!("there is no compose file in {place}: looked for {names}");
        Failure::Error(Error::new(ErrorCode::ValidationFailed, message))
    })?;
    let stem = found.file_stem().unwrap_or_default().to_string_lossy();
    let over = first(&["yaml", "yml"].map(|ending| format!("{stem}.override.{ending}")));
    Ok([found].into_iter().chain(over).collect())
}

/// The bytes of a regular file that has not more than so many. Looked at once it is open, so that
/// nothing else is read than was looked at.
fn read_file(path: &Path, most: usize) -> std::io::Result<Vec<u8>> {
    let file = platform::open_without_waiting(path)?;
    let about = file.metadata()?;
    if !about.is_file() {
        return Err(std::io::Error::other("not a regular file"));
    }
    let most = u64::try_from(most).unwrap_or(u64::MAX);
    let too_large = || std::io::Error::other(format!("larger than {most} bytes"));
    if about.len() > most {
        return Err(too_large());
    }
    let mut bytes = Vec::new();
    // What the kernel makes as it is read has no size before.
    file.take(most + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > most {
        return Err(too_large());
    }
    Ok(bytes)
}

/// The files of this host.
struct LocalFiles {
    /// Where the compose file is: links lead nowhere else.
    project: PathBuf,
}

impl LocalFiles {
    fn beside(compose: &str) -> Self {
        let folder = Path::new(compose).parent().unwrap_or(Path::new(""));
        let folder = Path::new(".").join(folder);
        let project = folder.canonicalize().unwrap_or(folder);
        Self { project }
    }
}

impl ProjectFiles for LocalFiles {
    fn read(&self, path: &str) -> Result<Vec<u8>, FileError> {
        read_file(&located(path), MAX_CONTENTS).map_err(|error| reason(&error))
    }

    fn list(&self, path: &str) -> Result<Vec<ListedFile>, FileError> {
        let top = &located(path);
        let mut inside = vec![self.project.clone()];
        if top.is_absolute() || !top.is_symlink() {
            inside.extend(top.canonicalize());
        }
        let mut walk = Walk {
            inside,
            ..Walk::default()
        };
        walk.visit(top, String::new())?;
        walk.files.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(walk.files)
    }

    fn variable(&self, name: &str) -> Option<String> {
        std::env::var(name).ok()
    }

    fn real_path(&self, path: &str) -> Option<String> {
        let real = located(path).canonicalize().ok()?;
        Some(real.display().to_string().replace(MAIN_SEPARATOR, "/"))
    }
}

/// Expands a leading `~`.
fn located(path: &str) -> PathBuf {
    match (Path::new(path).strip_prefix("~"), std::env::home_dir()) {
        (Ok(rest), Some(home)) => home.join(rest),
        _ => PathBuf::from(path),
    }
}

/// Directories nest no deeper than this; a deeper tree is a loop of links.
const MAX_DEPTH: usize = 64;
/// A tree larger than this cannot travel, so that its end is not looked for.
const MAX_FILES: usize = 10_000;
const MAX_TREE_BYTES: u64 = 1 << 30;

/// What a walk of a tree has found so far.
#[derive(Default)]
struct Walk {
    /// The directories that a link may lead into.
    inside: Vec<PathBuf>,
    files: Vec<ListedFile>,
    bytes: u64,
    /// Files and directories: links may make a few empty directories endlessly many.
    seen: usize,
}

impl Walk {
    fn visit(&mut self, path: &Path, relative: String) -> Result<(), FileError> {
        if path.is_symlink() {
            let lost = |why| FileError::Other(format!("{} is a link {why}", path.display()));
            let real = path.canonicalize();
            let real = real.map_err(|_| lost("that leads nowhere"))?;
            if !self.inside.iter().any(|folder| real.starts_with(folder)) {
                return Err(lost("that leads out of the project"));
            }
        }
        let about = std::fs::metadata(path).map_err(|error| reason(&error))?;
        self.seen += 1;
        if about.is_file() {
            self.bytes = self.bytes.saturating_add(about.len());
        }
        if self.seen > MAX_FILES || self.bytes > MAX_TREE_BYTES {
            let message = format!(
                "more than {MAX_FILES} entries or {} GiB",
                MAX_TREE_BYTES >> 30
            );
            return Err(FileError::Other(message));
        }
        if about.is_file() {
            self.files.push(ListedFile {
                path: relative,
                mode: platform::mode(&about),
                size: about.len(),
            });
            return Ok(());
        }
        if !about.is_dir() {
            return Err(FileError::Other(
                "neither a file nor a directory".to_owned(),
            ));
        }
        if relative.matches('/').count() > MAX_DEPTH {
            return Err(FileError::Other("directories nest too deeply".to_owned()));
        }
        for entry in std::fs::read_dir(path).map_err(|error| reason(&error))? {
            let entry = entry.map_err(|error| reason(&error))?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let below = if relative.is_empty() {
                name
            } else {
                format!("{relative}/{name}")
            };
            self.visit(&entry.path(), below)?;
        }
        Ok(())
    }
}

fn reason(error: &std::io::Error) -> FileError {
    match error.kind() {
        ErrorKind::NotFound => FileError::NotFound,
        ErrorKind::PermissionDenied => FileError::PermissionDenied,
        _ => FileError::Other(error.to_string()),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // a test that fails says where
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    fn scratch(name: &str) -> PathBuf {
        let dir = std::env::temp_dir().join(format!("jaco-files-{name}-{}", std::process::id()));
        let _ = std::fs::remove_dir_all(&dir);
        std::fs::create_dir_all(&dir).unwrap();
        dir
    }

    #[test]
    fn a_walk_of_links_without_files_ends() {
        let dir = scratch("links");
        symlink(".", dir.join("a")).unwrap();
        symlink(".", dir.join("b")).unwrap();
        let listed = LocalFiles::beside("").list(dir.to_str().unwrap());
        std::fs::remove_dir_all(&dir).unwrap();
        assert!(matches!(listed, Err(FileError::Other(_))));
    }

    #[test]
    fn links_lead_into_the_project_only() {
        let dir = scratch("project");
        for folder in ["conf", "shared"] {
            std::fs::create_dir(dir.join(folder)).unwrap();
        }
        std::fs::write(dir.join("shared/a"), "a").unwrap();
        symlink("../shared/a", dir.join("conf/a")).unwrap();
        let disk = LocalFiles::beside(dir.join("compose.yaml").to_str().unwrap());
        let list = || disk.list(dir.join("conf").to_str().unwrap());
        let inside = list().map(|files| files.len());
        symlink("/etc/hostname", dir.join("conf/b")).unwrap();
        let outside = list().unwrap_err().to_string();
        std::fs::remove_file(dir.join("conf/b")).unwrap();
        symlink("nowhere", dir.join("conf/b")).unwrap();
        let lost = list().unwrap_err().to_string();
        std::fs::remove_dir_all(&dir).unwrap();
        assert_eq!(inside, Ok(1));
        assert!(outside.ends_with("leads out of the project"), "{outside}");
        assert!(lost.ends_with("leads nowhere"), "{lost}");
    }

    #[test]
    fn one_directory_of_many_files_is_refused() {
        let dir = scratch("flat");
        for number in 0..=MAX_FILES {
            std::fs::File::create(dir.join(number.to_string())).unwrap();
        }
        let listed = LocalFiles::beside("").list(dir.to_str().unwrap());
        std::fs::remove_dir_all(&dir).unwrap();
        assert!(matches!(listed, Err(FileError::Other(_))));
    }

    #[test]
    fn only_regular_files_of_a_bounded_size_are_read() {
        let dir = scratch("read");
        let file = dir.join("file");
        std::fs::write(&file, "abc").unwrap();
        let within = read_file(&file, 3);
        let beyond = read_file(&file, 2);
        std::fs::remove_dir_all(&dir).unwrap();
        assert_eq!(within.unwrap(), b"abc");
        assert!(beyond.is_err());
        assert!(read_file(Path::new("/dev/zero"), MAX_MANIFEST).is_err());
        assert!(read_file(Path::new("/"), MAX_MANIFEST).is_err());
    }
}
