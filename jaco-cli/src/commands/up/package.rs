//! The packages that `jaco cluster up` installs: a specified file, a release download or the local
//! installation.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::path::Path;
use std::process::Command;
use std::rc::Rc;

use jaco_core::error::{Error, ErrorCode};
use jaco_core::hash::sha256_hex;
use jaco_core::provision::{self, Facts};

use crate::args::Up;
use crate::releases::{self, SignedRelease};
use crate::{Context, Failure, exit};

/// The installer script, which can also pack the local installation.
const INSTALLER: &str = "/usr/lib/jaco/install.sh";

/// The source of the packages for the hosts.
pub(super) enum PackageSource {
    /// One package for all hosts.
    Single(Rc<PackageFile>),
    /// A release, with the files downloaded from it so far.
    Release {
        url: String,
        downloads: BTreeMap<String, Rc<PackageFile>>,
    },
}

impl PackageSource {
    /// Chooses the package source. Returns `None` if the arguments specify none and this `jaco`
    /// came from neither a release nor a package.
    pub(super) fn find(args: &Up) -> Result<Option<Self>, Failure> {
        if let Some(path) = &args.package {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let about = provision::Package::of_file(&name)?;
            let bytes = std::fs::read(path).map_err(|error| exit::file("read", path, &error))?;
            return Ok(Some(Self::Single(PackageFile::new(about, bytes))));
        }

        // Prefer the local installation, so that a node can add hosts without access to the
        // release.
        if args.release_url.is_none() && Path::new(INSTALLER).exists() {
            let about = provision::Package {
                is_debian: false,
                machine: Some(std::env::consts::ARCH.to_owned()),
            };
            return Ok(Some(Self::Single(PackageFile::new(about, pack()?))));
        }

        let url = args.release_url.clone().or(releases::own_url()?);
        let downloads = BTreeMap::new();
        Ok(url.map(|url| Self::Release { url, downloads }))
    }

    /// Returns the requirements that the package puts on hosts. A release has none, because it
    /// includes a package for each kind of host.
    pub(super) fn about(&self) -> provision::Package {
        match self {
            Self::Single(package) => package.about.clone(),
            Self::Release { .. } => provision::Package {
                is_debian: false,
                machine: None,
            },
        }
    }

    /// Returns the package for a host. Each release file is downloaded only once.
    pub(super) async fn for_host(
        &mut self,
        context: &Context,
        host: &Facts,
    ) -> Result<Rc<PackageFile>, Error> {
        let (url, downloads) = match self {
            Self::Single(package) => return Ok(Rc::clone(package)),
            Self::Release { url, downloads } => (url, downloads),
        };
        match downloads.entry(host.package_file(env!("CARGO_PKG_VERSION").parse()?)) {
            Entry::Occupied(known) => Ok(Rc::clone(known.get())),
            Entry::Vacant(file) => {
                let release = SignedRelease::open(context, url).await?;
                let bytes = release.download(context, file.key()).await?;
                let about = provision::Package::of_file(file.key())?;
                Ok(Rc::clone(file.insert(PackageFile::new(about, bytes))))
            }
        }
    }
}

pub(super) struct PackageFile {
    about: provision::Package,
    bytes: Vec<u8>,
    hash: String,
}

impl PackageFile {
    fn new(about: provision::Package, bytes: Vec<u8>) -> Rc<Self> {
        let hash = sha256_hex(&bytes);
        Rc::new(Self { about, bytes, hash })
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(super) fn hash(&self) -> &str {
        &self.hash
    }

    pub(super) fn extension(&self) -> &'static str {
        if self.about.is_debian {
            "deb"
        } else {
            "tar.gz"
        }
    }
}

fn pack() -> Result<Vec<u8>, Failure> {
    let packed = Command::new("sh")
        .args([INSTALLER, "--pack"])
        .output()
        .map_err(|error| exit::file("run", Path::new(INSTALLER), &error))?;
    if packed.status.success() {
        return Ok(packed.stdout);
    }
    let reason = String::from_utf8_lossy(&packed.stderr).trim().to_owned();
    let message = format!("cannot pack the local installation: {reason}; pass --package");
    let error = Error::new(ErrorCode::ValidationFailed, message);
    Err(error.with("field", "--package").into())
}
