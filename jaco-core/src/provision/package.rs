//! The package to install on hosts.

use crate::error::{Error, ErrorCode};

/// The format and architecture of a JACO package.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Package {
    /// True for a Debian package, false for a tarball.
    pub is_debian: bool,
    /// The architecture as reported by `uname -m`, if known.
    pub machine: Option<String>,
}

impl Package {
    /// Parses the name of a file built by `make dist`.
    ///
    /// # Errors
    ///
    /// `validation_failed` for any other kind of file.
    pub fn of_file(name: &str) -> Result<Self, Error> {
        let is_debian = name.ends_with(".deb");
        if !is_debian && !name.ends_with(".tar.gz") {
            let message = format!("\"{name}\" is neither a .deb nor a .tar.gz of JACO");
            let error = Error::new(ErrorCode::ValidationFailed, message);
            return Err(error.with("field", "--package"));
        }
        let known = [("amd64", "x86_64"), ("arm64", "aarch64")];
        let machine = known.into_iter().find(|(word, _)| name.contains(word));
        Ok(Self {
            is_debian,
            machine: machine.map(|(_, machine)| machine.to_owned()),
        })
    }
}
