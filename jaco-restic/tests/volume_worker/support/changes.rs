//! Random changes to a tree.

use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, PermissionsExt, lchown, symlink};
use std::path::{Path, PathBuf};

use rustix::fs::{
    AtFlags, CWD, FileType, Mode, RenameFlags, Timespec, Timestamps, XattrFlags, lremovexattr,
    lsetxattr, makedev, mknodat, renameat_with, utimensat,
};

use super::MIB;
use super::listing::{acl_for, file_capabilities, paths};
use super::random::Random;

/// Few names, so that changes collide. Some sort differently as text than as paths.
const NAMES: [&[u8]; 9] = [
    b"a",
    b"a.b",
    b"a b",
    b"b",
    b"volume",
    b"quote\"back\\slash\n",
    b"\xff\xfenot-utf8",
    "gr\u{fc}n\u{1}".as_bytes(),
    b".hidden",
];
const SPECIAL_TYPES: [FileType; 4] = [
    FileType::Fifo,
    FileType::Socket,
    FileType::CharacterDevice,
    FileType::BlockDevice,
];

/// Applies up to `count` changes below `root`. Those that the kernel rejects are skipped.
pub(crate) fn change_randomly(root: &Path, random: &mut Random, count: usize) {
    for _ in 0..count {
        let mut change = Change::new(root, random);
        let _ = change.apply();
    }
}

/// Changes a file's contents, and keeps its size and modification time.
pub(crate) fn rewrite_unnoticeably(path: &Path, offset: u64, bytes: &[u8]) -> io::Result<()> {
    let file = File::options().write(true).open(path)?;
    let before = file.metadata()?;
    let room = before.len().saturating_sub(offset) as usize;

    file.write_all_at(&bytes[..bytes.len().min(room)], offset)?;
    file.set_modified(before.modified()?)
}

struct Change<'a> {
    random: &'a mut Random,
    all: Vec<PathBuf>,
}

impl<'a> Change<'a> {
    fn new(root: &Path, random: &'a mut Random) -> Self {
        let all = paths(root).iter().map(|path| root.join(path)).collect();
        Self { random, all }
    }

    fn apply(&mut self) -> io::Result<()> {
        match self.random.below(22) {
            0..6 => {
                let path = self.new_path()?;
                self.create(&path)
            }
            6 => remove(&self.below_root()?),
            7 => {
                let path = self.below_root()?;
                remove(&path)?;
                self.create(&path)
            }
            8 => fs::rename(self.below_root()?, self.new_path()?),
            9 => {
                let left = self.below_root()?;
                let right = self.below_root()?;
                Ok(renameat_with(CWD, left, CWD, right, RenameFlags::EXCHANGE)?)
            }
            10 => fs::hard_link(self.below_root()?, self.new_path()?),
            11 => self.link_over_existing(),
            12 => self.copy_with_time(),
            13..16 => self.rewrite(),
            16 => self.resize(),
            17 => self.set_owner_and_mode(),
            18 => self.set_time(),
            _ => self.change_attribute(),
        }
    }

    fn create(&mut self, path: &Path) -> io::Result<()> {
        match self.random.below(10) {
            0..3 => fs::create_dir(path),
            3 => symlink(Path::new("/missing/./").join(self.name()), path),
            4 => {
                let kind = SPECIAL_TYPES[self.random.below(SPECIAL_TYPES.len())];
                let device = makedev(240, self.random.below(300) as u32);
                Ok(mknodat(CWD, path, kind, Mode::RUSR, device)?)
            }
            _ => {
                let file = File::create_new(path)?;
                let hole = self.size() * usize::from(self.random.one_in(4));
                let size = self.size();
                let contents = match self.random.below(3) {
                    0 => vec![b'x'; size],
                    _ => self.random.bytes(size),
                };
                file.write_all_at(&contents, hole as u64)
            }
        }
    }

    fn link_over_existing(&mut self) -> io::Result<()> {
        let original = self.file()?;
        let replaced = self.file()?;
        fs::remove_file(&replaced)?;
        fs::hard_link(original, replaced)
    }

