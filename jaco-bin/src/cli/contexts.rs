//! The contexts of this user: a file each, that nobody else may read, and the name of the current
//! one (spec 09).

use std::collections::BTreeSet;
use std::env;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use jaco_core::context::{ContextList, ContextRow, Remote};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::manifest::bounds::is_name;

use super::clusters_file::ClustersFile;
use super::exit::{self, Failure};
use crate::{platform, secret_file};

const CURRENT: &str = "current-context";
const ENDING: &str = ".context";
/// The contexts of the Go version. A context of ours hides one of the same name there.
const GO_CONTEXTS: &str = "clusters.yaml";
/// How long a context is used before it is brought up to date.
const FRESH: Duration = Duration::from_secs(24 * 3600);

/// Where they are.
pub(super) struct Contexts {
    dir: PathBuf,
}

impl Contexts {
    /// Those of the user that runs the command.
    pub(super) fn of_user() -> Self {
        let named = env::var_os("XDG_CONFIG_HOME").map(PathBuf::from);
        let config = named.filter(|path| path.is_absolute());
        let home = || env::home_dir().unwrap_or_else(|| "/".into());
        let config = config.unwrap_or_else(|| home().join(".config"));
        Self {
            dir: config.join("jaco"),
        }
    }

    /// The name of the one that is used when nothing else is named.
    pub(super) fn current(&self) -> Option<String> {
        match fs::read_to_string(self.dir.join(CURRENT)) {
            Ok(name) => Some(name.trim().to_owned()),
            Err(_) => self
                .go_contexts()
                .ok()?
                .current_context
                .filter(|name| !name.is_empty()),
        }
    }

    fn go_contexts(&self) -> Result<ClustersFile, Failure> {
        ClustersFile::read(&self.dir.join(GO_CONTEXTS))
    }

    /// All of them, by name.
    pub(super) fn list(&self) -> Result<ContextList, Failure> {
        let dir = self.dir.join("contexts");
        let entries = match fs::read_dir(&dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            entries => Some(entries.map_err(|error| exit::file("read", &dir, &error))?),
        };
        let entries = entries.into_iter().flatten();
        let files = entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
        let mut names: BTreeSet<String> = files
            .filter_map(|file| file.strip_suffix(ENDING).map(str::to_owned))
            .collect();
        names.extend(self.go_contexts()?.names().map(str::to_owned));
        let rows = names.into_iter().map(|name| self.row(name));
        Ok(ContextList {
            contexts: rows.collect::<Result<_, _>>()?,
        })
    }

    /// One of them, as it is shown.
    pub(super) fn row(&self, name: String) -> Result<ContextRow, Failure> {
        Ok(ContextRow {
            addresses: self.read(&name)?.addresses(),
            current: self.current().as_ref() == Some(&name),
            name,
        })
    }

    pub(super) fn read(&self, name: &str) -> Result<Remote, Failure> {
        let path = self.path(name)?;
        match fs::read_to_string(&path) {
            Ok(text) => Ok(Remote::parse(&text)?),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                if let Some(remote) = self.go_contexts()?.context(name) {
                    return remote;
                }
                let message = format!(
                    "there is no context \"{name}\"; `jaco context list` shows those that there are"
                );
                Err(refused(message))
            }
            Err(error) => Err(exit::file("read", &path, &error)),
        }
    }

    /// Whether a context was written long ago.
    pub(super) fn is_old(&self, name: &str) -> bool {
        let about = self.path(name).ok().and_then(|path| path.metadata().ok());
        let written = about.and_then(|about| about.modified().ok());
        written.is_some_and(|at| at.elapsed().is_ok_and(|age| age > FRESH))
    }

    /// Adds a context; the first one becomes the current one.
    pub(super) fn add(&self, name: &str, remote: &Remote) -> Result<(), Failure> {
        if self.path(name)?.exists() {
            let message = format!(
                "there is a context \"{name}\" already: give this one another --name, or \
                 `jaco context remove {name}` first"
            );
            return Err(refused(message));
        }
        let is_first = self.list()?.contexts.is_empty();
        self.write(name, remote)?;
        if is_first {
            self.set_current(name)
        } else {
            Ok(())
        }
    }

    /// Writes a context anew.
    pub(super) fn write(&self, name: &str, remote: &Remote) -> Result<(), Failure> {
        save(&self.path(name)?, remote.file().as_bytes())
    }

    /// Makes a context the current one.
    pub(super) fn set_current(&self, name: &str) -> Result<(), Failure> {
        self.read(name)?;
        save(&self.dir.join(CURRENT), format!("{name}\n").as_bytes())
    }

    /// Removes a context, which it returns. If it was the current one, none is.
    pub(super) fn remove(&self, name: &str) -> Result<Remote, Failure> {
        let remote = self.read(name)?;
        let mut files = vec![self.path(name)?];
        if !files[0].exists() {
            return Err(refused(format!(
                "\"{name}\" is in {GO_CONTEXTS}: remove it there"
            )));
        }
        if self.current().as_deref() == Some(name) {
            files.push(self.dir.join(CURRENT));
        }
        for path in files {
            fs::remove_file(&path).map_err(|error| exit::file("remove", &path, &error))?;
        }
        Ok(remote)
    }

    fn path(&self, name: &str) -> Result<PathBuf, Failure> {
        if !is_name(name) {
            let message = format!(
                "\"{name}\" cannot be the name of a context: use 1 to 63 letters, digits, \".\", \
                 \"_\" and \"-\""
            );
            return Err(refused(message));
        }
        Ok(self.dir.join("contexts").join(format!("{name}{ENDING}")))
    }
}

fn save(path: &Path, bytes: &[u8]) -> Result<(), Failure> {
    let written = || -> io::Result<()> {
        let dir = path.parent().unwrap_or(path);
        platform::create_private_directory(dir)?;
        secret_file::write(path, bytes)
    };
    written().map_err(|error| exit::file("write", path, &error))
}

fn refused(message: String) -> Failure {
    let error = Error::new(ErrorCode::ValidationFailed, message);
    error.with("field", "context").into()
}
