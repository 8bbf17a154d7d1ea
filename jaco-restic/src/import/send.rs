//! Writes the stream of a folder.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use jaco_core::ports::volume_worker::{JobFailure, tree_stream};
use rustix::fs::{Mode, OFlags};

use super::frame::{BLOCK_BYTES, FileBlocks, ImportFrame, ListedEntry};
use crate::capture::block_hashes::BlockHashes;
use crate::failure::{IoContext, JobResult, shown};
use crate::format::crypto::random;
use crate::tree::{Entry, Stat, attributes, has_vanished, walk};

/// Passes over a folder in use are repeated until one is this short, to leave little for the last.
const SHORT_PASS: Duration = Duration::from_secs(2);
const MAX_LIVE_PASSES: usize = 3;

/// The age from which a file's times show any change. A write through a memory map changes them
/// only once its page has been written to disk.
const TRUSTED_AGE: Duration = Duration::from_secs(120);

/// Runs the helper that [`tree_stream`] describes, with the arguments after its command.
///
/// # Errors
///
/// Fails as [`write_stream`] does.
pub fn send_folder(arguments: &[OsString]) -> io::Result<()> {
    let [mode, root, omitted @ ..] = arguments else {
        return Err(io::ErrorKind::InvalidInput.into());
    };

    let wait = (mode == tree_stream::LIVE).then(|| {
        let (stopped, has_stopped) = mpsc::channel();
        std::thread::spawn(move || match io::stdin().lines().next() {
            Some(Ok(_)) => stopped.send(()),
            // The command has ended.
            _ => std::process::exit(1),
        });

        move || {
            eprintln!("{}", tree_stream::READY);
            let _ = has_stopped.recv();
        }
    });

    // Standard output itself would look for line ends.
    let output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    write_stream(Path::new(root), omitted, output, wait).map_err(io::Error::other)
}

/// Writes the stream of the folder `root`, without the contents of `omitted`. With `stop_writers`,
/// copies it while it is in use, calls that function, and then sends the changes.
///
/// # Errors
///
/// Fails if a file cannot be read, or changes during the last pass.
pub fn write_stream(
    root: &Path,
    omitted: &[OsString],
    output: impl Write,
    stop_writers: Option<impl FnOnce()>,
) -> Result<(), JobFailure> {
    let key = random();
    let mut sender = FolderSender {
        root,
        omitted,
        output: BufWriter::with_capacity(1 << 20, output),
        key: BlockHashes::with_key(&key),
        inodes: HashMap::new(),
        buffer: vec![0; BLOCK_BYTES],
    };
    let top = Path::new("");
    sender
        .output
        .write_all(&[tree_stream::MAGIC, &key].concat())
        .or_cannot("send", top)?;

    if let Some(stop_writers) = stop_writers {
        for _ in 0..MAX_LIVE_PASSES {
            let began = Instant::now();
            sender.live_pass()?;
            if began.elapsed() < SHORT_PASS {
                break;
            }
        }
        sender.output.flush().or_cannot("send", top)?;
        stop_writers();
    }

    sender.last_pass()?;
    ImportFrame::End
        .write(&mut sender.output)
        .and_then(|()| sender.output.flush())
        .or_cannot("send", top)
}

struct FolderSender<'a, W: Write> {
    root: &'a Path,
    omitted: &'a [OsString],
    output: BufWriter<W>,
    key: BlockHashes,
    inodes: HashMap<(u64, u64), SentInode>,
    buffer: Vec<u8>,
}

#[derive(Default)]
struct SentInode {
    number: u64,
    blocks: FileBlocks,
    /// The metadata at the last read, if any change of the contents would show in it.
    trusted: Option<Stat>,
}

impl<W: Write> FolderSender<'_, W> {
    fn list(&self) -> JobResult<Vec<(PathBuf, Stat)>> {
        let mut all = Vec::new();

        walk(self.root, |path, stat| {
            let is_omitted = path.parent().is_some_and(|parent| {
                self.omitted
                    .iter()
                    .any(|omitted| parent.starts_with(omitted))
            });
            if !is_omitted {
                all.push((path, stat));
            }
            Ok(())
        })?;
        Ok(all)
    }

    fn live_pass(&mut self) -> JobResult<()> {
        for (path, stat) in self.list()? {
            let is_old = stat
                .changed
                .is_some_and(|changed| changed.age() > TRUSTED_AGE);
            match self.send_contents(&path, stat, is_old) {
                Err(error) if has_vanished(&error) => {}
                sent => sent.or_cannot("send", &path)?,
            }
        }
        Ok(())
    }

    fn last_pass(&mut self) -> JobResult<()> {
        let listed = self.list()?;
        for (path, stat) in &listed {
            self.send_contents(path, *stat, true)
                .or_cannot("send", path)?;
        }

        let again = self.list()?;
        if again != listed {
            let changed = listed
                .iter()
                .zip(&again)
                .find(|(before, after)| before != after);
            let path = changed.map_or(Path::new(""), |((path, _), _)| path);
            let message = format!(
                "{} has changed during the copy; stop what writes to it",
                shown(path)
            );
            return Err(JobFailure::other(message));
        }

        listed
            .iter()
            .try_for_each(|(path, stat)| self.send_entry(path, *stat).or_cannot("send", path))
    }

    fn send_contents(&mut self, path: &Path, stat: Stat, is_still: bool) -> io::Result<()> {
        let number = self.inodes.len() as u64;
        let inode = self
            .inodes
            .entry(stat.identity())
            .or_insert_with(|| SentInode {
                number,
                ..SentInode::default()
            });
        if !stat.is_file() || inode.trusted == Some(stat) {
            return Ok(());
        }

        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK;
        let file = File::from(rustix::fs::open(
            self.root.join(path),
            flags,
            Mode::empty(),
        )?);
        // The path may lead to another file by now.
        let opened = Stat::new(&file.metadata()?, 0);
        if !opened.is_file() || opened.inode != stat.inode {
            return Err(rustix::io::Errno::NOENT.into());
        }

        inode.trusted = is_still.then_some(stat);
        inode.blocks.resize(stat.size);
        ImportFrame::Contents {
            number: inode.number,
            size: stat.size,
        }
        .write(&mut self.output)?;

        for offset in (0..stat.size).step_by(BLOCK_BYTES) {
            let block = &mut self.buffer[..inode.blocks.length_at(offset)];
            if inode.blocks.read(&file, offset, block, &self.key)? {
                ImportFrame::Block(offset).write(&mut self.output)?;
                self.output.write_all(block)?;
            }
        }
        Ok(())
    }

    fn send_entry(&mut self, path: &Path, stat: Stat) -> io::Result<()> {
        let place = self.root.join(path);
        let mut entry = Entry::new(path.to_owned(), stat);
        entry.attributes = attributes::of_path(&place)?;
        if stat.is_symlink() {
            entry.target = fs::read_link(&place)?;
        }

        let inode = &self.inodes[&stat.identity()];
        let listed = ListedEntry::new(entry, inode.number, inode.blocks.digest());
        ImportFrame::Entry(Box::new(listed)).write(&mut self.output)
    }
}
