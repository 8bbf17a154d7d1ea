//! Verified downloads from a release, which is a directory on a web server with signed checksums.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::{env, fs};

use jaco_core::error::{Error, ErrorCode};
use jaco_core::release::{self, SIGNATURE, SUMS};

use crate::context::Context;

/// Public key that overrides all others. Its directory belongs to root, unlike the daemon's
/// configuration directory.
const KEY_FILE: &str = "/etc/jaco-release.pub";
const BUILT_IN_KEY: Option<&str> = option_env!("JACO_RELEASE_KEY");
const BUILT_IN_URL: Option<&str> = option_env!("JACO_RELEASE_URL");

/// Size limit for a package, several times the actual size.
const MAX_PACKAGE_BYTES: usize = 256 << 20;
const MAX_SUMS_BYTES: usize = 64 << 10;

/// A release whose checksums have a valid signature.
pub(crate) struct SignedRelease {
    url: String,
    sums: String,
}

impl SignedRelease {
    /// Fetches the checksums from the directory at `url`, and verifies their signature.
    pub(crate) async fn open(context: &Context, url: &str) -> Result<Self, Error> {
        let key = public_key()?;
        let sums = get(context, url, SUMS, MAX_SUMS_BYTES).await?;
        let signature = get(context, url, SIGNATURE, MAX_SUMS_BYTES).await?;
        let verified = context.ports.verify(&key, &sums, &signature);
        verified.map_err(|error| unverified(format!("{SIGNATURE}: {error}")))?;
        Ok(Self {
            url: url.to_owned(),
            sums: String::from_utf8_lossy_owned(sums),
        })
    }

    /// Downloads a file of the release and verifies its checksum.
    pub(crate) async fn download(&self, context: &Context, file: &str) -> Result<Vec<u8>, Error> {
        release::checksum(&self.sums, file)?;
        context.printer.note(&format!("downloading {file}"));
        let bytes = get(context, &self.url, file, MAX_PACKAGE_BYTES).await?;
        release::check(&self.sums, file, &bytes)?;
        Ok(bytes)
    }
}

/// Returns the URL of the release that this program came from.
pub(crate) fn own_url() -> Result<Option<String>, Error> {
    first_setting(installer_file("release.url"), BUILT_IN_URL)
}

fn public_key() -> Result<String, Error> {
    // On Windows, any user could create that path.
    let of_host = cfg!(unix).then(|| KEY_FILE.into());
    let files = of_host.into_iter().chain(installer_file("release.pub"));
    first_setting(files, BUILT_IN_KEY)?.ok_or_else(|| {
        unverified(format!(
            "no public key to verify releases: put one in {KEY_FILE}"
        ))
    })
}

/// Returns the path of a file that a release's `install.sh` writes below the program's prefix.
fn installer_file(name: &str) -> Option<PathBuf> {
    let program = env::current_exe().and_then(fs::canonicalize).ok()?;
    let bin = program
        .parent()
        .filter(|folder| cfg!(unix) && folder.ends_with("bin"));
    Some(bin.and_then(Path::parent)?.join("share/jaco").join(name))
}

/// Returns the last line of the first file that exists, or else `built_in`. The first line of a key
/// file is a comment.
fn first_setting(
    files: impl IntoIterator<Item = PathBuf>,
    built_in: Option<&str>,
) -> Result<Option<String>, Error> {
    for file in files {
        match fs::read_to_string(&file) {
            Ok(text) => return Ok(text.lines().last().map(str::to_owned)),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(unverified(format!("read {}: {error}", file.display()))),
        }
    }
    Ok(built_in.filter(|url| !url.is_empty()).map(str::to_owned))
}

async fn get(
    context: &Context,
    directory: &str,
    file: &str,
    max_bytes: usize,
) -> Result<Vec<u8>, Error> {
    let url = format!("{}/{file}", directory.trim_end_matches('/'));
    let fetched = context.ports.fetch(&url, max_bytes).await;
    fetched.map_err(|error| unverified(format!("cannot fetch {file}: {error}")))
}

pub(crate) fn unverified(message: String) -> Error {
    Error::new(ErrorCode::UpgradeVerificationFailed, message)
}
