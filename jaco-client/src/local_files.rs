//! Reads and lists the files of a project on this machine, within bounds.

use std::collections::{BTreeMap, VecDeque};
use std::io::{ErrorKind, Read};
use std::path::{Component, MAIN_SEPARATOR, Path, PathBuf};
use std::time::UNIX_EPOCH;

use jaco_core::manifest::bind_facts::{BindOwners, FileAccess, is_placeholder};
use jaco_core::manifest::bounds::MAX_PACKED_FILES;
use jaco_core::manifest::inputs::ProjectInputs;
use jaco_core::ports::{FileError, ListedFile, ProjectFiles};

use crate::platform;

/// Reads a regular file of at most `max_bytes` bytes. Checks the open descriptor, not the path, to
/// avoid a race.
pub(crate) fn read_file(path: &Path, max_bytes: usize) -> std::io::Result<Vec<u8>> {
    let file = platform::open_without_waiting(path)?;
    let metadata = file.metadata()?;
    if metadata.is_dir() {
        return Err(ErrorKind::IsADirectory.into());
    }
    if !metadata.is_file() {
        return Err(std::io::Error::other("not a regular file"));
    }

    let max_bytes = u64::try_from(max_bytes).unwrap_or(u64::MAX);
    let too_large = || std::io::Error::other(format!("larger than {max_bytes} bytes"));
    if metadata.len() > max_bytes {
        return Err(too_large());
    }

    let mut bytes = Vec::with_capacity(metadata.len() as usize);
    // Files in `/proc` report a size of 0, so limit the read too.
    file.take(max_bytes + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > max_bytes {
        return Err(too_large());
    }
    Ok(bytes)
}

/// Project files on the local file system.
pub(crate) struct LocalFiles<'a> {
    /// Directory of the compose file. Symlinks must not point outside it.
    pub(crate) project: PathBuf,
    inputs: Option<&'a ProjectInputs>,
}

impl<'a> LocalFiles<'a> {
    pub(crate) fn in_directory_of(compose: &str) -> Self {
        let folder = Path::new(compose).parent().unwrap_or(Path::new(""));
        let folder = Path::new(".").join(folder);
        let project = folder.canonicalize().unwrap_or(folder);
        Self {
            project,
            inputs: None,
        }
    }

    pub(crate) fn with(self, inputs: &'a ProjectInputs) -> Self {
        Self {
            inputs: Some(inputs),
            ..self
        }
    }
}

impl LocalFiles<'_> {
    fn walk(&self, path: &str) -> Result<Walk, FileError> {
        let top = &expand_home(path);
        let mut inside = vec![self.project.clone()];
        if top.is_absolute() || !top.is_symlink() {
            inside.extend(top.canonicalize());
        }

        let mut walk = Walk {
            inside,
            ..Walk::default()
        };
        walk.visit(top, String::new())?;
        walk.files.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(walk)
    }
}

impl ProjectFiles for LocalFiles<'_> {
    fn read_up_to(&self, path: &str, max_bytes: usize) -> Result<Vec<u8>, FileError> {
        read_file(&expand_home(path), max_bytes).map_err(|error| reason(&error))
    }

    fn list(&self, path: &str) -> Result<Vec<ListedFile>, FileError> {
        Ok(self.walk(path)?.files)
    }

    fn owners(&self, path: &str, is_recursive: bool) -> Option<BindOwners> {
        if is_recursive {
            return Some(self.walk(path).ok()?.owners);
        }

        let path = expand_home(path);
        let mut owners = BindOwners::default();
        match std::fs::metadata(&path) {
            Ok(metadata) => owners.root = access(&metadata),
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {}
            Err(_) => return None,
        }
        owners.has_files = has_files(&path, 0);
        owners.times = newest_files(&path);
        Some(owners)
    }

    fn variable(&self, name: &str) -> Option<String> {
        std::env::var(name).ok()
    }

    fn inputs(&self) -> Option<&ProjectInputs> {
        self.inputs
    }

    fn real_path(&self, path: &str) -> Option<String> {
        let real = expand_home(path).canonicalize().ok()?;
        Some(real.display().to_string().replace(MAIN_SEPARATOR, "/"))
    }
}

fn access(file: &std::fs::Metadata) -> FileAccess {
    FileAccess::new(platform::owner(file), platform::mode(file))
}

