//! Turns a volume into a tar archive, while its files may be changing.

mod tar_stream;

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};

use crate::failure::{IoContext, JobResult};
use crate::tree::{Entry, RootIds, attributes, has_vanished, walk};
pub(crate) use tar_stream::TarStream;

const BUFFER_BYTES: usize = 128 << 10;

/// Archives the files below `root`. A file whose size changes during the read is cut, or filled
/// with zeros, as GNU tar does.
pub(crate) fn volume(root: &Path, root_ids: RootIds, mut archive: TarStream<'_>) -> JobResult<()> {
    let mut first_names: HashMap<(u64, u64), PathBuf> = HashMap::new();
    let mut buffer = vec![0; BUFFER_BYTES];

    walk(root, |path, stat| {
        let mut entry = Entry::new(path, stat);
        let file = match open(root, &mut entry) {
            Err(error) if has_vanished(&error) => return Ok(()),
            opened => opened.or_cannot("read", &entry.path)?,
        };
        root_ids.translate(RootIds::default(), &mut entry);

        if stat.links > 1 {
            if let Some(original) = first_names.get(&stat.identity()) {
                return archive.begin(&entry, Some(original));
            }
            first_names.insert(stat.identity(), entry.path.clone());
        }
        archive.begin(&entry, None)?;

        let Some(file) = file else {
            return Ok(());
        };
        let mut contents = file.chain(io::repeat(0)).take(stat.size);
        loop {
            match contents.read(&mut buffer).or_cannot("read", &entry.path)? {
                0 => return Ok(()),
                length => archive.write(&buffer[..length])?,
            }
        }
    })?;
    archive.finish()
}

/// Completes an entry with its attributes and its target, and opens it if it is a regular file.
fn open(root: &Path, entry: &mut Entry) -> io::Result<Option<File>> {
    let path = root.join(&entry.path);
    if !entry.stat.is_file() {
        entry.attributes = attributes::of_path(&path)?;
        if entry.stat.is_symlink() {
            entry.target = fs::read_link(path)?;
        }
        return Ok(None);
    }

    // By now the name may be a pipe, which would block, or a link that leads out of the volume.
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = File::from(rustix::fs::open(path, flags, Mode::empty())?);
    if !file.metadata()?.is_file() {
        return Err(rustix::io::Errno::NOENT.into());
    }

    entry.attributes = attributes::of_file(&file)?;
    Ok(Some(file))
}
