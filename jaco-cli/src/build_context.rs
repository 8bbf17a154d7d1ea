//! Packs the context of a build for a node, and identifies its files.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use jaco_client::packing::begin_context;
use jaco_core::cluster::builds::BuildTrace;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::hash::sha256_hex;
use jaco_core::images::build_inputs::ADDED_DOCKERFILE;
use jaco_core::images::building::{BuildOptions, MAX_CONTEXT_BYTES};
use jaco_core::images::dockerignore::DockerIgnore;
use jaco_core::manifest::Build;
use jaco_core::ports::container_runtime::Archive;
use tar::{Builder, Header};

use crate::{Failure, archive, exit};

/// Size of a tar block, in bytes.
const BLOCK: u64 = 512;
/// The number of bytes that are hashed at a time.
const HASHED_BYTES: u64 = 1 << 20;

/// The files that a build can see.
pub(crate) struct BuildContext {
    root: PathBuf,
    /// The paths below the root. Each directory precedes its entries.
    paths: Vec<PathBuf>,
    /// The same entries as they were when listed, by their paths with slashes.
    listed: BTreeMap<String, Metadata>,
    dockerfile_text: Vec<u8>,
    /// The path of the Dockerfile in the archive.
    pub(crate) dockerfile: String,
    /// The approximate size of the archive, in bytes.
    pub(crate) size: u64,
}

impl BuildContext {
    /// Lists the files of a build's context that are not ignored.
    pub(crate) fn list(build: &Build) -> Result<Self, Failure> {
        let root = Path::new(".").join(&build.context);
        let dockerfile = dockerfile_of(build);
        let text = read_dockerfile(build)?;
        let mut ignore_files = vec![root.join(".dockerignore")];
        if build.dockerfile_inline.is_none() {
            ignore_files.insert(0, dockerfile.with_added_extension("dockerignore"));
        }

        let mut context = Self {
            root: root.clone(),
            paths: Vec::new(),
            listed: BTreeMap::new(),
            dockerfile_text: text,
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

            if is_included {
                self.listed
                    .insert(name.clone(), entry.metadata().map_err(unreadable)?);
            }
            if self.size > MAX_CONTEXT_BYTES {
                return Err(invalid(format!(
                    "the build context exceeds 4 GiB at {name}; exclude files in .dockerignore"
                )));
            }
        }
        Ok(())
    }

    /// Returns the paths that a build reads. Without a trace, it may read all.
    pub(crate) fn read_by(&self, trace: Option<&BuildTrace>) -> Vec<&String> {
        match trace {
            Some(trace) => trace
                .select(&self.listed, Metadata::is_symlink)
                .into_keys()
                .collect(),
            None => self.listed.keys().collect(),
        }
    }

    /// Returns the hash of the inputs of a build that began after this listing, or `None` if one of
    /// them has changed since.
    pub(crate) fn fingerprint(
        &self,
        build: &Build,
        options: &BuildOptions,
        trace: &BuildTrace,
    ) -> Option<String> {
        let mut files = BTreeMap::new();
        for (name, metadata) in trace.select(&self.listed, Metadata::is_symlink) {
            let mut header = Header::new_gnu();
            header.set_metadata(metadata);
            files.insert(
                name,
                (
                    header.mode().ok()?,
                    hash(&self.root.join(name), metadata).ok()?,
                ),
            );
        }

        let stamps = |context: &Self| -> Vec<_> {
            let used = trace
                .select(&context.listed, Metadata::is_symlink)
                .into_iter();
            used.map(|(name, file)| (name.clone(), file.len(), file.modified().ok()))
                .collect()
        };
        let now = Self::list(build).ok()?;

        (stamps(&now) == stamps(self) && now.dockerfile_text == self.dockerfile_text)
            .then(|| trace.fingerprint(options, &self.dockerfile_text, &files))
    }

