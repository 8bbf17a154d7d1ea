//! Round trips of volumes through a repository in memory.

use std::collections::BTreeMap;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::Path;
use std::{fs, io};

use bytes::Bytes;
use jaco_core::ports::volume_copies::FileCall;
use parking_lot::Mutex;
use tempfile::TempDir;

use super::*;

#[derive(Default)]
struct MemoryFiles {
    files: Mutex<BTreeMap<String, Vec<u8>>>,
    /// A file that is changed when the next index is written, which is late in a capture.
    disturbed: Mutex<Option<PathBuf>>,
}

impl FileCalls for MemoryFiles {
    fn call(&self, call: FileCall, data: &[Bytes]) -> io::Result<Vec<u8>> {
        let mut files = self.files.lock();
        match call {
            FileCall::List(folder) | FileCall::Folders(folder) => {
                let below = files.iter().filter(|(path, _)| path.starts_with(&folder));
                let listing: Vec<_> = below.map(|(path, it)| (path, it.len())).collect();
                return Ok(serde_json::to_vec(&listing)?);
            }
            FileCall::Read(path, None) => return Ok(files[&path].clone()),
            FileCall::Read(path, Some((offset, length))) => {
                return Ok(files[&path][offset as usize..][..length as usize].to_vec());
            }
            FileCall::Write(path) => {
                if let Some(file) = self.disturbed.lock().take_if(|_| path.contains("/index/")) {
                    fs::write(file, "changed")?;
                }
                files.insert(path, data.concat());
            }
            FileCall::Remove(path) => drop(files.remove(&path)),
        }
        Ok(Vec::new())
    }
}

fn volume(files: &Arc<MemoryFiles>, password: &str) -> (TempDir, PathBuf, VolumeRepository) {
    let directory = TempDir::new().unwrap();
    let mount = directory.path().join("db");
    let root = mount.join(VOLUME);
    fs::create_dir_all(&root).unwrap();
    let request = WorkerRequest {
        deployment: "shop".to_owned(),
        volume: "db".to_owned(),
        password: password.to_owned(),
        is_shared: false,
        step: WorkerStep::List,
    };
    let repository = VolumeRepository::new(Arc::clone(files) as _, &request, mount);
    (directory, root, repository)
}

fn capture(is_still: bool) -> WorkerStep {
    WorkerStep::Capture {
        is_still,
        at: Timestamp(1_000),
        origin: "cluster".to_owned(),
        is_replaced: false,
        deployment: Some("{}".to_owned()),
    }
}

fn restore(snapshot: &VolumeSnapshot) -> WorkerStep {
    WorkerStep::Restore {
        id: snapshot.id.clone(),
        trusts_times: true,
    }
}

fn back_up(repository: &mut VolumeRepository) -> VolumeSnapshot {
    repository.run(&capture(false)).unwrap();
    repository.run(&capture(true)).unwrap();
    let mut reply = repository.run(&WorkerStep::Commit).unwrap();
    reply.snapshots.remove(0)
}

fn noise(bytes: u32) -> Vec<u8> {
    let blocks = (0..bytes / 32).map(|it| Sha256::digest(it.to_be_bytes()));
    blocks.flatten().collect()
}

fn fill(root: &Path) {
    fs::create_dir_all(root.join("deep/empty")).unwrap();
    fs::write(root.join("large"), noise(8 << 20)).unwrap();
    fs::write(root.join("deep/.gitignore"), "*").unwrap();
    fs::write(root.join("deep/linked"), "twice").unwrap();
    fs::hard_link(root.join("deep/linked"), root.join("link")).unwrap();
    symlink("/etc/passwd", root.join("symbolic")).unwrap();
    chown(root, Some(999), Some(70)).unwrap();
    fs::set_permissions(root, fs::Permissions::from_mode(0o700)).unwrap();
}

#[test]
fn second_snapshot_adds_and_restores_only_the_changes() {
    let files = Arc::default();
    let (_source, from, mut writer) = volume(&files, "password");
    let (_target, to, mut reader) = volume(&files, "password");
    fill(&from);
    fs::write(from.join("old"), "old").unwrap();
    let first = back_up(&mut writer);
    reader.run(&restore(&first)).unwrap();

    let mut large = noise(8 << 20);
    large[4 << 20] ^= 1;
    fs::write(from.join("large"), &large).unwrap();
    fs::remove_file(from.join("old")).unwrap();
    let second = back_up(&mut writer);
    assert!(second.added_bytes < first.added_bytes / 3, "{second:?}");
    let compare = WorkerStep::Compare(second.id.clone());
    assert!(reader.run(&compare).is_err());
    writer.run(&WorkerStep::Forget(vec![first.id])).unwrap();
    reader.run(&restore(&second)).unwrap();
    reader.run(&compare).unwrap();

    assert!(fs::read(to.join("large")).unwrap() == large);
    assert!(!to.join("old").exists() && to.join("deep/empty").is_dir());
    assert_eq!(fs::metadata(to.join("link")).unwrap().nlink(), 2);
    assert_eq!(
        fs::read_link(to.join("symbolic")).unwrap(),
        Path::new("/etc/passwd")
    );
    let root = fs::metadata(&to).unwrap();
    assert_eq!(
        (root.uid(), root.gid(), root.mode() & 0o777),
        (999, 70, 0o700)
    );
    let description = reader.run(&WorkerStep::Deployment(second.id)).unwrap();
    assert_eq!(description.deployment, "{}");
    assert_eq!(reader.run(&WorkerStep::List).unwrap().snapshots.len(), 1);
}

#[test]
fn capture_of_changing_files_leaves_no_snapshot() {
    let files: Arc<MemoryFiles> = Arc::default();
    let (_source, from, mut writer) = volume(&files, "password");
    fs::write(from.join("file"), "first").unwrap();
    *files.disturbed.lock() = Some(from.join("file"));
    assert!(writer.run(&capture(true)).is_err());
    assert!(writer.run(&WorkerStep::Commit).is_err());
    let (_target, _, mut reader) = volume(&files, "password");
    assert_eq!(reader.run(&WorkerStep::List).unwrap().snapshots, []);
}

#[test]
fn wrong_password_opens_nothing() {
    let files = Arc::default();
    let (_source, _, mut writer) = volume(&files, "password");
    back_up(&mut writer);
    let (_target, _, mut reader) = volume(&files, "another");
    let error = reader.run(&WorkerStep::List).err().unwrap();
    assert!(error.to_string().contains("cannot decrypt"), "{error}");
}
