//! The user's contexts: one private file for each, and a file with the name of the current context.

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
const SUFFIX: &str = ".context";
/// File with the contexts of the Go version. Our contexts shadow those with the same name.
const GO_CONTEXTS: &str = "clusters.yaml";
/// Age after which a context is refreshed from its cluster.
const REFRESH_AFTER: Duration = Duration::from_secs(24 * 3600);

/// The directory that stores the contexts.
pub(super) struct Contexts {
    dir: PathBuf,
}

impl Contexts {
    /// Returns the contexts of the current user.
    pub(super) fn of_user() -> Self {
        let named = env::var_os("XDG_CONFIG_HOME").map(PathBuf::from);
        let config = named.filter(|path| path.is_absolute());
        let home = || env::home_dir().unwrap_or_else(|| "/".into());
        let config = config.unwrap_or_else(|| home().join(".config"));
        Self {
            dir: config.join("jaco"),
        }
    }

    /// Returns the name of the default context.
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

    /// Lists all contexts, sorted by name.
    pub(super) fn list(&self) -> Result<ContextList, Failure> {
        let dir = self.dir.join("contexts");
        let entries = match fs::read_dir(&dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            entries => Some(entries.map_err(|error| exit::file("read", &dir, &error))?),
        };
        let entries = entries.into_iter().flatten();
        let files = entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
        let mut names: BTreeSet<String> = files
            .filter_map(|file| file.strip_suffix(SUFFIX).map(str::to_owned))
            .collect();
        names.extend(self.go_contexts()?.names().map(str::to_owned));
        let rows = names.into_iter().map(|name| self.row(name));
        Ok(ContextList {
            contexts: rows.collect::<Result<_, _>>()?,
        })
    }

    /// Returns the list entry for one context.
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
                let message = format!("no context \"{name}\"; run `jaco context list`");
                Err(refused(message))
            }
            Err(error) => Err(exit::file("read", &path, &error)),
        }
    }

    /// Returns true if the context was last written more than [`REFRESH_AFTER`] ago.
    pub(super) fn needs_refresh(&self, name: &str) -> bool {
        let metadata = self.path(name).ok().and_then(|path| path.metadata().ok());
        let written = metadata.and_then(|metadata| metadata.modified().ok());
        written.is_some_and(|at| at.elapsed().is_ok_and(|age| age > REFRESH_AFTER))
    }

    /// Adds a context. The first context becomes the current one.
    pub(super) fn add(&self, name: &str, remote: &Remote) -> Result<(), Failure> {
        if self.path(name)?.exists() {
            let message = format!(
                "context \"{name}\" already exists: choose another --name, or run `jaco context \
                 remove {name}` first"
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

    /// Creates or overwrites a context.
    pub(super) fn write(&self, name: &str, remote: &Remote) -> Result<(), Failure> {
        save(&self.path(name)?, remote.file().as_bytes())
    }

    /// Selects the current context.
    pub(super) fn set_current(&self, name: &str) -> Result<(), Failure> {
        self.read(name)?;
        save(&self.dir.join(CURRENT), format!("{name}\n").as_bytes())
    }

    /// Removes and returns a context. Removing the current context leaves none selected.
    pub(super) fn remove(&self, name: &str) -> Result<Remote, Failure> {
        let remote = self.read(name)?;
        let mut files = vec![self.path(name)?];
        if !files[0].exists() {
            return Err(refused(format!(
                "\"{name}\" is defined in {GO_CONTEXTS}: remove it from that file"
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
                "\"{name}\" is not a valid context name: \
                 use 1 to 63 letters, digits, \".\", \"_\" and \"-\""
            );
            return Err(refused(message));
        }
        Ok(self.dir.join("contexts").join(format!("{name}{SUFFIX}")))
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