    /// Creates a link to the context in `folder`, through which BuildKit reads no stale file.
    ///
    /// BuildKit keeps one copy for all contexts whose directories have the same name, and skips the
    /// files whose size and time are unchanged. The link's name therefore depends on the full path,
    /// and on the last write to each file whose time was set, as by `tar` or `cp -p`.
    #[cfg(unix)]
    pub(crate) fn link_in(&self, folder: &Path) -> Option<PathBuf> {
        use std::os::unix::fs::{MetadataExt, symlink};

        let root = self.root.canonicalize().ok()?;
        let backdated: Vec<_> = self
            .listed
            .iter()
            .filter(|(_, file)| file.is_file() && file.ctime() != file.mtime())
            .map(|(name, file)| (name, file.ino(), file.ctime(), file.ctime_nsec()))
            .collect();
        let identity = format!("{} {backdated:?}", root.display());
        let link = folder.join(sha256_hex(identity.as_bytes()));

        symlink(root, &link).ok()?;
        Some(link)
    }

    /// Returns `None`, because creating a link needs a privilege on Windows.
    #[cfg(not(unix))]
    pub(crate) fn link_in(&self, _folder: &Path) -> Option<PathBuf> {
        None
    }

    /// Returns the files as a tar archive.
    pub(crate) fn pack(self) -> Box<dyn Archive> {
        archive::produce(move |output| {
            let added = (self.dockerfile == ADDED_DOCKERFILE).then_some(&*self.dockerfile_text);
            let mut archive = begin_context(output, added)?;

            for path in &self.paths {
                let source = self.root.join(path);
                append(&mut archive, &source, path)
                    .map_err(|error| io::Error::other(format!("{}: {error}", source.display())))?;
            }
            archive.finish()
        })
    }
}

fn dockerfile_of(build: &Build) -> PathBuf {
    let root = Path::new(".").join(&build.context);

    root.join(build.dockerfile_name(|name| root.join(name).exists()))
}

pub(crate) fn read_dockerfile(build: &Build) -> Result<Vec<u8>, Failure> {
    if let Some(text) = &build.dockerfile_inline {
        return Ok(text.clone().into_bytes());
    }

    let path = dockerfile_of(build);
    fs::read(&path).map_err(|error| exit::file("read", &path, &error))
}

/// Reads the first of the files that exists.
fn read_patterns(files: &[PathBuf]) -> Result<DockerIgnore, Failure> {
    let Some(file) = files.iter().find(|file| file.exists()) else {
        return Ok(DockerIgnore::default());
    };

    let bytes = fs::read(file).map_err(|error| exit::file("read", file, &error))?;
    Ok(DockerIgnore::read(&file.display().to_string(), &bytes)?)
}

fn hash(path: &Path, metadata: &Metadata) -> io::Result<String> {
    if metadata.is_symlink() {
        return Ok(with_slashes(&fs::read_link(path)?));
    }
    if !metadata.is_file() {
        return Ok(String::new());
    }

    let file = File::open(path)?;
    let mut hash = sha256_hex(&[]);
    loop {
        let mut chunk = hash.clone().into_bytes();
        if (&file).take(HASHED_BYTES).read_to_end(&mut chunk)? == 0 {
            return Ok(hash);
        }
        hash = sha256_hex(&chunk);
    }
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

fn with_slashes(path: &Path) -> String {
    path.to_string_lossy()
        .replace(std::path::MAIN_SEPARATOR, "/")
}

fn invalid(message: String) -> Failure {
    Error::new(ErrorCode::ValidationFailed, message)
        .with("field", "build.context")
        .into()
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    fn link_name(root: &Path) -> PathBuf {
        let build = Build {
            context: root.display().to_string(),
            dockerfile_inline: Some("FROM scratch".to_owned()),
            ..Build::default()
        };
        let folder = tempfile::tempdir().unwrap();
        let link = BuildContext::list(&build)
            .ok()
            .and_then(|files| files.link_in(folder.path()))
            .unwrap();

        assert_eq!(link.canonicalize().unwrap(), root.canonicalize().unwrap());
        link.file_name().unwrap().into()
    }

    #[test]
    fn link_changes_with_a_file_that_keeps_its_size_and_time() {
        let root = tempfile::tempdir().unwrap();

        let [first, second] = ["one", "two"].map(|text| {
            let mut file = File::create(root.path().join("new")).unwrap();
            file.write_all(text.as_bytes()).unwrap();
            file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
            fs::rename(root.path().join("new"), root.path().join("page")).unwrap();
            link_name(root.path())
        });

        assert_ne!(first, second);
        assert_eq!(second, link_name(root.path()));
    }
}
