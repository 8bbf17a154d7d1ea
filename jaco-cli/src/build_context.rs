//! Packs the context of a build for a node.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use jaco_core::error::{Error, ErrorCode};
use jaco_core::images::building::MAX_CONTEXT_BYTES;
use jaco_core::manifest::Build;
use jaco_core::ports::container_runtime::Archive;
use tar::{Builder, EntryType, Header};

use crate::dockerignore::DockerIgnore;
use crate::{Failure, archive, exit};

/// The path in the archive of a Dockerfile that is inline, ignored, a link, or outside the context.
const ADDED_DOCKERFILE: &str = ".jaco.Dockerfile";
/// Size of a tar block, in bytes.
const BLOCK: u64 = 512;

/// The files that a build can see.
pub(crate) struct BuildContext {
    root: PathBuf,
    /// The paths below the root. Each directory precedes its entries.
    paths: Vec<PathBuf>,
    /// The text of the Dockerfile, unless that is one of the paths.
    added_dockerfile: Option<Vec<u8>>,
    /// The path of the Dockerfile in the archive.
    pub(crate) dockerfile: String,
    /// The approximate size of the archive, in bytes.
    pub(crate) size: u64,
}

impl BuildContext {
    /// Lists the files of a build's context that are not ignored.
    pub(crate) fn list(build: &Build) -> Result<Self, Failure> {
        let root = Path::new(".").join(&build.context);
        let dockerfile = root.join(build.dockerfile.as_deref().unwrap_or("Dockerfile"));
        let mut ignore_files = vec![root.join(".dockerignore")];
        let text = match &build.dockerfile_inline {
            Some(text) => text.clone().into_bytes(),
            None => {
                ignore_files.insert(0, dockerfile.with_added_extension("dockerignore"));
                fs::read(&dockerfile).map_err(|error| exit::file("read", &dockerfile, &error))?
            }
        };

        let mut context = Self {
            root: root.clone(),
            paths: Vec::new(),
            added_dockerfile: Some(text),
            dockerfile: ADDED_DOCKERFILE.to_owned(),
            size: 0,
        };
        context.add_directory(Path::new(""), &read_patterns(&ignore_files)?)?;

        if build.dockerfile_inline.is_none()
            && !dockerfile.is_symlink()
            && let Some(path) = context
                .paths
                .iter()
                .find(|path| root.join(path) == dockerfile)
        {
            context.dockerfile = with_slashes(path);
            context.added_dockerfile = None;
        }
        Ok(context)
    }

    fn add_directory(&mut self, directory: &Path, ignore: &DockerIgnore) -> Result<(), Failure> {
        let full = self.root.join(directory);
        let unreadable = |error| exit::file("read", &full, &error);
        let entries = fs::read_dir(&full).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let mut entries = entries.map_err(unreadable)?;
        entries.sort_by_key(fs::DirEntry::file_name);

        for entry in entries {
            let path = directory.join(entry.file_name());
            let name = with_slashes(&path);
            let is_included = !ignore.excludes(&name);
            let kind = entry.file_type().map_err(unreadable)?;

            if kind.is_dir() && (is_included || ignore.has_exception_below(&name)) {
                self.paths.push(path.clone());
                self.add_directory(&path, ignore)?;
                self.paths.pop_if(|last| !is_included && *last == path);
            } else if is_included && (kind.is_file() || kind.is_symlink()) {
                self.paths.push(path);
                self.size += BLOCK + entry.metadata().map_err(unreadable)?.len();
            }

            if self.size > MAX_CONTEXT_BYTES {
                return Err(invalid(format!(
                    "the build context exceeds 4 GiB at {name}; exclude files in .dockerignore"
                )));
            }
        }
        Ok(())
    }

    /// Returns the files as a tar archive.
    pub(crate) fn pack(self) -> Box<dyn Archive> {
        archive::produce(move |output| {
            let mut archive = Builder::new(output);

            // Docker recognizes an archive by its first entry, but not by one with a long name.
            let mut root = plain_header(EntryType::Directory, 0o755, 0);
            archive.append_data(&mut root, ".", io::empty())?;

            for path in &self.paths {
                let source = self.root.join(path);
                append(&mut archive, &source, path)
                    .map_err(|error| io::Error::other(format!("{}: {error}", source.display())))?;
            }

            if let Some(text) = &self.added_dockerfile {
                let mut header = plain_header(EntryType::Regular, 0o644, text.len());
                archive.append_data(&mut header, ADDED_DOCKERFILE, text.as_slice())?;
            }
            archive.finish()
        })
    }
}

/// Reads the first of the files that exists.
fn read_patterns(files: &[PathBuf]) -> Result<DockerIgnore, Failure> {
    let Some(file) = files.iter().find(|file| file.exists()) else {
        return Ok(DockerIgnore::default());
    };

    let bytes = fs::read(file).map_err(|error| exit::file("read", file, &error))?;
    if bytes.contains(&0) {
        // No pattern of a UTF-16 file would match, so the ignored files would be uploaded.
        return Err(invalid(format!(
            "{} has NUL bytes; save it as UTF-8",
            file.display()
        )));
    }

    // Like Docker, accept other encodings, which are common in comments.
    let text = String::from_utf8_lossy(&bytes);
    DockerIgnore::parse(&text).map_err(|mistakes| {
        let lines = mistakes
            .iter()
            .map(|mistake| format!("{}:{mistake}", file.display()));
        invalid(lines.collect::<Vec<_>>().join("\n"))
    })
}

fn append(archive: &mut Builder<impl Write>, source: &Path, path: &Path) -> io::Result<()> {
    let metadata = fs::symlink_metadata(source)?;
    let mut header = Header::new_gnu();
    header.set_metadata(&metadata);
    header.set_uid(0);
    header.set_gid(0);
    if cfg!(windows) {
        // Windows has no bit for executables, so Docker sets it on every file.
        header.set_mode(0o755);
    }

    if metadata.is_symlink() {
        return archive.append_link(&mut header, path, fs::read_link(source)?);
    }
    if metadata.is_dir() {
        return archive.append_data(&mut header, path, io::empty());
    }

    let mut file = File::open(source)?.take(metadata.len());
    archive.append_data(&mut header, path, &mut file)?;
    if file.limit() > 0 {
        return Err(io::Error::other("the file has changed during the upload"));
    }
    Ok(())
}

fn plain_header(kind: EntryType, mode: u32, size: usize) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(size as u64);
    header
}

fn with_slashes(path: &Path) -> String {
    path.to_string_lossy()
        .replace(std::path::MAIN_SEPARATOR, "/")
}

fn invalid(message: String) -> Failure {
    Error::new(ErrorCode::ValidationFailed, message)
        .with("field", "build.context")
        .into()
}
