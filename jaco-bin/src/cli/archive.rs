//! Tar archives on this machine: read from a file or made of a directory, and written to a file.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use async_trait::async_trait;
use flate2::Compression;
use flate2::write::GzEncoder;
use jaco_core::images::push::{MIN_KEPT_BYTES, PART_BYTES};
use jaco_core::ports::container_runtime::Archive;
use tar::{Builder, Header, PaxExtensions};
use tokio::sync::mpsc;

use super::exit::{self, Failure};
use crate::platform;

/// Tar archives consist of blocks of so many bytes.
const BLOCK: usize = 512;

/// What a thread reads or makes.
struct ThreadArchive(mpsc::Receiver<Result<Vec<u8>, String>>);

#[async_trait]
impl Archive for ThreadArchive {
    async fn next(&mut self) -> Option<Result<Vec<u8>, String>> {
        self.0.recv().await
    }
}

/// An archive in a file, or on standard input for `-`.
pub(super) fn read(path: &Path) -> Result<Box<dyn Archive>, Failure> {
    let mut file: Box<dyn Read + Send> = match path.to_str() {
        Some("-") => Box::new(io::stdin()),
        _ => Box::new(File::open(path).map_err(|error| exit::file("read", path, &error))?),
    };
    Ok(produce(move |output| io::copy(&mut file, output).map(drop)))
}

/// A directory with everything in it but sockets.
pub(super) fn of_directory(path: &Path) -> Result<Box<dyn Archive>, Failure> {
    fs::read_dir(path).map_err(|error| exit::file("read", path, &error))?;
    let root = path.to_owned();
    Ok(produce(move |output| {
        let mut archive = Builder::new(output);
        archive.follow_symlinks(false);
        // The engine does not know that format.
        archive.sparse(false);
        pack(&mut archive, &root, Path::new(""))?;
        archive.finish()
    }))
}

/// Adds a file or directory of `root` as one of the archive's directory `volume`.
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