/// Returns true if a folder has more than placeholders and empty folders, or cannot be read.
fn has_files(folder: &Path, depth: usize) -> bool {
    let Some(entries) = std::fs::read_dir(folder).ok().filter(|_| depth < MAX_DEPTH) else {
        return true;
    };

    entries.flatten().any(|entry| {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            has_files(&entry.path(), depth + 1)
        } else {
            !is_placeholder(&entry.file_name().to_string_lossy())
        }
    })
}

fn modified(file: &std::fs::Metadata) -> Option<u64> {
    Some(
        file.modified()
            .ok()?
            .duration_since(UNIX_EPOCH)
            .ok()?
            .as_secs(),
    )
}

/// Returns the files of a folder that have changed last. In a large one, it looks only at those
/// near the top, where settings are.
fn newest_files(top: &Path) -> BTreeMap<String, u64> {
    let mut folders = VecDeque::from([PathBuf::new()]);
    let mut files = Vec::new();
    let mut room = SAMPLED_FILES;

    while let Some(folder) = folders.pop_front() {
        for entry in std::fs::read_dir(top.join(&folder))
            .into_iter()
            .flatten()
            .flatten()
            .take(room)
        {
            room -= 1;
            let path = folder.join(entry.file_name());
            match entry.metadata() {
                Ok(file) if file.is_dir() => folders.push_back(path),
                Ok(file) if !is_placeholder(&entry.file_name().to_string_lossy()) => {
                    files.extend(modified(&file).map(|time| (path.display().to_string(), time)));
                }
                _ => {}
            }
        }
    }

    files.sort_by_key(|(_, time)| *time);
    files.into_iter().rev().take(NEWEST_FILES).collect()
}

/// Expands a leading `~` to the home directory.
#[doc(hidden)]
pub fn expand_home(path: &str) -> PathBuf {
    match (Path::new(path).strip_prefix("~"), std::env::home_dir()) {
        (Ok(rest), Some(home)) => home.join(rest),
        _ => PathBuf::from(path),
    }
}

/// Maximum directory depth. A deeper tree is assumed to be a symlink loop.
const MAX_DEPTH: usize = 64;
/// Maximum number of entries in a tree. Larger trees cannot be sent, so the walk stops there.
const MAX_FILES: usize = 2 * MAX_PACKED_FILES;
/// Number of entries of a data folder among which the newest files are looked for.
const SAMPLED_FILES: usize = 10_000;
/// Number of files of a data folder that a notice about edits can name.
const NEWEST_FILES: usize = 5;
const MAX_TREE_BYTES: u64 = 1 << 30;

/// The state of a directory walk.
#[derive(Default)]
struct Walk {
    /// Directories that symlinks may point into.
    inside: Vec<PathBuf>,
    files: Vec<ListedFile>,
    owners: BindOwners,
    bytes: u64,
    /// Number of files and directories visited. Directories count too, because symlinks can
    /// multiply a few empty ones without limit.
    seen: usize,
}

impl Walk {
    fn visit(&mut self, path: &Path, relative: String) -> Result<(), FileError> {
        if path.is_symlink() {
            let lost = |why| FileError::Other(format!("{} is {why}", path.display()));
            let real = path
                .canonicalize()
                .map_err(|_| lost("a dangling symlink"))?;
            if !self.inside.iter().any(|folder| real.starts_with(folder)) {
                return Err(lost("a symlink that points outside the project"));
            }
        }

        let metadata = std::fs::metadata(path).map_err(|error| reason(&error))?;
        self.seen += 1;
        if metadata.is_file() {
            self.bytes = self.bytes.saturating_add(metadata.len());
        }
        if self.seen > MAX_FILES || self.bytes > MAX_TREE_BYTES {
            let message = format!(
                "more than {MAX_FILES} entries or {} GiB",
                MAX_TREE_BYTES >> 30
            );
            return Err(FileError::Other(message));
        }

        let mut access = access(&metadata);
        if let Some(target) = inner_link(path, &relative) {
            let link = path.symlink_metadata().map_err(|error| reason(&error))?;
            access = FileAccess::new(platform::owner(&link), access.mode);
            self.owners.links.insert(relative.clone(), target);
        }

        if relative.is_empty() {
            self.owners.root = access;
        } else if metadata.is_dir() {
            self.owners.folders.insert(relative.clone(), access);
        } else if access.owner() != self.owners.root.owner() {
            self.owners.files.insert(relative.clone(), access.owner());
        }

        if metadata.is_file() {
            self.owners
                .times
                .extend(modified(&metadata).map(|time| (relative.clone(), time)));
            self.files.push(ListedFile {
                path: relative,
                mode: platform::mode(&metadata),
                size: metadata.len(),
            });
            return Ok(());
        }

        if !metadata.is_dir() {
            return Err(FileError::Other(
                "not a regular file or directory".to_owned(),
            ));
        }
        if relative.matches('/').count() > MAX_DEPTH {
            return Err(FileError::Other(
                "directories are nested too deeply".to_owned(),
            ));
        }

        for entry in std::fs::read_dir(path).map_err(|error| reason(&error))? {
            let entry = entry.map_err(|error| reason(&error))?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let below = if relative.is_empty() {
                name
            } else {
                format!("{relative}/{name}")
            };
            self.visit(&entry.path(), below)?;
        }
        Ok(())
    }
}

