//! The user's contexts: one private file for each, and a file with the name of the current context.

mod clusters_file;

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs};

use jaco_core::context::{self, Access, ContextList, ContextRow, Remote};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::health::view::cluster::ClusterStatus;
use jaco_core::manifest::bounds::is_name;

use crate::client::messages::ReadRequest;
use crate::client::{CallError, Client};
use crate::files::{file_error, write_private};
use crate::transport::pki;
use clusters_file::ClustersFile;

const CURRENT: &str = "current-context";
const SUFFIX: &str = ".context";
/// File with the contexts of the Go version. Our contexts shadow those with the same name.
const GO_CONTEXTS: &str = "clusters.yaml";
/// Age after which a context is refreshed from its cluster.
const REFRESH_AFTER: Duration = Duration::from_secs(24 * 3600);

/// The directory that stores the contexts.
pub struct Contexts {
    pub(crate) dir: PathBuf,
}

impl Contexts {
    /// Returns the contexts of the current user.
    pub fn of_user() -> Self {
        let named = env::var_os("XDG_CONFIG_HOME").map(PathBuf::from);
        let config = named.filter(|path| path.is_absolute());
        let home = || env::home_dir().unwrap_or_else(|| "/".into());
        let config = config.unwrap_or_else(|| home().join(".config"));
        Self {
            dir: config.join("jaco"),
        }
    }

    /// Returns the directory, which also has the user's other files.
    #[doc(hidden)]
    pub fn directory(&self) -> &std::path::Path {
        &self.dir
    }

    /// Returns the name of the default context.
    pub fn current(&self) -> Option<String> {
        match fs::read_to_string(self.dir.join(CURRENT)) {
            Ok(name) => Some(name.trim().to_owned()),
            Err(_) => self
                .go_contexts()
                .ok()?
                .current_context
                .filter(|name| !name.is_empty()),
        }
    }

    fn go_contexts(&self) -> Result<ClustersFile, Error> {
        ClustersFile::read(&self.dir.join(GO_CONTEXTS))
    }

    /// Lists all contexts, sorted by name.
    pub fn list(&self) -> Result<ContextList, Error> {
        let dir = self.dir.join("contexts");
        let entries = match fs::read_dir(&dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            entries => Some(entries.map_err(|error| file_error("read", &dir, &error))?),
        };

        let files = entries
            .into_iter()
            .flatten()
            .filter_map(|entry| entry.ok()?.file_name().into_string().ok());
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
    pub fn row(&self, name: String) -> Result<ContextRow, Error> {
        Ok(ContextRow {
            addresses: self.read(&name)?.addresses(),
            current: self.current().as_ref() == Some(&name),
            name,
        })
    }

    /// Returns the addresses and credentials of a context.
    pub fn read(&self, name: &str) -> Result<Remote, Error> {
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
            Err(error) => Err(file_error("read", &path, &error)),
        }
    }

    /// Updates a context with its cluster's members and CA, unless that was done within a day.
    pub async fn refresh(&self, name: &str) -> Result<(), CallError> {
        if !self.needs_refresh(name) {
            return Ok(());
        }

        let remote = self.read(name)?;
        let client = Client::connect(&remote)?;
        let status = client.cluster_status(ReadRequest::default()).await?;

        // During a rotation, some members still present certificates from the previous CA.
        if status.rotations.is_empty() {
            self.write(name, &renewed(remote, &status)?)?;
        }
        Ok(())
    }

    fn needs_refresh(&self, name: &str) -> bool {
        let metadata = self.path(name).ok().and_then(|path| path.metadata().ok());
        let written = metadata.and_then(|metadata| metadata.modified().ok());
        written.is_some_and(|at| at.elapsed().is_ok_and(|age| age > REFRESH_AFTER))
    }

    /// Adds a context. The first context becomes the current one.
    pub fn add(&self, name: &str, remote: &Remote) -> Result<(), Error> {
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
    pub fn write(&self, name: &str, remote: &Remote) -> Result<(), Error> {
        save(&self.path(name)?, remote.file().as_bytes())
    }

    /// Selects the current context.
    pub fn set_current(&self, name: &str) -> Result<(), Error> {
        self.read(name)?;
        save(&self.dir.join(CURRENT), format!("{name}\n").as_bytes())
    }

    /// Removes and returns a context. Removing the current context leaves none selected.
    pub fn remove(&self, name: &str) -> Result<Remote, Error> {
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
            fs::remove_file(&path).map_err(|error| file_error("remove", &path, &error))?;
        }
        Ok(remote)
    }

    fn path(&self, name: &str) -> Result<PathBuf, Error> {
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

/// Builds a context that reaches the cluster with `token`.
pub fn exported(status: &ClusterStatus, token: String) -> Result<Remote, Error> {
    let ca = status.ca_cert.as_deref().unwrap_or_default();
    let (ca_hash, ca_cert) = pki::authority(ca).map_err(Error::internal)?;
    Ok(Remote::Api(Access {
        addresses: context::addresses(status),
        ca_hash,
        ca_cert: Some(ca_cert),
        token: token.into(),
    }))
}

/// Updates a context with the cluster's current members and CA.
pub fn renewed(remote: Remote, status: &ClusterStatus) -> Result<Remote, Error> {
    match remote {
        Remote::Api(access) => exported(status, access.token.to_string()),
        Remote::Ssh(_) | Remote::Exposed(_) => Ok(remote),
    }
}

fn save(path: &Path, bytes: &[u8]) -> Result<(), Error> {
    write_private(path, bytes).map_err(|error| file_error("write", path, &error))
}

fn refused(message: String) -> Error {
    let error = Error::new(ErrorCode::ValidationFailed, message);
    error.with("field", "context")
}