/// Copies an archive so that each of its larger files begins a message. Files that two archives
/// have in common, such as the layers of images, then give the same messages.
pub(super) fn by_file(archive: &mut dyn Read, output: &mut dyn Write) -> io::Result<()> {
    let mut block = [0; BLOCK];
    // What the archive says of the next file because its header has no room for it.
    let mut large_size = None;
    loop {
        archive.read_exact(&mut block)?;
        output.write_all(&block)?;
        if block == [0; BLOCK] {
            // The end. Whoever writes the archive wants to be read to the last byte.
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

/// Runs what writes an archive on a thread of its own.
pub(super) fn produce(
    write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static,
) -> Box<dyn Archive> {
    let (sender, receiver) = mpsc::channel(1);
    std::thread::spawn(move || {
        let mut output = io::BufWriter::with_capacity(PART_BYTES, Sent(sender.clone()));
        let written = write(&mut output).and_then(|()| output.flush());
        if let Err(error) = written {
            let _ = sender.blocking_send(Err(error.to_string()));
        }
    });
    Box::new(ThreadArchive(receiver))
}

/// Gives each write to the archive's reader.
struct Sent(mpsc::Sender<Result<Vec<u8>, String>>);

impl Write for Sent {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(Ok(bytes.to_vec()));
        sent.map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A compressed archive that is being written. The file has its name only once it is whole.
pub(super) struct Saved {
    path: Option<PathBuf>,
    output: ArchiveOutput,
}

enum ArchiveOutput {
    Compressing(GzEncoder<Box<dyn Write>>),
    /// What arrives is compressed already.
    Plain(Box<dyn Write>),
}

impl Saved {
    /// To a file, or to standard output for `-`.
    pub(super) fn new(path: &Path, is_compressed: bool) -> Result<Self, Failure> {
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
            ArchiveOutput::Compressing(GzEncoder::new(output, Compression::fast()))
        };
        Ok(Self { path, output })
    }

    pub(super) fn add(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        let added = match &mut self.output {
            ArchiveOutput::Compressing(output) => output.write_all(bytes),
            ArchiveOutput::Plain(output) => output.write_all(bytes),
        };
        added.map_err(|error| self.failed(&error))
    }

    /// Writes the end, without which nobody can read it, and gives the file its name.
    pub(super) fn finish(mut self) -> Result<(), Failure> {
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

impl Drop for Saved {
    fn drop(&mut self) {
        if let Some(path) = &self.path {
            let _ = fs::remove_file(partial(path));
        }
    }
}

/// A number of bytes for people.
pub(super) fn size(bytes: usize) -> String {
    match bytes {
        1_000_000.. => format!("{:.1} MB", bytes as f64 / 1e6),
        _ => format!("{:.1} kB", bytes as f64 / 1e3),
    }
}

/// Creates the file that will take this name. Nobody else can read it.
fn create(path: &Path) -> io::Result<File> {
    if fs::symlink_metadata(path).is_ok_and(|there| !there.is_file()) {
        let error = "it exists and is not a regular file; use - for standard output";
        return Err(io::Error::other(error));
    }
    platform::private_file()
        .create_new(true)
        .open(partial(path))
}

/// Two may write to the same name: the last one that is whole has it.
fn partial(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{}.partial", std::process::id()));
    name.into()
}

#[cfg(test)]
mod tests {
    use jaco_core::images::push::is_kept;

    use super::*;

    /// The messages that an archive of these files gives.
    fn messages(files: &[(&str, &[u8])]) -> (Vec<u8>, Vec<Vec<u8>>) {
        let mut archive = Builder::new(Vec::new());
        for (name, bytes) in files {
            let mut header = Header::new_gnu();
            header.set_size(bytes.len() as u64);
            header.set_cksum();
            archive
                .append_data(&mut header, name, *bytes)
                .expect("in memory");
        }
        let whole = archive.into_inner().expect("in memory");
        let mut read = io::Cursor::new(whole.clone());
        let mut pieces = produce(move |output| by_file(&mut read, output));
        let mut messages = Vec::new();
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        let runtime = runtime.expect("a runtime");
        while let Some(piece) = runtime.block_on(pieces.next()) {
            messages.push(piece.expect("it is whole"));
        }
        (whole, messages)
    }

    #[test]
    fn layers_that_images_share_give_the_same_messages() {
        let layer: Vec<u8> = (0..PART_BYTES + 70_001)
            .map(|byte| (byte % 251) as u8)
            .collect();
        let (whole, first) = messages(&[("a.json", b"{}"), ("base/layer.tar", &layer)]);
        assert_eq!(first.concat(), whole, "nothing is lost");
        let padded = |messages: &[Vec<u8>]| messages.iter().filter(|it| is_kept(it)).count();
        assert_eq!(padded(&first), 2);
        let top = vec![7; MIN_KEPT_BYTES];
        let files: &[(&str, &[u8])] = &[
            ("another.json", b"{  }"),
            ("0/layer.tar", &top),
            ("base/layer.tar", &layer),
        ];
        let (_, second) = messages(files);
        for part in layer.chunks(PART_BYTES) {
            let has_it = |messages: &[Vec<u8>]| messages.iter().any(|it| it.starts_with(part));
            assert!(has_it(&first) && has_it(&second));
        }
    }
    #[test]
    fn a_size_that_the_header_has_no_room_for_is_taken_from_before_it() {
        let mut archive = Builder::new(Vec::new());
        archive
            .append_pax_extensions([("size", &b"700"[..])])
            .expect("in memory");
        let mut header = Header::new_ustar();
        header.set_size(0);
        let mut whole = archive.into_inner().expect("in memory");
        whole.truncate(2 * BLOCK);
        whole.extend(header.as_bytes());
        // Its content looks like the end of the archive.
        whole.extend([0; 2 * BLOCK]);
        whole.extend(header.as_bytes());
        whole.extend([0; 3 * BLOCK]);
        let mut copy = Vec::new();
        by_file(&mut &*whole, &mut copy).expect("it is whole");
        assert_eq!(copy, whole);
    }
}
