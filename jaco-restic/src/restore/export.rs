//! Turns a snapshot into a tar archive like the one that Docker makes of a volume.

use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use jaco_core::ports::volume_worker::JobFailure;
use rustix::fs::{FileType, major, minor};
use tar::{Builder, EntryType, Header};

use super::Restore;
use super::pieces::{self, Piece};
use crate::failure::JobResult;
use crate::parallel;
use crate::tree::{Entry, first_links};

const ROOT: &[u8] = b"volume/";
const BLOCK_BYTES: usize = 512;
/// The size from which a part of the archive is sent.
const PART_BYTES: usize = 256 << 10;
/// The number of batches that are downloaded at once.
const BATCHES_AHEAD: usize = 4;
/// The only extended attribute that Docker keeps.
const CAPABILITY: &str = "security.capability";

impl Restore<'_> {
    /// Passes the parts of the archive to `send`. After a failure, the archive lacks its end.
    pub(crate) fn export(&self, mut send: impl FnMut(&[u8]) -> JobResult<()>) -> JobResult<()> {
        let firsts = first_links(&self.entries);
        let members = self.entries.iter().enumerate().map(|(position, entry)| {
            let first = firsts[position];
            (entry, (first != position).then(|| &self.entries[first]))
        });

        let originals = members.clone().filter(|(_, original)| original.is_none());
        let mut batches = pieces::batches(originals.flat_map(|(entry, _)| pieces::pieces(entry)));
        let mut contents = Vec::new().into_iter().flatten();
        let mut archive = Builder::new(Vec::new());

        for (entry, original) in members {
            append_header(&mut archive, entry, original)
                .map_err(|error| JobFailure::other(format!("cannot archive a file: {error}")))?;
            let part = archive.get_mut();

            let mut missing = original.map_or(entry.chunks.len(), |_| 0);
            while missing > 0 {
                let Some(chunk) = contents.next() else {
                    let ahead = batches.by_ref().take(BATCHES_AHEAD);
                    let downloaded = parallel::map(ahead, |batch| self.download(&batch))?;
                    contents = downloaded.into_iter().flatten();
                    continue;
                };
                missing -= 1;
                part.extend::<Vec<u8>>(chunk);
                send_blocks(part, &mut send)?;
            }
            part.resize(part.len().next_multiple_of(BLOCK_BYTES), 0);
            send_blocks(part, &mut send)?;
        }

        send(&archive.into_inner().expect("a vector accepts every write"))
    }

    /// Returns the contents of the pieces in their order.
    fn download(&self, batch: &[Piece<'_>]) -> JobResult<Vec<Vec<u8>>> {
        let mut contents = vec![Vec::new(); batch.len()];

        pieces::download_indexed(self.reader(), batch, |position, data| {
            contents[position] = data;
            Ok(())
        })?;
        Ok(contents)
    }
}

/// Sends the complete blocks of a part that is large enough.
fn send_blocks(part: &mut Vec<u8>, send: &mut impl FnMut(&[u8]) -> JobResult<()>) -> JobResult<()> {
    if part.len() >= PART_BYTES {
        let end = part.len() - part.len() % BLOCK_BYTES;
        send(&part[..end])?;
        part.drain(..end);
    }
    Ok(())
}

/// Appends the header of an entry, which is a hard link if it has an `original`.
fn append_header(
    archive: &mut Builder<Vec<u8>>,
    entry: &Entry,
    original: Option<&Entry>,
) -> std::io::Result<()> {
    let stat = &entry.stat;
    let kind = match stat.kind() {
        FileType::Socket | FileType::Unknown => return Ok(()),
        _ if original.is_some() => EntryType::Link,
        FileType::RegularFile => EntryType::Regular,
        FileType::Directory => EntryType::Directory,
        FileType::Symlink => EntryType::Symlink,
        FileType::Fifo => EntryType::Fifo,
        FileType::CharacterDevice => EntryType::Char,
        FileType::BlockDevice => EntryType::Block,
    };

    let mut header = Header::new_ustar();
    header.set_entry_type(kind);
    header.set_mode(stat.mode & 0o7777);
    header.set_uid(stat.uid.into());
    header.set_gid(stat.gid.into());
    header.set_mtime(stat.modified.unix_seconds());
    header.set_size(if kind.is_file() { stat.size } else { 0 });
    header.set_device_major(major(stat.device))?;
    header.set_device_minor(minor(stat.device))?;

    let mut name = member_name(&entry.path);
    if kind.is_dir() && !name.ends_with(b"/") {
        name.push(b'/');
    }
    let target = match original {
        Some(original) => member_name(&original.path),
        None => entry.target.as_os_str().as_bytes().to_vec(),
    };

    // The library's setters would normalize a link's target, so the fields are filled directly.
    let mut extensions = Vec::new();
    let fields = header.as_old_mut();
    for (key, text, field) in [
        ("path", &name, &mut fields.name),
        ("linkpath", &target, &mut fields.linkname),
    ] {
        let length = text.len().min(field.len());
        field[..length].copy_from_slice(&text[..length]);
        extensions.extend((length < text.len()).then_some((key, text.as_slice())));
    }
    let capability = entry.attributes.iter().find(|own| own.name == CAPABILITY);
    extensions.extend(capability.map(|own| ("SCHILY.xattr.security.capability", &own.value[..])));

    header.set_cksum();
    archive.append_pax_extensions(extensions)?;
    archive.get_mut().extend(header.as_bytes());
    Ok(())
}

fn member_name(path: &Path) -> Vec<u8> {
    [ROOT, path.as_os_str().as_bytes()].concat()
}