/// Returns the target of a link that works in a container too, because it never leaves its bind.
fn inner_link(path: &Path, relative: &str) -> Option<String> {
    let target = path.read_link().ok().filter(|_| !relative.is_empty())?;

    target
        .components()
        .try_fold(relative.matches('/').count(), |depth, part| match part {
            Component::Normal(_) => Some(depth + 1),
            Component::CurDir => Some(depth),
            Component::ParentDir => depth.checked_sub(1),
            Component::RootDir | Component::Prefix(_) => None,
        })?;
    Some(target.to_str()?.replace(MAIN_SEPARATOR, "/"))
}

fn reason(error: &std::io::Error) -> FileError {
    match error.kind() {
        ErrorKind::NotFound => FileError::NotFound,
        ErrorKind::PermissionDenied => FileError::PermissionDenied,
        ErrorKind::IsADirectory => FileError::Directory,
        _ => FileError::Other(error.to_string()),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // a panic is an adequate test failure
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    fn scratch(name: &str) -> PathBuf {
        let dir = std::env::temp_dir().join(format!("jaco-files-{name}-{}", std::process::id()));
        let _ = std::fs::remove_dir_all(&dir);
        std::fs::create_dir_all(&dir).unwrap();
        dir
    }

    #[test]
    fn directory_walk_is_bounded_for_symlink_trees() {
        let dir = scratch("links");
        symlink(".", dir.join("a")).unwrap();
        symlink(".", dir.join("b")).unwrap();
        let listed = LocalFiles::in_directory_of("").list(dir.to_str().unwrap());
        std::fs::remove_dir_all(&dir).unwrap();
        assert!(matches!(listed, Err(FileError::Other(_))));
    }

    #[test]
    fn symlinks_must_stay_inside_project() {
        let dir = scratch("project");
        for folder in ["conf", "shared"] {
            std::fs::create_dir(dir.join(folder)).unwrap();
        }
        std::fs::write(dir.join("shared/a"), "a").unwrap();
        symlink("../shared/a", dir.join("conf/a")).unwrap();

        let disk = LocalFiles::in_directory_of(dir.join("compose.yaml").to_str().unwrap());
        let list = || disk.list(dir.join("conf").to_str().unwrap());
        let inside = list().map(|files| files.len());

        symlink("/etc/hostname", dir.join("conf/b")).unwrap();
        let outside = list().unwrap_err().to_string();

        std::fs::remove_file(dir.join("conf/b")).unwrap();
        symlink("nowhere", dir.join("conf/b")).unwrap();
        let lost = list().unwrap_err().to_string();

        std::fs::remove_dir_all(&dir).unwrap();
        assert_eq!(inside, Ok(1));
        assert!(outside.ends_with("points outside the project"), "{outside}");
        assert!(lost.ends_with("a dangling symlink"), "{lost}");
    }

    #[test]
    fn directory_with_too_many_files_is_rejected() {
        let dir = scratch("flat");
        std::fs::File::create(dir.join("file")).unwrap();
        let mut walk = Walk {
            seen: MAX_FILES - 1,
            ..Walk::default()
        };
        let listed = walk.visit(&dir, String::new());
        std::fs::remove_dir_all(&dir).unwrap();
        assert!(matches!(listed, Err(FileError::Other(_))));
    }

    #[test]
    fn read_file_rejects_special_and_oversized_files() {
        let dir = scratch("read");
        let file = dir.join("file");
        std::fs::write(&file, "abc").unwrap();
        let within = read_file(&file, 3);
        let beyond = read_file(&file, 2);
        std::fs::remove_dir_all(&dir).unwrap();
        assert_eq!(within.unwrap(), b"abc");
        assert!(beyond.is_err());
        assert!(read_file(Path::new("/dev/zero"), 1024).is_err());
        assert!(read_file(Path::new("/"), 1024).is_err());
    }
}
