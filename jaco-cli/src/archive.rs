//! Local tar archives: reads them from files, builds them from directories and saves them.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::write::GzEncoder;
pub(crate) use jaco_client::packing::produce;
use jaco_client::platform;
use jaco_core::images::push::{MIN_KEPT_BYTES, PART_BYTES};
use jaco_core::ports::container_runtime::Archive;
use tar::{Builder, Header, PaxExtensions};

use crate::exit::{self, Failure};

/// Size of a tar block, in bytes.
const BLOCK: usize = 512;

/// Opens the archive at `path`, or standard input if `path` is `-`.
pub(crate) fn read(path: &Path) -> Result<Box<dyn Archive>, Failure> {
    let mut file: Box<dyn Read + Send> = match path.to_str() {
        Some("-") => Box::new(io::stdin()),
        _ => Box::new(File::open(path).map_err(|error| exit::file("read", path, &error))?),
    };
    Ok(produce(move |output| io::copy(&mut file, output).map(drop)))
}

/// Archives a directory recursively, skipping sockets.
pub(crate) fn from_directory(path: &Path) -> Result<Box<dyn Archive>, Failure> {
    fs::read_dir(path).map_err(|error| exit::file("read", path, &error))?;
    let root = path.to_owned();
    Ok(produce(move |output| {
        let mut archive = Builder::new(output);
        archive.follow_symlinks(false);
        // Docker does not support sparse entries.
        archive.sparse(false);
        pack(&mut archive, &root, Path::new(""))?;
        archive.finish()
    }))
}

/// Adds the file or directory `root/below` to the archive as `volume/below`.
fn pack(archive: &mut Builder<impl Write>, root: &Path, below: &Path) -> io::Result<()> {
    let path = root.join(below);
    let name = &Path::new("volume").join(below);
    let named = |error| io::Error::other(format!("{}: {error}", path.display()));
    let kind = fs::symlink_metadata(&path).map_err(named)?.file_type();

    if platform::is_socket(kind) {
        return Ok(());
    }
    if !kind.is_dir() {
        return archive.append_path_with_name(&path, name).map_err(named);
    }

    archive.append_dir(name, &path).map_err(named)?;
    for entry in fs::read_dir(&path).map_err(named)? {
        pack(
            archive,
            root,
            &below.join(entry.map_err(named)?.file_name()),
        )?;
    }
    Ok(())
}

/// Copies an archive, starting a new message at each large file. Files that two archives share,
/// such as image layers, then produce identical messages.
pub(crate) fn split_by_file(archive: &mut dyn Read, output: &mut dyn Write) -> io::Result<()> {
    let mut block = [0; BLOCK];
    // Size of the next file, from a PAX extension, if it is too large for the tar header.
    let mut large_size = None;

    loop {
        archive.read_exact(&mut block)?;
        output.write_all(&block)?;
        if block == [0; BLOCK] {
            // End of the archive. Drain the input so that its writer can finish.
            return io::copy(archive, output).map(drop);
        }

        let header = Header::from_byte_slice(&block);
        let size = large_size.take().map_or_else(|| header.entry_size(), Ok)?;
        let mut rest = size.next_multiple_of(BLOCK as u64);
        let is_extension = header.entry_type().is_pax_local_extensions();
        let is_large = size >= MIN_KEPT_BYTES as u64;

        if is_large {
            output.flush()?;
        }
        while rest > 0 {
            let mut part = vec![0; PART_BYTES.min(usize::try_from(rest).unwrap_or(PART_BYTES))];
            archive.read_exact(&mut part)?;
            output.write_all(&part)?;
            rest -= part.len() as u64;
            if is_extension {
                let records = PaxExtensions::new(&part).filter_map(Result::ok);
                let mut sizes = records.filter(|record| record.key() == Ok("size"));
                let size = sizes
                    .next()
                    .and_then(|record| record.value().ok()?.parse().ok());
                large_size = large_size.or(size);
            }
        }
        if is_large {
            output.flush()?;
        }
    }
}

/// A compressed archive that is being saved. The file gets its final name once it is complete.
pub(crate) struct ArchiveWriter {
    path: Option<PathBuf>,
    output: ArchiveOutput,
}

enum ArchiveOutput {
    Compressing(Box<GzEncoder<Box<dyn Write>>>),
    /// The input is already compressed.
    Plain(Box<dyn Write>),
}

impl ArchiveWriter {
    /// Starts writing to `path`, or to standard output if `path` is `-`.
    pub(crate) fn new(path: &Path, is_compressed: bool) -> Result<Self, Failure> {
        let (path, output): (_, Box<dyn Write>) = match path.to_str() {
            Some("-") => (None, Box::new(io::stdout())),
            _ => {
                let file = create(path).map_err(|error| exit::file("write", path, &error))?;
                (Some(path.to_owned()), Box::new(file))
            }
        };

        let output = if is_compressed {
            ArchiveOutput::Plain(output)
        } else {
            ArchiveOutput::Compressing(Box::new(GzEncoder::new(output, Compression::fast())))
        };
        Ok(Self { path, output })
    }

