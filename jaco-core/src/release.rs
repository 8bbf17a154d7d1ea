//! Releases: version compatibility, and verification of downloads against the signed checksums.

use std::fmt;
use std::str::FromStr;

use http::Uri;

use crate::error::{Error, ErrorCode};
use crate::hash::sha256_hex;

/// The name of a release's checksum file, which is in the format of `sha256sum`.
pub const SUMS: &str = "SHA256SUMS";
/// The name of the file with the signature of [`SUMS`].
pub const SIGNATURE: &str = "SHA256SUMS.minisig";

/// A version of the form `major.minor.patch`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version([u32; 3]);

impl Version {
    /// Creates a version from its three numbers.
    pub const fn new(major: u32, minor: u32, patch: u32) -> Self {
        Self([major, minor, patch])
    }

    /// Returns true if nodes with these versions are compatible, which requires equal or
    /// consecutive minor versions.
    pub fn works_with(self, other: Self) -> bool {
        let Version([old_major, old_minor, _]) = self.min(other);
        let Version([major, minor, _]) = self.max(other);
        match major - old_major {
            0 => minor <= old_minor + 1,
            // The last minor version of the old major is unknown here, so accept any.
            1 => minor == 0,
            _ => false,
        }
    }
}

impl FromStr for Version {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let version = semver::Version::parse(text)
            .ok()
            .filter(|version| version.pre.is_empty() && version.build.is_empty())
            .and_then(|version| {
                let [major, minor, patch] =
                    [version.major, version.minor, version.patch].map(u32::try_from);
                Some(Self::new(major.ok()?, minor.ok()?, patch.ok()?))
            });

        version.ok_or_else(|| invalid(format!("\"{text}\" is not a version such as 1.2.3")))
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
    /// The URL prefix of all files of the release.
    base: String,
    /// The name of the tarball and of the directory in it: `jaco-v<version>-linux-<architecture>`.
    pub name: String,
    pub version: Version,
    /// The Debian architecture name, such as `amd64` or `arm64`.
    architecture: String,
}

impl Release {
    /// Parses the URL of a release tarball.
    ///
    /// # Errors
    ///
    /// `validation_failed` for any other URL.
    pub fn at(url: &str) -> Result<Self, Error> {
        let parts = || {
            let (base, file) = url.rsplit_once('/')?;
            let is_web = matches!(
                url.parse::<Uri>().ok()?.scheme_str(),
                Some("http" | "https")
            );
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

    /// Returns the tarball's file name.
    pub fn file(&self) -> String {
        format!("{}.tar.gz", self.name)
    }

    /// Returns the URL of a file of the release. It may contain a password.
    pub fn url_of(&self, file: &str) -> String {
        format!("{}{file}", self.base)
    }

    /// Returns the same release for the architecture `machine`, as reported by `uname -m`.
    pub fn for_machine(&self, machine: &str) -> Self {
        let architecture = architecture(machine);
        Self {
            base: self.base.clone(),
            name: format!("jaco-v{}-linux-{architecture}", self.version),
            version: self.version,
            architecture: architecture.to_owned(),
        }
    }

    /// Checks that a cluster running `installed` can be upgraded to this release one node at a
    /// time.
    ///
    /// # Errors
    ///
    /// `validation_failed` for a downgrade or a skipped minor version.
    pub fn follows(&self, installed: Version) -> Result<(), Error> {
        match (self.version < installed, self.version.works_with(installed)) {
            (true, _) => Err(self.is_older(installed)),
            (false, true) => Ok(()),
            (false, false) => Err(invalid(format!(
                "{} is not compatible with the installed {installed}; upgrade one minor version \
                 at a time",
                self.version
            ))),
        }
    }

    /// Checks that a host with this version and architecture can install the release. Downgrades
    /// are rejected, because old releases are validly signed but may have known flaws.
    ///
    /// # Errors
    ///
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
        invalid(format!("{version} is older than the installed {installed}"))
    }

    /// Verifies the tarball against checksums whose signature has been verified.
    ///
    /// # Errors
    ///
    /// `upgrade_verification_failed` if it is not listed or its checksum differs.
    pub fn check(&self, sums: &str, tarball: &[u8]) -> Result<(), Error> {
        check(sums, &self.file(), tarball)
    }
}

/// Verifies a file of a release against checksums whose signature has been verified.
///
/// # Errors
///
/// `upgrade_verification_failed` if it is not listed or its checksum differs.
pub fn check(sums: &str, file: &str, bytes: &[u8]) -> Result<(), Error> {
    if checksum(sums, file)? != sha256_hex(bytes) {
        let message = format!("checksum mismatch for {file}");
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

/// Converts a kernel architecture name to the one used in release names.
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
