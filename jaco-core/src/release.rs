//! Releases (spec 11, Self-upgrade): which one a host may install, and whether a download is the
//! one that was signed.

use std::fmt;
use std::str::FromStr;

use crate::error::{Error, ErrorCode};
use crate::hash::sha256_hex;

/// The checksums of a release, in the format of `sha256sum`.
pub const SUMS: &str = "SHA256SUMS";
/// The signature of [`SUMS`].
pub const SIGNATURE: &str = "SHA256SUMS.minisig";

/// `major.minor.patch`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version([u32; 3]);

impl Version {
    /// Whether nodes with these two versions work together: their minor versions are the same or
    /// follow one another.
    pub fn works_with(self, other: Self) -> bool {
        let Version([old_major, old_minor, _]) = self.min(other);
        let Version([major, minor, _]) = self.max(other);
        match major - old_major {
            0 => minor <= old_minor + 1,
            // Nobody knows here which minor version was the last.
            1 => minor == 0,
            _ => false,
        }
    }
}

impl FromStr for Version {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let numbers = text.split('.').filter_map(|part| part.parse().ok());
        let numbers: Vec<u32> = numbers.collect();
        let version = numbers.try_into().ok().map(Self);
        // There is one spelling.
        let version = version.filter(|version| version.to_string() == text);
        version.ok_or_else(|| invalid(format!("\"{text}\" is no version such as 1.2.3")))
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [major, minor, patch] = self.0;
        write!(f, "{major}.{minor}.{patch}")
    }
}

/// The tarball of a release, at a URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Release {
    /// What stands before the name of each file in its URL.
    base: String,
    /// `jaco-v<version>-linux-<architecture>`: the name of the tarball and of the directory in it.
    pub name: String,
    /// Its version.
    pub version: Version,
    /// Of Debian: `amd64`, `arm64`.
    architecture: String,
}

impl Release {
    /// Reads the URL of a tarball.
    ///
    /// # Errors
    /// `validation_failed` for a URL of anything else.
    pub fn at(url: &str) -> Result<Self, Error> {
        let parts = || {
            let (base, file) = url.rsplit_once('/')?;
            let is_web = base.starts_with("https://") || base.starts_with("http://");
            let name = file.strip_suffix(".tar.gz")?;
            let (version, architecture) = name.strip_prefix("jaco-v")?.rsplit_once("-linux-")?;
            is_web.then_some(Self {
                base: format!("{base}/"),
                name: name.to_owned(),
                version: version.parse().ok()?,
                architecture: architecture.to_owned(),
            })
        };
        parts().ok_or_else(|| {
            invalid("expected the URL of a file such as jaco-v1.2.3-linux-amd64.tar.gz".to_owned())
        })
    }

    /// The tarball's file name.
    pub fn file(&self) -> String {
        format!("{}.tar.gz", self.name)
    }

    /// Where a file of the release is. May hold a password.
    pub fn url_of(&self, file: &str) -> String {
        format!("{}{file}", self.base)
    }

    /// The same release for another host, whose architecture `uname -m` names.
    pub fn for_machine(&self, machine: &str) -> Self {
        let architecture = architecture(machine);
        Self {
            base: self.base.clone(),
            name: format!("jaco-v{}-linux-{architecture}", self.version),
            version: self.version,
            architecture: architecture.to_owned(),
        }
    }

    /// Whether nodes with this release work together with those that still have another version,
    /// and may follow them.
    ///
    /// # Errors
    /// `validation_failed` for an older release, and for one that skips a minor version.
    pub fn follows(&self, installed: Version) -> Result<(), Error> {
        match (self.version < installed, self.version.works_with(installed)) {
            (true, _) => Err(self.is_older(installed)),
            (false, true) => Ok(()),
            (false, false) => Err(invalid(format!(
                "{} does not work together with {installed}, which is installed: upgrade to the \
                 minor versions between them first",
                self.version
            ))),
        }
    }

    /// Whether a host of this architecture with this version may install it. Old releases are as
    /// well signed as new ones, and have flaws that are known by now.
    ///
    /// # Errors
    /// `validation_failed` for another architecture or an older version.
    pub fn admit(&self, installed: Version, architecture: &str) -> Result<(), Error> {
        let Self { name, version, .. } = self;
        if self.architecture != architecture {
            return Err(invalid(format!(
                "{name} does not run on this host, which is {architecture}"
            )));
        }
        if *version < installed {
            Err(self.is_older(installed))
        } else {
            Ok(())
        }
    }

    fn is_older(&self, installed: Version) -> Error {
        let version = self.version;
        invalid(format!(
            "{version} is older than {installed}, which is installed"
        ))
    }

    /// Compares the tarball with the checksums, which are known to be genuine.
    ///
    /// # Errors
    /// `upgrade_verification_failed` when they do not list it, or with another sum.
    pub fn check(&self, sums: &str, tarball: &[u8]) -> Result<(), Error> {
        check(sums, &self.file(), tarball)
    }
}

/// Compares a file of a release with its checksums, whose signature has been verified.
///
/// # Errors
/// `upgrade_verification_failed` when they do not list it, or with another sum.
pub fn check(sums: &str, file: &str, bytes: &[u8]) -> Result<(), Error> {
    if checksum(sums, file)? != sha256_hex(bytes) {
        let message = format!("the checksum of {file} is wrong");
        return Err(Error::new(ErrorCode::UpgradeVerificationFailed, message));
    }
    Ok(())
}

/// Returns the checksum of a file. File names contain the version, so the signed list of an older
/// release does not have it.
///
/// # Errors
/// `upgrade_verification_failed` when the file is not listed.
pub fn checksum<'a>(sums: &'a str, file: &str) -> Result<&'a str, Error> {
    let mut lines = sums.lines().filter_map(|line| line.split_once("  "));
    let listed = lines.find(|(_, name)| *name == file);
    listed.map(|(sum, _)| sum).ok_or_else(|| {
        let message = format!("{SUMS} does not list {file}");
        Error::new(ErrorCode::UpgradeVerificationFailed, message)
    })
}

/// An architecture as releases name it, from how the kernel does.
pub fn architecture(machine: &str) -> &str {
    match machine {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

fn invalid(message: String) -> Error {
    Error::new(ErrorCode::ValidationFailed, message).with("field", "--url")
}
