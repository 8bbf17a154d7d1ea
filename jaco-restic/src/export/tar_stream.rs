//! Writes the entries of a volume as a tar archive with the folder `volume`, which Docker unpacks.

use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use jaco_core::ports::volume_copies::FileCall;
use jaco_core::ports::volume_worker::{JobFailure, JobRequest};
use rustix::fs::{FileType, major, minor};
use tar::{Builder, EntryType, Header};

use crate::failure::{IoContext, JobResult};
use crate::repository::FileCalls;
use crate::tree::{Attribute, Entry};

const ROOT: &[u8] = b"volume/";
const BLOCK_BYTES: usize = 512;
/// The size from which a part of the archive is sent.
const PART_BYTES: usize = 256 << 10;
const DEFAULT_ACL: &str = "system.posix_acl_default";

/// An archive that goes to the daemon in parts. Without [`Self::finish`], it lacks its end.
pub(crate) struct TarStream<'a> {
    calls: &'a dyn FileCalls,
    output: FileCall,
    part: Builder<Vec<u8>>,
    /// The folders with a default ACL. They get it last, or their files would inherit it.
    inheriting: Vec<Entry>,
}

impl<'a> TarStream<'a> {
    pub(crate) fn new(calls: &'a dyn FileCalls, request: &JobRequest) -> Self {
        Self {
            calls,
            output: FileCall::Write(request.stream_path()),
            part: Builder::new(Vec::new()),
            inheriting: Vec::new(),
        }
    }

    /// Begins an entry, which is a hard link if it has an `original`. The contents of any other
    /// regular file must follow.
    pub(crate) fn begin(&mut self, entry: &Entry, original: Option<&Path>) -> JobResult<()> {
        let is_inherited = |attribute: &&Attribute| attribute.name == DEFAULT_ACL;
        if entry.attributes.iter().any(|own| is_inherited(&own)) {
            self.inheriting.push(entry.renamed(entry.path.clone()));
        }

        let attributes = entry.attributes.iter().filter(|own| !is_inherited(own));
        self.append_header(entry, original, attributes)
            .or_cannot("archive", &entry.path)?;
        self.write(&[])
    }

    pub(crate) fn write(&mut self, contents: &[u8]) -> JobResult<()> {
        let part = self.part.get_mut();
        part.extend_from_slice(contents);

        // The rest of a block stays, so that the next header finds its place.
        if part.len() >= PART_BYTES {
            let end = part.len() - part.len() % BLOCK_BYTES;
            send(self.calls, &self.output, &part[..end])?;
            part.drain(..end);
        }
        Ok(())
    }

    pub(crate) fn finish(mut self) -> JobResult<()> {
        for folder in std::mem::take(&mut self.inheriting) {
            self.append_header(&folder, None, folder.attributes.iter())
                .or_cannot("archive", &folder.path)?;
            self.write(&[])?;
        }

        self.end_block();
        let rest = self.part.into_inner();
        send(
            self.calls,
            &self.output,
            &rest.expect("a vector accepts every write"),
        )
    }

    fn end_block(&mut self) {
        let part = self.part.get_mut();
        part.resize(part.len().next_multiple_of(BLOCK_BYTES), 0);
    }

    fn append_header<'e>(
        &mut self,
        entry: &Entry,
        original: Option<&Path>,
        attributes: impl Iterator<Item = &'e Attribute>,
    ) -> io::Result<()> {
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
            Some(original) => member_name(original),
            None => entry.target.as_os_str().as_bytes().to_vec(),
        };

        let mut extensions = Vec::from_iter(attributes.map(|attribute| {
            let name = attribute.name.to_string_lossy().replace('=', "%3D");
            (format!("SCHILY.xattr.{name}"), attribute.value.as_slice())
        }));
        // The library's setters would normalize a link's target, so the fields are filled directly.
        let fields = header.as_old_mut();
        for (key, text, field) in [
            ("path", &name, &mut fields.name),
            ("linkpath", &target, &mut fields.linkname),
        ] {
            let length = text.len().min(field.len());
            field[..length].copy_from_slice(&text[..length]);
            extensions.extend((length < text.len()).then(|| (key.to_owned(), text.as_slice())));
        }
        header.set_cksum();

        self.end_block();
        let extensions = extensions.iter().map(|(key, value)| (key.as_str(), *value));
        self.part.append_pax_extensions(extensions)?;
        self.part.get_mut().extend(header.as_bytes());
        Ok(())
    }
}

fn send(calls: &dyn FileCalls, output: &FileCall, part: &[u8]) -> JobResult<()> {
    let sent = calls.call(output.clone(), part);

    sent.map(drop)
        .map_err(|_| JobFailure::other("the export was interrupted"))
}

fn member_name(path: &Path) -> Vec<u8> {
    [ROOT, path.as_os_str().as_bytes()].concat()
}
