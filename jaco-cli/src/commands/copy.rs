//! `jaco cp`: copies files to or from a container, as a tar archive through `jaco exec`.

use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use futures::StreamExt;
use jaco_client::messages;
use jaco_core::cluster::deployment::ReplicaState;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::ports::container_exec::{ExecInput, ExecInputs};
use jaco_core::ports::container_runtime::Archive;
use parking_lot::Mutex;
use serde_json::json;

use super::opened_backup::with_copy;
use super::{target, waiting};
use crate::args::CopyArgs;
use crate::connection::client;
use crate::{Context, Failure, archive, exit};

/// The name in an archive of a folder whose contents are copied, as in `jaco cp site/. web:/www`.
const CONTENTS: &str = ".";
/// Maximum number of bytes of the container's error output that are kept.
const MAX_ERROR_BYTES: usize = 4 << 10;
/// A command that prints the first of its arguments that exists and is not a real folder.
const FIND_NON_FOLDER: [&str; 4] = [
    "sh",
    "-c",
    r#"for path; do
        if [ -L "$path" ] || { [ -e "$path" ] && [ ! -d "$path" ]; }; then echo "$path"; break; fi
    done"#,
    "sh",
];
/// A script that ends an upload. Its arguments are `keep` or `discard`, the name of the staging
/// folders, and their parents. A rename within one folder never crosses a mount.
const FINISH_UPLOAD: &str = r#"action=$1 staging=$2 code=0
    shift 2
    for folder; do
        from=$folder/$staging locked=
        [ -d "$from" ] || continue
        [ -w "$folder" ] || { chmod -- u+w "$folder" && locked=1; }
        for file in "$from"/* "$from"/.[!.]* "$from"/..?*; do
            if [ "$action" = keep ] && { [ -e "$file" ] || [ -L "$file" ]; }; then
                mv -f -- "$file" "$folder/" || code=1 action=discard
            fi
        done
        rm -rf -- "$from"
        [ -z "$locked" ] || chmod -- u-w "$folder"
    done
    exit $code"#;
/// A script that overwrites its second argument with the content of its first. If that fails, as
/// on a full disk, it puts the old content back.
const OVERWRITE: &str = r#"[ -f "$1" ] && cat <"$2" >"$1.old" || exit
    cat <"$1" >"$2" || { cat <"$1.old" >"$2"; exit 1; }"#;
/// Number of paths that one command gets.
const PATHS_PER_COMMAND: usize = 200;

pub(crate) async fn run(context: &Context, args: &CopyArgs) -> Result<(), Failure> {
    let container = |target: String| CopyContainer {
        context,
        target,
        user: args.user.clone().unwrap_or_default(),
    };

    if args.source == "-" || args.destination == "-" {
        return Err(invalid(
            "`-` is not supported; to stream an archive, run `tar` with `jaco exec`",
        ));
    }

    let copied = match (remote(&args.source), remote(&args.destination)) {
        (Some((target, path)), None) => {
            let target = target::container(context, target).await?;
            let destination = Path::new(&args.destination);
            let download = async |target| container(target).download(path, destination).await;

            if args.backup.is_given() {
                with_copy(context, &target, &args.backup, download).await
            } else {
                download(target).await
            }
        }
        (None, Some(_)) if args.backup.is_given() => Err(invalid("a backup can only be read")),
        (None, Some((target, path))) => {
            let replicas = replicas(context, target).await?;
            upload(replicas.into_iter().map(container), &args.source, path).await
        }
        _ => Err(invalid(
            "exactly one path must be in a container, such as shop/web:/etc/hosts; start a local \
             path that has a colon with ./",
        )),
    };
    copied?;

    let receipt = json!({"source": args.source, "destination": args.destination});
    context.printer.document(&receipt, |_| String::new())
}

/// Returns the replicas of a service that have a container, or else the target itself.
async fn replicas(context: &Context, text: &str) -> Result<Vec<String>, Failure> {
    let target = target::container(context, text).await?;
    let Some((deployment, service)) = target.split_once('/') else {
        return Ok(vec![target]);
    };

    let rows = waiting::read(context, deployment).await?.status.replicas;
    let ids: Vec<String> = rows
        .iter()
        .filter(|row| row.service.as_str() == service && !row.one_off && !row.outgoing)
        .filter(|row| row.container_id.is_some() && row.state != ReplicaState::Completed)
        .map(|row| row.id.to_string())
        .collect();

    Ok(if ids.is_empty() { vec![target] } else { ids })
}

/// Copies a local file or folder into each container.
async fn upload(
    containers: impl Iterator<Item = CopyContainer<'_>>,
    source: &str,
    path: &str,
) -> Result<(), Failure> {
    let local = Path::new(source);
    fs::symlink_metadata(local).map_err(|error| exit::file("read", local, &error))?;

    // On a shared volume, the first copy could create the folder into which the next would go.
    let mut destinations = Vec::new();
    for container in containers {
        let destination = container.destination(source, path).await?;
        destinations.push((container, destination));
    }

    for (container, (folder, name)) in destinations {
        if local.is_dir() {
            container.merge_folder(source, &folder, name).await?;
        } else {
            container.replace_file(source, &folder, &name).await?;
        }
    }
    Ok(())
}

/// Splits `<target>:<path>`. A local path with a colon must start with `.` or be absolute.
fn remote(argument: &str) -> Option<(&str, &str)> {
    if argument.starts_with('.') || Path::new(argument).is_absolute() {
        return None;
    }

    argument.split_once(':')
}

/// Splits a path in a container into its folder and its last name.
fn split(path: &str) -> Result<(&str, &str), Failure> {
    let (folder, name) = match path.trim_end_matches('/').rsplit_once('/') {
        Some(("", name)) => ("/", name),
        Some(parts) => parts,
        None => (".", path.trim_end_matches('/')),
    };

    if matches!(name, "" | "..") {
        return Err(invalid(format!(
            "\"{path}\" does not end in the name of a file or folder"
        )));
    }
    Ok((folder, name))
}

/// The container on the other side of a copy.
struct CopyContainer<'a> {
    context: &'a Context,
    target: String,
    user: String,
}

/// The result of a command in the container.
struct CommandExit {
    code: i64,
    errors: String,
}

impl CopyContainer<'_> {
    async fn download(&self, path: &str, destination: &Path) -> Result<(), Failure> {
        let (folder, name) = split(path)?;
        let failed = |error| exit::file("write", destination, &error);

        let (parent, destination) = if destination.is_dir() {
            (destination, destination.join(name))
        } else {
            (
                destination.parent().unwrap_or(destination),
                destination.to_owned(),
            )
        };

        let existing = fs::metadata(&destination);
        if existing.is_ok_and(|metadata| !metadata.is_file() && !metadata.is_dir()) {
            return Err(invalid(format!(
                "{} is neither a file nor a folder",
                destination.display()
            )));
        }

        let staging = StagingFolder::create(parent).map_err(failed)?;

        // A trailing slash follows a symlink to a folder.
        let inside = if path.ends_with('/') { "/." } else { "" };
        let command = [
            "tar",
            "-cf",
            "-",
            "-C",
            folder,
            &format!("./{name}{inside}"),
        ];

        let mut spool = File::create(staging.archive()).map_err(failed)?;
        let exit = self
            .exec(&command, ArchiveInput::default(), &mut spool)
            .await?;
        self.check(&exit)?;

        staging.unpack(name, &destination).map_err(failed)
    }

    /// Returns the folder in the container that gets `source`, and the name that it has there.
    async fn destination(&self, source: &str, path: &str) -> Result<(String, PathBuf), Failure> {
        let local = Path::new(source);
        let is_folder = self.test("-d", path).await?;
        let path = &if !is_folder && self.test("-L", path).await? {
            self.link_target(path).await?
        } else {
            path.to_owned()
        };

        let (folder, name) = match local.file_name() {
            _ if !is_folder && path.ends_with('/') && !local.is_dir() => {
                return Err(invalid(format!("{} has no folder {path}", self.target)));
            }
            _ if !is_folder => split(path).map(|(folder, name)| (folder, PathBuf::from(name)))?,
            Some(name) if !source.ends_with("/.") => (path.as_str(), PathBuf::from(name)),
            // An entry for the folder itself would replace the mode of the destination.
            _ => (path.as_str(), PathBuf::new()),
        };

        Ok((folder.to_owned(), name))
    }

    /// Uploads a file next to its destination and renames it, so that a failure keeps the old one.
    async fn replace_file(&self, source: &str, folder: &str, name: &Path) -> Result<(), Failure> {
        let staging = staging_name();
        let staged = Path::new(&staging).join(name);

        let replace = async {
            self.extract(source, folder, move |archive, local| {
                archive.append_path_with_name(local, staged)
            })
            .await?;

            let path = format!("{folder}/{staging}/{}", name.display());
            let command = ["mv", "-f", "--", &path, folder];
            let mut exit = self
                .exec(&command, ArchiveInput::default(), &mut io::sink())
                .await?;

            // A rename onto a mounted file fails with EBUSY.
            if exit.code != 0 && exit.errors.ends_with("busy") {
                let destination = format!("{folder}/{}", name.display());
                let command = ["sh", "-c", OVERWRITE, "sh", &path, &destination];
                exit = self
                    .exec(&command, ArchiveInput::default(), &mut io::sink())
                    .await?;
            }
            self.check_move(&exit)
        };
        let replaced: Result<(), Failure> = replace.await;

        let command = ["rm", "-rf", "--", &format!("{folder}/{staging}")];
        let _ = self
            .exec(&command, ArchiveInput::default(), &mut io::sink())
            .await;
        replaced
    }

    /// Uploads all files of a folder next to their destinations, and only then renames them.
    async fn merge_folder(&self, source: &str, parent: &str, name: PathBuf) -> Result<(), Failure> {
        let folders = self.check_folders(Path::new(source), parent, &name).await?;
        let staging = staging_name();

        let staged = staging.clone();
        let mut outcome = self
            .extract(source, parent, move |archive, local| {
                pack_folder(archive, local, &name, &staged)
            })
            .await;

        for batch in folders.chunks(PATHS_PER_COMMAND) {
            let action = if outcome.is_ok() { "keep" } else { "discard" };
            let mut command = vec!["sh", "-c", FINISH_UPLOAD, "sh", action, staging.as_str()];
            command.extend(batch.iter().map(String::as_str));

            match self
                .exec(&command, ArchiveInput::default(), &mut io::sink())
                .await
            {
                Ok(exit) => outcome = outcome.and(self.check_move(&exit)),
                Err(failure) => return outcome.and(Err(failure)),
            }
        }
        outcome
    }

    /// Unpacks the entries that `pack` creates from `source` in a folder of the container.
    async fn extract(
        &self,
        source: &str,
        folder: &str,
        pack: impl FnOnce(&mut UploadArchive<'_>, &Path) -> io::Result<()> + Send + 'static,
    ) -> Result<(), Failure> {
        let local = PathBuf::from(source);
        let input = ArchiveInput {
            archive: Some(archive::produce(move |output| {
                let mut archive: UploadArchive<'_> = tar::Builder::new(output);
                archive.follow_symlinks(false);
                archive.sparse(false);
                pack(&mut archive, &local)?;
                archive.finish()
            })),
            error: Arc::default(),
        };
        let read_error = Arc::clone(&input.error);
        // With `-o` the files belong to the user in the container, not to the local one.
        let command = ["tar", "-xof", "-", "-C", folder];
        let exit = self.exec(&command, input, &mut io::sink()).await?;

        // `tar` can accept an archive that ends early, so its exit code is not enough.
        if let Some(reason) = read_error.lock().take() {
            return Err(invalid(format!(
                "the copy is incomplete: read {source}: {reason}"
            )));
        }
        self.check(&exit)
    }

    /// Fails if a local folder would replace a file or a symlink, which `tar` deletes silently.
    /// Returns the paths of the folders in the container.
    async fn check_folders(
        &self,
        local: &Path,
        parent: &str,
        name: &Path,
    ) -> Result<Vec<String>, Failure> {
        let top = match name.to_string_lossy() {
            name if name.is_empty() => format!("{parent}/."),
            name => format!("{parent}/{name}"),
        };
        let mut folders = Vec::new();
        list_folders(local, top, &mut folders)
            .map_err(|error| exit::file("read", local, &error))?;

        for batch in folders.chunks(PATHS_PER_COMMAND) {
            let paths = batch.iter().map(String::as_str);
            let command: Vec<&str> = FIND_NON_FOLDER.into_iter().chain(paths).collect();
            let mut found = Vec::new();
            let exit = self
                .exec(&command, ArchiveInput::default(), &mut found)
                .await?;

            self.check(&exit)?;
            if !found.is_empty() {
                return Err(invalid(format!(
                    "cannot copy a folder onto the file or symlink {}",
                    String::from_utf8_lossy(&found).trim_end()
                )));
            }
        }
        Ok(folders)
    }

    /// Returns the path that a symlink in the container leads to.
    async fn link_target(&self, path: &str) -> Result<String, Failure> {
        let mut target = Vec::new();
        let command = ["readlink", "-f", path];
        let exit = self
            .exec(&command, ArchiveInput::default(), &mut target)
            .await?;

        if exit.code != 0 {
            return Err(invalid(format!("cannot follow the symlink {path}")));
        }
        Ok(String::from_utf8_lossy(&target).trim_end().to_owned())
    }

    /// Returns the result of `test` for a path in the container.
    async fn test(&self, flag: &str, path: &str) -> Result<bool, Failure> {
        let command = ["test", flag, path];
        let exit = self
            .exec(&command, ArchiveInput::default(), &mut io::sink())
            .await?;

        Ok(exit.code == 0)
    }

    /// Runs a command and writes its standard output to `output`.
    async fn exec(
        &self,
        command: &[&str],
        input: ArchiveInput,
        output: &mut impl Write,
    ) -> Result<CommandExit, Failure> {
        let start = messages::ExecStart {
            target: self.target.clone(),
            command: command.iter().map(ToString::to_string).collect(),
            user: self.user.clone(),
            ..messages::ExecStart::default()
        };
        let client = client(&self.context.global)?;
        let mut parts = Box::pin(client.exec(start, Box::new(input)).await?);

        let mut errors = Vec::new();
        while let Some(part) = parts.next().await {
            let part = part?;
            if let Some(code) = part.exit_code {
                let errors = String::from_utf8_lossy(&errors).trim().to_owned();
                return Ok(CommandExit { code, errors });
            }

            if !part.stderr {
                output
                    .write_all(&part.data)
                    .map_err(|error| invalid(format!("write the copy: {error}")))?;
            } else if errors.len() < MAX_ERROR_BYTES {
                errors.extend(part.data);
            }
        }

        Err(Error::internal("the command finished without an exit code").into())
    }

    fn check_move(&self, exit: &CommandExit) -> Result<(), Failure> {
        match exit.code {
            0 => Ok(()),
            code => Err(invalid(format!(
                "`mv` in {} exited with code {code}: {}",
                self.target, exit.errors
            ))),
        }
    }

    fn check(&self, exit: &CommandExit) -> Result<(), Failure> {
        let target = &self.target;

        match exit.code {
            0 => Ok(()),
            126 | 127 => Err(invalid(format!(
                "cannot run `tar` or `sh` in {target}, which `jaco cp` needs"
            ))),
            code => Err(invalid(format!(
                "`tar` in {target} exited with code {code}: {}",
                exit.errors
            ))),
        }
    }
}

/// Adds `remote`, and the path in the container of each folder below `local`.
fn list_folders(local: &Path, remote: String, folders: &mut Vec<String>) -> io::Result<()> {
    for entry in fs::read_dir(local)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            let below = format!("{remote}/{}", entry.file_name().to_string_lossy());
            list_folders(&entry.path(), below, folders)?;
        }
    }

    folders.push(remote);
    Ok(())
}

/// Returns a random name, since process IDs can be equal on two machines.
fn staging_name() -> String {
    format!(".jaco-cp-{:x}", RandomState::new().hash_one(0_u8))
}

type UploadArchive<'a> = tar::Builder<&'a mut dyn Write>;

/// Adds the folder `local` under `name`. The file `css/a` becomes `<name>/css/<staging>/a`.
fn pack_folder(
    archive: &mut UploadArchive<'_>,
    local: &Path,
    name: &Path,
    staging: &str,
) -> io::Result<()> {
    if !name.as_os_str().is_empty() {
        archive.append_dir(name, local)?;
    }

    for entry in fs::read_dir(local)? {
        let entry = entry?;
        let kind = entry.file_type()?;
        let staged = name.join(staging).join(entry.file_name());

        if kind.is_file() || kind.is_symlink() {
            archive.append_path_with_name(entry.path(), staged)?;
        } else if !kind.is_dir() {
            pack_special(archive, &entry.path(), &staged)?;
        } else if let Some(child) = entry.file_name().to_str() {
            pack_folder(archive, &entry.path(), &name.join(child), staging)?;
        } else {
            // No command can name this folder, so it is renamed like a file.
            archive.append_dir_all(staged, entry.path())?;
        }
    }
    Ok(())
}

/// Adds a FIFO. The builder would store it under its local path.
fn pack_special(archive: &mut UploadArchive<'_>, local: &Path, name: &Path) -> io::Result<()> {
    let mut header = tar::Header::new_gnu();
    header.set_metadata(&fs::symlink_metadata(local)?);
    if !header.entry_type().is_fifo() {
        return Err(io::Error::other(format!(
            "{} is a socket or a device",
            local.display()
        )));
    }

    archive.append_data(&mut header, name, io::empty())
}

/// The standard input of a command: an archive, or nothing.
#[derive(Default)]
struct ArchiveInput {
    archive: Option<Box<dyn Archive>>,
    /// The reason why the archive ended early.
    error: Arc<Mutex<Option<String>>>,
}

#[async_trait]
impl ExecInputs for ArchiveInput {
    async fn next(&mut self) -> Option<ExecInput> {
        match self.archive.as_mut()?.next().await? {
            Ok(bytes) => Some(ExecInput::Data(bytes)),
            Err(reason) => {
                *self.error.lock() = Some(reason);
                None
            }
        }
    }
}

/// A temporary folder next to the destination. The container controls the archive, so it is
/// unpacked here, and only the requested name is moved out.
struct StagingFolder(PathBuf);

impl StagingFolder {
    fn create(parent: &Path) -> io::Result<Self> {
        let path = parent.join(format!(".jaco-cp-{}", std::process::id()));
        fs::create_dir(&path)?;

        Ok(Self(path))
    }

    fn archive(&self) -> PathBuf {
        self.0.join("archive.tar")
    }

    fn unpack(&self, name: &str, destination: &Path) -> io::Result<()> {
        let files = self.0.join("files");
        tar::Archive::new(File::open(self.archive())?).unpack(&files)?;

        if name == CONTENTS {
            merge(&files, destination)
        } else {
            merge(&files.join(name), destination)
        }
    }
}

impl Drop for StagingFolder {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Moves a file or folder. A folder that exists keeps its other files. No symlink is followed.
fn merge(from: &Path, to: &Path) -> io::Result<()> {
    let is_folder =
        |path: &Path| fs::symlink_metadata(path).is_ok_and(|metadata| metadata.is_dir());
    if !is_folder(from) || !is_folder(to) {
        return fs::rename(from, to);
    }

    for entry in fs::read_dir(from)? {
        let entry = entry?;
        merge(&entry.path(), &to.join(entry.file_name()))?;
    }
    Ok(())
}

fn invalid(message: impl Into<String>) -> Failure {
    Error::new(ErrorCode::ValidationFailed, message).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_split_into_target_folder_and_name() {
        assert_eq!(remote("shop/web:/etc/a:b"), Some(("shop/web", "/etc/a:b")));
        assert_eq!(remote("./a:b"), None);

        for (path, expected) in [
            ("/etc/hosts", Some(("/etc", "hosts"))),
            ("/www/", Some(("/", "www"))),
            ("/www/.", Some(("/www", "."))),
            ("notes", Some((".", "notes"))),
            ("/www/..", None),
            ("/", None),
        ] {
            assert_eq!(split(path).ok(), expected, "{path}");
        }
    }

    #[cfg(unix)]
    #[test]
    fn uploaded_folder_replaces_files_only_at_its_end() {
        let root = StagingFolder::create(&std::env::temp_dir()).unwrap();
        for side in ["new", "old"] {
            fs::create_dir_all(root.0.join(side).join("css")).unwrap();
            fs::write(root.0.join(side).join("css/.a b"), side).unwrap();
        }

        let mut bytes: Vec<u8> = Vec::new();
        let mut archive: UploadArchive<'_> = tar::Builder::new(&mut bytes);
        pack_folder(&mut archive, &root.0.join("new"), Path::new("old"), ".part").unwrap();
        drop(archive);

        let folder = root.0.join("old/css");
        for (action, expected) in [("discard", "old"), ("keep", "new")] {
            tar::Archive::new(bytes.as_slice()).unpack(&root.0).unwrap();
            let status = std::process::Command::new("sh")
                .args(["-c", FINISH_UPLOAD, "sh", action, ".part"])
                .arg(&folder)
                .status();

            assert!(status.unwrap().success());
            assert_eq!(fs::read_to_string(folder.join(".a b")).unwrap(), expected);
            assert_eq!(fs::read_dir(&folder).unwrap().count(), 1);
        }
    }

    #[cfg(unix)]
    #[test]
    fn failed_overwrite_restores_the_mounted_file() {
        // This `cat` writes only a part of the new content, as on a full disk.
        let full_disk = r#"cat() {
            read -r line
            [ "$line" != new ] || { printf n; return 1; }
            echo "$line"
        }"#;
        let folder = tempfile::tempdir().unwrap();
        let staged = folder.path().join("staged");
        let mounted = folder.path().join("mounted");
        fs::write(&staged, "new\n").unwrap();
        fs::write(&mounted, "old\n").unwrap();

        for (prelude, succeeds, expected) in [(full_disk, false, "old\n"), ("", true, "new\n")] {
            let script = format!("{prelude}\n{OVERWRITE}");
            let status = std::process::Command::new("sh")
                .args(["-c", script.as_str(), "sh"])
                .args([&staged, &mounted])
                .status();

            assert_eq!(status.unwrap().success(), succeeds);
            assert_eq!(fs::read_to_string(&mounted).unwrap(), expected);
        }
    }
}
