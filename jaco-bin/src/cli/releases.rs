//! Verified downloads from a release, which is a directory on a web server with signed checksums.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::{env, fs};

use jaco_core::error::{Error, ErrorCode};
use jaco_core::release::{self, SIGNATURE, SUMS};

use super::printer::Printer;
use super::wiring::{fetch, verify};

/// Public key that overrides all others. Its directory belongs to root, unlike the daemon's
/// configuration directory.
const KEY_FILE: &str = "/etc/jaco-release.pub";
const BUILT_IN_KEY: Option<&str> = option_env!("JACO_RELEASE_KEY");
const BUILT_IN_URL: Option<&str> = option_env!("JACO_RELEASE_URL");

/// Size limit for a package, several times the actual size.
const MAX_PACKAGE_BYTES: usize = 256 << 20;
const MAX_SUMS_BYTES: usize = 64 << 10;

/// A release whose checksums have a valid signature.
pub(super) struct SignedRelease {
    url: String,
    sums: String,
}

impl SignedRelease {
    /// Fetches the checksums from the directory at `url`, and verifies their signature.
    pub(super) async fn open(url: &str) -> Result<Self, Error> {
        let key = public_key()?;
        let sums = get(url, SUMS, MAX_SUMS_BYTES).await?;
        let signature = get(url, SIGNATURE, MAX_SUMS_BYTES).await?;
        let verified = verify(&key, &sums, &signature);
        verified.map_err(|error| unverified(format!("{SIGNATURE}: {error}")))?;
        Ok(Self {
            url: url.to_owned(),
            sums: String::from_utf8_lossy(&sums).into_owned(),
        })
    }

    /// Downloads a file of the release and verifies its checksum.
    pub(super) async fn download(&self, printer: Printer, file: &str) -> Result<Vec<u8>, Error> {
        release::checksum(&self.sums, file)?;
        printer.note(&format!("downloading {file}"));
        let bytes = get(&self.url, file, MAX_PACKAGE_BYTES).await?;
        release::check(&self.sums, file, &bytes)?;
        Ok(bytes)
    }
}

/// Returns the URL of the release that this program came from.
pub(super) fn own_url() -> Result<Option<String>, Error> {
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
        .filter(|it| cfg!(unix) && it.ends_with("bin"));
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
    Ok(built_in.filter(|it| !it.is_empty()).map(str::to_owned))
}

async fn get(directory: &str, file: &str, max_bytes: usize) -> Result<Vec<u8>, Error> {
    let url = format!("{}/{file}", directory.trim_end_matches('/'));
    let fetched = fetch(&url, max_bytes).await;
    fetched.map_err(|error| unverified(format!("cannot fetch {file}: {error}")))
}

pub(super) fn unverified(message: String) -> Error {
    Error::new(ErrorCode::UpgradeVerificationFailed, message)
}