    pub(crate) fn add(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        let added = match &mut self.output {
            ArchiveOutput::Compressing(output) => output.write_all(bytes),
            ArchiveOutput::Plain(output) => output.write_all(bytes),
        };
        added.map_err(|error| self.failed(&error))
    }

    /// Writes the compression trailer, syncs the file and renames it to its final name.
    pub(crate) fn finish(mut self) -> Result<(), Failure> {
        let ended = match &mut self.output {
            ArchiveOutput::Compressing(output) => {
                let ended = output.try_finish();
                ended.and_then(|()| output.get_mut().flush())
            }
            ArchiveOutput::Plain(output) => output.flush(),
        };
        ended.map_err(|error| self.failed(&error))?;

        let Some(path) = self.path.take() else {
            return Ok(());
        };
        // Windows syncs only files that are open for writing.
        let named = File::options()
            .write(true)
            .open(partial(&path))
            .and_then(|file| file.sync_all())
            .and_then(|()| fs::rename(partial(&path), &path));
        named.map_err(|error| exit::file("write", &path, &error))
    }

    fn failed(&self, error: &io::Error) -> Failure {
        let path = self.path.as_deref().unwrap_or(Path::new("-"));
        exit::file("write", path, error)
    }
}

impl Drop for ArchiveWriter {
    fn drop(&mut self) {
        if let Some(path) = &self.path {
            let _ = fs::remove_file(partial(path));
        }
    }
}

/// Formats a byte count in kB, MB or GB.
pub(crate) fn size(bytes: usize) -> String {
    match bytes {
        1_000_000_000.. => format!("{:.1} GB", bytes as f64 / 1e9),
        1_000_000.. => format!("{:.1} MB", bytes as f64 / 1e6),
        1..100 => format!("{bytes} B"),
        _ => format!("{:.1} kB", bytes as f64 / 1e3),
    }
}

/// Creates the temporary file for `path`, readable only by its owner.
fn create(path: &Path) -> io::Result<File> {
    if fs::symlink_metadata(path).is_ok_and(|there| !there.is_file()) {
        let error = "it exists and is not a regular file; use - for standard output";
        return Err(io::Error::other(error));
    }
    platform::private_file()
        .create_new(true)
        .open(partial(path))
}

/// Returns the temporary path for `path`. It includes the process ID, so concurrent writers do not
/// collide and the last one to finish wins.
fn partial(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{}.partial", std::process::id()));
    name.into()
}

#[cfg(test)]
mod tests {
    use jaco_core::images::push::is_kept;

    use super::*;

    /// Returns an archive of `files` and the messages that it is split into.
    fn messages(files: &[(&str, &[u8])]) -> (Vec<u8>, Vec<Vec<u8>>) {
        let mut archive = Builder::new(Vec::new());
        for (name, bytes) in files {
            let mut header = Header::new_gnu();
            header.set_size(bytes.len() as u64);
            header.set_cksum();
            archive
                .append_data(&mut header, name, *bytes)
                .expect("writing to memory succeeds");
        }
        let whole = archive.into_inner().expect("writing to memory succeeds");

        let mut read = io::Cursor::new(whole.clone());
        let mut chunks = produce(move |output| split_by_file(&mut read, output));
        let mut messages = Vec::new();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .build()
            .expect("a runtime");
        while let Some(chunk) = runtime.block_on(chunks.next()) {
            messages.push(chunk.expect("the archive is complete"));
        }
        (whole, messages)
    }

    #[test]
    fn shared_layers_produce_identical_messages() {
        let layer: Vec<u8> = (0..PART_BYTES + 70_001)
            .map(|byte| (byte % 251) as u8)
            .collect();
        let (whole, first) = messages(&[("a.json", b"{}"), ("base/layer.tar", &layer)]);
        assert_eq!(first.concat(), whole, "the messages add up to the archive");
        let count_kept =
            |messages: &[Vec<u8>]| messages.iter().filter(|message| is_kept(message)).count();
        assert_eq!(count_kept(&first), 2);

        let top = vec![7; MIN_KEPT_BYTES];
        let files: &[(&str, &[u8])] = &[
            ("another.json", b"{  }"),
            ("0/layer.tar", &top),
            ("base/layer.tar", &layer),
        ];
        let (_, second) = messages(files);

        for part in layer.chunks(PART_BYTES) {
            let has_part =
                |messages: &[Vec<u8>]| messages.iter().any(|message| message.starts_with(part));
            assert!(has_part(&first) && has_part(&second));
        }
    }
    #[test]
    fn large_file_size_is_read_from_pax_extension() {
        let mut archive = Builder::new(Vec::new());
        archive
            .append_pax_extensions([("size", &b"700"[..])])
            .expect("writing to memory succeeds");

        let mut header = Header::new_ustar();
        header.set_size(0);
        let mut whole = archive.into_inner().expect("writing to memory succeeds");
        whole.truncate(2 * BLOCK);
        whole.extend(header.as_bytes());
        // The file's content looks like the end-of-archive marker.
        whole.extend([0; 2 * BLOCK]);
        whole.extend(header.as_bytes());
        whole.extend([0; 3 * BLOCK]);

        let mut copy = Vec::new();
        split_by_file(&mut &*whole, &mut copy).expect("the archive is complete");
        assert_eq!(copy, whole);
    }
}