    fn copy_with_time(&mut self) -> io::Result<()> {
        let original = self.file()?;
        let mut copy = File::create_new(self.new_path()?)?;
        io::copy(&mut File::open(&original)?, &mut copy)?;
        copy.set_modified(original.metadata()?.modified()?)
    }

    fn rewrite(&mut self) -> io::Result<()> {
        let path = self.file()?;
        let offset = self.random.below(path.metadata()?.len() as usize + 1);
        let length = 1 + self.random.below(20_000);
        rewrite_unnoticeably(&path, offset as u64, &self.random.bytes(length))
    }

    fn resize(&mut self) -> io::Result<()> {
        let file = File::options().write(true).open(self.file()?)?;
        if self.random.one_in(2) {
            return file.set_len(self.size() as u64);
        }

        let length = self.size();
        file.write_all_at(&self.random.bytes(length), file.metadata()?.len())
    }

    fn set_owner_and_mode(&mut self) -> io::Result<()> {
        let path = self.any()?;
        let ids = [0, 999, 70_000, 4_000_000_000];
        lchown(
            &path,
            self.random.pick(&ids).copied(),
            self.random.pick(&ids).copied(),
        )?;
        fs::set_permissions(
            path,
            Permissions::from_mode(self.random.below(0o10000) as u32),
        )
    }

    fn set_time(&mut self) -> io::Result<()> {
        let time = Timespec {
            tv_sec: self.random.below(4_000_000_000) as i64 - 1_000_000_000,
            tv_nsec: self.random.below(1_000_000_000) as i64,
        };
        let times = Timestamps {
            last_access: time,
            last_modification: time,
        };
        Ok(utimensat(
            CWD,
            self.any()?,
            &times,
            AtFlags::SYMLINK_NOFOLLOW,
        )?)
    }

    fn change_attribute(&mut self) -> io::Result<()> {
        let length = self.random.below(3) * 20;
        let (name, value) = match self.random.below(6) {
            0 => ("user.note", self.random.bytes(length)),
            1 => ("trusted.overlay.opaque", self.random.bytes(length)),
            2 => ("security.NTACL", self.random.bytes(length)),
            3 => ("security.capability", file_capabilities()),
            4 => ("system.posix_acl_access", acl_for(1_234)),
            _ => ("system.posix_acl_default", acl_for(4_321)),
        };

        let path = self.any()?;
        if self.random.one_in(4) {
            return Ok(lremovexattr(path, name)?);
        }
        Ok(lsetxattr(path, name, &value, XattrFlags::empty())?)
    }

    /// Returns a size, which is sometimes that of several chunks.
    fn size(&mut self) -> usize {
        match self.random.below(20) {
            0 => 0,
            1 => MIB + self.random.below(4 * MIB),
            2..5 => self.random.below(MIB + MIB / 2),
            5..12 => 100,
            _ => self.random.below(10_000),
        }
    }

    fn name(&mut self) -> &'static OsStr {
        OsStr::from_bytes(NAMES[self.random.below(NAMES.len())])
    }

    fn new_path(&mut self) -> io::Result<PathBuf> {
        Ok(self.pick(0, fs::Metadata::is_dir)?.join(self.name()))
    }

    fn file(&mut self) -> io::Result<PathBuf> {
        self.pick(1, fs::Metadata::is_file)
    }

    fn below_root(&mut self) -> io::Result<PathBuf> {
        self.pick(1, |_| true)
    }

    fn any(&mut self) -> io::Result<PathBuf> {
        self.pick(0, |_| true)
    }

    fn pick(&mut self, skipped: usize, fits: fn(&fs::Metadata) -> bool) -> io::Result<PathBuf> {
        let mut candidates = self.all[skipped..].to_vec();
        candidates.retain(|path| fits(&path.symlink_metadata().unwrap()));

        let picked = self.random.pick(&candidates).cloned();
        picked.ok_or(io::ErrorKind::NotFound.into())
    }
}

fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path).or_else(|_| fs::remove_dir_all(path))
}
